//! Turns a row into a message.

use std::collections::BTreeMap;

use hqueue_postgres::outbox::Row;
use hqueue_protocol::key::{KEY_HEADER, is_invented};
use hqueue_protocol::limits::{MAX_STORED_MESSAGE_BYTES, MAX_TOPIC_BYTES};
use hqueue_protocol::stored::PutBatch;

/// Identifies the row in the queue. Its value is `ID@MICROSECONDS`, because ids repeat in other outboxes and after a restore.
pub const STAMP_HEADER: &str = "hq-outbox";
/// At least what the stored form and the stamp add to a row.
const OVERHEAD_BYTES: usize = 128;

#[derive(Debug)]
pub struct Message {
    pub row: Row,
    headers: BTreeMap<String, String>,
}

impl Message {
    /// Returns the row's id and an error if it cannot be stored. `put` does not know this broker's limit, and can be bypassed.
    pub fn new(mut row: Row, max_value_bytes: usize) -> Result<Self, (i64, String)> {
        let (id, topic_bytes, value_bytes) = (row.id, row.topic.len(), row.value.len());
        let parsed = row.headers.take().map_or(Ok(BTreeMap::new()), |json| serde_json::from_str(&json));
        let mut headers: BTreeMap<String, String> =
            parsed.map_err(|_| (id, "the headers are not a JSON object whose values are strings".to_owned()))?;
        let key_in_headers = headers.remove(KEY_HEADER);
        row.key = [row.key, key_in_headers].into_iter().flatten().find(|key| !key.is_empty());
        // A consumer may pass on the headers that it has received.
        headers.remove(STAMP_HEADER);
        let message = Self { row, headers };
        let error = if !(1..=MAX_TOPIC_BYTES).contains(&topic_bytes) {
            format!("the topic has {topic_bytes} bytes; expected 1 to {MAX_TOPIC_BYTES}")
        } else if value_bytes > max_value_bytes {
            format!("the value has {value_bytes} bytes, and --max-message-bytes is {max_value_bytes}")
        } else if message.bytes() > MAX_STORED_MESSAGE_BYTES {
            format!("the message has more than {MAX_STORED_MESSAGE_BYTES} bytes with its headers")
        } else {
            return Ok(message);
        };
        Err((id, error))
    }

    /// Its key, unless that is an invented one.
    pub fn partition_key(&self) -> Option<&[u8]> {
        self.row.key.as_deref().map(str::as_bytes).filter(|key| !is_invented(key))
    }

    pub fn bytes(&self) -> usize {
        let headers: usize = self.headers.iter().map(|(name, value)| 8 + name.len() + value.len()).sum();
        OVERHEAD_BYTES + self.row.topic.len() + self.row.value.len() + self.row.key.as_ref().map_or(0, String::len) + headers
    }

    /// Adds the message to a batch, and returns its stamp.
    pub fn write(&self, batch: &mut PutBatch) -> String {
        let stamp = format!("{}@{}", self.row.id, self.row.created_micros);
        let own = self.row.key.iter().map(|key| (KEY_HEADER, key)).chain([(STAMP_HEADER, &stamp)]);
        let all = self.headers.iter().map(|(name, value)| (name.as_str(), value)).chain(own);
        let headers: Vec<_> = all.map(|(name, value)| (name, value.as_bytes())).collect();
        batch.push(self.row.topic.as_bytes(), &self.row.value, &headers);
        stamp
    }
}
