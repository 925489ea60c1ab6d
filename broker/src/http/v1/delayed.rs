//! Listing, reading and cancelling delayed puts.

use std::sync::Arc;

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use hqueue_json::{DelayedPut, Message, NewMessage};
use hqueue_protocol::rpc;
use hqueue_security::Action;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::extract::{Backend, Client, NoBody, NoQuery, Query, QueuePath, Result, call, page_size};
use crate::api::ReadDelayed;
use crate::refusal::Refusal;

pub(super) fn routes() -> OpenApiRouter<Arc<Backend>> {
    OpenApiRouter::default().routes(routes!(list_delayed)).routes(routes!(read_delayed, cancel_delayed))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
struct PageQuery {
    #[param(minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u16>,
    cursor: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct DelayedPage {
    delayed: Vec<DelayedPut>,
    cursor: Option<String>,
    more: bool,
}

/// List pending delayed puts, earliest first
#[utoipa::path(
    get,
    path = "/queues/{queue}/delayed",
    params(QueuePath, PageQuery),
    responses((status = 200, body = DelayedPage))
)]
async fn list_delayed(client: Client, Path(path): Path<QueuePath>, Query(query): Query<PageQuery>) -> Result<Json<DelayedPage>> {
    let (limit, after_handle) = (page_size(query.limit)?, query.cursor.unwrap_or_default());
    let args = rpc::ListDelayedArgs { queue_name: path.queue.into(), after_handle, limit: i32::from(limit) + 1 };
    let mut puts = call!(client.delayed.list(args))?;
    let more = puts.len() > usize::from(limit);
    puts.truncate(limit.into());
    let cursor = puts.last().and_then(|put| put.handle.clone());
    Ok(Json(DelayedPage { delayed: puts.into_iter().map(DelayedPut::from).collect(), cursor, more }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
struct ReadQuery {
    #[param(minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u16>,
}

#[derive(Serialize, ToSchema)]
struct DelayedMessages {
    /// They get their ids when they are released.
    #[schema(value_type = Vec<NewMessage>)]
    messages: Vec<serde_json::Value>,
    /// The put has further messages, beyond `limit` or 1 MiB.
    more: bool,
}

/// Read the first messages of a delayed put
#[utoipa::path(
    get,
    path = "/queues/{queue}/delayed/{handle}",
    params(QueuePath, ("handle" = String, Path), ReadQuery),
    responses((status = 200, body = DelayedMessages))
)]
async fn read_delayed(
    client: Client,
    Path((queue, handle)): Path<(String, String)>,
    Query(query): Query<ReadQuery>,
) -> Result<Json<DelayedMessages>> {
    let context = client.caller.authorize_read("readDelayed", Action::Consume, Some(&queue))?;
    let question = ReadDelayed { queue, handle, limit: page_size(query.limit)?.into() };
    let found = client.backend.api.delayed().read(context, question).await?;
    let (more, mut messages) = (found.more, Vec::new());
    for stored in found.decode()?.messages() {
        let stored = stored.map_err(Refusal::failed)?;
        let message = Message::new(stored.partition, stored.id, stored.topic, stored.value, stored.headers());
        let mut json = serde_json::to_value(message).map_err(Refusal::failed)?;
        json.as_object_mut().into_iter().for_each(|fields| fields.retain(|name, _| name != "id" && name != "partition"));
        messages.push(json);
    }
    Ok(Json(DelayedMessages { messages, more }))
}

/// Cancel a delayed put
#[utoipa::path(
    delete,
    path = "/queues/{queue}/delayed/{handle}",
    params(QueuePath, ("handle" = String, Path)),
    responses((status = 204))
)]
async fn cancel_delayed(
    client: Client,
    Path((queue, handle)): Path<(String, String)>,
    _: NoQuery,
    _: NoBody,
) -> Result<StatusCode> {
    let args = rpc::CancelDelayedArgs { queue_name: queue.into(), handle };
    call!(client.delayed.cancel(args))?;
    Ok(StatusCode::NO_CONTENT)
}
