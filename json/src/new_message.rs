//! Messages as input. Text without escapes is borrowed from the JSON.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hqueue_protocol::limits::MAX_TOPIC_BYTES;
use serde::de::{Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::source_text;

/// A parsed header takes several times the memory of its JSON.
const MAX_HEADERS: usize = 100_000;

/// A message to store. It needs `topic` or `topic_base64`, and `value` or `value_base64`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[serde(expecting = "an object with a topic and a value")]
pub struct NewMessage<'a> {
    /// Over HTTP, this must equal the request's partition.
    partition: Option<i16>,
    /// Ignored: the broker assigns ids.
    #[serde(rename = "id")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    _id: Option<IgnoredAny>,
    /// Ignored, like `id`.
    #[serde(rename = "job_id")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    _job_id: Option<IgnoredAny>,
    /// Ignored, so that a listed dead letter can be stored again.
    #[serde(rename = "attempts")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u32>))]
    _attempts: Option<IgnoredAny>,
    /// Ignored, so that a listed dead letter can be stored again.
    #[serde(rename = "last_error")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    _last_error: Option<IgnoredAny>,
    /// Ignored, so that a listed dead letter can be stored again.
    #[serde(rename = "since")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    _since: Option<IgnoredAny>,
    /// Ignored, so that a listed dead letter can be stored again.
    #[serde(rename = "trace")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    _trace: Option<IgnoredAny>,
    #[serde(borrow)]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, example = "created"))]
    topic: Option<Text<'a>>,
    #[serde(borrow)]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    topic_base64: Option<Text<'a>>,
    /// A string is stored as its text, and any other JSON value as it is written.
    #[serde(borrow)]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<serde_json::Value>, example = "order 17"))]
    value: Option<AnyValue<'a>>,
    #[serde(borrow)]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    value_base64: Option<Text<'a>>,
    /// Each is stored like `value`.
    #[serde(borrow)]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<BTreeMap<String, serde_json::Value>>))]
    headers: Option<Headers<'a, AnyValue<'a>>>,
    #[serde(borrow)]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<BTreeMap<String, String>>))]
    headers_base64: Option<Headers<'a, Text<'a>>>,
}

/// A validated [`NewMessage`] with its base64 decoded.
#[derive(Debug)]
pub struct DecodedMessage<'a> {
    pub partition: Option<i16>,
    pub topic: Cow<'a, [u8]>,
    pub value: Cow<'a, [u8]>,
    pub headers: BTreeMap<Cow<'a, str>, Cow<'a, [u8]>>,
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidMessage(String);

impl<'a> NewMessage<'a> {
    pub fn decode(self) -> Result<DecodedMessage<'a>, InvalidMessage> {
        let topic = one_of("topic", self.topic, self.topic_base64)?;
        if !(1..=MAX_TOPIC_BYTES).contains(&topic.len()) {
            return Err(InvalidMessage(format!("the topic has {} bytes, but must have 1 to {MAX_TOPIC_BYTES}", topic.len())));
        }
        let value = one_of("value", self.value.map(|value| value.0), self.value_base64)?;
        let plain = self.headers.into_iter().flat_map(|all| all.0).map(|(name, value)| (name, Ok(value.0.into_bytes())));
        let binary = self.headers_base64.into_iter().flat_map(|all| all.0).map(|(name, value)| (name, value.decode("headers")));
        let mut headers = BTreeMap::new();
        for (Text(name), value) in plain.chain(binary) {
            if headers.contains_key(&name) {
                return Err(InvalidMessage(format!("header {name:?} is given twice")));
            }
            headers.insert(name, value?);
        }
        Ok(DecodedMessage { partition: self.partition, topic, value, headers })
    }
}

fn one_of<'a>(field: &str, text: Option<Text<'a>>, base64: Option<Text<'a>>) -> Result<Cow<'a, [u8]>, InvalidMessage> {
    match (text, base64) {
        (Some(text), None) => Ok(text.into_bytes()),
        (None, Some(base64)) => base64.decode(field),
        (None, None) => Err(InvalidMessage(format!("`{field}` or `{field}_base64` is required"))),
        (Some(_), Some(_)) => Err(InvalidMessage(format!("`{field}` and `{field}_base64` cannot be combined"))),
    }
}

/// Serde borrows a `Cow` only when it is a direct field, not inside an `Option` or a map.
#[derive(Debug, Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'a> Text<'a> {
    fn into_bytes(self) -> Cow<'a, [u8]> {
        match self.0 {
            Cow::Borrowed(text) => text.as_bytes().into(),
            Cow::Owned(text) => text.into_bytes().into(),
        }
    }

    fn decode(self, field: &str) -> Result<Cow<'a, [u8]>, InvalidMessage> {
        STANDARD
            .decode(&*self.0)
            .map(Cow::Owned)
            .map_err(|error| InvalidMessage(format!("`{field}_base64` is not base64: {error}")))
    }
}

/// The text of a string, or the JSON of any other value. That is not parsed, so numbers stay exact and keys keep their order.
#[derive(Debug)]
struct AnyValue<'a>(Text<'a>);

impl<'de: 'a, 'a> Deserialize<'de> for AnyValue<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = source_text(deserializer)?;
        let text = match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(text) if text.contains('\\') => {
                Cow::Owned(serde_json::from_str(json).map_err(|_| Error::custom("the string has an unpaired surrogate"))?)
            }
            Some(text) => Cow::Borrowed(text),
            None if json == "null" => return Err(Error::custom("null is not a value: omit it, or give a string")),
            None => Cow::Borrowed(json),
        };
        Ok(Self(Text(text)))
    }
}

/// The entries of an object, including repeated names.
#[derive(Debug)]
struct Headers<'a, V>(Vec<(Text<'a>, V)>);

impl<'de: 'a, 'a, V: Deserialize<'de>> Deserialize<'de> for Headers<'a, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de: 'a, 'a, V: Deserialize<'de>> Visitor<'de> for Headers<'a, V> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object of header names and values")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(header) = map.next_entry()? {
            if self.0.len() == MAX_HEADERS {
                return Err(Error::custom(format_args!("a message can have at most {MAX_HEADERS} headers")));
            }
            self.0.push(header);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::id::MessageId;

    use super::*;
    use crate::Message;

    fn decode(json: &str) -> Result<DecodedMessage<'_>, String> {
        serde_json::from_str::<NewMessage>(json).map_err(|error| error.to_string())?.decode().map_err(|error| error.to_string())
    }

    #[test]
    fn printed_messages_are_read_back() {
        for bytes in [&b"plain"[..], "Zoë \"\n\0".as_bytes(), b"\xff\x00"] {
            let json = serde_json::to_string(&Message::new(3, MessageId::MIN, bytes, bytes, [("h", bytes)])).unwrap();
            let read = decode(&json).unwrap();
            assert_eq!((read.partition, &*read.topic, &*read.value, &*read.headers["h"]), (Some(3), bytes, bytes, bytes));
            assert_eq!(matches!(read.value, Cow::Borrowed(_)), bytes == b"plain");
        }
    }

    #[test]
    fn errors_name_the_field() {
        for (json, expected) in [
            (r#"{"topic":"t"}"#, "`value` or `value_base64` is required"),
            (r#"{"topic":"","value":""}"#, "the topic has 0 bytes"),
            (r#"{"topic":"t","value":"","value_base64":""}"#, "cannot be combined"),
            (r#"{"topic":"t","value_base64":"!"}"#, "`value_base64` is not base64"),
            (r#"{"topic":"t","value":"","header":{}}"#, "unknown field `header`"),
            (r#"{"topic":"t","value":"","headers":{"a":"1","a":"2"}}"#, "given twice"),
            (r#"{"topic":"t","value":"","headers":{"a":"1"},"headers_base64":{"a":""}}"#, "given twice"),
        ] {
            let error = decode(json).unwrap_err();
            assert!(error.contains(expected), "{json}: {error}");
        }
    }
}
