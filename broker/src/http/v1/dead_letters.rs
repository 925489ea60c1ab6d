//! Listing, redriving and dropping a subscriber's dead letters.

use axum::Json;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use hqueue_json::{DeadLetter, Redriven};
use hqueue_protocol::generated::TDeadLetterID;
use hqueue_protocol::rpc;
use serde::{Deserialize, Serialize};

use super::extract::{Client, JsonBody, NoQuery, Query, Result, SubscriberPath, call, page_size, parse};
use super::invalid_body::Example;
use super::messages::{Order, browse};
use super::subscribers::details;
use crate::api::{BrowseQuery, Browsed};
use crate::catalog::letter_format;
use crate::http::problem::Problem;
use crate::wire::wire_id;

routes! {
    "/queues/{queue}/subscribers/{subscriber}/dead-letters" => get(list_dead_letters),
    "/queues/{queue}/subscribers/{subscriber}/dead-letters/redrive" => post(redrive),
    "/queues/{queue}/subscribers/{subscriber}/dead-letters/drop" => post(drop_dead_letters),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct PageQuery {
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
    let is_first_page = query.cursor.is_none();
    let query = BrowseQuery {
        queue: letter_format::dead_letter_queue(&path.queue),
        topics: vec![path.subscriber.clone().into()],
        newest_first: query.order == Order::Newest,
        limit: page_size(query.limit)?.into(),
        cursor: query.cursor,
        ..BrowseQuery::default()
    };
    let Browsed { messages, cursor, more, warnings, .. } = match browse(&client, query).await {
        // The dead-letter queue is created on first use.
        Err(refusal) if refusal.is_not_found() => Browsed::default(),
        page => page?,
    };
    if is_first_page && messages.is_empty() && !more {
        // A deleted subscriber can still have dead letters, so the name is only checked when there are none.
        details(&client, &path).await?;
    }
    let letters = messages.into_iter().filter_map(|letter| {
        let (key, since) = (letter_format::key(&letter)?, letter.id.as_ref()?.timestamp?);
        Some((letter_format::attempts_and_error(&letter), since, letter_format::original(letter, &key)))
    });
    let letters: Vec<_> = letters.collect();
    let dead_letters =
        letters.iter().map(|((attempts, error), since, message)| DeadLetter::new(message.into(), *attempts, error, *since));
    Ok(Json(DeadLetterPage { dead_letters: dead_letters.collect(), cursor, more, warnings }).into_response())
}

/// Either `ids` or `all`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct Selection {
    #[serde(default)]
    ids: Vec<DeadLetterId>,
    #[serde(default)]
    all: bool,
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

impl Selection {
    /// The broker reads an empty list as all, which a client must not get by accident.
    fn into_ids(self) -> Result<Vec<TDeadLetterID>> {
        if self.all != self.ids.is_empty() {
            return Err(Problem::invalid(r#"give either a non-empty list of ids or "all": true"#));
        }
        self.ids.iter().map(|letter| Ok(TDeadLetterID::new(letter.partition, wire_id(parse("id", &letter.id)?)))).collect()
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
    let (queue_name, subscriber, ids) = (path.queue.into(), path.subscriber.into(), body.into_ids()?);
    let result = match query.cursor.as_deref().map(|id| parse("cursor", id)).transpose()?.map(wire_id) {
        None => call!(client.messages.redrive(rpc::RedriveDeadLettersArgs { queue_name, subscriber, ids })),
        Some(resume_id) => {
            call!(client.messages.continue_redrive(rpc::ContinueRedriveArgs { queue_name, subscriber, ids, resume_id }))
        }
    };
    Ok(Json(result?.into()))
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
        rpc::DropDeadLettersArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into(), ids: body.into_ids()? };
    Ok(Json(Dropped { dropped: call!(client.messages.drop_dead_letters(args))? }))
}
