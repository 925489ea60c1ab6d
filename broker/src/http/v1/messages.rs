//! Reading messages without consuming them.

use axum::Json;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use hqueue_json::{Explanation, Message};
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::TMessage;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::position::Position;
use hqueue_protocol::text::keyword;
use hqueue_protocol::values::{is_odd_topic, is_reversed};
use hqueue_protocol::{JobId, rpc};
use hqueue_storage::delayed::HEADER;
use serde::{Deserialize, Serialize};

use super::extract::{Client, NoQuery, Query, QueuePath, Result, call, invalid_field, page_size, parse, restore_offset};
use crate::api::{BrowseQuery, Browsed};
use crate::refusal::Refusal;
use crate::time::Moment;
use crate::wire::{read_id, wire_id};

routes! {
    "/queues/{queue}/messages" => get(browse_messages),
    "/queues/{queue}/partitions/{partition}/messages/{id}" => get(get_message),
    "/queues/{queue}/partitions/{partition}/messages/{id}/explain" => get(explain),
    "/queues/{queue}/delayed/{handle}/explain" => get(explain_delayed),
}

#[derive(Clone, Copy, Default, PartialEq)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[cfg_attr(test, schema(rename_all = "lowercase"))]
pub(super) enum Order {
    #[default]
    Oldest,
    Newest,
}

impl<'de> Deserialize<'de> for Order {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        keyword(&String::deserialize(from)?, &[("oldest", Self::Oldest), ("newest", Self::Newest)])
            .ok_or_else(|| serde::de::Error::custom("expected `oldest` or `newest`"))
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct MessageQuery {
    /// Inclusive: an id, milliseconds since 1970, an RFC 3339 time, `-10m`, `earliest` or `latest`.
    from: Option<String>,
    /// Exclusive, in the same forms.
    to: Option<String>,
    #[serde(default)]
    partition: Vec<i16>,
    #[serde(default)]
    topic: Vec<String>,
    /// A message must have one of the topics or prefixes, if any are given.
    #[serde(default)]
    topic_prefix: Vec<String>,
    /// `NAME=VALUE`: a header that a message must have.
    #[serde(default, rename = "match")]
    matches: Vec<String>,
    /// The value of the `hq-key` header.
    key: Option<String>,
    /// Text in the value, or in the name or value of a header. Letter case matters.
    contains: Option<String>,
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
struct MessagePage<'a> {
    messages: Vec<Message<'a>>,
    /// The job id of each message, in the same order. It is absent if there are no messages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    job_ids: Vec<String>,
    cursor: String,
    /// The search has not reached the end. This can be true for an empty page.
    more: bool,
    /// A cursor for `order=oldest` that returns only messages stored after this request.
    tail_cursor: String,
    /// Partitions that are offline, or whose damaged messages were skipped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// Read a page of messages, merged over partitions by id
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/messages",
    params(QueuePath, MessageQuery),
    responses((status = 200, body = MessagePage))
))]
async fn browse_messages(client: Client, Path(path): Path<QueuePath>, Query(query): Query<MessageQuery>) -> Result<Response> {
    let mut filter = query.topic_prefix.into_iter().fold(Filter::default(), Filter::topic_prefix);
    query
        .matches
        .iter()
        .try_for_each(|text| filter.parse_header(text.as_bytes()))
        .map_err(|error| invalid_field("match", error))?;
    let query = BrowseQuery {
        filter,
        queue: path.queue,
        partitions: query.partition,
        topics: query.topic.into_iter().map(String::into_bytes).collect(),
        key: query.key.map(String::into_bytes),
        contains: query.contains,
        from: query.from.map(|from| parse("from", &restore_offset(from))).transpose()?,
        to: query.to.map(|to| parse("to", &restore_offset(to))).transpose()?,
        newest_first: query.order == Order::Newest,
        limit: page_size(query.limit)?.into(),
        cursor: query.cursor,
    };
    let mistake = likely_mistake(&query);
    let Browsed { messages, cursor, more, tail_cursor, mut warnings } = browse(&client, query).await?;
    warnings.extend(mistake.filter(|_| messages.is_empty()).map(str::to_owned));
    let job_ids = messages.iter().map(job_id).collect();
    let messages = messages.iter().map(Message::from).collect();
    Ok(Json(MessagePage { messages, job_ids, cursor, more, tail_cursor, warnings }).into_response())
}

/// A page lists these beside its messages. A listed message can be put again as it is, so it has no such field.
pub(super) fn job_id(message: &TMessage) -> String {
    let id = message.id.as_ref().and_then(|id| read_id(id).ok()).unwrap_or(MessageId::MIN);
    let stamp = message.headers.as_ref().and_then(|headers| headers.get(HEADER));
    JobId::of_message(message.partition_i_d.unwrap_or_default(), id, stamp.map(Vec::as_slice)).to_string()
}

/// Why a query may find nothing.
fn likely_mistake(query: &BrowseQuery) -> Option<&'static str> {
    if query.from.zip(query.to).is_some_and(|(from, to)| is_reversed(from, to, Moment::now().0)) {
        return Some("`to` is before `from`, so the range is empty");
    }
    let is_odd = query.topics.iter().any(|topic| is_odd_topic(&String::from_utf8_lossy(topic)));
    is_odd.then_some("`topic` is one exact topic: repeat it to select several, or omit it to select all")
}

/// Needs the same grant as a scan.
pub(super) async fn browse(client: &Client, query: BrowseQuery) -> Result<Browsed, Refusal> {
    let scan = rpc::MessageScannerOpenArgs { queue_name: query.queue.clone().into(), partition: 0, scan: Default::default() };
    client.caller.run(scan, |context, _| client.backend.api.browser().browse(context, query)).await
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Path))]
struct MessagePath {
    queue: String,
    partition: i16,
    #[cfg_attr(test, param(pattern = "^[0-9]{1,19}:[0-9]{1,5}$"))]
    id: String,
}

/// Read one message
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/partitions/{partition}/messages/{id}",
    params(MessagePath),
    responses((status = 200, body = Message, headers(("hq-job-id" = String, description = "The message's job id"))))
))]
async fn get_message(client: Client, Path(path): Path<MessagePath>, _: NoQuery) -> Result<Response> {
    let (id, partition) = (parse::<MessageId>("id", &path.id)?, path.partition);
    let (from, to) = (Some(Position::Id(id)), Some(Position::Id(id.successor())));
    let query = BrowseQuery { queue: path.queue, partitions: vec![partition], from, to, limit: 1, ..BrowseQuery::default() };
    match browse(&client, query).await?.messages.first() {
        Some(message) => Ok(([("hq-job-id", job_id(message))], Json(Message::from(message))).into_response()),
        None => Err(Refusal::not_found(format!("partition {partition} has no message {id}")).into()),
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct ExplainQuery {
    /// The default is all subscribers.
    subscriber: Option<String>,
}

/// Show a message's delivery status for each subscriber
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/partitions/{partition}/messages/{id}/explain",
    params(MessagePath, ExplainQuery),
    responses((status = 200, body = Explanation))
))]
async fn explain(client: Client, Path(path): Path<MessagePath>, Query(query): Query<ExplainQuery>) -> Result<Json<Explanation>> {
    let (id, subscriber) = (wire_id(parse("id", &path.id)?), query.subscriber.unwrap_or_default().into());
    let args = rpc::ExplainMessageArgs { queue_name: path.queue.into(), partition: path.partition, id, subscriber };
    Ok(Json(call!(client.messages.explain(args))?.into()))
}

/// Show what has become of a delayed put
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/delayed/{handle}/explain",
    params(QueuePath, ("handle" = String, Path), ExplainQuery),
    responses((status = 200, body = Explanation))
))]
async fn explain_delayed(
    client: Client,
    Path((queue, handle)): Path<(String, String)>,
    Query(query): Query<ExplainQuery>,
) -> Result<Json<Explanation>> {
    let args =
        rpc::ExplainDelayedArgs { queue_name: queue.into(), handle, subscriber: query.subscriber.unwrap_or_default().into() };
    Ok(Json(call!(client.delayed_explainer.explain(args))?.into()))
}
