//! The status and lag of a subscription, over this broker's partitions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::try_join_all;
use hqueue_delivery::TopicId;
use hqueue_protocol::generated::{TBlockedPartition, TCheckpoint, TSubscriptionStatus, TWorkload};
use hqueue_storage::store::StoreError;
use tokio::time::Instant;

use super::workload::seconds_since;
use super::{keys, tasks, workers};
use crate::catalog::Queue;
use crate::problem;
use crate::refusal::Refusal;
use crate::subscription::{Behind, LagDetail, MeasuredLag, Status, Subscription, SubscriptionWorker, Workload};
use crate::subscription::{RetryLoad, TaskWorkload};
use crate::time::Moment;
use crate::wire::{to_i32, to_i64};

/// How many messages may be inspected for one subscription's filtered lag, in a store without topic metadata.
pub const MAX_INSPECTED: u64 = 100_000;
/// A report on more subscribers divides the inspections of this many among them, so that it takes about a tenth of a second.
const FULLY_INSPECTED: u64 = 10;
const CONCURRENT_PARTITIONS: usize = 32;
/// Enough to count what becomes due in a record between two scrapes, and a small part of the time that a scrape has.
const COUNT_PATIENCE: Duration = Duration::from_millis(250);

/// The default stands for an unknown lag.
#[derive(Default)]
pub struct Lag {
    pub messages: u64,
    exact: bool,
    /// Every partition was counted, so `messages` is not too low.
    pub is_whole: bool,
    /// When the oldest unfinished message arrived, leaving out the jobs that are in their first attempt.
    oldest: Option<Moment>,
    workload: Workload,
    pub behind: Vec<Behind>,
}

impl Lag {
    pub fn seconds(&self) -> f64 {
        self.oldest.map_or(0.0, seconds_since)
    }

    /// How long the oldest ready message has been due.
    pub fn ready_seconds(&self) -> f64 {
        self.workload.due.map_or(0.0, seconds_since)
    }

    /// Dead jobs that are being retried are in no partition's lag, and need a worker all the same.
    fn add_retries(&mut self, subscription: &Subscription) {
        for mut load in subscription.retry_load() {
            let gate = subscription.gate();
            let is_paused = subscription.options().paused_topics().any(|topic| TopicId::of(topic) == load.topic_id);
            if is_paused || gate.is_paused() || gate.is_disabled() || gate.is_held() {
                load.waiting += std::mem::take(&mut load.due);
            }
            let RetryLoad { partition, topic, due: ready, running, waiting, retrying, due_since, .. } = load;
            let messages = ready + running + waiting;
            let due = due_since.filter(|_| ready > 0);
            self.messages += messages;
            self.oldest = self.oldest.into_iter().chain(due_since).min();
            self.behind.push(Behind { partition, messages, is_exact: true, oldest: due_since });
            let task = TaskWorkload { topic, ready, running, waiting, retrying, due };
            let tasks = subscription.may_have_tasks().then_some((None, task)).into_iter().collect();
            self.workload.include(Workload { ready, running, retrying, due, tasks, lacks_tasks: false });
        }
    }

    fn workload(&self) -> TWorkload {
        let Workload { ready, running, retrying, .. } = self.workload;
        TWorkload {
            ready: Some(to_i64(ready)),
            running: Some(to_i64(running)),
            waiting: Some(to_i64(self.messages - ready - running)),
            retrying: Some(to_i64(retrying)),
            ready_seconds: Some(self.ready_seconds().into()),
        }
    }
}

/// One subscription, for the metrics.
pub async fn subscription_status(queue: &Queue, subscription: &Subscription) -> Result<TSubscriptionStatus, Refusal> {
    Ok(with_lag(queue, subscription, &lag(queue, subscription).await?, Purpose::Report))
}

/// Adds the options, which `status` and `list_subscribers` show.
pub fn in_detail(subscription: &Subscription, status: TSubscriptionStatus) -> TSubscriptionStatus {
    let options = subscription.options().texts().into_iter().filter(|(_, text)| !text.is_empty());
    TSubscriptionStatus { options: Some(options.collect()), ..status }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Report,
    /// The figures by task, which are most of a status, are left out unless a task may have a problem.
    Problems,
}

/// A status without the options.
pub fn with_lag(queue: &Queue, subscription: &Subscription, lag: &Lag, purpose: Purpose) -> TSubscriptionStatus {
    let status = subscription.status().with_keys();
    let findings = status.findings();
    let blocked = status.blocked_partitions().map(|(partition, blockage)| TBlockedPartition {
        partition: Some(partition),
        id: Some(blockage.id.to_string()),
        attempts: Some(to_i32(blockage.attempts)),
        cause: Some(blockage.cause.clone()),
        messages: Some(to_i64(blockage.messages)),
    });
    let mut wire = TSubscriptionStatus {
        keys: Some(keys::of_subscription(&status)),
        blocked_partitions: Some(blocked.collect()),
        ..to_wire(subscription, &status, lag)
    };
    if purpose == Purpose::Report || !findings.tasks.is_empty() {
        wire.tasks = tasks::of_subscription(subscription, lag.is_whole.then_some(&lag.workload));
    }
    problem::subscriber::decide(&mut wire, queue.name.as_str(), &findings);
    wire
}

fn to_wire(subscription: &Subscription, status: &Status<'_>, lag: &Lag) -> TSubscriptionStatus {
    let reporter = subscription.reporter();
    let counters = &reporter.counters;
    let read = |counter: &std::sync::atomic::AtomicU64| Some(to_i64(counter.load(Ordering::Relaxed)));
    let workers = subscription.workers();
    let checkpoints =
        workers.iter().map(|w| TCheckpoint { partition: Some(w.partition()), id: Some(w.checkpoint().id.to_string()) }).collect();
    let latency = Duration::from_micros(counters.recent_call_micros.load(Ordering::Relaxed));
    let filter = subscription.filter();
    let record = subscription.record();
    let last_error = reporter.last_error();
    TSubscriptionStatus {
        name: Some(reporter.name.as_bytes().to_vec()),
        state: Some(status.state().name().to_owned()),
        endpoints: Some(status.endpoint_addresses()),
        topics: Some(filter.store_topics().to_vec()),
        exact_topics: (!filter.conditions().topic_prefixes.is_empty()).then(|| filter.exact_topics().to_vec()),
        filter: filter.conditions().to_wire(),
        lag_messages: Some(to_i64(lag.messages)),
        lag_exact: Some(lag.exact),
        lag_partial: Some(!lag.is_whole),
        lag_seconds: Some(lag.seconds().into()),
        in_flight: Some(to_i64(status.in_flight())),
        attempts: Some(workers.iter().map(|w| to_i32(w.checkpoint().attempts)).max().unwrap_or(0)),
        delivered: read(&counters.delivered),
        failed: read(&counters.failed),
        expired_messages: read(&counters.expired),
        total_expired: Some(to_i64(workers.iter().map(|worker| worker.discards().expired).fold(0, u64::saturating_add))),
        total_skipped: Some(to_i64(workers.iter().map(|worker| worker.discards().skipped).fold(0, u64::saturating_add))),
        dead_lettered: Some(to_i64(counters.dead_lettered.load(Ordering::Relaxed))),
        last_error: last_error.as_ref().map(|e| e.text.clone()),
        last_error_time: last_error.map(|e| e.at.to_string()),
        checkpoints: Some(checkpoints),
        warnings: None,
        blocked_keys: Some(status.blocked_keys()),
        problems: Some(status.problems()),
        keys: None,
        blocked_partitions: None,
        connections: status.connections().try_into().ok(),
        options: None,
        call_latency_ms: (!latency.is_zero()).then(|| (latency.as_secs_f64() * 1000.0).into()),
        addresses: Some(record.displayed_addresses()),
        partitions: Some(record.partitions),
        paused_topics: Some(record.options.paused_topics().map(<[u8]>::to_vec).collect()),
        workload: Some(lag.workload()),
        tasks: None,
        workers: workers::of_subscription(subscription),
    }
}

/// The lag of one subscriber in a report on all of them.
pub async fn lag(queue: &Queue, subscription: &Subscription) -> Result<Lag, Refusal> {
    lag_among(queue, subscription, queue.subscription_count()).await
}

/// The lag in a report on this many subscribers. The workers also count the messages that have expired.
pub async fn lag_among(queue: &Queue, subscription: &Subscription, subscribers: usize) -> Result<Lag, Refusal> {
    // Nothing below waits if the subscriber has caught up, and a report on thousands must not keep the thread.
    tokio::task::coop::consume_budget().await;
    let max_inspected = MAX_INSPECTED * FULLY_INSPECTED / FULLY_INSPECTED.max(subscribers as u64);
    subscription.catch_up();
    let unknown = |partition| Behind { partition, messages: 0, is_exact: false, oldest: None };
    let behind: Vec<_> = queue.missing_workers(subscription).map(unknown).collect();
    let is_whole = behind.is_empty();
    let mut total = Lag { exact: is_whole, is_whole, behind, ..Lag::default() };
    let detail = LagDetail::Workload { deadline: Instant::now() + COUNT_PATIENCE };
    // With a filter the partitions share one budget, and so are read in turn.
    let is_filtered = !subscription.filter().is_all();
    // Conditions also spend it on messages that they exclude, so each partition gets a fixed share.
    let shares = if subscription.filter().conditions().is_empty() { 1 } else { subscription.workers().len().max(1) as u64 };
    for workers in subscription.workers().chunks(if is_filtered { 1 } else { CONCURRENT_PARTITIONS }) {
        let budget = max_inspected.saturating_sub(if is_filtered { total.messages } else { 0 }).min(max_inspected / shares);
        let lags = try_join_all(workers.iter().map(|worker| partition_lag(queue, worker, detail, budget))).await?;
        for (worker, lag) in workers.iter().zip(lags) {
            if lag.messages > 0 || !lag.is_exact {
                let partition = worker.partition();
                total.behind.push(Behind { partition, messages: lag.messages, is_exact: lag.is_exact, oldest: lag.oldest });
            }
            total.messages += lag.messages;
            total.exact &= lag.is_exact;
            total.is_whole &= lag.is_whole;
            total.oldest = total.oldest.into_iter().chain(lag.oldest).min();
            total.workload.include(lag.workload);
        }
    }
    total.add_retries(subscription);
    Ok(total)
}

async fn partition_lag(
    queue: &Queue,
    worker: &Arc<SubscriptionWorker>,
    detail: LagDetail,
    max_inspected: u64,
) -> Result<MeasuredLag, StoreError> {
    if queue.ownership.is_suspended(worker.partition()) {
        return Ok(MeasuredLag::default());
    }
    worker.measure_lag(detail, max_inspected).await
}

/// Whether a merged status lacks a partition that the subscriber reads, because its owner has not started a worker yet.
pub fn omits_partitions(queue: &Queue, status: &TSubscriptionStatus) -> bool {
    let reported: BTreeSet<i16> = status.checkpoints.iter().flatten().filter_map(|checkpoint| checkpoint.partition).collect();
    let omitted: Vec<i16> = (0..queue.partitions()).filter(|partition| !reported.contains(partition)).collect();
    let name = String::from_utf8_lossy(status.name.as_deref().unwrap_or_default());
    // Until its record is stored, it is known only that a subscriber reads some partition.
    reported.is_empty() || queue.subscription(&name).is_ok_and(|subscription| subscription.reads_any(&omitted))
}

/// Whether the lag is partial for a reason that passes by itself. A broken subscriber waits for an operator instead.
pub fn is_lag_pending(status: &TSubscriptionStatus) -> bool {
    status.lag_partial == Some(true) && status.state.as_deref() != Some("broken")
}

/// A partition that is being handed over is reported by its next owner.
pub fn or_default_if_unowned<T: Default>(found: Result<T, StoreError>) -> Result<T, StoreError> {
    match found {
        Err(StoreError::NotHeld { .. }) => Ok(T::default()),
        other => other,
    }
}
