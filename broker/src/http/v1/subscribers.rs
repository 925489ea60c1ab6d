//! Adding, changing and inspecting subscribers.

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hqueue_json::{NewSubscriber, SeekPreview, SkippedMessages, SubscriberChanges, SubscriberDetails, SubscriberList};
use hqueue_protocol::generated::{TSkippedMessages, TSubscriberSpec};
use hqueue_protocol::rpc;
use hqueue_protocol::text::is_keyword;
use serde::{Deserialize, Serialize};

use super::extract::{
    Client, DryRun, JsonBody, NoBody, NoQuery, Query, QueuePath, Result, SubscriberPath, boolean, call, restore_offset,
};
use super::invalid_body::Example;
use crate::api::{BACKWARD_ONLY, DeletionPreview, keeps_waiting_by_default};
use crate::refusal::Refusal;
use crate::wire::read_id;

const DESTINATIONS: &str = "destinations";

routes! {
    "/queues/{queue}/subscribers" => get(list_subscribers).post(add_subscriber),
    "/queues/{queue}/subscribers/{subscriber}" => get(describe_subscriber).patch(update_subscriber).delete(delete_subscriber),
    "/queues/{queue}/subscribers/{subscriber}/deletion-preview" => get(preview_deletion),
    "/queues/{queue}/subscribers/{subscriber}/pause" => post(pause),
    "/queues/{queue}/subscribers/{subscriber}/unpause" => post(unpause),
    "/queues/{queue}/subscribers/{subscriber}/resume" => post(resume),
    "/queues/{queue}/subscribers/{subscriber}/resume-key" => post(resume_key),
    "/queues/{queue}/subscribers/{subscriber}/seek" => get(preview_seek).post(seek),
    "/queues/{queue}/subscribers/{subscriber}/skip" => post(skip),
    "/queues/{queue}/subscribers/{subscriber}/skip-key" => post(skip_key),
}

/// List a queue's subscribers
#[cfg_attr(test, utoipa::path(get, path = "/queues/{queue}/subscribers", params(QueuePath), responses((status = 200, body = SubscriberList))))]
async fn list_subscribers(client: Client, Path(path): Path<QueuePath>, _: NoQuery) -> Result<Json<SubscriberList>> {
    let args = rpc::ListSubscribersArgs { queue_name: path.queue.into() };
    Ok(Json(call!(client.status.subscribers(args))?.into()))
}

/// Add a subscriber
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers",
    params(QueuePath),
    request_body = NewSubscriber,
    responses((status = 201))
))]
async fn add_subscriber(
    client: Client,
    Path(path): Path<QueuePath>,
    _: NoQuery,
    JsonBody(body): JsonBody<NewSubscriber>,
) -> Result<StatusCode> {
    let mut spec = TSubscriberSpec::from(body);
    // Applications pass on the URLs that their customers enter.
    let options = spec.options.get_or_insert_default();
    if !options.keys().any(|name| is_keyword(name, DESTINATIONS)) {
        options.insert(DESTINATIONS.to_owned(), "public".to_owned());
    }
    let args = rpc::AddSubscriberArgs { queue_name: path.queue.into(), spec };
    call!(client.subscriptions.add(args))?;
    Ok(StatusCode::CREATED)
}

/// Show a subscriber's status and settings
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/subscribers/{subscriber}",
    params(SubscriberPath),
    responses((status = 200, body = SubscriberDetails))
))]
async fn describe_subscriber(client: Client, Path(path): Path<SubscriberPath>, _: NoQuery) -> Result<Json<SubscriberDetails>> {
    Ok(Json(details(&client, &path).await?))
}

pub(super) async fn details(client: &Client, SubscriberPath { queue, subscriber }: &SubscriberPath) -> Result<SubscriberDetails> {
    let args = rpc::SubscriberStatusArgs { queue_name: queue.clone().into(), subscriber: subscriber.clone().into() };
    let status = call!(client.status.subscriber(args))?;
    let found = status.subscriptions.into_iter().flatten().next().ok_or_else(|| Refusal::no_subscriber(queue, subscriber))?;
    Ok(SubscriberDetails::new(found, status.dead_letters.unwrap_or_default().remove(subscriber).unwrap_or_default()))
}

/// Change a subscriber's settings, keeping its checkpoints
#[cfg_attr(test, utoipa::path(
    patch,
    path = "/queues/{queue}/subscribers/{subscriber}",
    params(SubscriberPath, DryRun),
    request_body = SubscriberChanges,
    responses(
        (status = 200, description = "The result of a dry run", body = SkippedMessages),
        (status = 204, headers(
            ("hq-skipped" = i64, description = "The number of unfinished messages that the new filter skips"),
            ("hq-warning" = String, description = "How to get them back, if there may be any")
        ))
    )
))]
async fn update_subscriber(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<DryRun>,
    JsonBody(body): JsonBody<SubscriberChanges>,
) -> Result<Response> {
    let args = rpc::ChangeSubscriberArgs {
        queue_name: path.queue.into(),
        subscriber: path.subscriber.into(),
        changes: body.into(),
        dry_run: query.dry_run,
    };
    let skipped = call!(client.subscriptions.change(args))?;
    Ok(if query.dry_run { Json(SkippedMessages::from(skipped)).into_response() } else { skipped_in_headers(skipped) })
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct DeleteQuery {
    /// Delete `tasks` or `celery` even if the next worker will run finished jobs again. Without it, that fails with 409.
    #[serde(default, deserialize_with = "boolean")]
    rerun_finished: bool,
}

/// Delete a subscriber and its checkpoints
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/queues/{queue}/subscribers/{subscriber}",
    params(SubscriberPath, DeleteQuery),
    responses((status = 204))
))]
async fn delete_subscriber(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<DeleteQuery>,
    _: NoBody,
) -> Result<StatusCode> {
    if query.rerun_finished {
        let args = rpc::ForceDeleteSubscriberArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into() };
        call!(client.subscriptions.force_delete(args))?;
    } else {
        let args = rpc::DeleteSubscriberArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into() };
        call!(client.subscriptions.delete(args))?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Count the jobs that would run again if a subscriber were deleted
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/subscribers/{subscriber}/deletion-preview",
    params(SubscriberPath),
    responses((status = 200, body = DeletionPreview))
))]
async fn preview_deletion(client: Client, Path(path): Path<SubscriberPath>, _: NoQuery) -> Result<Json<DeletionPreview>> {
    let SubscriberPath { queue, subscriber } = &path;
    let args = rpc::SubscriberStatusArgs { queue_name: queue.clone().into(), subscriber: subscriber.clone().into() };
    let status = call!(client.status.subscriber(args))?;
    Ok(Json(DeletionPreview::of(&status, subscriber).ok_or_else(|| Refusal::no_subscriber(queue, subscriber))?))
}

/// Suspend delivery
#[cfg_attr(test, utoipa::path(post, path = "/queues/{queue}/subscribers/{subscriber}/pause", params(SubscriberPath), responses((status = 204))))]
async fn pause(client: Client, Path(path): Path<SubscriberPath>, _: NoQuery, _: NoBody) -> Result<StatusCode> {
    let args = rpc::PauseSubscriberArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into() };
    call!(client.subscriptions.pause(args))?;
    Ok(StatusCode::NO_CONTENT)
}

/// End a pause, keeping due times and attempts
#[cfg_attr(test, utoipa::path(post, path = "/queues/{queue}/subscribers/{subscriber}/unpause", params(SubscriberPath), responses((status = 204))))]
async fn unpause(client: Client, Path(path): Path<SubscriberPath>, _: NoQuery, _: NoBody) -> Result<StatusCode> {
    let args = rpc::UnpauseSubscriberArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into() };
    call!(client.subscriptions.unpause(args))?;
    Ok(StatusCode::NO_CONTENT)
}

/// End a pause and every wait, and retry failed messages from their first attempt
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/resume",
    params(SubscriberPath),
    responses((status = 204, headers(("hq-waits-ended" = i64, description = "The number of waits that were ended"))))
))]
async fn resume(client: Client, Path(path): Path<SubscriberPath>, _: NoQuery, _: NoBody) -> Result<Response> {
    let args = rpc::EndWaitsArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into() };
    let waits = call!(client.resumes.end_waits(args))?.waits.unwrap_or_default();
    Ok((StatusCode::NO_CONTENT, [("hq-waits-ended", waits.to_string())]).into_response())
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct ResumeKey {
    /// An empty key selects the messages that have none.
    key: String,
}

impl Example for ResumeKey {
    const EXAMPLE: &'static str = r#"{"key": "customer-7"}"#;
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct ResumedKey {
    /// The number of partitions in which the key was waiting.
    waits: i64,
}

/// End the wait of one key
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/resume-key",
    params(SubscriberPath),
    request_body = ResumeKey,
    responses((status = 200, body = ResumedKey))
))]
async fn resume_key(
    client: Client,
    Path(path): Path<SubscriberPath>,
    _: NoQuery,
    JsonBody(body): JsonBody<ResumeKey>,
) -> Result<Json<ResumedKey>> {
    let args = rpc::ResumeKeyArgs { queue_name: path.queue.into(), subscriber: path.subscriber.into(), key: body.key.into() };
    Ok(Json(ResumedKey { waits: call!(client.selected_jobs.resume_key(args))?.waits.unwrap_or_default() }))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct SeekQuery {
    #[cfg_attr(test, param(example = "-10m"))]
    position: String,
    #[serde(default)]
    partition: Vec<i16>,
    /// As in the seek itself. The default is true unless the position is `latest`.
    #[serde(default, deserialize_with = "given_boolean")]
    #[cfg_attr(test, param(nullable = false))]
    keep_waiting: Option<bool>,
}

fn given_boolean<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<bool>, D::Error> {
    boolean(from).map(Some)
}

/// Count the messages that a seek would replay and skip
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/subscribers/{subscriber}/seek",
    params(SubscriberPath, SeekQuery),
    responses((status = 200, body = SeekPreview))
))]
async fn preview_seek(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<SeekQuery>,
) -> Result<Json<SeekPreview>> {
    let position = restore_offset(query.position);
    let keep_waiting = query.keep_waiting.unwrap_or_else(|| keeps_waiting_by_default(&position));
    let args = rpc::PreviewSeekArgs {
        queue_name: path.queue.into(),
        subscriber: path.subscriber.into(),
        position,
        partitions: query.partition,
    };
    let mut preview = call!(client.seeks.preview_seek(args))?;
    if keep_waiting {
        preview.skipped = Some(0);
    }
    Ok(Json(preview.into()))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct Seek {
    #[cfg_attr(test, schema(example = "-10m"))]
    position: String,
    /// The default is all.
    partitions: Option<Vec<i16>>,
    /// Skip nothing: a partition with an unfinished message before the position starts again at that message.
    #[serde(default)]
    backward_only: bool,
    /// Leave the messages before the position as they are, finished or waiting. With false, the unfinished ones are skipped. The
    /// default is true unless the position is `latest`.
    keep_waiting: Option<bool>,
}

impl Example for Seek {
    const EXAMPLE: &'static str = r#"{"position": "-10m"}"#;
}

/// Replay the messages from a position on, or skip to it
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/seek",
    params(SubscriberPath),
    request_body = Seek,
    responses((status = 204, headers(
        ("hq-skipped" = i64, description = "The number of unfinished messages that were skipped"),
        ("hq-warning" = String, description = "How to get them back, if there may be any")
    )))
))]
async fn seek(client: Client, Path(path): Path<SubscriberPath>, _: NoQuery, JsonBody(body): JsonBody<Seek>) -> Result<Response> {
    if body.partitions.as_ref().is_some_and(Vec::is_empty) {
        return Err(Refusal::invalid("`partitions` is empty: omit it to move all partitions").into());
    }
    let position = if body.backward_only { format!("{BACKWARD_ONLY}{}", body.position) } else { body.position };
    let keep_waiting = body.keep_waiting.unwrap_or_else(|| keeps_waiting_by_default(&position));
    let args = rpc::MoveSubscriberArgs {
        queue_name: path.queue.into(),
        subscriber: path.subscriber.into(),
        position,
        partitions: body.partitions.unwrap_or_default(),
        keep_waiting,
    };
    Ok(skipped_in_headers(call!(client.seeks.move_subscriber(args))?))
}

/// Clients expect the status 204 from these routes, which allows no body.
fn skipped_in_headers(skipped: TSkippedMessages) -> Response {
    let count = [("hq-skipped", skipped.messages.unwrap_or_default().to_string())];
    let warning = skipped.warning.map(|warning| [("hq-warning", warning)]);
    (StatusCode::NO_CONTENT, count, warning, ()).into_response()
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct Skip {
    partition: i16,
    /// Skip only if this is the blocking message, which makes the request safe to repeat.
    #[cfg_attr(test, schema(pattern = "^[0-9]{1,19}:[0-9]{1,5}$"))]
    id: Option<String>,
}

impl Example for Skip {
    const EXAMPLE: &'static str = r#"{"partition": 0}"#;
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Skipped {
    partition: i16,
    id: String,
}

/// Dead-letter the message that blocks a partition
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/skip",
    params(SubscriberPath, DryRun),
    request_body = Skip,
    responses((status = 200, body = Skipped))
))]
async fn skip(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<DryRun>,
    JsonBody(body): JsonBody<Skip>,
) -> Result<Json<Skipped>> {
    if body.id.as_ref().is_some_and(String::is_empty) {
        return Err(Refusal::invalid("`id` is empty: omit it to skip whichever message blocks the partition").into());
    }
    let args = rpc::SkipMessageArgs {
        queue_name: path.queue.into(),
        subscriber: path.subscriber.into(),
        partition: body.partition,
        expected_id: body.id.unwrap_or_default(),
        dry_run: query.dry_run,
    };
    Ok(Json(Skipped { partition: body.partition, id: read_id(&call!(client.messages.skip(args))?)?.to_string() }))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct SkipKey {
    /// An empty key selects the messages that have none.
    key: String,
}

impl Example for SkipKey {
    const EXAMPLE: &'static str = r#"{"key": "customer-7"}"#;
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct SkippedKey {
    /// The unfinished messages that the key had.
    messages: i64,
    /// How many of them are not stored as dead letters yet.
    remaining: i64,
}

/// Dead-letter all unfinished messages of a key
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/subscribers/{subscriber}/skip-key",
    params(SubscriberPath, DryRun),
    request_body = SkipKey,
    responses((status = 200, body = SkippedKey))
))]
async fn skip_key(
    client: Client,
    Path(path): Path<SubscriberPath>,
    Query(query): Query<DryRun>,
    JsonBody(body): JsonBody<SkipKey>,
) -> Result<Json<SkippedKey>> {
    let args = rpc::SkipKeyArgs {
        queue_name: path.queue.into(),
        subscriber: path.subscriber.into(),
        key: body.key.into(),
        dry_run: query.dry_run,
    };
    let skipped = call!(client.selected_jobs.skip_key(args))?;
    Ok(Json(SkippedKey { messages: skipped.messages.unwrap_or_default(), remaining: skipped.remaining.unwrap_or_default() }))
}
