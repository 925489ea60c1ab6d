//! Puts. Each message goes from the request body straight into the batch that the store appends.

use std::fmt;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::HeaderMap;
use hqueue_json::{NewMessage, Published};
use hqueue_protocol::generated::{TPublishResult, TPutResult};
use hqueue_protocol::limits::{MAX_REQUEST_BYTES, MAX_STORED_MESSAGE_BYTES};
use hqueue_protocol::stored::{PutBatch, PutError, PutRequest};
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::extract::{Backend, Client, NoQuery, QueuePath, Result, invalid_body, json_text};
use crate::http::problem::Problem;
use crate::refusal::Refusal;

/// The batch must fit in a Thrift request, in case it is forwarded.
const MAX_BATCH_BYTES: usize = MAX_REQUEST_BYTES - (64 << 10);

pub(super) fn routes() -> OpenApiRouter<Arc<Backend>> {
    OpenApiRouter::default().routes(routes!(publish))
}

/// Store messages in one partition, all or none
#[utoipa::path(
    post,
    path = "/queues/{queue}/messages",
    params(QueuePath, ("Idempotency-Key" = Option<String>, Header, nullable = false, description = "Makes a retry store nothing")),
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
    if headers.contains_key("idempotency-key") || request.key.or(request.delay).or(request.deliver_at).is_some() {
        return Err(Problem::invalid("this broker does not support keys or delays"));
    }
    let put = PutRequest { queue, partition: request.partition, batch: request.messages.batch };
    let TPutResult { partition_i_d, ids } = producer.put(context, put, None).await?.into();
    Ok(Json(TPublishResult { partition_i_d, ids, handle: None, deliver_at_ms: None, ..Default::default() }.into()))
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
        Self { batch: PutBatch::with_capacity(0, capacity), max_message_bytes, ..Self::default() }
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
