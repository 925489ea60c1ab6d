//! Listing a subscriber's attempts, and sending it a message again.

use axum::Json;
use axum::extract::Path;
use hqueue_json::{Attempts, Resent};
use hqueue_protocol::generated::TAttemptQuery;
use hqueue_protocol::rpc;
use serde::Deserialize;

use super::extract::{Client, JsonBody, NoQuery, Query, Result, SubscriberPath, call, page_size, parse};
use super::invalid_body::Example;
use crate::wire::wire_id;

routes! {
    "/queues/{queue}/subscribers/{subscriber}/attempts" => get(list_attempts),
    "/queues/{queue}/subscribers/{subscriber}/resend" => post(resend),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct AttemptQuery {
    /// `delivered`, `failed`, `rejected`, `busy` or `cut_off`
    #[serde(default)]
    outcome: Vec<String>,
    partition: Option<i16>,
    /// A job id, a message id, or the `webhook-id` of a request.
    id: Option<String>,
    /// Only unsuccessful calls whose first message has this topic. With the outcome `delivered`, the successes that carried it.
    #[serde(alias = "task")]
    topic: Option<String>,
    #[cfg_attr(test, param(minimum = 1, maximum = 1000, default = 100))]
    limit: Option<u16>,
    /// The `next_cursor` of the previous page. Keep the other parameters the same.
    cursor: Option<String>,
}

/// List a subscriber's attempts, newest first
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/subscribers/{subscriber}/attempts",
    params(SubscriberPath, AttemptQuery),
    responses((status = 200, body = Attempts))
))]
async fn list_attempts(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<AttemptQuery>,
) -> Result<Json<Attempts>> {
    let outcomes: Vec<String> = query.outcome.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect();
    let query = TAttemptQuery::new(
        outcomes,
        query.partition,
        query.id,
        i32::from(page_size(query.limit)?),
        query.topic.map(String::into_bytes),
        query.cursor,
    );
    let args = rpc::ListAttemptsArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into(), query };
    Ok(Json(call!(client.attempts.list(args))?.into()))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct Resend {
    partition: i16,
    #[cfg_attr(test, schema(pattern = "^[0-9]{1,19}:[0-9]{1,5}$"))]
    id: String,
}

impl Example for Resend {
    const EXAMPLE: &'static str = r#"{"partition": 0, "id": "1700000000000:0"}"#;
}

/// Send one delivered message to a subscriber again
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/resend",
    params(SubscriberPath),
    request_body = Resend,
    responses((status = 200, body = Resent))
))]
async fn resend(
    client: Client,
    Path(path): Path<SubscriberPath>,
    _: NoQuery,
    JsonBody(body): JsonBody<Resend>,
) -> Result<Json<Resent>> {
    let (partition, id) = (body.partition, wire_id(parse("id", &body.id)?));
    let args = rpc::ResendMessageArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into(), partition, id };
    Ok(Json(call!(client.messages.resend(args))?.into()))
}
