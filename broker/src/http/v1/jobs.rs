//! Listing a subscriber's running and waiting jobs, stopping them, and running one now.

use axum::Json;
use axum::extract::Path;
use hqueue_json::Jobs;
use hqueue_protocol::rpc;
use serde::{Deserialize, Serialize};

use super::extract::{Client, DryRun, JsonBody, NoQuery, Query, Result, SubscriberPath, call, page_size, parse};
use super::invalid_body::Example;
use crate::http::problem::Problem;
use crate::wire::wire_id;

routes! {
    "/queues/{queue}/subscribers/{subscriber}/jobs" => get(list_jobs),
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
    /// List only the jobs of this topic or task.
    topic: Option<String>,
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
    let jobs = match query.topic.map(String::into_bytes) {
        Some(topic) => call!(client.jobs.list_topic(rpc::ListTopicJobsArgs { queue_name, subscriber, topic, limit })),
        None => call!(client.jobs.list(rpc::ListJobsArgs { queue_name, subscriber, limit })),
    }?;
    Ok(Json(jobs.into()))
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
            call!(client.job_commands.interrupt_key(rpc::InterruptKeyArgs { queue_name, subscriber, key: key.into(), dry_run }))?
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
