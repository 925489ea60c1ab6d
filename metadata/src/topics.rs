//! Topic lists. In JSON a topic is a string, or an array of bytes if it is not UTF-8.

use hqueue_protocol::limits::MAX_TOPIC_BYTES;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::record::{Record, from_json, text};

/// The payload of a `topics` node. An empty list or payload means all topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicsRecord(#[serde(with = "self")] pub Vec<Vec<u8>>);

impl Record for TopicsRecord {
    fn from_payload(payload: &[u8]) -> Result<Self, String> {
        if text(payload).is_ok_and(|text| text.is_empty()) {
            return Ok(Self::default());
        }
        let Self(topics) = from_json(payload).map_err(|reason| format!("the topics cannot be read: {reason}"))?;
        check_topics(topics).map(Self)
    }
}

/// Returns the topics if each has a valid length.
pub fn check_topics(topics: Vec<Vec<u8>>) -> Result<Vec<Vec<u8>>, String> {
    match topics.iter().find(|topic| !(1..=MAX_TOPIC_BYTES).contains(&topic.len())) {
        Some(topic) => Err(format!("a topic of {} bytes: a topic has 1 to {MAX_TOPIC_BYTES} bytes", topic.len())),
        None => Ok(topics),
    }
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum JsonBytes {
    Text(String),
    Bytes(Vec<u8>),
}

impl From<Vec<u8>> for JsonBytes {
    fn from(bytes: Vec<u8>) -> Self {
        String::from_utf8(bytes).map_or_else(|error| Self::Bytes(error.into_bytes()), Self::Text)
    }
}

impl JsonBytes {
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        match self {
            Self::Text(text) => text.into_bytes(),
            Self::Bytes(bytes) => bytes,
        }
    }
}

pub(crate) fn serialize<S: Serializer>(topics: &[Vec<u8>], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(topics.iter().cloned().map(JsonBytes::from))
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Vec<u8>>, D::Error> {
    Ok(Vec::<JsonBytes>::deserialize(from)?.into_iter().map(JsonBytes::into_bytes).collect())
}
