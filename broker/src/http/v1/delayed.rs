//! Listing, reading and cancelling delayed puts.

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hqueue_json::{CancelledJobs, DelayedPut, Message};
use hqueue_protocol::generated::TJobSelector;
use hqueue_protocol::{JobId, rpc};
use hqueue_security::Action;
use hqueue_storage::delayed::{HEADER, Handle};
use serde::{Deserialize, Serialize};

use super::extract::{
    Client, JsonBody, NoBody, NoQuery, Query, QueuePath, Result, boolean, call, invalid_field, page_size, present,
};
use super::selector::Selector;
use crate::http::problem::Problem;
use crate::peer::calls::ReadDelayed;
use crate::refusal::Refusal;

routes! {
    "/queues/{queue}/delayed" => get(list_delayed).delete(cancel_named),
    "/queues/{queue}/delayed/{handle}" => get(read_delayed).delete(cancel_delayed),
    "/queues/{queue}/cancel-delayed" => post(cancel_delayed_jobs),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct PageQuery {
    #[cfg_attr(test, param(minimum = 1, maximum = 1000, default = 100))]
    limit: Option<u16>,
    cursor: Option<String>,
    /// List only schedules.
    #[serde(default, deserialize_with = "boolean")]
    schedules: bool,
    /// Return only the put with this name, or 404 if none is pending.
    #[serde(default, deserialize_with = "present")]
    name: Option<String>,
    /// List only the puts with a message of this topic or task. A page can then be short or empty although `more` is true.
    #[serde(alias = "task")]
    topic: Option<String>,
    /// The same for a key. With `name`, it is the key to which the name belongs.
    key: Option<String>,
    /// Takes the place of a key that is not UTF-8.
    key_base64: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct NameQuery {
    name: String,
    /// The key to which the name belongs.
    key: Option<String>,
    /// Takes the place of a key that is not UTF-8.
    key_base64: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct DelayedPage {
    delayed: Vec<DelayedPut>,
    cursor: Option<String>,
    more: bool,
}

/// List pending delayed puts, earliest first
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/delayed",
    params(QueuePath, PageQuery),
    responses((status = 200, body = DelayedPage))
))]
async fn list_delayed(client: Client, Path(path): Path<QueuePath>, Query(query): Query<PageQuery>) -> Result<Json<DelayedPage>> {
    let limit = page_size(query.limit)?;
    let queue_name = path.queue.clone().into_bytes();
    let mut puts = match query {
        PageQuery { name: Some(name), key, key_base64, topic: None, cursor: None, schedules: false, .. } => {
            let args = rpc::FindNamedArgs { queue_name, name, key: exact_key(key, key_base64)?, with_message: false };
            Some(call!(client.named_puts.find(args))?)
                .filter(|found| !found.is_empty())
                .ok_or_else(|| not_pending(&path.queue))?
        }
        PageQuery { name: Some(_), .. } => return Err(Problem::invalid("`name` excludes `cursor`, `schedules` and `topic`")),
        PageQuery { topic: Some(_), .. } | PageQuery { key: Some(_), .. } | PageQuery { key_base64: Some(_), .. } => {
            return search(&client, queue_name, query, limit).await.map(Json);
        }
        PageQuery { schedules: true, cursor, .. } => {
            let after_handle = cursor.unwrap_or_default();
            let args = rpc::ListSchedulesArgs { queue_name, after_handle, limit: i32::from(limit) + 1 };
            call!(client.named_puts.list_schedules(args))?
        }
        PageQuery { cursor, .. } => {
            let args = rpc::ListDelayedArgs { queue_name, after_handle: cursor.unwrap_or_default(), limit: i32::from(limit) + 1 };
            call!(client.delayed.list(args))?
        }
    };
    let more = puts.len() > usize::from(limit);
    puts.truncate(limit.into());
    let cursor = puts.last().and_then(|put| put.handle.clone());
    Ok(Json(DelayedPage { delayed: puts.into_iter().map(DelayedPut::from).collect(), cursor, more }))
}

async fn search(client: &Client, queue_name: Vec<u8>, query: PageQuery, limit: u16) -> Result<DelayedPage> {
    let key = Some(exact_key(query.key, query.key_base64)?).filter(|key| !key.is_empty());
    let args = rpc::SelectDelayedArgs {
        queue_name,
        selector: TJobSelector::new(query.topic.map(String::into_bytes), key, None),
        only_schedules: query.schedules,
        cursor: query.cursor.unwrap_or_default(),
        limit: limit.into(),
    };
    let page = call!(client.delayed_jobs.list(args))?;
    let delayed = page.puts.into_iter().flatten().map(DelayedPut::from).collect();
    Ok(DelayedPage { delayed, more: page.cursor.is_some(), cursor: page.cursor })
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct ReadQuery {
    #[cfg_attr(test, param(minimum = 1, maximum = 1000, default = 100))]
    limit: Option<u16>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct DelayedMessages {
    /// They get their ids when they are released.
    #[cfg_attr(test, schema(value_type = Vec<MessageContent>))]
    messages: Vec<serde_json::Value>,
    /// In the order of the messages.
    job_ids: Vec<String>,
    /// The put has further messages, beyond `limit` or 1 MiB.
    more: bool,
}

/// A message that has no id yet. A topic, value or header that is not UTF-8 is in the `_base64` field instead.
#[cfg(test)]
#[derive(utoipa::ToSchema)]
#[expect(dead_code, reason = "it only describes the JSON")]
struct MessageContent {
    #[schema(nullable = false)]
    topic: Option<String>,
    #[schema(nullable = false)]
    topic_base64: Option<String>,
    #[schema(nullable = false)]
    value: Option<String>,
    #[schema(nullable = false)]
    value_base64: Option<String>,
    #[schema(nullable = false)]
    headers: Option<std::collections::BTreeMap<String, String>>,
    #[schema(nullable = false)]
    headers_base64: Option<std::collections::BTreeMap<String, String>>,
}

/// Read the first messages of a delayed put
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/delayed/{handle}",
    params(QueuePath, ("handle" = String, Path), ReadQuery),
    responses((status = 200, body = DelayedMessages))
))]
async fn read_delayed(
    client: Client,
    Path((queue, handle)): Path<(String, String)>,
    Query(query): Query<ReadQuery>,
) -> Result<Json<DelayedMessages>> {
    let context = client.caller.authorize_read("readDelayed", Action::Consume, Some(&queue))?;
    let partition = handle.parse::<Handle>().map_err(Refusal::invalid)?.partition();
    let question = ReadDelayed { queue, handle, limit: page_size(query.limit)?.into(), skip: 0 };
    let found = client.backend.api.delayed().read(context, question).await?;
    let (more, mut messages) = (found.more, Vec::new());
    let mut job_ids = Vec::new();
    for stored in found.decode()?.messages() {
        let stored = stored.map_err(Refusal::failed)?;
        job_ids.push(JobId::of_message(partition, stored.id, stored.header(HEADER)).to_string());
        let message = Message::new(stored.partition, stored.id, stored.topic, stored.value, stored.headers());
        let mut json = serde_json::to_value(message).map_err(Refusal::failed)?;
        json.as_object_mut().into_iter().for_each(|fields| fields.retain(|name, _| name != "id" && name != "partition"));
        messages.push(json);
    }
    Ok(Json(DelayedMessages { messages, job_ids, more }))
}

/// Cancel a delayed put
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/queues/{queue}/delayed/{handle}",
    params(QueuePath, ("handle" = String, Path)),
    responses((status = 204))
))]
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

/// Cancel a named put or a schedule
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/queues/{queue}/delayed",
    params(QueuePath, NameQuery),
    responses((status = 204))
))]
async fn cancel_named(
    client: Client,
    Path(path): Path<QueuePath>,
    Query(query): Query<NameQuery>,
    _: NoBody,
) -> Result<StatusCode> {
    let args = rpc::CancelNamedArgs {
        queue_name: path.queue.clone().into(),
        name: query.name,
        key: exact_key(query.key, query.key_base64)?,
    };
    if call!(client.named_puts.cancel(args))? { Ok(StatusCode::NO_CONTENT) } else { Err(not_pending(&path.queue)) }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct CancelQuery {
    /// Count the jobs, and change nothing.
    #[serde(default, deserialize_with = "boolean")]
    dry_run: bool,
    /// From the previous response. Keep the body the same.
    cursor: Option<String>,
}

/// Cancel the delayed jobs of a topic or key, but no schedules
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/cancel-delayed",
    params(QueuePath, CancelQuery),
    request_body = Selector,
    responses((status = 200, body = CancelledJobs))
))]
async fn cancel_delayed_jobs(
    client: Client,
    Path(path): Path<QueuePath>,
    Query(query): Query<CancelQuery>,
    JsonBody(body): JsonBody<Selector>,
) -> Result<Json<CancelledJobs>> {
    let args = rpc::CancelDelayedJobsArgs {
        queue_name: path.queue.into(),
        selector: body.into(),
        cursor: query.cursor.unwrap_or_default(),
        dry_run: query.dry_run,
    };
    Ok(Json(call!(client.delayed_jobs.cancel(args))?.into()))
}

/// An empty key means none.
fn exact_key(text: Option<String>, base64: Option<String>) -> Result<Vec<u8>> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(Problem::invalid("`key` and `key_base64` cannot be combined")),
        (_, Some(encoded)) => STANDARD.decode(encoded).map_err(|error| invalid_field("key_base64", error)),
        (text, None) => Ok(text.unwrap_or_default().into()),
    }
}

fn not_pending(queue: &str) -> Problem {
    Refusal::not_found(format!("queue {queue} has no pending put with this name and key")).into()
}
