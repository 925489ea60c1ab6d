//! Puts. Each message goes from the request body straight into the batch that the store appends.

use std::fmt;

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::HeaderMap;
use hqueue_json::{NewMessage, Published, source_text};
use hqueue_protocol::generated::TPublishResult;
use hqueue_protocol::key::KEY_HEADER;
use hqueue_protocol::limits::{MAX_REQUEST_BYTES, MAX_STORED_MESSAGE_BYTES};
use hqueue_protocol::stored::{PublishOptions, PublishPart, PutBatch, PutError};
use hqueue_protocol::values;
use percent_encoding::percent_decode;
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::extract::{Client, NoQuery, QueuePath, Result, invalid_field};
use super::invalid_body::{Example, invalid_body, json_text};
use super::naming::NamingFields;
use super::trace_context::TraceContext;
use super::unique::make_unique;
use crate::http::problem::Problem;
use crate::refusal::Refusal;

/// The batch must fit in a Thrift request, in case it is forwarded.
const MAX_BATCH_BYTES: usize = MAX_REQUEST_BYTES - (64 << 10);

routes! {
    "/queues/{queue}/messages" => post(publish),
}

/// Store messages in one partition, in order
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/messages",
    params(QueuePath, ("Idempotency-Key" = Option<String>, Header, nullable = false, description = "Deduplicates retries of this request")),
    request_body = PublishRequest,
    responses((status = 200, body = Published))
))]
async fn publish(
    client: Client,
    Path(path): Path<QueuePath>,
    _: NoQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Published>> {
    let (queue, backend) = (path.queue.as_bytes(), &client.backend);
    let (context, producer) = (client.caller.authorize_put(queue)?, backend.api.producer());
    let rejected = |_: &Problem| producer.count_rejected(context, queue);
    let body = backend.bodies.read(context.tenant(queue), body, MAX_REQUEST_BYTES).await.inspect_err(rejected)?;
    let trace = json_trace(&headers, &body.bytes);
    let request = PublishRequest::parse(&body.bytes, backend.max_message_bytes, trace).inspect_err(rejected)?;
    // The reservation now covers the batch, until it is durable.
    drop(body.bytes);
    let _reservation = body.permit;
    let (partition, options, batch) = request.finish(&headers).inspect_err(rejected)?;
    let part = PublishPart::new(partition, options, Ok(batch));
    Ok(Json(TPublishResult::from(producer.publish(context, queue, part, None).await?).into()))
}

/// Leaves room for the stored form of small messages, which is larger than their JSON.
pub(super) fn json_trace<'a>(headers: &'a HeaderMap, body: &[u8]) -> TraceContext<'a> {
    TraceContext::of(headers, body.len(), MAX_BATCH_BYTES.saturating_sub(2 * body.len()))
}

#[derive(Default)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(super) struct PublishRequest<'t> {
    #[cfg_attr(test, schema(value_type = Vec<NewMessage>))]
    pub messages: BatchBuilder<'t>,
    /// The default is chosen by `key`, then by the idempotency key, and otherwise at random.
    pub partition: Option<i16>,
    /// Selects the partition, and is stored in each message's `hq-key` header. A number is taken as its text.
    pub key: Option<String>,
    /// Hold the messages for this long, such as `30m`.
    pub delay: Option<String>,
    /// Hold the messages until this RFC 3339 time, or these milliseconds since 1970.
    pub deliver_at: Option<String>,
    /// Deduplicates retries, like the `Idempotency-Key` header.
    idempotency_key: Option<String>,
    /// At most one delayed put per key and name is pending. Needs `delay`, `deliver_at`, `cron` or `every`.
    pub name: Option<String>,
    /// What happens if the name is pending: `replace`, the default, or `keep`.
    pub if_pending: Option<String>,
    /// Repeat the named put at the times of this expression of five fields, such as `0 9 * * MON`.
    pub cron: Option<String>,
    /// The IANA time zone of `cron`. The default is UTC.
    pub time_zone: Option<String>,
    /// Repeat the named put at this interval, such as `10m`.
    pub every: Option<String>,
    /// Skip a message if an equal one has started after it was stored, and succeeded. Different messages need a `key`, or a request each.
    pub unique: Option<bool>,
}

impl Example for PublishRequest<'_> {
    const EXAMPLE: &'static str = concat!(
        r#"{"messages": [{"topic": "created", "value": "order 17"}]}"#,
        ". To store the body itself, post it to /raw?topic=T instead of /messages"
    );
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(field_identifier, rename_all = "snake_case")]
enum Field {
    Messages,
    Partition,
    Key,
    Delay,
    DeliverAt,
    IdempotencyKey,
    Name,
    IfPending,
    Cron,
    TimeZone,
    Every,
    Unique,
}

impl Field {
    const fn name(self) -> &'static str {
        match self {
            Self::Messages => "messages",
            Self::Partition => "partition",
            Self::Key => "key",
            Self::Delay => "delay",
            Self::DeliverAt => "deliver_at",
            Self::IdempotencyKey => "idempotency_key",
            Self::Name => "name",
            Self::IfPending => "if_pending",
            Self::Cron => "cron",
            Self::TimeZone => "time_zone",
            Self::Every => "every",
            Self::Unique => "unique",
        }
    }
}

impl<'t> PublishRequest<'t> {
    /// `json_bytes` is the expected size of the request's JSON.
    pub(super) fn new(json_bytes: usize, max_message_bytes: usize, trace: TraceContext<'t>) -> Self {
        Self { messages: BatchBuilder { trace, ..BatchBuilder::new(json_bytes, max_message_bytes) }, ..Self::default() }
    }

    fn parse(body: &[u8], max_message_bytes: usize, trace: TraceContext<'t>) -> Result<Self> {
        let text = json_text::<Self>(body)?;
        let mut json = serde_json::Deserializer::from_str(text);
        let mut request = Self::new(body.len(), max_message_bytes, trace);
        let Err(error) = json.deserialize_map(&mut request).and_then(|()| json.end()) else { return Ok(request) };
        let malformed = || invalid_body::<Self>(text, &mut Self::new(0, max_message_bytes, trace), &error);
        Err(request.rejection().map_or_else(malformed, Problem::from))
    }

    /// Why parsing failed, if a message was the cause.
    pub(super) fn rejection(self) -> Option<Refusal> {
        self.messages.rejection
    }

    pub(super) fn finish(self, headers: &HeaderMap) -> Result<(Option<i16>, PublishOptions, PutBatch)> {
        if self.messages.partitions.iter().any(|partition| Some(*partition) != self.partition) {
            return Err(Problem::invalid("all messages of a request go to one partition: set `partition` next to `messages`"));
        }
        let mut options = self.options(headers)?;
        let messages =
            if self.unique == Some(true) { make_unique(&self.messages, self.partition, &mut options)? } else { self.messages };
        Ok((self.partition, options, messages.finish()))
    }

    fn options(&self, headers: &HeaderMap) -> Result<PublishOptions> {
        if self.key.as_deref() == Some("") {
            return Err(Problem::invalid("the key is empty"));
        }
        let mut options = PublishOptions::default();
        let in_header = headers.get(KEY_HEADER).filter(|key| !key.is_empty()).map(|key| percent_decode(key.as_bytes()).collect());
        options.key = match (self.key.clone().map(String::into_bytes), in_header) {
            (Some(key), Some(other)) if key != other => {
                return Err(invalid_field("key", "it differs from the hq-key header; give only one of them"));
            }
            (key, in_header) => key.or(in_header),
        };
        options.idempotency_key = headers.get("idempotency-key").map(|key| match key.as_bytes() {
            [b'"', key @ .., b'"'] | key => key.to_vec(),
        });
        if let Some(key) = &self.idempotency_key
            && options.idempotency_key.replace(key.clone().into_bytes()).is_some()
        {
            return Err(Problem::invalid("`idempotency_key` and the Idempotency-Key header cannot be combined"));
        }
        // Between brokers, 0 means that the field is absent.
        let delay = self.delay.as_deref().map(values::millis).transpose().map_err(|error| invalid_field("delay", error))?;
        let time =
            self.deliver_at.as_deref().map(values::due_time).transpose().map_err(|error| invalid_field("deliver_at", error))?;
        [options.delay_ms, options.deliver_at_ms] = [delay, time].map(|ms| ms.map(|ms| ms.max(1)));
        let naming = NamingFields {
            name: self.name.as_deref(),
            if_pending: self.if_pending.as_deref(),
            cron: self.cron.as_deref(),
            time_zone: self.time_zone.as_deref(),
            every: self.every.as_deref(),
        };
        options.naming = naming.parse()?;
        Ok(options)
    }
}

impl<'de> Visitor<'de> for &mut PublishRequest<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with `messages`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut seen = Vec::new();
        while let Some(field) = map.next_key()? {
            match field {
                _ if seen.contains(&field) => return Err(Error::custom(format_args!("duplicate field `{}`", field.name()))),
                Field::Messages => map.next_value_seed(&mut self.messages)?,
                Field::Partition => self.partition = map.next_value()?,
                Field::Key => self.key = map.next_value::<TextOrNumber>()?.0,
                Field::Delay => self.delay = map.next_value::<TextOrNumber>()?.0,
                Field::DeliverAt => self.deliver_at = map.next_value::<TextOrNumber>()?.0,
                Field::IdempotencyKey => self.idempotency_key = map.next_value::<TextOrNumber>()?.0,
                Field::Name => self.name = map.next_value::<TextOrNumber>()?.0,
                Field::IfPending => self.if_pending = map.next_value()?,
                Field::Cron => self.cron = map.next_value()?,
                Field::TimeZone => self.time_zone = map.next_value()?,
                Field::Every => self.every = map.next_value::<TextOrNumber>()?.0,
                Field::Unique => self.unique = map.next_value()?,
            }
            seen.push(field);
        }
        if seen.contains(&Field::Messages) { Ok(()) } else { Err(Error::missing_field("messages")) }
    }
}

/// A number stands for its digits as they are written, so `42` and `"42"` are the same key, however long it is.
struct TextOrNumber(Option<String>);

impl<'de> Deserialize<'de> for TextOrNumber {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = source_text(deserializer)?;
        if json.starts_with(|c: char| c.is_ascii_digit() || c == '-') {
            return Ok(Self(Some(json.to_owned())));
        }
        serde_json::from_str(json).map(Self).map_err(|_| Error::custom("expected a string or a number"))
    }
}

#[derive(Default)]
pub(super) struct BatchBuilder<'t> {
    pub trace: TraceContext<'t>,
    pub batch: PutBatch,
    capacity: usize,
    max_message_bytes: usize,
    /// The partitions that messages name.
    partitions: Vec<i16>,
    /// Kept here because a serde error has no code.
    rejection: Option<Refusal>,
}

impl BatchBuilder<'_> {
    fn new(json_bytes: usize, max_message_bytes: usize) -> Self {
        // Enough for the stored form of values from 100 bytes up.
        let capacity = json_bytes + json_bytes / 7;
        Self { batch: PutBatch::with_capacity(0, capacity), capacity, max_message_bytes, ..Self::default() }
    }

    /// An empty one for the same messages with further headers. They have their trace context already.
    pub(super) fn for_copies(&self) -> BatchBuilder<'static> {
        BatchBuilder::new(self.batch.byte_len(), self.max_message_bytes)
    }

    fn push(&mut self, json: NewMessage<'_>) -> Result<(), Refusal> {
        let message = self.batch.count() + 1;
        let decoded = json.decode().map_err(|error| Refusal::invalid(format!("message {message}: {error}")))?;
        self.partitions.extend(decoded.partition);
        self.add(&decoded.topic, &decoded.value, decoded.headers.iter().map(|(name, value)| (&**name, &**value)))
    }

    pub(super) fn add<'h>(
        &mut self,
        topic: &[u8],
        value: &[u8],
        headers: impl Iterator<Item = (&'h str, &'h [u8])>,
    ) -> Result<(), Refusal> {
        let (message, before, mut headers) = (self.batch.count() + 1, self.batch.byte_len(), headers.collect::<Vec<_>>());
        self.trace.add_to(&mut headers);
        self.batch.push(topic, value, &headers);
        let size = self.batch.byte_len();
        let error = if value.len() > self.max_message_bytes {
            PutError::ValueTooLarge { message, size: value.len(), limit: self.max_message_bytes }
        } else if size - before > MAX_STORED_MESSAGE_BYTES {
            PutError::MessageTooLarge { message, size: size - before, limit: MAX_STORED_MESSAGE_BYTES }
        } else if size > MAX_BATCH_BYTES {
            PutError::PutTooLarge { size, limit: MAX_BATCH_BYTES }
        } else {
            return Ok(());
        };
        Err(Refusal::new(error.code(), error))
    }

    /// The tail cache keeps the batch's buffer, so a mostly empty one is replaced by a copy.
    fn finish(self) -> PutBatch {
        if self.batch.byte_len() < self.capacity / 2 { self.batch.clone() } else { self.batch }
    }
}

impl<'de> DeserializeSeed<'de> for &mut BatchBuilder<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for &mut BatchBuilder<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of messages")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut messages: A) -> Result<(), A::Error> {
        while let Some(message) = messages.next_element()? {
            self.push(message).map_err(|refusal| A::Error::custom(self.rejection.insert(refusal)))?;
        }
        Ok(())
    }
}
