//! Fetch and commit for pull consumers.

use std::sync::Arc;

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hqueue_json::Message;
use hqueue_protocol::generated::{TErrorCode, TFetch};
use hqueue_protocol::rpc::Method;
use hqueue_protocol::server::Hurry;
use hqueue_protocol::stored::fetch_result;
use hqueue_protocol::wire::Protocol;
use hqueue_protocol::{duration, rpc};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::extract::{Backend, Client, JsonBody, NoQuery, Query, Result, SubscriberPath, call, page_size, parse, restore_offset};
use crate::api::Messages;
use crate::http::problem::Problem;
use crate::refusal::Refusal;
use crate::wire::{read_id, to_i64, wire_id};

pub(super) fn routes() -> OpenApiRouter<Arc<Backend>> {
    OpenApiRouter::default().routes(routes!(fetch)).routes(routes!(commit))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
struct FetchQuery {
    partition: i16,
    /// A position. The default is the subscriber's last commit.
    from: Option<String>,
    #[param(minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u16>,
    /// How long to wait for a first message, up to `30s`. The default is not to wait.
    wait: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct Fetched<'a> {
    messages: Vec<Message<'a>>,
    /// Commit this after processing the messages.
    next_id: String,
}

/// Fetch a subscriber's next messages from one partition
#[utoipa::path(
    get,
    path = "/queues/{queue}/subscribers/{subscriber}/messages",
    params(SubscriberPath, FetchQuery),
    responses((status = 200, body = Fetched))
)]
async fn fetch(client: Client, Path(path): Path<SubscriberPath>, Query(query): Query<FetchQuery>) -> Result<Response> {
    let wait = query.wait.as_deref().map(duration::parse).transpose().map_err(Problem::invalid)?.unwrap_or_default();
    let what = TFetch {
        position: query.from.map(restore_offset),
        subscriber: Some(path.subscriber.into()),
        max_messages: Some(page_size(query.limit)?.into()),
        wait_ms: Some(to_i64(wait.as_millis())),
        topics: None,
    };
    let (args, never) = (rpc::FetchArgs { queue_name: path.queue.into(), partition: query.partition, what }, Hurry::default());
    let fetch = client.caller.run(args, |context, args| client.backend.api.reader().fetch(context, args, &never));
    let encoded = match client.backend.stop.run_until_cancelled(fetch).await.transpose()? {
        Some(Messages::Local(found)) => {
            fetch_result(Protocol::Binary, &found.slices, found.next).map_err(Refusal::failed)?.concat().into()
        }
        Some(Messages::Relayed(encoded)) => encoded,
        None => return Err(Refusal::busy("the broker is stopping").into()),
    };
    let fetched = rpc::Fetch::decode_result(Protocol::Binary, &encoded)
        .map_err(Refusal::failed)?
        .map_err(|error| Refusal::new(error.code.map_or(TErrorCode::FAILED, TErrorCode), error.message.unwrap_or_default()))?;
    let next_id = read_id(&fetched.next_i_d.unwrap_or_default())?.to_string();
    Ok(Json(Fetched { messages: fetched.messages.iter().flatten().map(Message::from).collect(), next_id }).into_response())
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Commit {
    partition: i16,
    #[schema(pattern = "^[0-9]{1,19}:[0-9]{1,5}$")]
    next_id: String,
}

/// Mark every message before `next_id` as consumed
#[utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/commit",
    params(SubscriberPath),
    request_body = Commit,
    responses((status = 204))
)]
async fn commit(
    client: Client,
    Path(path): Path<SubscriberPath>,
    _: NoQuery,
    JsonBody(body): JsonBody<Commit>,
) -> Result<StatusCode> {
    let args = rpc::CommitArgs {
        queue_name: path.queue.into(),
        subscriber: path.subscriber.into(),
        partition: body.partition,
        next_id: wire_id(parse(&body.next_id)?),
    };
    call!(client.reader.commit(args))?;
    Ok(StatusCode::NO_CONTENT)
}
