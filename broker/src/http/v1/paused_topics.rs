//! Pausing and unpausing single topics of a subscriber.

use axum::extract::Path;
use axum::http::StatusCode;
use hqueue_protocol::rpc;
use serde::Deserialize;

use super::extract::{Client, JsonBody, NoQuery, Result, SubscriberPath, call};
use super::invalid_body::Example;

routes! {
    "/queues/{queue}/subscribers/{subscriber}/pause-topics" => post(pause_topics),
    "/queues/{queue}/subscribers/{subscriber}/unpause-topics" => post(unpause_topics),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct TopicList {
    /// At least one.
    topics: Vec<String>,
}

impl Example for TopicList {
    const EXAMPLE: &'static str = r#"{"topics": ["send_invoice"]}"#;
}

/// Suspend the delivery of some topics
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/pause-topics",
    params(SubscriberPath),
    request_body = TopicList,
    responses((status = 204))
))]
async fn pause_topics(
    client: Client,
    Path(path): Path<SubscriberPath>,
    _: NoQuery,
    JsonBody(body): JsonBody<TopicList>,
) -> Result<StatusCode> {
    let topics = body.topics.into_iter().map(String::into_bytes).collect();
    let args = rpc::PauseTopicsArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into(), topics };
    call!(client.subscriptions.pause_topics(args))?;
    Ok(StatusCode::NO_CONTENT)
}

/// End the pause of some topics
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/unpause-topics",
    params(SubscriberPath),
    request_body = TopicList,
    responses((status = 204))
))]
async fn unpause_topics(
    client: Client,
    Path(path): Path<SubscriberPath>,
    _: NoQuery,
    JsonBody(body): JsonBody<TopicList>,
) -> Result<StatusCode> {
    let topics = body.topics.into_iter().map(String::into_bytes).collect();
    let args = rpc::UnpauseTopicsArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into(), topics };
    call!(client.subscriptions.unpause_topics(args))?;
    Ok(StatusCode::NO_CONTENT)
}
