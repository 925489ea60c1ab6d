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
enum Topic {
    Text(String),
    Bytes(Vec<u8>),
}

pub(crate) fn serialize<S: Serializer>(topics: &[Vec<u8>], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(topics.iter().map(|t| String::from_utf8(t.clone()).map_or_else(|_| Topic::Bytes(t.clone()), Topic::Text)))
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Vec<u8>>, D::Error> {
    let bytes = |topic| match topic {
        Topic::Text(text) => text.into_bytes(),
        Topic::Bytes(bytes) => bytes,
    };
    Ok(Vec::<Topic>::deserialize(from)?.into_iter().map(bytes).collect())
}
