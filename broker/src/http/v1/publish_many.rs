//! Several puts in one HTTP request.

use std::fmt;

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::HeaderMap;
use hqueue_json::Published;
use hqueue_protocol::generated::{TErrorCode, TErrorReason};
use hqueue_protocol::limits::{MAX_PUBLISH_REQUESTS, MAX_REQUEST_BYTES};
use hqueue_protocol::stored::{PublishOutcome, PublishPart};
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::extract::{Client, NoQuery, QueuePath, Result};
use super::invalid_body::{Example, invalid_body, json_text};
use super::publish::{PublishRequest, json_trace};
use super::trace_context::TraceContext;
use crate::http::problem::Problem;
use crate::refusal::Refusal;

routes! {
    "/queues/{queue}/batch" => post(publish_many),
}

/// Store messages in several partitions, with an outcome for each request
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/batch",
    params(QueuePath),
    request_body = PublishBatch,
    responses((status = 200, body = Outcomes))
))]
async fn publish_many(
    client: Client,
    Path(path): Path<QueuePath>,
    _: NoQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Outcomes>> {
    let (queue, backend) = (path.queue.as_bytes(), &client.backend);
    let (context, producer) = (client.caller.authorize_put(queue)?, backend.api.producer());
    let rejected = |_: &Problem| producer.count_rejected(context, queue);
    let body = backend.bodies.read(context.tenant(queue), body, MAX_REQUEST_BYTES).await.inspect_err(rejected)?;
    let trace = json_trace(&headers, &body.bytes);
    let parts = parse(&body.bytes, &headers, backend.max_message_bytes, trace).inspect_err(rejected)?;
    // The reservation now covers the batches, until they are durable.
    drop(body.bytes);
    let _reservation = body.permit;
    let outcomes: Vec<_> = producer.publish_many(context, queue, parts).await?.into_iter().map(Outcome::from).collect();
    Ok(Json(Outcomes { failed: outcomes.iter().filter(|outcome| outcome.error.is_some()).count(), outcomes }))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Outcomes {
    /// How many outcomes have an error.
    failed: usize,
    /// In the order of the requests.
    outcomes: Vec<Outcome>,
}

/// Has either `result` or `error`.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Outcome {
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<Published>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Problem>,
    /// With an error: the request's partition, if one had been chosen.
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<i16>,
}

impl From<PublishOutcome> for Outcome {
    fn from(outcome: PublishOutcome) -> Self {
        match outcome {
            Ok(result) => Self { result: Some(result.into()), error: None, partition: None },
            Err((error, partition)) => {
                // The conversion alone would treat the error as another broker's.
                let refusal = Refusal { reason: error.reason.map(TErrorReason), ..error.into() };
                Self { result: None, error: Some(refusal.into()), partition }
            }
        }
    }
}

#[cfg_attr(test, derive(utoipa::ToSchema))]
struct PublishBatch<'t> {
    /// Requests for one partition are stored in order. Once one of them fails, so do the later ones.
    #[cfg_attr(test, schema(value_type = Vec<PublishRequest>))]
    requests: Requests<'t>,
}

impl Example for PublishBatch<'_> {
    const EXAMPLE: &'static str =
        r#"{"requests": [{"key": "customer-7", "messages": [{"topic": "paid", "value": "order 18"}]}]}"#;
}

struct Requests<'t> {
    trace: TraceContext<'t>,
    parts: Vec<PublishPart>,
    max_message_bytes: usize,
    /// Kept here because a serde error has no code.
    rejection: Option<Problem>,
}

#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "snake_case")]
enum Field {
    Requests,
}

fn parse(body: &[u8], headers: &HeaderMap, max_message_bytes: usize, trace: TraceContext<'_>) -> Result<Vec<PublishPart>> {
    if headers.contains_key("idempotency-key") {
        return Err(Problem::invalid("a batch takes no Idempotency-Key header: set `idempotency_key` in each request"));
    }
    if headers.get("hq-key").is_some_and(|key| !key.is_empty()) {
        return Err(Problem::invalid("a batch takes no hq-key header: set `key` in each request"));
    }
    let text = json_text::<PublishBatch<'_>>(body)?;
    let mut json = serde_json::Deserializer::from_str(text);
    let new = || PublishBatch { requests: Requests { trace, parts: Vec::new(), max_message_bytes, rejection: None } };
    let mut batch = new();
    let Err(error) = batch.deserialize(&mut json).and_then(|()| json.end()) else { return Ok(batch.requests.parts) };
    drop(batch.requests.parts);
    Err(batch.requests.rejection.unwrap_or_else(|| invalid_body::<PublishBatch<'_>>(text, &mut new(), &error)))
}

impl<'de> DeserializeSeed<'de> for &mut PublishBatch<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for &mut PublishBatch<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with `requests`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        map.next_key::<Field>()?.ok_or_else(|| Error::missing_field("requests"))?;
        map.next_value_seed(&mut self.requests)?;
        map.next_key::<Field>()?.map_or(Ok(()), |_| Err(Error::duplicate_field("requests")))
    }
}

impl<'de> DeserializeSeed<'de> for &mut Requests<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de> DeserializeSeed<'de> for &mut PublishRequest<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for &mut Requests<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of requests")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut requests: A) -> Result<(), A::Error> {
        let problem = loop {
            let mut request = PublishRequest::new(0, self.max_message_bytes, self.trace);
            let parsed = requests.next_element_seed(&mut request);
            self.trace = request.messages.trace;
            match parsed {
                Ok(None) => return Ok(()),
                Ok(Some(())) if self.parts.len() == MAX_PUBLISH_REQUESTS => {
                    break Refusal::new(TErrorCode::TOO_LARGE, format!("the limit is {MAX_PUBLISH_REQUESTS} requests")).into();
                }
                Ok(Some(())) => match request.finish(&HeaderMap::new()) {
                    Ok((partition, options, batch)) => self.parts.push(PublishPart::new(partition, options, Ok(batch))),
                    Err(problem) => break problem,
                },
                Err(error) => break request.rejection().ok_or(error)?.into(),
            }
        };
        self.rejection = Some(problem.within(format_args!("request {}", self.parts.len() + 1)));
        Err(Error::custom("invalid request"))
    }
}
