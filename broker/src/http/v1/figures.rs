//! Recent history, lag per partition, and the disk and memory of brokers.

use std::time::Duration;

use axum::Json;
use axum::extract::Path;
use hqueue_security::Action::Monitor;
use serde::{Deserialize, Serialize};

use super::extract::{Client, NoQuery, Query, QueuePath, Result};
use crate::api::INTERVAL_MS;
use crate::peer::calls::{ReadHistory, ReadLag};

routes! {
    "/history" => get(history),
    "/queues/{queue}/history" => get(queue_history),
    "/queues/{queue}/lag" => get(lag),
    "/usage" => get(usage),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct SubscriberQuery {
    /// The default is the sum of all subscribers.
    subscriber: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct History {
    interval_ms: i64,
    /// Oldest first. Intervals whose figures are unknown are absent.
    samples: Vec<Sample>,
    /// Brokers that did not answer.
    warnings: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Sample {
    /// The end of the interval.
    time_ms: i64,
    /// Messages per second. Zero for a subscriber.
    published: f32,
    /// Messages per second.
    delivered: f32,
    /// Calls per second that failed or were rejected.
    failed: f32,
    lag_messages: u64,
}

/// Show the last hour's throughput and lag over all queues
#[cfg_attr(test, utoipa::path(get, path = "/history", responses((status = 200, body = History))))]
async fn history(client: Client, _: NoQuery) -> Result<Json<History>> {
    read_history(&client, ReadHistory { queue: None, subscriber: None }).await
}

/// Show the last hour's throughput and lag of a queue or a subscriber
#[cfg_attr(test, utoipa::path(get, path = "/queues/{queue}/history", params(QueuePath, SubscriberQuery), responses((status = 200, body = History))))]
async fn queue_history(
    client: Client,
    Path(path): Path<QueuePath>,
    Query(query): Query<SubscriberQuery>,
) -> Result<Json<History>> {
    read_history(&client, ReadHistory { queue: Some(path.queue), subscriber: query.subscriber }).await
}

async fn read_history(client: &Client, question: ReadHistory) -> Result<Json<History>> {
    let context = client.caller.authorize_read("readHistory", Monitor, question.queue.as_deref())?;
    let (samples, warnings) = client.backend.api.figures().history(context, question).await?;
    let samples = samples.into_iter().map(|sample| Sample {
        time_ms: sample.time_ms,
        published: sample.point.published,
        delivered: sample.point.delivered,
        failed: sample.point.failed,
        lag_messages: sample.point.lag,
    });
    Ok(Json(History { interval_ms: INTERVAL_MS, samples: samples.collect(), warnings }))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Lag {
    /// Partitions that are offline or have no subscriber are absent.
    partitions: Vec<PartitionLag>,
    /// Brokers that did not answer.
    warnings: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct PartitionLag {
    partition: i16,
    lag_messages: u64,
    /// If false, `lag_messages` is an estimate.
    lag_exact: bool,
    /// The age of the oldest unconsumed message, leaving out the jobs that workers are running for the first time.
    lag_seconds: f64,
}

/// Show the lag in each partition
#[cfg_attr(test, utoipa::path(get, path = "/queues/{queue}/lag", params(QueuePath, SubscriberQuery), responses((status = 200, body = Lag))))]
async fn lag(client: Client, Path(path): Path<QueuePath>, Query(query): Query<SubscriberQuery>) -> Result<Json<Lag>> {
    let context = client.caller.authorize_read("readLag", Monitor, Some(&path.queue))?;
    let question = ReadLag { queue: path.queue, subscriber: query.subscriber };
    let (partitions, warnings) = client.backend.api.figures().lag(context, question).await?;
    let partitions = partitions.into_iter().map(|(partition, lag)| PartitionLag {
        partition,
        lag_messages: lag.messages,
        lag_exact: !lag.is_estimate,
        lag_seconds: Duration::from_millis(lag.age_ms).as_secs_f64(),
    });
    Ok(Json(Lag { partitions: partitions.collect(), warnings }))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Usage {
    brokers: Vec<BrokerUsage>,
    /// Brokers that did not answer.
    warnings: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct BrokerUsage {
    name: String,
    /// The size of the data directory's file system.
    disk_bytes: Option<u64>,
    disk_free_bytes: Option<u64>,
    /// The resident memory of the process. Known only on Linux.
    memory_bytes: Option<u64>,
    memory_limit_bytes: usize,
}

/// Show the disk and memory of each running broker
#[cfg_attr(test, utoipa::path(get, path = "/usage", responses((status = 200, body = Usage))))]
async fn usage(client: Client, _: NoQuery) -> Result<Json<Usage>> {
    let context = client.caller.authorize_read("readUsage", Monitor, None)?;
    let (brokers, warnings) = client.backend.api.figures().usage(context).await?;
    let brokers = brokers.into_iter().map(|usage| BrokerUsage {
        name: usage.broker,
        disk_bytes: usage.disk.map(|(size, _)| size),
        disk_free_bytes: usage.disk.map(|(_, free)| free),
        memory_bytes: usage.resident_bytes,
        memory_limit_bytes: usage.memory_limit,
    });
    Ok(Json(Usage { brokers: brokers.collect(), warnings }))
}
