//! Borrows the text of a JSON value from the input, without parsing it.

use std::fmt;

use serde::Deserializer;
use serde::de::{Error, IgnoredAny, MapAccess, Visitor};

/// When asked for a newtype with this name, `serde_json` checks the syntax of the next value, and offers its text as a map of one entry.
const RAW_VALUE: &str = "$serde_json::private::RawValue";

/// Like `&RawValue`, but for any valid JSON. `RawValue` scans the text a second time, and refuses objects whose first key is its own name.
pub fn source_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<&'de str, D::Error> {
    deserializer.deserialize_newtype_struct(RAW_VALUE, TextVisitor)
}

struct TextVisitor;

impl<'de> Visitor<'de> for TextVisitor {
    type Value = &'de str;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any valid JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let (IgnoredAny, text) = map.next_entry()?.ok_or_else(|| Error::invalid_length(0, &self))?;
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_a_slice_of_the_input() {
        for value in [
            "1.50",
            "null",
            r#""a\n""#,
            r#"{"$serde_json::private::RawValue": "1"}"#,
            r#"[1.50, "é$", {"a": { "$serde_json::private::RawValue": {"value": "\n"}}}]"#,
            r#"{"\u0024serde_json::private::\u0052awValue": null}"#,
        ] {
            let json = format!("  {value} ");
            let text = source_text(&mut serde_json::Deserializer::from_str(&json)).unwrap();
            assert_eq!(text, value);
            assert_eq!(text.as_ptr(), json[2..].as_ptr());
        }
    }

    #[test]
    fn invalid_json_is_refused() {
        for json in ["", "[1,]", "01", "nul", r#""\x""#, r#"{"$serde_json::private::RawValue": }"#, r#"{"a": 1"#] {
            assert!(source_text(&mut serde_json::Deserializer::from_str(json)).is_err(), "{json}");
        }
    }
}
