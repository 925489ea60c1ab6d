//! A put whose body is the value of one message. It reads the headers that a webhook request has.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::{HeaderMap, HeaderValue};
use hqueue_json::Published;
use hqueue_protocol::generated::TPublishResult;
use hqueue_protocol::limits::{MAX_STORED_MESSAGE_BYTES, MAX_TOPIC_BYTES};
use hqueue_protocol::stored::{PublishOptions, PublishPart, PutBatch};
use percent_encoding::percent_decode;
use serde::Deserialize;

use super::extract::{Client, Query, QueuePath, Result, invalid_field, present, restore_offset};
use super::publish::PublishRequest;
use super::trace_context::TraceContext;
use crate::http::problem::Problem;

routes! {
    "/queues/{queue}/raw" => post(publish_raw),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct RawQuery {
    /// Required, unless the request has an `hq-topic` header.
    topic: Option<String>,
    /// Selects the partition. The default is the `hq-key` header.
    key: Option<String>,
    partition: Option<i16>,
    /// Hold the message for this long, such as `30m`.
    delay: Option<String>,
    /// Hold the message until this RFC 3339 time.
    deliver_at: Option<String>,
    /// At most one delayed put per key and name is pending. Needs `delay`, `deliver_at`, `cron` or `every`.
    #[serde(default, deserialize_with = "present")]
    name: Option<String>,
    /// What happens if the name is pending: `replace`, the default, or `keep`.
    #[serde(default, deserialize_with = "present")]
    if_pending: Option<String>,
    /// Repeat the named put at the times of this expression of five fields.
    #[serde(default, deserialize_with = "present")]
    cron: Option<String>,
    /// The IANA time zone of `cron`. The default is UTC.
    #[serde(default, deserialize_with = "present")]
    time_zone: Option<String>,
    /// Repeat the named put at this interval, such as `10m`.
    #[serde(default, deserialize_with = "present")]
    every: Option<String>,
    /// Skip the message if an equal one has started after it was stored, and succeeded.
    unique: Option<bool>,
}

/// Store the body as one message
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/raw",
    params(
        QueuePath,
        RawQuery,
        ("hq-topic" = Option<String>, Header, nullable = false, description = "Percent-encoded"),
        ("hq-key" = Option<String>, Header, nullable = false, description = "Percent-encoded"),
        ("hq-headers" = Option<String>, Header, nullable = false, description = "The message's headers as a query string"),
        ("Idempotency-Key" = Option<String>, Header, nullable = false, description = "Deduplicates retries of this request"),
    ),
    request_body(content = String, content_type = "application/octet-stream", description = "The value, of any content type"),
    responses((status = 200, body = Published))
))]
async fn publish_raw(
    client: Client,
    Path(path): Path<QueuePath>,
    Query(query): Query<RawQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Published>> {
    let (queue, backend) = (path.queue.as_bytes(), &client.backend);
    let (context, producer) = (client.caller.authorize_put(queue)?, backend.api.producer());
    let rejected = |_: &Problem| producer.count_rejected(context, queue);
    let body = backend.bodies.read(context.tenant(queue), body, backend.max_message_bytes).await.inspect_err(rejected)?;
    let put = to_put(&client, query, &headers, &body.bytes).inspect_err(rejected)?;
    // The reservation now covers the batch, until it is durable.
    drop(body.bytes);
    let _reservation = body.permit;
    let (partition, options, batch) = put;
    let part = PublishPart::new(partition, options, Ok(batch));
    Ok(Json(TPublishResult::from(producer.publish(context, queue, part, None).await?).into()))
}

fn to_put(
    client: &Client,
    query: RawQuery,
    headers: &HeaderMap,
    value: &[u8],
) -> Result<(Option<i16>, PublishOptions, PutBatch)> {
    let decoded = |name| headers.get(name).map(|text| percent_decode(text.as_bytes()).collect::<Vec<u8>>());
    let topic = query.topic.map(String::into_bytes).or_else(|| decoded("hq-topic")).unwrap_or_default();
    if !(1..=MAX_TOPIC_BYTES).contains(&topic.len()) {
        return Err(invalid_field(
            "topic",
            format_args!("give 1 to {MAX_TOPIC_BYTES} bytes, as ?topic=T or in the hq-topic header"),
        ));
    }
    for (header, parameter) in [("hq-delay", "delay"), ("hq-deliver-at", "deliver_at"), ("hq-name", "name")] {
        if headers.contains_key(header) {
            return Err(invalid_field(header, format_args!("there is no such header; use ?{parameter}= in the query")));
        }
    }
    let trace = TraceContext::of(headers, value.len(), MAX_STORED_MESSAGE_BYTES.saturating_sub(value.len()));
    let mut request = PublishRequest::new(value.len(), client.backend.max_message_bytes, trace);
    request.messages.add(&topic, value, message_headers(headers)?.iter().map(|(name, value)| (&**name, &**value)))?;
    (request.partition, request.delay) = (query.partition, query.delay);
    request.deliver_at = query.deliver_at.map(restore_offset);
    request.key = query.key.filter(|key| !key.is_empty());
    request.name = query.name;
    request.if_pending = query.if_pending;
    request.cron = query.cron;
    request.time_zone = query.time_zone;
    request.every = query.every;
    request.unique = query.unique;
    request.finish(headers)
}

fn message_headers(request: &HeaderMap) -> Result<BTreeMap<String, Vec<u8>>> {
    let decode = |text: &[u8]| {
        let spaced: Vec<u8> = text.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
        percent_decode(&spaced).collect::<Vec<u8>>()
    };
    let mut headers = BTreeMap::new();
    for pair in request.get_all("hq-headers").iter().flat_map(|text| text.as_bytes().split(|byte| *byte == b'&')) {
        let mut parts = pair.splitn(2, |byte| *byte == b'=').map(decode);
        let (Some(Ok(name)), Some(value)) = (parts.next().map(String::from_utf8), parts.next()) else {
            if pair.is_empty() {
                continue;
            }
            return Err(invalid_field("hq-headers", "expected a query string, such as region=eu&note=a%20b"));
        };
        if headers.insert(name, value).is_some() {
            return Err(invalid_field("hq-headers", "a name is given twice"));
        }
    }
    // A webhook request has this type if its message has none.
    let content_type = request.get("content-type").map(HeaderValue::as_bytes).filter(|kind| *kind != b"application/octet-stream");
    if let Some(kind) = content_type.filter(|_| !headers.keys().any(|name| name.eq_ignore_ascii_case("content-type"))) {
        headers.insert("content-type".to_owned(), kind.to_vec());
    }
    Ok(headers)
}
