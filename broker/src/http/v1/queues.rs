//! Creating, changing and inspecting queues.

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use hqueue_json::{
    Locations, NewQueue, OfflinePartition, QueueChanges, QueueDescription, QueueList, QueueStatus, SubscriberTotals,
};
use hqueue_protocol::rpc;
use serde::{Deserialize, Serialize};

use super::extract::{Client, DryRun, JsonBody, NoBody, NoQuery, Query, QueuePath, Result, call};
use super::listing::{Search, partial_status, shorten};
use crate::http::problem::Problem;

routes! {
    "/queues" => get(list_queues).post(create_queue),
    "/queues/{queue}" => get(describe_queue).patch(alter_queue).delete(drop_queue),
    "/queues/{queue}/enable" => post(enable_queue),
    "/queues/{queue}/disable" => post(disable_queue),
    "/queues/{queue}/truncate" => post(truncate_queue),
    "/queues/{queue}/status" => get(queue_status),
    "/queues/{queue}/locations" => get(locations),
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Notices {
    /// Consequences of the request, and settings that have no effect.
    notices: Vec<String>,
}

/// List the queues
#[cfg_attr(test, utoipa::path(get, path = "/queues", responses((status = 200, body = QueueList))))]
async fn list_queues(client: Client, _: NoQuery) -> Result<Json<QueueList>> {
    Ok(Json(call!(client.queues.list(rpc::ListQueuesArgs {}))?.into()))
}

/// Create a queue
#[cfg_attr(test, utoipa::path(post, path = "/queues", request_body = NewQueue, responses((status = 201, body = Notices))))]
async fn create_queue(client: Client, _: NoQuery, JsonBody(body): JsonBody<NewQueue>) -> Result<(StatusCode, Json<Notices>)> {
    body.check().map_err(Problem::invalid)?;
    let notices = call!(client.queues.create(rpc::CreateQueueArgs { spec: body.into() }))?;
    Ok((StatusCode::CREATED, Json(Notices { notices })))
}

/// Show a queue's settings
#[cfg_attr(test, utoipa::path(get, path = "/queues/{queue}", params(QueuePath), responses((status = 200, body = QueueDescription))))]
async fn describe_queue(client: Client, Path(path): Path<QueuePath>, _: NoQuery) -> Result<Json<QueueDescription>> {
    let args = rpc::DescribeQueueArgs { queue_name: path.queue.into() };
    Ok(Json(call!(client.queues.describe(args))?.into()))
}

/// Change a queue's settings
#[cfg_attr(test, utoipa::path(
    patch,
    path = "/queues/{queue}",
    params(QueuePath, DryRun),
    request_body = QueueChanges,
    responses((status = 200, body = Notices))
))]
async fn alter_queue(
    client: Client,
    Path(path): Path<QueuePath>,
    Query(query): Query<DryRun>,
    JsonBody(body): JsonBody<QueueChanges>,
) -> Result<Json<Notices>> {
    body.check().map_err(Problem::invalid)?;
    let is_empty = body == QueueChanges::default();
    let args = rpc::AlterQueueArgs { queue_name: path.queue.into(), changes: body.into(), dry_run: query.dry_run };
    let mut notices = call!(client.alter.alter(args))?;
    notices.extend(is_empty.then(|| "No setting was given, so nothing changes.".to_owned()));
    Ok(Json(Notices { notices }))
}

/// Delete a disabled queue with its messages and subscribers
#[cfg_attr(test, utoipa::path(delete, path = "/queues/{queue}", params(QueuePath), responses((status = 204))))]
async fn drop_queue(client: Client, Path(path): Path<QueuePath>, _: NoQuery, _: NoBody) -> Result<StatusCode> {
    let args = rpc::DropQueueArgs { queue_name: path.queue.into() };
    call!(client.queues.drop_queue(args))?;
    Ok(StatusCode::NO_CONTENT)
}

/// Resume puts and delivery
#[cfg_attr(test, utoipa::path(post, path = "/queues/{queue}/enable", params(QueuePath), responses((status = 204))))]
async fn enable_queue(client: Client, Path(path): Path<QueuePath>, _: NoQuery, _: NoBody) -> Result<StatusCode> {
    let args = rpc::EnableQueueArgs { queue_name: path.queue.into() };
    call!(client.queues.enable(args))?;
    Ok(StatusCode::NO_CONTENT)
}

/// Reject puts and suspend delivery
#[cfg_attr(test, utoipa::path(post, path = "/queues/{queue}/disable", params(QueuePath), responses((status = 204))))]
async fn disable_queue(client: Client, Path(path): Path<QueuePath>, _: NoQuery, _: NoBody) -> Result<StatusCode> {
    let args = rpc::DisableQueueArgs { queue_name: path.queue.into() };
    call!(client.queues.disable(args))?;
    Ok(StatusCode::NO_CONTENT)
}

/// Delete all messages
#[cfg_attr(test, utoipa::path(post, path = "/queues/{queue}/truncate", params(QueuePath), responses((status = 204))))]
async fn truncate_queue(client: Client, Path(path): Path<QueuePath>, _: NoQuery, _: NoBody) -> Result<StatusCode> {
    let args = rpc::TruncateQueueArgs { queue_name: path.queue.into() };
    call!(client.queues.truncate(args))?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct StatusQuery {
    /// The most subscribers to list. Those that are not active come first, and then those with the largest lag.
    limit: Option<u32>,
}

/// Show a queue's partitions and subscribers
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/status",
    params(QueuePath, StatusQuery),
    responses((status = 200, body = QueueStatus))
))]
async fn queue_status(
    client: Client,
    Path(path): Path<QueuePath>,
    Query(query): Query<StatusQuery>,
) -> Result<Json<QueueStatus>> {
    let args = rpc::QueueStatusArgs { queue_name: path.queue.clone().into() };
    let partial = partial_status(&client, &path.queue, query.limit, &Search::default()).await?;
    let (mut status, rest) = match partial {
        Some(partial) => partial,
        None => (call!(client.status.queue(args))?, SubscriberTotals::default()),
    };
    let totals = query.limit.map(|limit| shorten(status.subscriptions.get_or_insert_default(), &rest, limit as usize, |row| row));
    Ok(Json(QueueStatus::from(status).with_totals(totals)))
}

/// Show which broker owns each partition
#[cfg_attr(test, utoipa::path(get, path = "/queues/{queue}/locations", params(QueuePath), responses((status = 200, body = Locations))))]
async fn locations(client: Client, Path(path): Path<QueuePath>, _: NoQuery) -> Result<Json<Locations>> {
    let name = || path.queue.clone().into_bytes();
    let texts = |hosts: Vec<Vec<u8>>| hosts.iter().map(|host| String::from_utf8_lossy(host).into_owned()).collect::<Vec<_>>();
    let locations = texts(call!(client.status.locations(rpc::GetQueueLocationsArgs { queue_name: name() }))?);
    let mut offline = Vec::new();
    if locations.iter().any(String::is_empty) {
        // A producer may see the locations, but not the status that names the brokers.
        let status = call!(client.status.queue(rpc::QueueStatusArgs { queue_name: name() })).unwrap_or_default();
        let mut partitions = status.partitions.into_iter().flatten();
        for (address, partition) in locations.iter().zip(0..) {
            let broker = partitions.next().and_then(|status| status.owner).unwrap_or_default();
            offline.extend(address.is_empty().then_some(OfflinePartition { partition, broker }));
        }
    }
    let data = call!(client.status.data_locations(rpc::GetDataLocationsArgs { queue_name: name() }));
    let region_servers = data.ok().map(texts).filter(|hosts| *hosts != locations).unwrap_or_default();
    Ok(Json(Locations { locations, offline, region_servers }))
}
