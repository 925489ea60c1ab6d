//! Conversions between Thrift values and the broker's own types.

use hqueue_protocol::JobId;
use hqueue_protocol::generated::TMessageID;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use hqueue_storage::delayed::HEADER;

use crate::refusal::Refusal;

pub const fn wire_id(id: MessageId) -> TMessageID {
    TMessageID { timestamp: Some(id.timestamp), sequence_i_d: Some(id.sequence) }
}

/// Converts a count to Thrift's `i64`, saturating.
pub fn to_i64(count: impl TryInto<i64>) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

/// Converts a count to Thrift's `i32`, saturating.
pub fn to_i32(count: impl TryInto<i32>) -> i32 {
    count.try_into().unwrap_or(i32::MAX)
}

/// The id that the message's enqueue has returned.
pub fn job_id(message: &StoredMessage<'_>) -> JobId {
    JobId::of_message(message.partition, message.id, message.header(HEADER))
}

pub fn read_id(id: &TMessageID) -> Result<MessageId, Refusal> {
    match (id.timestamp, id.sequence_i_d) {
        (Some(timestamp), Some(sequence)) if timestamp >= 0 && sequence >= 0 => Ok(MessageId::new(timestamp, sequence)),
        (timestamp, sequence) => Err(Refusal::invalid(format!(
            "invalid message id {}:{}",
            timestamp.unwrap_or_default(),
            sequence.unwrap_or_default()
        ))),
    }
}
