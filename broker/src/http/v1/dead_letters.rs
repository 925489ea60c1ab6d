//! Listing, counting, redriving and dropping a subscriber's dead letters.

use axum::Json;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use hqueue_json::{DeadLetter, Redriven};
use hqueue_protocol::generated::{TDeadLetterID, TRedriven};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc;
use serde::{Deserialize, Serialize};

use super::extract::{Client, JsonBody, NoQuery, Query, Result, SubscriberPath, call, page_size, parse};
use super::invalid_body::Example;
use super::letter_search::{DeadLetterCount, DeadLetterFilter};
use super::messages::{Order, job_id};
use crate::api::{BrowseQuery, Browsed};
use crate::catalog::letter_format;
use crate::http::problem::Problem;
use crate::wire::wire_id;

routes! {
    "/queues/{queue}/subscribers/{subscriber}/dead-letters" => get(list_dead_letters),
    "/queues/{queue}/subscribers/{subscriber}/dead-letter-count" => get(count_dead_letters),
    "/queues/{queue}/subscribers/{subscriber}/dead-letters/redrive" => post(redrive),
    "/queues/{queue}/subscribers/{subscriber}/dead-letters/drop" => post(drop_dead_letters),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct PageQuery {
    /// Dead-lettered at or after this time: milliseconds since 1970, an RFC 3339 time or `-10m`.
    from: Option<String>,
    /// Dead-lettered before this time.
    to: Option<String>,
    /// The topic of the original message.
    #[serde(alias = "task")]
    topic: Option<String>,
    /// The value of the `hq-key` header.
    key: Option<String>,
    /// Text in the last error. Letter case matters.
    error: Option<String>,
    #[serde(default)]
    #[cfg_attr(test, param(inline))]
    order: Order,
    #[cfg_attr(test, param(minimum = 1, maximum = 1000, default = 100))]
    limit: Option<u16>,
    /// From the previous page. Keep the other parameters the same.
    cursor: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct DeadLetterPage<'a> {
    dead_letters: Vec<DeadLetter<'a>>,
    /// The job id of each message, in the same order. It is absent if there are no messages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    job_ids: Vec<String>,
    cursor: String,
    more: bool,
    /// Set if damaged dead letters were skipped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// Read a page of dead letters
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/subscribers/{subscriber}/dead-letters",
    params(SubscriberPath, PageQuery),
    responses((status = 200, body = DeadLetterPage))
))]
async fn list_dead_letters(client: Client, Path(path): Path<SubscriberPath>, Query(query): Query<PageQuery>) -> Result<Response> {
    let PageQuery { from, to, topic, key, error, order, limit, cursor } = query;
    let paging =
        BrowseQuery { newest_first: order == Order::Newest, limit: page_size(limit)?.into(), cursor, ..BrowseQuery::default() };
    let filter = DeadLetterFilter { from, to, topic, key, error };
    let Browsed { messages, cursor, more, warnings, .. } = filter.page(&client, &path, paging).await?;
    let letters = messages.into_iter().filter_map(|letter| {
        let (key, since) = (letter_format::key(&letter)?, letter.id.as_ref()?.timestamp?);
        Some((
            letter_format::attempts_and_error(&letter),
            letter_format::trace(&letter),
            since,
            letter_format::original(letter, &key),
        ))
    });
    let letters: Vec<_> = letters.collect();
    let dead_letters = letters.iter().map(|((attempts, error), trace, since, message)| {
        DeadLetter::new(message.into(), *attempts, error, *since).with_trace(trace.as_deref())
    });
    let job_ids = letters.iter().map(|(.., message)| job_id(message)).collect();
    Ok(Json(DeadLetterPage { dead_letters: dead_letters.collect(), job_ids, cursor, more, warnings }).into_response())
}

/// Count the dead letters that a redrive with this filter would take
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/subscribers/{subscriber}/dead-letter-count",
    params(SubscriberPath, DeadLetterFilter),
    responses((status = 200, body = DeadLetterCount))
))]
async fn count_dead_letters(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(filter): Query<DeadLetterFilter>,
) -> Result<Json<DeadLetterCount>> {
    Ok(Json(filter.count(&client, &path).await?))
}

/// Exactly one of `ids`, `all` and `filter`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct Selection {
    #[serde(default)]
    ids: Vec<DeadLetterId>,
    #[serde(default)]
    all: bool,
    filter: Option<DeadLetterFilter>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct DeadLetterId {
    partition: i16,
    #[cfg_attr(test, schema(pattern = "^[0-9]{1,19}:[0-9]{1,5}$"))]
    id: String,
}

impl Example for Selection {
    const EXAMPLE: &'static str = r#"{"ids": [{"partition": 0, "id": "1700000000000:0"}]}"#;
}

/// The ids for one command, where an empty list means all, and the id in the dead-letter queue at which a filter continues.
type Step = (Vec<TDeadLetterID>, Option<MessageId>);

impl Selection {
    /// Returns `None` if a filter matches nothing more. A client must never select all by accident.
    async fn step(&self, client: &Client, path: &SubscriberPath, from: Option<MessageId>) -> Result<Option<Step>> {
        match (&self.filter, self.all, self.ids.is_empty()) {
            (Some(filter), false, true) if filter.is_blank() => Err(Problem::invalid("the filter or one of its fields is empty")),
            (Some(filter), false, true) => {
                Ok(Some(filter.next_ids(client, path, from).await?).filter(|(ids, _)| !ids.is_empty()))
            }
            (None, true, true) | (None, false, false) => {
                let read = |letter: &DeadLetterId| Ok(TDeadLetterID::new(letter.partition, wire_id(parse("id", &letter.id)?)));
                Ok(Some((self.ids.iter().map(read).collect::<Result<_>>()?, None)))
            }
            _ => Err(Problem::invalid(r#"give either a non-empty list of ids or "all": true, or a filter"#)),
        }
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct RedriveQuery {
    /// From the previous response. Keep the body the same.
    #[cfg_attr(test, param(pattern = "^[0-9]{1,19}:[0-9]{1,5}$"))]
    cursor: Option<String>,
}

/// Deliver dead letters again, and remove those that the subscriber accepts
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/dead-letters/redrive",
    params(SubscriberPath, RedriveQuery),
    request_body = Selection,
    responses((status = 200, body = Redriven))
))]
async fn redrive(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<RedriveQuery>,
    JsonBody(body): JsonBody<Selection>,
) -> Result<Json<Redriven>> {
    let (queue_name, subscriber) = (path.queue.clone().into(), path.subscriber.clone().into());
    let args = rpc::RedriveDeadLettersArgs { queue_name, subscriber, ids: Vec::new() };
    client.caller.check(&args)?;
    let from = query.cursor.as_deref().map(|id| parse("cursor", id)).transpose()?;
    let Some((ids, next)) = body.step(&client, &path, from).await? else {
        return Ok(Json(TRedriven::new(0, false, None, 0, None).into()));
    };
    let rpc::RedriveDeadLettersArgs { queue_name, subscriber, .. } = args;
    let mut result = match from.map(wire_id) {
        None => call!(client.messages.redrive(rpc::RedriveDeadLettersArgs { queue_name, subscriber, ids })),
        Some(resume_id) => {
            call!(client.messages.continue_redrive(rpc::ContinueRedriveArgs { queue_name, subscriber, ids, resume_id }))
        }
    }?;
    // An error without a failed letter means that the subscriber cannot be called.
    let has_stopped = result.error.is_some() && result.failed.unwrap_or(0) == 0;
    if let Some(next) = next.filter(|_| result.resume_i_d.is_none() && !has_stopped) {
        (result.resume_i_d, result.more) = (Some(wire_id(next)), Some(result.error.is_none()));
    }
    Ok(Json(result.into()))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Dropped {
    dropped: i32,
}

/// Delete dead letters permanently
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/dead-letters/drop",
    params(SubscriberPath),
    request_body = Selection,
    responses((status = 200, body = Dropped))
))]
async fn drop_dead_letters(
    client: Client,
    Path(path): Path<SubscriberPath>,
    _: NoQuery,
    JsonBody(body): JsonBody<Selection>,
) -> Result<Json<Dropped>> {
    let args =
        |ids| rpc::DropDeadLettersArgs { queue_name: path.queue.clone().into(), subscriber: path.subscriber.clone().into(), ids };
    client.caller.check(&args(Vec::new()))?;
    let (mut dropped, mut from) = (0, None);
    while let Some((ids, next)) = body.step(&client, &path, from).await? {
        dropped += call!(client.messages.drop_dead_letters(args(ids)))?;
        let Some(next) = next else { break };
        from = Some(next);
    }
    Ok(Json(Dropped { dropped }))
}
