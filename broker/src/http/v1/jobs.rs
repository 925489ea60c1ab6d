//! Listing a subscriber's running and waiting jobs.

use axum::Json;
use axum::extract::Path;
use hqueue_json::Jobs;
use hqueue_protocol::rpc;
use serde::Deserialize;

use super::extract::{Client, Query, Result, SubscriberPath, call, page_size};

routes! {
    "/queues/{queue}/subscribers/{subscriber}/jobs" => get(list_jobs),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct JobQuery {
    /// The length of each list.
    #[cfg_attr(test, param(minimum = 1, maximum = 1000, default = 100))]
    limit: Option<u16>,
}

/// List the messages that a subscriber is running, and those that wait for another attempt
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/subscribers/{subscriber}/jobs",
    params(SubscriberPath, JobQuery),
    responses((status = 200, body = Jobs))
))]
async fn list_jobs(client: Client, Path(path): Path<SubscriberPath>, Query(query): Query<JobQuery>) -> Result<Json<Jobs>> {
    let limit = page_size(query.limit)?.into();
    let args = rpc::ListJobsArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into(), limit };
    Ok(Json(call!(client.jobs.list(args))?.into()))
}
