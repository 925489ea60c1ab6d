//! One status out of what several brokers say.

use std::collections::BTreeMap;

use hqueue_protocol::generated::{TPartitionStatus, TQueueStatus, TQueueSummary, TSubscriptionStatus};

use super::counts::sum;
use super::{keys, tasks, workers, workload};
use crate::problem::{derived, list};

/// The worst first: what is shown when brokers see a subscription differently.
const STATES: [&str; 9] = ["broken", "blocked", "failing", "retrying", "paused", "held", "waiting", "active", ""];

pub fn state_rank(state: Option<&str>) -> usize {
    STATES.iter().position(|known| Some(*known) == state).unwrap_or(STATES.len())
}

/// Adds what another broker says of a queue: each answers for its own partitions.
pub fn merge_statuses(status: &mut TQueueStatus, broker: &str, other: TQueueStatus) {
    status.problems.get_or_insert_default().extend(other.problems.unwrap_or_default());
    status.omitted_problems = status.omitted_problems.max(other.omitted_problems);
    status.delayed_messages = status.delayed_messages.into_iter().chain(other.delayed_messages).reduce(i64::saturating_add);
    status.schedules = status.schedules.into_iter().chain(other.schedules).reduce(i64::saturating_add);
    status.delayed_bytes = status.delayed_bytes.into_iter().chain(other.delayed_bytes).reduce(i64::saturating_add);
    for (ours, theirs) in status.partitions.iter_mut().flatten().zip(other.partitions.unwrap_or_default()) {
        if is_online(&theirs) || (!is_online(ours) && ours.owner.as_deref() == Some(broker)) {
            *ours = TPartitionStatus { owner: Some(broker.to_owned()), ..theirs };
        }
    }
    status.dead_letters.get_or_insert_default().extend(other.dead_letters.unwrap_or_default());
    status.oldest_dead_letters.get_or_insert_default().extend(other.oldest_dead_letters.unwrap_or_default());
    status.subscriptions = merge_by_name(status.subscriptions.take(), other.subscriptions, merge_subscription);
}

/// Adds another broker's figures for a queue, except the count of offline partitions.
pub fn merge_summaries(ours: &mut TQueueSummary, theirs: &TQueueSummary) {
    ours.subscriptions = ours.subscriptions.max(theirs.subscriptions);
    ours.omitted_problems = ours.omitted_problems.max(theirs.omitted_problems);
    ours.lag_messages = sum(ours.lag_messages, theirs.lag_messages);
    ours.lag_partial = ours.lag_partial.max(theirs.lag_partial);
    ours.lag_seconds = ours.lag_seconds.max(theirs.lag_seconds);
    ours.put_messages = sum(ours.put_messages, theirs.put_messages);
    ours.delivered_messages = sum(ours.delivered_messages, theirs.delivered_messages);
    ours.dead_letters.get_or_insert_default().extend(theirs.dead_letters.clone().unwrap_or_default());
    ours.unhealthy = merge_by_name(ours.unhealthy.take(), theirs.unhealthy.clone(), combine);
}

fn merge_by_name(
    ours: Option<Vec<TSubscriptionStatus>>,
    theirs: Option<Vec<TSubscriptionStatus>>,
    merge: fn(TSubscriptionStatus, TSubscriptionStatus) -> TSubscriptionStatus,
) -> Option<Vec<TSubscriptionStatus>> {
    let mut by_name = BTreeMap::new();
    for mut status in ours.into_iter().chain(theirs).flatten() {
        if let Some(earlier) = by_name.remove(&status.name) {
            status = merge(earlier, status);
        }
        by_name.insert(status.name.clone(), status);
    }
    Some(by_name.into_values().collect())
}

pub fn is_online(partition: &TPartitionStatus) -> bool {
    partition.state.as_deref() == Some("online")
}

fn merge_subscription(a: TSubscriptionStatus, b: TSubscriptionStatus) -> TSubscriptionStatus {
    // A broker that has no partition of it knows only that it exists, its dead letters and retries, and the jobs that it once sent.
    let knows =
        |s: &TSubscriptionStatus| s.checkpoints.as_ref().is_some_and(|c| !c.is_empty()) || s.state.as_deref() == Some("broken");
    match (knows(&a), knows(&b)) {
        (_, false) => add_outsider(a, b),
        (false, true) => add_outsider(b, a),
        (true, true) => combine(a, b),
    }
}

/// Adds what a broker without a partition says. Its lag is that of the retries, if it owns the dead letters.
fn add_outsider(mut status: TSubscriptionStatus, outsider: TSubscriptionStatus) -> TSubscriptionStatus {
    if outsider.lag_messages > Some(0) {
        status.workload = workload::merge(&status, &outsider);
        status.lag_messages = sum(status.lag_messages, outsider.lag_messages);
        status.lag_seconds = status.lag_seconds.max(outsider.lag_seconds);
    }
    if status.tasks.is_some() || status.checkpoints.as_ref().is_none_or(Vec::is_empty) {
        status.tasks = tasks::merge(status.tasks, outsider.tasks);
    }
    status
}

fn combine(a: TSubscriptionStatus, b: TSubscriptionStatus) -> TSubscriptionStatus {
    let workload = workload::merge(&a, &b);
    let newer = if b.last_error_time > a.last_error_time { &b } else { &a };
    let last_error = newer.last_error.clone();
    let last_error_time = newer.last_error_time.clone();
    let state = if state_rank(b.state.as_deref()) < state_rank(a.state.as_deref()) { b.state } else { a.state };
    let mut problems: Vec<_> = a.problems.into_iter().chain(b.problems).flatten().collect();
    list::arrange(&mut problems);
    TSubscriptionStatus {
        name: a.name,
        state,
        endpoints: union(a.endpoints, b.endpoints),
        topics: union(a.topics, b.topics),
        exact_topics: a.exact_topics.or(b.exact_topics),
        filter: a.filter.or(b.filter),
        lag_messages: sum(a.lag_messages, b.lag_messages),
        lag_exact: Some(a.lag_exact.unwrap_or(true) && b.lag_exact.unwrap_or(true)),
        lag_partial: a.lag_partial.max(b.lag_partial),
        lag_seconds: a.lag_seconds.max(b.lag_seconds),
        in_flight: sum(a.in_flight, b.in_flight),
        attempts: a.attempts.max(b.attempts),
        delivered: sum(a.delivered, b.delivered),
        failed: sum(a.failed, b.failed),
        expired_messages: sum(a.expired_messages, b.expired_messages),
        total_expired: sum(a.total_expired, b.total_expired),
        total_skipped: sum(a.total_skipped, b.total_skipped),
        dead_lettered: sum(a.dead_lettered, b.dead_lettered),
        last_error,
        last_error_time,
        checkpoints: {
            let mut all = a.checkpoints.unwrap_or_default();
            all.extend(b.checkpoints.unwrap_or_default());
            all.sort_by_key(|c| c.partition);
            Some(all)
        },
        warnings: Some(derived::warnings(&problems)),
        problems: Some(problems),
        blocked_keys: union(a.blocked_keys, b.blocked_keys),
        keys: Some(keys::merge(a.keys.into_iter().chain(b.keys).flatten())),
        blocked_partitions: union(a.blocked_partitions, b.blocked_partitions),
        connections: a.connections.into_iter().chain(b.connections).reduce(i32::saturating_add),
        options: a.options.or(b.options),
        call_latency_ms: a.call_latency_ms.max(b.call_latency_ms),
        addresses: a.addresses.or(b.addresses),
        partitions: a.partitions.or(b.partitions),
        paused_topics: a.paused_topics.or(b.paused_topics),
        workload,
        tasks: tasks::merge(a.tasks, b.tasks),
        workers: workers::merge(a.workers, b.workers),
    }
}

pub fn union<T: Ord>(a: Option<Vec<T>>, b: Option<Vec<T>>) -> Option<Vec<T>> {
    let mut all = a.unwrap_or_default();
    all.extend(b.unwrap_or_default());
    all.sort();
    all.dedup();
    Some(all)
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::generated::{TBlockedPartition, TCheckpoint, TKeyStatus};

    use super::*;

    fn subscription(state: &str, lag: i64, partition: Option<i16>) -> TSubscriptionStatus {
        TSubscriptionStatus {
            name: Some(b"s".to_vec()),
            state: Some(state.to_owned()),
            lag_messages: Some(lag),
            checkpoints: Some(partition.map(|p| TCheckpoint { partition: Some(p), id: None }).into_iter().collect()),
            ..Default::default()
        }
    }

    fn status(online: i16, subscription: TSubscriptionStatus) -> TQueueStatus {
        let partition = |p| TPartitionStatus {
            partition: Some(p),
            state: Some(if p == online { "online" } else { "offline" }.to_owned()),
            ..Default::default()
        };
        TQueueStatus {
            partitions: Some((0..2).map(partition).collect()),
            subscriptions: Some(vec![subscription]),
            ..Default::default()
        }
    }

    #[test]
    fn each_broker_answers_for_its_partitions() {
        let mut merged = status(0, subscription("active", 2, Some(0)));
        merge_statuses(&mut merged, "b", status(1, subscription("retrying", 3, Some(1))));
        assert!(merged.partitions.unwrap().iter().all(|p| p.state.as_deref() == Some("online")));
        let merged = merged.subscriptions.unwrap().remove(0);
        assert_eq!((merged.state.as_deref(), merged.lag_messages), (Some("retrying"), Some(5)));
        assert_eq!(merged.checkpoints.unwrap().len(), 2);
    }

    #[test]
    fn partitions_without_an_endpoint_on_one_broker_show() {
        let mut merged = status(0, subscription("active", 0, Some(0)));
        merge_statuses(&mut merged, "b", status(1, subscription("waiting", 3, Some(1))));
        assert_eq!(merged.subscriptions.unwrap().remove(0).state.as_deref(), Some("waiting"));
    }

    #[test]
    fn blocked_partitions_and_keys_come_from_every_broker() {
        let blocked = |partition| TSubscriptionStatus {
            blocked_partitions: Some(vec![TBlockedPartition { partition: Some(partition), ..Default::default() }]),
            keys: Some(vec![TKeyStatus { backlog: Some(2), ..Default::default() }]),
            ..subscription("blocked", 2, Some(partition))
        };
        let merged = merge_subscription(blocked(1), blocked(0));
        assert!(merged.blocked_partitions.unwrap().iter().map(|blocked| blocked.partition.unwrap()).eq([0, 1]));
        assert_eq!(merged.keys.unwrap()[0].backlog, Some(4));
    }

    #[test]
    fn who_has_nothing_of_a_subscription_has_no_say() {
        let mut merged = status(0, subscription("waiting", 0, None));
        merge_statuses(&mut merged, "b", status(1, subscription("active", 3, Some(1))));
        assert_eq!(merged.subscriptions.unwrap().remove(0).state.as_deref(), Some("active"));
    }
}
