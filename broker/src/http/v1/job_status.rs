//! The status of jobs, by their ids.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::Json;
use axum::extract::Path;
use futures_util::{StreamExt, stream};
use hqueue_json::JobStatus;
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::{JobId, rpc};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::extract::{Client, Query, QueuePath, Result, call, invalid_field, parse};
use crate::refusal::Refusal;

/// A default page of messages fits, and the URL stays within the 8 KiB that proxies usually allow.
const MAX_IDS: usize = 100;
/// A few lookups at once hide the round trips to other brokers, and leave a database connections for puts.
const CONCURRENT_LOOKUPS: usize = 4;
/// One slow partition holds up the answers about the others for at most this long.
const LOOKUP_TIME: Duration = Duration::from_secs(10);

routes! {
    "/queues/{queue}/jobs" => get(list_job_statuses),
    "/queues/{queue}/jobs/{job_id}" => get(get_job_status),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct StatusQuery {
    /// The default is the subscriber that is furthest from finishing the job.
    subscriber: Option<String>,
}

/// Show what has become of a job, or of any other message
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/jobs/{job_id}",
    params(QueuePath, ("job_id" = String, Path, example = "0-1700000000000-12"), StatusQuery),
    responses((status = 200, body = JobStatus))
))]
async fn get_job_status(
    client: Client,
    Path((queue, job_id)): Path<(String, String)>,
    Query(query): Query<StatusQuery>,
) -> Result<Json<JobStatus>> {
    Ok(Json(look_up(&client, &queue, &job_id, query.subscriber.as_deref()).await?))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct StatusesQuery {
    /// A job id. Repeat it for up to 100 jobs.
    id: Vec<String>,
    /// The default is the subscriber that is furthest from finishing each job.
    subscriber: Option<String>,
}

#[derive(Default, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct JobStatuses {
    /// The keys are the ids as they were given.
    jobs: BTreeMap<String, JobStatus>,
    /// Why some jobs are missing, for example because their partition is offline.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    warnings: BTreeSet<String>,
}

/// Show what has become of several jobs
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/jobs",
    params(QueuePath, StatusesQuery),
    responses((status = 200, body = JobStatuses))
))]
async fn list_job_statuses(
    client: Client,
    Path(path): Path<QueuePath>,
    Query(query): Query<StatusesQuery>,
) -> Result<Json<JobStatuses>> {
    if !(1..=MAX_IDS).contains(&query.id.len()) {
        return Err(invalid_field("id", format_args!("give 1 to {MAX_IDS} job ids")));
    }
    for id in &query.id {
        parse::<JobId>("id", id)?;
    }
    let mut found = JobStatuses::default();
    let lookups = found.add_all(&client, &path.queue, query.id, query.subscriber.as_deref());
    match timeout(LOOKUP_TIME, lookups).await {
        Ok(result) => result?,
        Err(_) => {
            found.warnings.insert("not all jobs could be looked up in time".to_owned());
        }
    }
    Ok(Json(found))
}

impl JobStatuses {
    /// If this is cancelled, the statuses that it has added remain.
    async fn add_all(&mut self, client: &Client, queue: &str, ids: Vec<String>, subscriber: Option<&str>) -> Result<(), Refusal> {
        let lookups = stream::iter(ids).map(|id| async move {
            let status = look_up(client, queue, &id, subscriber).await;
            (id, status)
        });
        let mut answers = lookups.buffer_unordered(CONCURRENT_LOOKUPS);
        while let Some((id, status)) = answers.next().await {
            match status {
                Ok(status) => {
                    self.jobs.insert(id, status);
                }
                Err(refusal) if may_affect_only_one_partition(&refusal) => {
                    self.warnings.insert(refusal.message);
                }
                Err(refusal) => return Err(refusal),
            }
        }
        Ok(())
    }
}

fn may_affect_only_one_partition(refusal: &Refusal) -> bool {
    [TErrorCode::OFFLINE, TErrorCode::BUSY, TErrorCode::WRONG_STATE, TErrorCode::FAILED].contains(&refusal.code)
}

async fn look_up(client: &Client, queue: &str, job_id: &str, subscriber: Option<&str>) -> Result<JobStatus, Refusal> {
    let subscriber = subscriber.unwrap_or_default().into();
    let args = rpc::GetJobStatusArgs { queue_name: queue.into(), job_id: job_id.to_owned(), subscriber };
    Ok(call!(client.job_statuses.get(args))?.into())
}
