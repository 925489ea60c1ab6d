//! Sending a test event to one webhook.

use std::marker::PhantomData;

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use hqueue_json::NewMessage;
use hqueue_protocol::stored::PutBatch;
use serde::{Deserialize, Serialize};

use super::extract::{Client, MAX_COMMAND_BYTES, Query, Result, SubscriberPath, call};
use super::invalid_body::{Example, invalid_body, json_text};
use crate::api::{TestEventArgs, TestResult};
use crate::http::problem::Problem;

routes! {
    "/queues/{queue}/subscribers/{subscriber}/test" => post(send_test_event),
}

impl Example for NewMessage<'_> {
    const EXAMPLE: &'static str =
        r#"{"topic": "ping", "value": {"type": "ping"}, "headers": {"content-type": "application/json", "hq-key": "acme"}}"#;
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct TestQuery {
    /// One of the subscriber's URLs, as its `addresses` list it. The default is the first.
    address: Option<String>,
}

/// What became of a test event. It has either `status` and `body`, or `error`.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct TestedWebhook {
    /// The URL, without its credentials and query.
    address: String,
    /// The HTTP status of the response.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
    /// The first 200 characters of the response, on one line and without the subscriber's credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<String>,
    /// Why there is no response.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    duration_ms: u64,
}

impl From<TestResult> for TestedWebhook {
    fn from(TestResult { address, duration, response }: TestResult) -> Self {
        let duration_ms = duration.as_millis().try_into().unwrap_or(u64::MAX);
        match response {
            Ok(response) => Self { address, status: Some(response.status), body: Some(response.body), error: None, duration_ms },
            Err(error) => Self { address, status: None, body: None, error: Some(error), duration_ms },
        }
    }
}

/// Send one message to a webhook without storing it, and return the response
#[cfg_attr(test, utoipa::path(
    post, path = "/queues/{queue}/subscribers/{subscriber}/test", params(SubscriberPath, TestQuery), request_body = NewMessage,
    responses((status = 200, body = TestedWebhook))
))]
async fn send_test_event(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<TestQuery>,
    body: Body,
) -> Result<Json<TestedWebhook>> {
    // The reservation lasts until the test ends.
    let body = client.backend.bodies.read(client.caller.tenant(path.queue.as_bytes()), body, MAX_COMMAND_BYTES).await?;
    let (partition, message) = parse_message(&body.bytes)?;
    let args = TestEventArgs { queue: path.queue, subscriber: path.subscriber, address: query.address, partition, message };
    Ok(Json(call!(client.test_events.send(args))?.into()))
}

fn parse_message(body: &[u8]) -> Result<(i16, PutBatch)> {
    let text = json_text::<NewMessage>(body)?;
    let malformed = |error| invalid_body::<NewMessage>(text, PhantomData::<NewMessage>, &error);
    let message = serde_json::from_str::<NewMessage>(text).map_err(malformed)?.decode().map_err(Problem::invalid)?;
    let headers: Vec<_> = message.headers.iter().map(|(name, value)| (&**name, &**value)).collect();
    let mut batch = PutBatch::default();
    batch.push(&message.topic, &message.value, &headers);
    Ok((message.partition.unwrap_or_default(), batch))
}
