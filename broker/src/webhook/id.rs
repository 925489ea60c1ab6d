//! The value of the `webhook-id` header.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hqueue_protocol::id::MessageId;
use ring::digest::SHA256_OUTPUT_LEN;
use uuid::Uuid;

#[derive(Debug, PartialEq, Eq)]
pub enum WebhookId {
    Message {
        queue: Uuid,
        partition: i16,
        id: MessageId,
    },
    /// The SHA-256 digest of the `webhook-id`s of its messages.
    Batch(Vec<u8>),
}

impl WebhookId {
    pub fn parse(text: &str) -> Option<Self> {
        if let Some(digest) = text.strip_prefix("batch_") {
            return URL_SAFE_NO_PAD.decode(digest).ok().filter(|digest| digest.len() == SHA256_OUTPUT_LEN).map(Self::Batch);
        }
        let (queue, rest) = text.strip_prefix("msg_")?.split_once('_')?;
        let (partition, id) = rest.split_once('_')?;
        Some(Self::Message {
            queue: queue.parse().ok()?,
            partition: partition.parse().ok()?,
            id: id.replace('_', ":").parse().ok()?,
        })
    }
}

impl fmt::Display for WebhookId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Message { queue, partition, id } => {
                write!(f, "msg_{}_{partition}_{}_{}", queue.simple(), id.timestamp, id.sequence)
            }
            Self::Batch(digest) => write!(f, "batch_{}", URL_SAFE_NO_PAD.encode(digest)),
        }
    }
}
