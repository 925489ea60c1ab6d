//! The position of a subscription in a partition.

use hqueue_protocol::id::MessageId;
use serde::{Deserialize, Serialize};

use crate::record::{from_json, text};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// Every matching message up to and including this id is consumed or expired.
    pub id: MessageId,
    /// The running number of the next message, if known. Used to count messages that expire unread.
    pub number: Option<u64>,
    /// Failed attempts to deliver the next batch.
    pub attempts: u32,
    /// The last id of that batch.
    pub attempts_to: Option<MessageId>,
    /// The subscription started after this id. `None` if unknown, or if it started at the oldest message.
    pub began: Option<MessageId>,
    /// The version of the node.
    pub version: i32,
}

#[derive(Serialize, Deserialize)]
struct Payload {
    timestamp: i64,
    sequence: i16,
    #[serde(skip_serializing_if = "Option::is_none")]
    number: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    attempts: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    attempts_to: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    began: Option<String>,
}

impl Checkpoint {
    pub const fn at(id: MessageId) -> Self {
        Self { id, number: None, attempts: 0, attempts_to: None, began: None, version: 0 }
    }

    /// The checkpoint of a new subscription that starts after `id`.
    pub fn first(id: MessageId) -> Self {
        Self { began: (id > MessageId::MIN).then_some(id), ..Self::at(id) }
    }

    /// The result of a seek. `began` is kept unless the new position is earlier.
    #[must_use]
    pub fn moved_to(self, to: Self) -> Self {
        Self { began: to.began.or(self.began).map(|began| began.min(to.id)), ..to }
    }

    /// Whether the payload is blank. In a new node that means "start at the latest message".
    pub fn is_blank(payload: &[u8]) -> bool {
        text(payload).is_ok_and(|text| text.is_empty())
    }

    pub fn to_payload(self) -> Vec<u8> {
        self.to_payload_with(())
    }

    /// The payload, followed by the fields of `more`.
    pub(crate) fn to_payload_with(self, more: impl Serialize) -> Vec<u8> {
        #[derive(Serialize)]
        struct Both<T> {
            #[serde(flatten)]
            payload: Payload,
            #[serde(flatten)]
            more: T,
        }
        let payload = Payload {
            timestamp: self.id.timestamp,
            sequence: self.id.sequence,
            number: self.number,
            attempts: Some(self.attempts).filter(|n| *n > 0),
            attempts_to: self.attempts_to.map(|id| id.to_string()),
            began: self.began.map(|id| id.to_string()),
        };
        serde_json::to_vec(&Both { payload, more }).unwrap_or_default()
    }

    pub fn from_payload(payload: &[u8], version: i32) -> Result<Self, String> {
        let read: Payload = from_json(payload).map_err(|reason| format!("the checkpoint cannot be read: {reason}"))?;
        let parse = |id: Option<String>| id.map(|id| id.parse::<MessageId>().map_err(|error| error.to_string())).transpose();
        let (attempts_to, began) = (parse(read.attempts_to)?, parse(read.began)?);
        if read.timestamp < 0 || read.sequence < 0 {
            return Err(format!("the checkpoint {}:{} is negative", read.timestamp, read.sequence));
        }
        let id = MessageId::new(read.timestamp, read.sequence);
        Ok(Self { id, number: read.number, attempts: read.attempts.unwrap_or_default(), attempts_to, began, version })
    }
}
