//! Listing and cancelling delayed puts.

use std::sync::Arc;

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use hqueue_json::DelayedPut;
use hqueue_protocol::rpc;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::extract::{Backend, Client, NoBody, NoQuery, Query, QueuePath, Result, call, page_size};

pub(super) fn routes() -> OpenApiRouter<Arc<Backend>> {
    OpenApiRouter::default().routes(routes!(list_delayed)).routes(routes!(cancel_delayed))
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
