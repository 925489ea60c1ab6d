//! Accepts message values that contain the key `$serde_json::private::RawValue`, which `serde_json` refuses in a `RawValue`.
//!
//! A value that is not a string is stored as it is written, so a string with the same text is equivalent to it.

use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// Calls `parse` with a message, a publish request or a batch of requests.
///
/// If that fails and some values contain the reserved key, it calls `parse` again with those values written as strings.
pub fn parse_messages<T, E>(json: &str, parse: impl Fn(&str) -> Result<T, E>) -> Result<T, E> {
    parse(json).or_else(|error| quote_values(json).map_or(Err(error), |quoted| parse(&quoted)))
}

fn has_reserved_key(json: &str) -> bool {
    serde_json::from_str::<&RawValue>(json).is_err_and(|error| error.is_data())
}

fn quote_values(json: &str) -> Option<String> {
    if !json.contains('$') && !json.contains("\\u0024") {
        return None;
    }
    // This copy has no reserved key, and all its values are at their original offsets.
    let masked = json.replace('$', "_").replace("\\u0024", "\\u005f");
    let mut quoted = String::new();
    let mut copied = 0;
    let mut on_value = |value: &RawValue| {
        let start = value.get().as_ptr().addr() - masked.as_ptr().addr();
        let end = start + value.get().len();
        if let (Some(before), Some(original)) = (json.get(copied..start), json.get(start..end))
            && has_reserved_key(original)
        {
            quoted.push_str(before);
            quoted.push_str(&serde_json::Value::from(original).to_string());
            copied = end;
        }
    };
    let values = Values { is_headers: false, on_value: &mut on_value };
    // If the text has another fault, parsing the result will describe it.
    drop(values.deserialize(&mut serde_json::Deserializer::from_str(&masked)));
    let rest = json.get(copied..).filter(|_| copied > 0)?;
    Some(quoted + rest)
}

/// Visits the values of the messages and of their headers, in order.
struct Values<'a> {
    is_headers: bool,
    on_value: &'a mut dyn FnMut(&RawValue),
}

impl Values<'_> {
    fn nested(&mut self, is_headers: bool) -> Values<'_> {
        Values { is_headers, on_value: self.on_value }
    }
}

impl<'de> DeserializeSeed<'de> for Values<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Values<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object, an array or null")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(self.nested(false))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<(), A::Error> {
        while let Some(name) = fields.next_key::<String>()? {
            if self.is_headers || name == "value" {
                (self.on_value)(fields.next_value()?);
            } else if matches!(name.as_str(), "requests" | "messages" | "headers") {
                fields.next_value_seed(self.nested(name == "headers"))?;
            } else {
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NewMessage;

    const VALUES: [&str; 3] = [
        r#"{"$serde_json::private::RawValue": "1"}"#,
        r#"[1.50, "é$", {"a": { "$serde_json::private::RawValue": {"value": "\n"}}}]"#,
        r#"{"\u0024serde_json::private::\u0052awValue": null}"#,
    ];

    /// Returns the value, followed by the values of the headers.
    fn stored(json: &str) -> Result<Vec<String>, serde_json::Error> {
        parse_messages(json, |json| {
            let message = serde_json::from_str::<NewMessage>(json)?.decode().unwrap();
            let values = [message.value].into_iter().chain(message.headers.into_values());
            Ok(values.map(|value| String::from_utf8(value.into_owned()).unwrap()).collect())
        })
    }

    #[test]
    fn values_and_headers_are_stored_as_they_are_written() {
        for value in VALUES {
            let json = format!(r#"{{"topic": "é$", "value": {value} , "headers": {{"a": "$1", "messages": {value}}}}}"#);
            assert_eq!(stored(&json).unwrap(), [value, "$1", value]);
            assert_eq!(stored(&format!(r#"{{"headers": null, "topic": "t", "value": {value}}}"#)).unwrap(), [value]);
        }
    }

    #[test]
    fn invalid_messages_are_still_refused() {
        let [value, ..] = VALUES;
        for json in [
            format!(r#"{{"topic": {value}, "value": {value}}}"#),
            format!(r#"{{"topic": "t", "value": [{value},]}}"#),
            format!(r#"{{"topic": "t", "value": {value}}} 1"#),
            format!(r#"{{"topic": "t", "value": {value}, "colour": 1}}"#),
        ] {
            assert!(stored(&json).is_err(), "{json}");
        }
    }

    #[test]
    fn a_later_fault_is_not_blamed_on_the_value() {
        let [value, ..] = VALUES;
        assert!(stored(&format!(r#"{{"topic": "t", "value": {value}"#)).unwrap_err().is_eof());
        let error = stored(&format!(r#"{{"topic": "t", "value": {value}, "headers": 5}}"#)).unwrap_err();
        assert!(error.to_string().contains("an object of header names"), "{error}");
    }
}
