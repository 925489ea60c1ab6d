//! This broker's share of a queue's entry in the cluster status.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::generated::{TProblem, TQueueSummary, TSubscriptionStatus};

use super::probe::StoreProbe;
use super::subscription_status::{lag, with_lag};
use crate::catalog::letter_format::dead_letter_queue;
use crate::catalog::{LetterSummary, Queue, QueueRegistry, Unavailable};
use crate::problem::{list, released};
use crate::wire::{to_i32, to_i64};

/// Keeps the status small when every subscriber of a queue fails at once.
const MAX_UNHEALTHY: usize = 10;

pub fn unavailable(queue: &Unavailable) -> TQueueSummary {
    let partitions = Some(queue.record.as_ref().map_or(0, |record| record.partitions.into()));
    let state = queue.record.as_ref().map(|record| record.state.name().to_owned());
    TQueueSummary { name: Some(queue.name.clone().into()), partitions, offline: partitions, state, ..Default::default() }
}

/// Also returns the problems of all its subscribers.
pub async fn open(registry: &QueueRegistry, queue: &Queue, offline: i32, probe: &StoreProbe) -> (TQueueSummary, Vec<TProblem>) {
    let subscriptions = queue.subscriptions();
    let mut lag_messages = 0;
    let mut lag_seconds = 0.0;
    let mut delivered = 0;
    let mut unhealthy = Vec::new();
    let mut problems = Vec::new();
    for subscription in &subscriptions {
        let lag = probe.read(lag(queue, subscription)).await.unwrap_or_default();
        lag_messages += lag.messages;
        lag_seconds = lag.seconds().max(lag_seconds);
        delivered += subscription.reporter().counters.delivered.load(Relaxed);
        let status = with_lag(queue, subscription, &lag);
        problems.extend(status.problems.iter().flatten().cloned());
        if status.problems.iter().flatten().any(released::is_unhealthy) {
            unhealthy.push(without_lists(status));
            unhealthy.sort_by_key(|status| status.problems.iter().flatten().next().map(list::rank));
            unhealthy.truncate(MAX_UNHEALTHY);
        }
    }
    let summary = TQueueSummary {
        name: Some(queue.wire_name()),
        state: Some(queue.record().0.state.name().to_owned()),
        partitions: Some(queue.partitions().into()),
        offline: Some(offline),
        subscriptions: Some(to_i32(subscriptions.len())),
        lag_messages: Some(to_i64(lag_messages)),
        lag_seconds: Some(lag_seconds.into()),
        put_messages: Some(to_i64(queue.puts.messages.load(Relaxed))),
        delivered_messages: Some(to_i64(delivered)),
        dead_letters: Some(dead_letters(registry, &queue.wire_name())),
        unhealthy: Some(unhealthy),
        omitted_problems: None,
    };
    (summary, problems)
}

fn without_lists(status: TSubscriptionStatus) -> TSubscriptionStatus {
    TSubscriptionStatus {
        checkpoints: Some(Vec::new()),
        keys: None,
        blocked_partitions: None,
        tasks: None,
        workers: None,
        ..status
    }
}

/// Stored dead letters by subscriber. Empty unless this broker owns the dead-letter queue.
pub fn dead_letters(registry: &QueueRegistry, queue: &[u8]) -> BTreeMap<String, i64> {
    letter_summaries(registry, queue).into_iter().map(|summary| (summary.subscriber, to_i64(summary.stored))).collect()
}

/// When the oldest of them was stored.
pub fn oldest_dead_letters(registry: &QueueRegistry, queue: &[u8]) -> BTreeMap<String, i64> {
    letter_summaries(registry, queue)
        .into_iter()
        .filter_map(|summary| Some((summary.subscriber, summary.oldest?.timestamp)))
        .collect()
}

pub fn letter_summaries(registry: &QueueRegistry, queue: &[u8]) -> Vec<LetterSummary> {
    let letters = registry.get(dead_letter_queue(&String::from_utf8_lossy(queue)).as_bytes()).filter(|letters| letters.owns(0));
    let summaries = letters.iter().flat_map(|letters| &letters.letters).flat_map(|index| index.summaries());
    summaries.filter(|summary| summary.stored > 0).collect()
}
