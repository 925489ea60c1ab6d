//! Borrows the text of a JSON value from the input, without parsing it.

use std::fmt;

use serde::de::{Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// When asked for a newtype with this name, `serde_json` checks the syntax of the next value, and offers its text as a map of one entry.
const RAW_VALUE: &str = "$serde_json::private::RawValue";

/// Like `&RawValue`, but for any valid JSON. `RawValue` scans the text a second time, and refuses objects with the key [`RAW_VALUE`].
pub(crate) struct SourceText<'a>(pub(crate) &'a str);

impl<'de> Deserialize<'de> for SourceText<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_newtype_struct(RAW_VALUE, TextVisitor)
    }
}

struct TextVisitor;

impl<'de> Visitor<'de> for TextVisitor {
    type Value = SourceText<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any valid JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let (IgnoredAny, text) = map.next_entry()?.ok_or_else(|| Error::invalid_length(0, &self))?;
        Ok(SourceText(text))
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
            let json = format!("[ {value} ]");
            let [SourceText(text)] = serde_json::from_str(&json).unwrap();
            assert_eq!(text, value);
            assert_eq!(text.as_ptr(), json[2..].as_ptr());
        }
    }

    #[test]
    fn invalid_json_is_refused() {
        for json in ["", "[1,]", "01", "nul", r#""\x""#, r#"{"$serde_json::private::RawValue": }"#, r#"{"a": 1"#] {
            assert!(serde_json::from_str::<SourceText<'_>>(json).is_err(), "{json}");
        }
    }
}
