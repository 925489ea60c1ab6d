//! Cancelling, retrying and listing jobs in any state.

use axum::Json;
use axum::extract::Path;
use hqueue_json::{ChangedJobs, JobChange, JobPage};
use hqueue_protocol::rpc;
use serde::Deserialize;

#[cfg(test)]
use super::extract::QueuePath;
use super::extract::{Client, JsonBody, Query, Result, SubscriberPath, boolean, call, page_size};
use super::selector::Selector;

routes! {
    "/queues/{queue}/jobs/{job_id}/cancel" => post(cancel_job),
    "/queues/{queue}/jobs/{job_id}/retry" => post(retry_job),
    "/queues/{queue}/subscribers/{subscriber}/cancel-jobs" => post(cancel_jobs),
    "/queues/{queue}/subscribers/{subscriber}/retry-jobs" => post(retry_jobs),
    "/queues/{queue}/subscribers/{subscriber}/job-list" => get(list_jobs_by_state),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct ChangeQuery {
    /// The default is `tasks`.
    subscriber: Option<String>,
}

/// Cancel an unfinished job, and interrupt it if it is running
#[cfg_attr(test, utoipa::path(
    post, path = "/queues/{queue}/jobs/{job_id}/cancel",
    params(QueuePath, ("job_id" = String, Path, example = "0-1700000000000-12"), ChangeQuery),
    responses((status = 200, body = JobChange))
))]
async fn cancel_job(
    client: Client,
    Path((queue, job_id)): Path<(String, String)>,
    Query(query): Query<ChangeQuery>,
) -> Result<Json<JobChange>> {
    let args = rpc::CancelJobArgs { queue_name: queue.into(), job_id, subscriber: query.subscriber.unwrap_or_default().into() };
    Ok(Json(call!(client.job_changes.cancel(args))?.into()))
}

/// Run a scheduled or retrying job now, or give a dead one new attempts
#[cfg_attr(test, utoipa::path(
    post, path = "/queues/{queue}/jobs/{job_id}/retry",
    params(QueuePath, ("job_id" = String, Path, example = "0-1700000000000-12"), ChangeQuery),
    responses((status = 200, body = JobChange))
))]
async fn retry_job(
    client: Client,
    Path((queue, job_id)): Path<(String, String)>,
    Query(query): Query<ChangeQuery>,
) -> Result<Json<JobChange>> {
    let args = rpc::RetryJobArgs { queue_name: queue.into(), job_id, subscriber: query.subscriber.unwrap_or_default().into() };
    Ok(Json(call!(client.job_changes.retry(args))?.into()))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct SelectionQuery {
    /// Count the jobs, and change nothing.
    #[serde(default, deserialize_with = "boolean")]
    dry_run: bool,
    /// The `cursor` of the previous response. Repeat the request until a response has none.
    cursor: Option<String>,
}

/// Cancel the unfinished jobs of a task or key
#[cfg_attr(test, utoipa::path(
    post, path = "/queues/{queue}/subscribers/{subscriber}/cancel-jobs", params(SubscriberPath, SelectionQuery), request_body = Selector,
    responses((status = 200, body = ChangedJobs))
))]
async fn cancel_jobs(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<SelectionQuery>,
    JsonBody(body): JsonBody<Selector>,
) -> Result<Json<ChangedJobs>> {
    let args = rpc::CancelJobsArgs {
        queue_name: path.queue.into(),
        subscriber: path.subscriber.into(),
        selector: body.into(),
        cursor: query.cursor.unwrap_or_default(),
        dry_run: query.dry_run,
    };
    Ok(Json(call!(client.selection_changes.cancel(args))?.into()))
}

/// Retry the dead and retrying jobs of a task or key
#[cfg_attr(test, utoipa::path(
    post, path = "/queues/{queue}/subscribers/{subscriber}/retry-jobs", params(SubscriberPath, SelectionQuery), request_body = Selector,
    responses((status = 200, body = ChangedJobs))
))]
async fn retry_jobs(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<SelectionQuery>,
    JsonBody(body): JsonBody<Selector>,
) -> Result<Json<ChangedJobs>> {
    let args = rpc::RetryJobsArgs {
        queue_name: path.queue.into(),
        subscriber: path.subscriber.into(),
        selector: body.into(),
        cursor: query.cursor.unwrap_or_default(),
        dry_run: query.dry_run,
    };
    Ok(Json(call!(client.selection_changes.retry(args))?.into()))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct ListQuery {
    /// `scheduled`, `queued`, `running`, `retrying`, `succeeded`, `dead` or `skipped`. The last three are listed newest first.
    #[cfg_attr(test, param(pattern = "^(scheduled|queued|running|retrying|succeeded|dead|skipped)$", example = "dead"))]
    state: String,
    /// List only the jobs of this task. `topic` is an alias.
    #[serde(alias = "topic")]
    task: Option<String>,
    /// The same for a key. It needs the `consume` grant.
    key: Option<String>,
    #[cfg_attr(test, param(minimum = 1, maximum = 1000, default = 100))]
    limit: Option<u16>,
    /// The `cursor` of the previous page. A page that has one may be empty.
    cursor: Option<String>,
}

/// List a subscriber's jobs in one state
#[cfg_attr(test, utoipa::path(
    get, path = "/queues/{queue}/subscribers/{subscriber}/job-list", params(SubscriberPath, ListQuery),
    responses((status = 200, body = JobPage))
))]
async fn list_jobs_by_state(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<ListQuery>,
) -> Result<Json<JobPage>> {
    let args = rpc::ListJobsByStateArgs {
        queue_name: path.queue.into(),
        subscriber: path.subscriber.into(),
        state: query.state,
        selector: Selector { topic: query.task, key: query.key }.into(),
        cursor: query.cursor.unwrap_or_default(),
        limit: page_size(query.limit)?.into(),
    };
    Ok(Json(call!(client.job_list.page(args))?.into()))
}
