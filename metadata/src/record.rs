//! Encoding of znode payloads.

use std::borrow::Cow;

use hqueue_coordination::Node;
use hqueue_protocol::text::{is_keyword, trim};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::MetadataError;

/// A JSON payload. Decoding ignores unknown fields, a byte order mark and surrounding whitespace.
pub trait Record: Serialize + DeserializeOwned {
    fn to_payload(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Decodes and validates a payload.
    fn from_payload(payload: &[u8]) -> Result<Self, String> {
        from_json(payload)
    }

    /// Like [`from_payload`](Self::from_payload), with an error that names the node.
    fn from_node(path: &str, node: &Node) -> Result<Self, MetadataError> {
        Self::from_payload(&node.payload).map_err(|reason| MetadataError::Unreadable { path: path.to_owned(), reason })
    }
}

/// A record and the version of its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Versioned<R> {
    pub record: R,
    pub version: i32,
}

/// The text of a payload, without what editors and shells add around it.
pub(crate) fn text(payload: &[u8]) -> Result<Cow<'_, str>, String> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| match bytes.as_chunks() {
        (units, []) => String::from_utf16(&units.iter().copied().map(unit).collect::<Vec<_>>()).ok(),
        _ => None,
    };
    let text = match payload {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes).map(|text| trim(&text).to_owned().into()),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes).map(|text| trim(&text).to_owned().into()),
        _ => std::str::from_utf8(payload).ok().map(|text| trim(text).into()),
    };
    text.ok_or_else(|| "the payload is not UTF-8".to_owned())
}

pub(crate) fn from_json<T: DeserializeOwned>(payload: &[u8]) -> Result<T, String> {
    serde_json::from_str(&text(payload)?).map_err(|error| error.to_string())
}

/// Applies the difference between `old` and `new` to `stored`. Fields that only `stored` has are kept, at any depth.
pub(crate) fn patch(stored: &mut Value, old: &Value, new: Value) {
    match (stored, old, new) {
        (Value::Object(stored), Value::Object(old), Value::Object(new)) => {
            stored.retain(|key, _| new.contains_key(key) || !old.contains_key(key));
            for (key, new) in new.into_iter().filter(|(key, new)| old.get(key) != Some(new)) {
                // A hand-written spelling of the key would override the new value.
                stored.retain(|other, _| *other == key || old.contains_key(other) || !is_keyword(other, &key));
                let old = old.get(&key).unwrap_or(&Value::Null);
                patch(stored.entry(key).or_insert(Value::Null), old, new);
            }
        }
        (stored, _, new) => *stored = new,
    }
}
