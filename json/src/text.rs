//! Conversions of bytes, ids and times to text.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hqueue_protocol::JobId;
use hqueue_protocol::generated::TMessageID;
use hqueue_protocol::id::MessageId;
pub use hqueue_protocol::text::escaped;

/// Formats milliseconds since 1970 in UTC.
pub fn rfc3339(ms: i64) -> String {
    jiff::Timestamp::from_millisecond(ms).map_or_else(|_| ms.to_string(), |time| time.to_string())
}

pub(crate) fn text_or_base64(bytes: &[u8]) -> (Option<&str>, Option<String>) {
    std::str::from_utf8(bytes).map_or_else(|_| (None, Some(STANDARD.encode(bytes))), |text| (Some(text), None))
}

pub(crate) fn name(bytes: Option<Vec<u8>>) -> String {
    String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
}

pub(crate) fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub(crate) fn id(id: &TMessageID) -> MessageId {
    MessageId::new(id.timestamp.unwrap_or_default(), id.sequence_i_d.unwrap_or_default())
}

/// The job id that a message has by its position, which also finds a job that was delayed.
pub(crate) fn job_id(partition: Option<i16>, id: Option<MessageId>) -> Option<String> {
    Some(JobId::Stored { partition: partition?, id: id? }.to_string())
}

/// Like [`job_id`], for a message id in its text form.
pub(crate) fn job_id_of_text(partition: Option<i16>, id: Option<&str>) -> Option<String> {
    job_id(partition, id.and_then(|id| id.parse().ok()))
}

pub(crate) fn list<T, U: From<T>>(items: Option<Vec<T>>) -> Vec<U> {
    items.into_iter().flatten().map(U::from).collect()
}
