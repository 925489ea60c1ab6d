//! The session, the status of the cluster, and partition assignment.

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use hqueue_json::{BalancerState, ClusterStatus, Decommissioned, Overview};
use hqueue_protocol::rpc;
use serde::{Deserialize, Serialize};

#[cfg(test)]
use super::extract::QueuePath;
use super::extract::{Client, DryRun, JsonBody, NoBody, NoQuery, Query, Result, call};
use super::invalid_body::Example;
use crate::time::Moment;

routes! {
    "/session" => get(session),
    "/status" => get(cluster_status),
    "/overview" => get(overview),
    "/balancer" => get(balancer).put(switch_balancer),
    "/queues/{queue}/partitions/{partition}/move" => post(move_partition),
    "/brokers/{broker}/decommission" => post(decommission),
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Session {
    secured: bool,
    principal: Option<String>,
    /// `ACTION:QUEUE-GLOB[:SUBSCRIBER-GLOB]`
    grants: Vec<String>,
    broker: String,
    version: &'static str,
}

/// Show the caller and its grants
#[cfg_attr(test, utoipa::path(get, path = "/session", responses((status = 200, body = Session))))]
async fn session(client: Client, _: NoQuery) -> Result<Json<Session>> {
    let api = &client.backend.api;
    Ok(Json(Session {
        secured: api.access().is_secured(),
        principal: client.caller.name(),
        grants: client.caller.grants(),
        broker: api.status().broker_name().to_owned(),
        version: env!("CARGO_PKG_VERSION"),
    }))
}

/// Show brokers and queues
#[cfg_attr(test, utoipa::path(get, path = "/status", responses((status = 200, body = ClusterStatus))))]
async fn cluster_status(client: Client, _: NoQuery) -> Result<Json<ClusterStatus>> {
    Ok(Json(call!(client.status.cluster(rpc::ClusterStatusArgs {}))?.into()))
}

/// Show the problems and counters of all queues
#[cfg_attr(test, utoipa::path(get, path = "/overview", responses((status = 200, body = Overview))))]
async fn overview(client: Client, _: NoQuery) -> Result<Json<Overview>> {
    Ok(Json(Overview::new(call!(client.status.cluster(rpc::ClusterStatusArgs {}))?, Moment::now().0)))
}

/// Show whether the balancer is on (PostgreSQL or HBase)
#[cfg_attr(test, utoipa::path(get, path = "/balancer", responses((status = 200, body = BalancerState))))]
async fn balancer(client: Client, _: NoQuery) -> Result<Json<BalancerState>> {
    Ok(Json(BalancerState::new(call!(client.cluster.is_balancer_on(rpc::IsBalancerOnArgs {}))?)))
}

/// Turn the balancer on or off (PostgreSQL or HBase)
#[cfg_attr(test, utoipa::path(put, path = "/balancer", request_body = BalancerState, responses((status = 204))))]
async fn switch_balancer(client: Client, _: NoQuery, JsonBody(body): JsonBody<BalancerState>) -> Result<StatusCode> {
    let args = rpc::SwitchBalancerArgs { on: body.is_on() };
    call!(client.cluster.switch_balancer(args))?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct Move {
    /// A name or `host:port`.
    broker: String,
}

impl Example for Move {
    const EXAMPLE: &'static str = r#"{"broker": "10.0.0.2:9090"}"#;
}

/// Move a partition to another broker (PostgreSQL or HBase)
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/partitions/{partition}/move",
    params(QueuePath, ("partition" = i16, Path)),
    request_body = Move,
    responses((status = 204))
))]
async fn move_partition(
    client: Client,
    Path((queue, partition)): Path<(String, i16)>,
    _: NoQuery,
    JsonBody(body): JsonBody<Move>,
) -> Result<StatusCode> {
    let args = rpc::MovePartitionArgs { queue_name: queue.into(), partition, broker: body.broker };
    call!(client.cluster.move_partition(args))?;
    Ok(StatusCode::NO_CONTENT)
}

/// Remove a broker that is permanently down, losing its messages (log store)
#[cfg_attr(test, utoipa::path(
    post,
    path = "/brokers/{broker}/decommission",
    params(("broker" = String, Path), DryRun),
    responses((status = 200, body = Decommissioned))
))]
async fn decommission(
    client: Client,
    Path(broker): Path<String>,
    Query(query): Query<DryRun>,
    _: NoBody,
) -> Result<Json<Decommissioned>> {
    let args = rpc::DecommissionBrokerArgs { broker: broker.clone(), dry_run: query.dry_run };
    let partitions = call!(client.cluster.decommission(args))?.into_iter().map(|lost| {
        (String::from_utf8_lossy(&lost.queue_name.unwrap_or_default()).into_owned(), lost.partitions.unwrap_or_default())
    });
    Ok(Json(Decommissioned { broker, dry_run: query.dry_run, partitions: partitions.collect() }))
}
