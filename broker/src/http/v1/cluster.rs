//! The session, the status of the cluster, and partition assignment.

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use futures_util::stream::{self, StreamExt};
use hqueue_json::{BalancerState, ClusterStatus, Decommissioned, Overview, SubscriberTotals, Subscription};
use hqueue_protocol::generated::{TQueueSummary, TSubscriptionStatus};
use hqueue_protocol::rpc;
use serde::{Deserialize, Serialize};

#[cfg(test)]
use super::extract::QueuePath;
use super::extract::{Client, DryRun, JsonBody, NoBody, NoQuery, Query, Result, call};
use super::invalid_body::Example;
use super::listing::{Search, partial_status, shorten};
use crate::time::Moment;

/// How many queues are asked for their subscribers at once.
const CONCURRENT_QUEUES: usize = 8;

routes! {
    "/session" => get(session),
    "/status" => get(cluster_status),
    "/overview" => get(overview),
    "/subscribers" => get(all_subscribers),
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
    Ok(Json(Overview::new(call!(client.status.overview(rpc::ClusterStatusArgs {}))?, Moment::now().0)))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct AllSubscribers {
    subscribers: Vec<ListedSubscriber>,
    /// Queues whose subscribers could not be listed.
    unavailable: Vec<String>,
    totals: SubscriberTotals,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct SubscribersQuery {
    /// List only the subscribers of this queue.
    queue: Option<String>,
    /// Words, each of which must be a subscriber's state, or part of its name. Without `queue`, the queue's name counts too.
    #[serde(default)]
    filter: String,
    /// The most subscribers to list. Those that are not active come first, and then those with the largest lag.
    limit: Option<u32>,
}

/// A subscriber's status without `checkpoints`, `keys` and `blocked_partitions`.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct ListedSubscriber {
    queue: String,
    /// Dead letters waiting to be redriven or dropped.
    dead_letters: i64,
    #[serde(flatten)]
    status: Subscription,
}

/// List the subscribers of all queues that the caller may monitor
#[cfg_attr(test, utoipa::path(get, path = "/subscribers", params(SubscribersQuery), responses((status = 200, body = AllSubscribers))))]
async fn all_subscribers(client: Client, Query(query): Query<SubscribersQuery>) -> Result<Json<AllSubscribers>> {
    let mut queues = call!(client.status.overview(rpc::ClusterStatusArgs {}))?.queues.unwrap_or_default();
    // A queue that is not open reports no subscribers, although it may have some.
    queues.retain(|queue| queue.subscriptions > Some(0) || queue.offline == queue.partitions);
    queues.retain(|queue| query.queue.as_ref().is_none_or(|name| *name == text(queue.name.as_deref())));
    let client = &client;
    let query = &query;
    let list = |queue: TQueueSummary| async move {
        let name = text(queue.name.as_deref());
        subscribers_of(client, &name, &queue, query).await.map_err(|_| name)
    };
    let mut results = stream::iter(queues).map(list).buffered(CONCURRENT_QUEUES);
    let mut rows = Vec::new();
    let mut rest = SubscriberTotals::default();
    let mut unavailable = Vec::new();
    while let Some(result) = results.next().await {
        match result {
            Ok((subscribers, others)) => {
                rows.extend(subscribers);
                rest.include(&others);
            }
            Err(queue) => unavailable.push(queue),
        }
    }
    let totals = shorten(&mut rows, &rest, query.limit.map_or(usize::MAX, |limit| limit as usize), |row| &row.status);
    let listed = |Row { queue, dead_letters, status }| ListedSubscriber { queue, dead_letters, status: status.into() };
    Ok(Json(AllSubscribers { subscribers: rows.into_iter().map(listed).collect(), unavailable, totals }))
}

/// A [`ListedSubscriber`] before its conversion.
struct Row {
    queue: String,
    dead_letters: i64,
    status: TSubscriptionStatus,
}

/// The subscribers that match, and the totals of those among them that were left out.
async fn subscribers_of(
    client: &Client,
    queue: &str,
    summary: &TQueueSummary,
    query: &SubscribersQuery,
) -> Result<(Vec<Row>, SubscriberTotals)> {
    let prefix = if query.queue.is_some() { String::new() } else { format!("{queue} /") };
    let search = Search::new(&query.filter, &prefix);
    let args = rpc::ListSubscribersArgs { queue_name: queue.into() };
    let partial = partial_status(client, queue, query.limit, &search).await?;
    let (mut subscribers, rest) = match partial {
        Some((status, rest)) => (status.subscriptions.unwrap_or_default(), rest),
        None => (call!(client.status.subscribers(args))?, SubscriberTotals::default()),
    };
    subscribers.retain(|status| search.matches(&text(status.name.as_deref()), status.state.as_deref().unwrap_or_default()));
    let row = |status: TSubscriptionStatus| {
        let name = text(status.name.as_deref());
        let dead_letters = summary.dead_letters.as_ref().and_then(|counts| counts.get(&name)).copied().unwrap_or_default();
        let status = TSubscriptionStatus { checkpoints: None, keys: None, blocked_partitions: None, ..status };
        Row { queue: queue.to_owned(), dead_letters, status }
    };
    Ok((subscribers.into_iter().map(row).collect(), rest))
}

fn text(name: Option<&[u8]>) -> String {
    String::from_utf8_lossy(name.unwrap_or_default()).into_owned()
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
