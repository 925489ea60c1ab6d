//! Stored messages, dead letters and the results of puts.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_protocol::generated::{TDelayedPut, TMessage, TPublishResult};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::{JobId, duration};
use serde::Serialize;

use crate::text::{escaped, id, rfc3339, text_or_base64};

/// A stored message. A topic, value or header that is not UTF-8 is in the `_base64` field instead.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Message<'a> {
    partition: i16,
    /// `milliseconds:sequence`
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    headers_base64: BTreeMap<&'a str, String>,
}

impl<'a> Message<'a> {
    pub fn new(
        partition: i16,
        id: MessageId,
        topic: &'a [u8],
        value: &'a [u8],
        all_headers: impl IntoIterator<Item = (&'a str, &'a [u8])>,
    ) -> Self {
        let ((topic, topic_base64), (value, value_base64)) = (text_or_base64(topic), text_or_base64(value));
        let (mut headers, mut headers_base64) = (BTreeMap::new(), BTreeMap::new());
        for (name, value) in all_headers {
            let (text, base64) = text_or_base64(value);
            headers.extend(text.map(|text| (name, text)));
            headers_base64.extend(base64.map(|base64| (name, base64)));
        }
        Self { partition, id: id.to_string(), topic, topic_base64, value, value_base64, headers, headers_base64 }
    }
}

impl<'a> From<&'a TMessage> for Message<'a> {
    fn from(message: &'a TMessage) -> Self {
        Self::new(
            message.partition_i_d.unwrap_or_default(),
            message.id.as_ref().map_or(MessageId::MIN, id),
            message.topic.as_deref().unwrap_or_default(),
            message.value.as_deref().unwrap_or_default(),
            message.headers.iter().flatten().map(|(name, value)| (name.as_str(), value.as_slice())),
        )
    }
}

/// A message that a subscriber could not consume, with its original partition and id.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeadLetter<'a> {
    #[serde(flatten)]
    message: Message<'a>,
    attempts: u32,
    last_error: &'a str,
    /// When it was dead-lettered.
    since: String,
    /// The stack trace of the last failure, if the consumer sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<&'a str>,
}

impl<'a> DeadLetter<'a> {
    pub fn new(message: Message<'a>, attempts: u32, last_error: &'a str, since_ms: i64) -> Self {
        Self { message, attempts, last_error, since: rfc3339(since_ms), trace: None }
    }

    #[must_use]
    pub fn with_trace(self, trace: Option<&'a str>) -> Self {
        Self { trace, ..self }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Published {
    partition: i16,
    /// In the order of the messages. Empty for a delayed put.
    ids: Vec<String>,
    /// Nothing was stored, because the idempotency key was already used, or the pending put of the name was kept.
    duplicate: bool,
    /// Identifies a delayed put.
    #[serde(skip_serializing_if = "Option::is_none")]
    handle: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deliver_at: Option<String>,
    /// For a named put: whether it has replaced a pending one, which is then never released.
    #[serde(skip_serializing_if = "Option::is_none")]
    replaced: Option<bool>,
    /// In the order of the messages. A delayed put lists only the first, which is its handle. Its message N has `HANDLE.N`.
    job_ids: Vec<String>,
}

impl From<TPublishResult> for Published {
    fn from(result: TPublishResult) -> Self {
        let partition = result.partition_i_d.unwrap_or_default();
        let stored_jobs = result.ids.iter().flatten().map(|stored| JobId::Stored { partition, id: id(stored) }.to_string());
        Self {
            partition,
            job_ids: stored_jobs.chain(result.handle.clone()).collect(),
            ids: result.ids.iter().flatten().map(|stored| id(stored).to_string()).collect(),
            duplicate: result.duplicate.unwrap_or_default(),
            handle: result.handle,
            deliver_at: result.deliver_at_ms.map(rfc3339),
            replaced: result.replaced,
        }
    }
}

/// A delayed put that is not due yet.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DelayedPut {
    handle: String,
    partition: i16,
    deliver_at: String,
    messages: i32,
    bytes: i64,
    /// The topic of the first message.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    /// The name and the key of a named put are shown only to a caller that may produce or consume.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// Takes the place of a key that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    /// A schedule has `cron` and `time_zone`, or `every`. Its `deliver_at` is the next occurrence.
    #[serde(skip_serializing_if = "Option::is_none")]
    cron: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_zone: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    every: Option<String>,
    /// The job id of a schedule's latest occurrence. Absent if it has not run yet, or that is no longer known.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_job_id: Option<String>,
    /// When that occurrence was released.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_run_at: Option<String>,
    /// Since when a schedule is suspended, because the workers' code no longer declares it. It keeps its `deliver_at`.
    #[serde(skip_serializing_if = "Option::is_none")]
    suspended_at: Option<String>,
    /// The job id of the first message, which is the handle. Its message N has `HANDLE.N`.
    job_id: String,
}

impl From<TDelayedPut> for DelayedPut {
    fn from(put: TDelayedPut) -> Self {
        let (key, key_base64) = put.key.as_deref().map(text_or_base64).unwrap_or_default();
        Self {
            name: put.name,
            key: key.map(str::to_owned),
            key_base64,
            cron: put.cron,
            time_zone: put.time_zone,
            every: put.every_ms.map(|ms| duration::format(Duration::from_millis(ms.unsigned_abs()))),
            last_job_id: put.last_job_i_d,
            last_run_at: put.last_run_at_ms.map(rfc3339),
            suspended_at: put.suspended_at_ms.map(rfc3339),
            job_id: put.handle.clone().unwrap_or_default(),
            handle: put.handle.unwrap_or_default(),
            partition: put.partition_i_d.unwrap_or_default(),
            deliver_at: rfc3339(put.deliver_at_ms.unwrap_or_default()),
            messages: put.messages.unwrap_or_default(),
            bytes: put.bytes.unwrap_or_default(),
            topic: put.topic.map(|topic| escaped(&topic).into_owned()),
        }
    }
}
