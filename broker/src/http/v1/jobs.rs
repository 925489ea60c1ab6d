//! Listing a subscriber's unfinished jobs, setting them aside, and ending their waits.

use axum::Json;
use axum::extract::Path;
use hqueue_json::{Jobs, SkippedJobs};
use hqueue_protocol::rpc;
use serde::{Deserialize, Serialize};

use super::extract::{Client, DryRun, JsonBody, NoQuery, Query, Result, SubscriberPath, call, page_size, parse};
use super::invalid_body::Example;
use super::selector::Selector;
use crate::http::problem::Problem;
use crate::wire::wire_id;

routes! {
    "/queues/{queue}/subscribers/{subscriber}/jobs" => get(list_jobs),
    "/queues/{queue}/subscribers/{subscriber}/skip-jobs" => post(skip_jobs),
    "/queues/{queue}/subscribers/{subscriber}/resume-jobs" => post(resume_jobs),
    "/queues/{queue}/subscribers/{subscriber}/interrupt" => post(interrupt),
    "/queues/{queue}/subscribers/{subscriber}/resume-message" => post(resume_message),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct JobQuery {
    /// The length of each list.
    #[cfg_attr(test, param(minimum = 1, maximum = 1000, default = 100))]
    limit: Option<u16>,
    /// List only the jobs of this topic or task, including queued ones, and count them.
    #[serde(alias = "task")]
    topic: Option<String>,
    /// The same for a key. It needs the `consume` grant.
    key: Option<String>,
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
    let queue_name = path.queue.into();
    let subscriber = path.subscriber.into();
    let jobs = match query {
        JobQuery { topic: None, key: None, .. } => call!(client.jobs.list(rpc::ListJobsArgs { queue_name, subscriber, limit })),
        JobQuery { topic, key, .. } => {
            let selector = Selector { topic, key }.into();
            call!(client.jobs.select(rpc::SelectJobsArgs { queue_name, subscriber, selector, limit }))
        }
    }?;
    Ok(Json(jobs.into()))
}

/// Dead-letter the unfinished jobs of a topic or key
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/skip-jobs",
    params(SubscriberPath, DryRun),
    request_body = Selector,
    responses((status = 200, body = SkippedJobs))
))]
async fn skip_jobs(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<DryRun>,
    JsonBody(body): JsonBody<Selector>,
) -> Result<Json<SkippedJobs>> {
    let args = rpc::SkipJobsArgs {
        queue_name: path.queue.into(),
        subscriber: path.subscriber.into(),
        selector: body.into(),
        dry_run: query.dry_run,
    };
    Ok(Json(call!(client.selected_jobs.skip(args))?.into()))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct ResumedJobs {
    /// The number of waits that have been ended so far.
    waits: i64,
}

/// End the waits of a topic's or key's jobs, but not a pause
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/resume-jobs",
    params(SubscriberPath),
    request_body = Selector,
    responses((status = 200, body = ResumedJobs))
))]
async fn resume_jobs(
    client: Client,
    Path(path): Path<SubscriberPath>,
    _: NoQuery,
    JsonBody(body): JsonBody<Selector>,
) -> Result<Json<ResumedJobs>> {
    let args = rpc::ResumeJobsArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into(), selector: body.into() };
    Ok(Json(ResumedJobs { waits: call!(client.selected_jobs.resume(args))?.waits.unwrap_or_default() }))
}

/// Either `partition` and `id`, or `key`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct Interrupt {
    partition: Option<i16>,
    #[cfg_attr(test, schema(pattern = "^[0-9]{1,19}:[0-9]{1,5}$"))]
    id: Option<String>,
    /// An empty key selects the messages that have none.
    key: Option<String>,
}

impl Example for Interrupt {
    const EXAMPLE: &'static str = ResumeMessage::EXAMPLE;
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Interrupted {
    /// The messages that become dead letters. It is 0 if they finished first.
    messages: i64,
    /// How many of them were running.
    running: i64,
    /// How many of them are not stored as dead letters yet.
    remaining: i64,
}

/// Dead-letter one unfinished message or all of a key, and cancel their handlers
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/interrupt",
    params(SubscriberPath, DryRun),
    request_body = Interrupt,
    responses((status = 200, body = Interrupted))
))]
async fn interrupt(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<DryRun>,
    JsonBody(body): JsonBody<Interrupt>,
) -> Result<Json<Interrupted>> {
    let queue_name = path.queue.into();
    let subscriber = path.subscriber.into();
    let dry_run = query.dry_run;
    let result = match body {
        Interrupt { partition: Some(partition), id: Some(id), key: None } => {
            let id = wire_id(parse("id", &id)?);
            call!(client.job_commands.interrupt(rpc::InterruptMessageArgs { queue_name, subscriber, partition, id, dry_run }))?
        }
        Interrupt { partition: None, id: None, key: Some(key) } => {
            call!(client.selected_jobs.interrupt_key(rpc::InterruptKeyArgs { queue_name, subscriber, key: key.into(), dry_run }))?
        }
        _ => return Err(Problem::invalid("give either `partition` and `id`, or `key`")),
    };
    Ok(Json(Interrupted {
        messages: result.messages.unwrap_or_default(),
        running: result.running.unwrap_or_default(),
        remaining: result.remaining.unwrap_or_default(),
    }))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct ResumeMessage {
    partition: i16,
    #[cfg_attr(test, schema(pattern = "^[0-9]{1,19}:[0-9]{1,5}$"))]
    id: String,
}

impl Example for ResumeMessage {
    const EXAMPLE: &'static str = r#"{"partition": 0, "id": "1700000000000:0"}"#;
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct ResumedMessage {
    /// 1, or 0 if the message had no wait of its own.
    waits: i64,
}

/// End the wait of one message, but not a pause
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/resume-message",
    params(SubscriberPath),
    request_body = ResumeMessage,
    responses((status = 200, body = ResumedMessage))
))]
async fn resume_message(
    client: Client,
    Path(path): Path<SubscriberPath>,
    _: NoQuery,
    JsonBody(body): JsonBody<ResumeMessage>,
) -> Result<Json<ResumedMessage>> {
    let id = wire_id(parse("id", &body.id)?);
    let args = rpc::ResumeMessageArgs {
        queue_name: path.queue.into(),
        subscriber: path.subscriber.into(),
        partition: body.partition,
        id,
    };
    Ok(Json(ResumedMessage { waits: call!(client.job_commands.resume(args))?.waits.unwrap_or_default() }))
}
