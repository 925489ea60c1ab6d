//! Puts. Each message goes from the request body straight into the batch that the store appends.

use std::fmt;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::HeaderMap;
use hqueue_json::{NewMessage, Published};
use hqueue_protocol::duration;
use hqueue_protocol::limits::{MAX_REQUEST_BYTES, MAX_STORED_MESSAGE_BYTES};
use hqueue_protocol::stored::{PublishOptions, PutBatch, PutError, PutRequest};
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::extract::{Backend, Client, NoQuery, QueuePath, Result, invalid_body, json_text, parse};
use crate::http::problem::Problem;
use crate::refusal::Refusal;
use crate::wire::to_i64;

/// The batch must fit in a Thrift request, in case it is forwarded.
const MAX_BATCH_BYTES: usize = MAX_REQUEST_BYTES - (64 << 10);

pub(super) fn routes() -> OpenApiRouter<Arc<Backend>> {
    OpenApiRouter::default().routes(routes!(publish))
}

/// Store messages in one partition, in order
#[utoipa::path(
    post,
    path = "/queues/{queue}/messages",
    params(QueuePath, ("Idempotency-Key" = Option<String>, Header, nullable = false, description = "Deduplicates retries of this request")),
    request_body = PublishRequest,
    responses((status = 200, body = Published))
)]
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
    let body = backend.bodies.read(body, MAX_REQUEST_BYTES).await.inspect_err(rejected)?;
    let request = PublishRequest::parse(&body.bytes, backend.max_message_bytes).inspect_err(rejected)?;
    // The reservation now covers the batch, until it is durable.
    drop(body.bytes);
    let _reservation = body.permit;
    let options = request.options(&headers).inspect_err(rejected)?;
    let put = PutRequest { queue, partition: request.partition, batch: request.messages.finish() };
    Ok(Json(producer.publish(context, put, options, None).await?.into()))
}

#[derive(Default, ToSchema)]
struct PublishRequest {
    #[schema(value_type = Vec<NewMessage>)]
    messages: BatchBuilder,
    /// The default is chosen by `key`, then by the idempotency key, and otherwise at random.
    partition: Option<i16>,
    /// Selects the partition, and is stored in each message's `hq-key` header.
    key: Option<String>,
    /// Hold the messages for this long, such as `30m`.
    delay: Option<String>,
    /// Hold the messages until this RFC 3339 time.
    deliver_at: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(field_identifier, rename_all = "snake_case")]
enum Field {
    Messages,
    Partition,
    Key,
    Delay,
    DeliverAt,
}

impl PublishRequest {
    fn parse(body: &[u8], max_message_bytes: usize) -> Result<Self> {
        let mut json = serde_json::Deserializer::from_str(json_text(body)?);
        let mut request = Self { messages: BatchBuilder::new(body.len(), max_message_bytes), ..Self::default() };
        if let Err(error) = json.deserialize_map(&mut request).and_then(|()| json.end()) {
            return Err(request.messages.rejection.map_or_else(|| invalid_body(error), Problem::from));
        }
        if request.messages.partitions.iter().any(|partition| Some(*partition) != request.partition) {
            return Err(Problem::invalid("all messages of a request go to one partition: set `partition` next to `messages`"));
        }
        Ok(request)
    }

    fn options(&self, headers: &HeaderMap) -> Result<PublishOptions> {
        if self.key.as_deref() == Some("") {
            return Err(Problem::invalid("the key is empty"));
        }
        let mut options = PublishOptions::default();
        options.key = self.key.clone().map(String::into_bytes);
        options.idempotency_key = headers.get("idempotency-key").map(|key| match key.as_bytes() {
            [b'"', key @ .., b'"'] | key => key.to_vec(),
        });
        // Between brokers, 0 means that the field is absent.
        let delay = self.delay.as_deref().map(duration::parse).transpose().map_err(Problem::invalid)?;
        options.delay_ms = delay.map(|delay| to_i64(delay.as_millis()).max(1));
        let time = self.deliver_at.as_deref().map(parse::<jiff::Timestamp>).transpose()?;
        options.deliver_at_ms =
            time.map(|time| (time.as_millisecond() + i64::from(time.subsec_nanosecond() % 1_000_000 > 0)).max(1));
        Ok(options)
    }
}

impl<'de> Visitor<'de> for &mut PublishRequest {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with `messages`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut seen = Vec::new();
        while let Some(field) = map.next_key()? {
            match field {
                _ if seen.contains(&field) => return Err(Error::custom("duplicate field")),
                Field::Messages => map.next_value_seed(&mut self.messages)?,
                Field::Partition => self.partition = map.next_value()?,
                Field::Key => self.key = map.next_value()?,
                Field::Delay => self.delay = map.next_value()?,
                Field::DeliverAt => self.deliver_at = map.next_value()?,
            }
            seen.push(field);
        }
        if seen.contains(&Field::Messages) { Ok(()) } else { Err(Error::missing_field("messages")) }
    }
}

#[derive(Default)]
struct BatchBuilder {
    batch: PutBatch,
    capacity: usize,
    max_message_bytes: usize,
    /// The partitions that messages name.
    partitions: Vec<i16>,
    /// Kept here because a serde error has no code.
    rejection: Option<Refusal>,
}

impl BatchBuilder {
    fn new(json_bytes: usize, max_message_bytes: usize) -> Self {
        // Enough for the stored form of values from 100 bytes up.
        let capacity = json_bytes + json_bytes / 7;
        Self { batch: PutBatch::with_capacity(0, capacity), capacity, max_message_bytes, ..Self::default() }
    }

    fn push(&mut self, json: NewMessage<'_>) -> Result<(), Refusal> {
        let (message, before) = (self.batch.count() + 1, self.batch.byte_len());
        let decoded = json.decode().map_err(|error| Refusal::invalid(format!("message {message}: {error}")))?;
        let headers: Vec<(&str, &[u8])> = decoded.headers.iter().map(|(name, value)| (&**name, &**value)).collect();
        self.batch.push(&decoded.topic, &decoded.value, &headers);
        self.partitions.extend(decoded.partition);
        let size = self.batch.byte_len();
        let error = if decoded.value.len() > self.max_message_bytes {
            PutError::ValueTooLarge { message, size: decoded.value.len(), limit: self.max_message_bytes }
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

impl<'de> DeserializeSeed<'de> for &mut BatchBuilder {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for &mut BatchBuilder {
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
