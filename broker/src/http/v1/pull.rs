//! Fetch and commit for pull consumers.

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hqueue_json::Message;
use hqueue_protocol::generated::{TErrorCode, TFetch};
use hqueue_protocol::{duration, rpc};
use serde::{Deserialize, Serialize};

use super::extract::{
    Client, JsonBody, NoQuery, Query, Result, SubscriberPath, call, invalid_field, page_size, parse, restore_offset,
};
use super::invalid_body::Example;
use super::messages::job_id;
use crate::api::Polled;
use crate::refusal::Refusal;
use crate::wire::{read_id, to_i64, wire_id};

routes! {
    "/queues/{queue}/subscribers/{subscriber}/messages" => get(fetch),
    "/queues/{queue}/subscribers/{subscriber}/commit" => post(commit),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct FetchQuery {
    /// The default is any partition that has messages.
    partition: Option<i16>,
    /// A position in `partition`. The default is the subscriber's last commit.
    from: Option<String>,
    #[cfg_attr(test, param(minimum = 1, maximum = 1000, default = 100))]
    limit: Option<u16>,
    /// How long to wait for a first message, up to `30s`. The default is not to wait.
    wait: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Fetched<'a> {
    messages: Vec<Message<'a>>,
    /// The job id of each message, in the same order. It is absent if there are no messages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    job_ids: Vec<String>,
    /// Commit this after processing the messages.
    next_id: String,
    /// Pass this to the commit, so that it cannot undo a seek. Absent with `from`.
    #[serde(skip_serializing_if = "Option::is_none")]
    committed_id: Option<String>,
    /// How many damaged messages were skipped, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    damaged: Option<i64>,
    /// The partition of these messages and ids.
    partition: i16,
    /// Why other partitions could not be read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// Fetch a subscriber's next messages, from one partition at a time
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/subscribers/{subscriber}/messages",
    params(SubscriberPath, FetchQuery),
    responses((status = 200, body = Fetched))
))]
async fn fetch(client: Client, Path(path): Path<SubscriberPath>, Query(query): Query<FetchQuery>) -> Result<Response> {
    let wait =
        query.wait.as_deref().map(duration::parse).transpose().map_err(|error| invalid_field("wait", error))?.unwrap_or_default();
    if query.from.is_some() && query.partition.is_none() {
        return Err(invalid_field("from", "give a `partition` too, or seek to move the subscriber in all partitions"));
    }
    let what = TFetch {
        position: query.from.map(restore_offset),
        subscriber: Some(path.subscriber.into()),
        max_messages: Some(page_size(query.limit)?.into()),
        wait_ms: Some(to_i64(wait.as_millis())),
        topics: None,
        committed_i_d: None,
        ..TFetch::default()
    };
    let args = rpc::FetchArgs { queue_name: path.queue.into(), partition: query.partition.unwrap_or_default(), what };
    let api = &client.backend.api;
    let fetch = client.caller.run(args, |context, args| async move {
        let Some(partition) = query.partition else { return api.poller().poll(context, args, api.reader()).await };
        Ok(Polled { partition, fetched: api.reader().fetch_decoded(context, args).await?, warnings: Vec::new() })
    });
    let polled = client.backend.stop.run_until_cancelled(fetch).await;
    let Polled { partition, fetched, warnings } = polled.ok_or_else(|| Refusal::busy("the broker is stopping"))??;
    let next_id = read_id(&fetched.next_i_d.unwrap_or_default())?.to_string();
    let committed_id = fetched.committed_i_d.as_ref().map(read_id).transpose()?.map(|id| id.to_string());
    let messages = fetched.messages.iter().flatten().map(Message::from).collect();
    let job_ids = fetched.messages.iter().flatten().map(job_id).collect();
    Ok(Json(Fetched { messages, job_ids, next_id, committed_id, damaged: fetched.damaged, partition, warnings }).into_response())
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct Commit {
    partition: i16,
    #[cfg_attr(test, schema(pattern = "^[0-9]{1,19}:[0-9]{1,5}$"))]
    next_id: String,
    /// From the fetch. If a seek has moved the subscriber back since, the commit fails with 409.
    #[cfg_attr(test, schema(pattern = "^[0-9]{1,19}:[0-9]{1,5}$"))]
    committed_id: Option<String>,
}

impl Example for Commit {
    const EXAMPLE: &'static str = r#"{"partition": 0, "next_id": "1700000000000:1"}"#;
}

/// Mark every message before `next_id` as consumed
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/commit",
    params(SubscriberPath),
    request_body = Commit,
    responses((status = 204))
))]
async fn commit(
    client: Client,
    Path(path): Path<SubscriberPath>,
    _: NoQuery,
    JsonBody(body): JsonBody<Commit>,
) -> Result<StatusCode> {
    let (queue_name, subscriber, partition) = (path.queue.into(), path.subscriber.into(), body.partition);
    let next_id = wire_id(parse("next_id", &body.next_id)?);
    if let Some(committed_id) = body.committed_id.as_deref().map(|id| parse("committed_id", id)).transpose()?.map(wire_id) {
        let args = rpc::CommitFetchedArgs { queue_name, subscriber, partition, next_id, committed_id };
        if !call!(client.reader.commit_fetched(args))? {
            let message = "nothing is committed: a seek has moved the subscriber back since the fetch; fetch again";
            return Err(Refusal::new(TErrorCode::WRONG_STATE, message).into());
        }
    } else {
        call!(client.reader.commit(rpc::CommitArgs { queue_name, subscriber, partition, next_id }))?;
    }
    Ok(StatusCode::NO_CONTENT)
}
