//! This broker's share of a queue's entry in the cluster status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hqueue_protocol::generated::{TProblem, TQueueSummary, TSubscriptionStatus};

use super::digests::{self, Digested, examine};
use super::probe::StoreProbe;
use crate::catalog::letter_format::dead_letter_queue;
use crate::catalog::{LetterSummary, Queue, QueueRegistry, Unavailable};
use crate::problem::{derived, list};
use crate::subscription::Subscription;
use crate::time::Moment;
use crate::wire::{to_i32, to_i64};

/// Keeps the status small when every subscriber of a queue fails at once.
pub const MAX_UNHEALTHY: usize = 10;
/// The brokers answer a status at the same time, so their figures are rarely further apart than this.
const ANSWER_SKEW: Duration = Duration::from_secs(2);

pub fn unavailable(queue: &Unavailable) -> TQueueSummary {
    let partitions = Some(queue.record.as_ref().map_or(0, |record| record.partitions.into()));
    let state = queue.record.as_ref().map(|record| record.state.name().to_owned());
    TQueueSummary {
        name: Some(queue.name.clone().into()),
        partitions,
        offline: partitions,
        state,
        lag_partial: Some(true),
        ..Default::default()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    Current,
    /// A large queue is summarized from digests.
    Recent,
}

/// Also returns the problems of its subscribers, or at least those that a status has room for.
pub async fn open(
    registry: &QueueRegistry,
    queue: &Queue,
    offline: i32,
    freshness: Freshness,
    probe: &StoreProbe,
) -> (TQueueSummary, Vec<TProblem>) {
    let uses_digests = freshness == Freshness::Recent && digests::is_large(queue);
    let mut all = if uses_digests { digests::of_all(queue, probe).await } else { Vec::new() };
    let examined = if uses_digests { shown(&all) } else { queue.subscriptions() };
    let mut unhealthy = Vec::new();
    let mut problems = Vec::new();
    for subscription in examined {
        let (status, digest) = examine(queue, &subscription, queue.subscription_count(), probe).await;
        problems.extend(status.problems.iter().flatten().cloned());
        note_unhealthy(&mut unhealthy, status);
        if !uses_digests {
            all.push((subscription, digest));
        }
    }
    let now = Moment::now();
    let mut lag_messages = 0;
    let mut age_ms = 0;
    let mut delivered = 0;
    for (subscription, digest) in &all {
        lag_messages += digest.lag();
        age_ms = digest.age_ms(now).max(age_ms);
        delivered += subscription.reporter().counters.delivered.load(Relaxed);
    }
    recount_letters(registry, queue).await;
    let letters = dead_letters(registry, &queue.wire_name());
    let omitted_problems = uses_digests.then(|| to_i64(digests::omitted_problems(&all, letters.len())));
    // A queue that is still opening may not know all of its subscribers yet.
    let is_opening = registry.get(&queue.wire_name()).is_none();
    // The next owner of a partition may have answered before it got that.
    let has_moved = queue.ownership.has_given_up_within(ANSWER_SKEW);
    let is_partial = is_opening || has_moved || offline > 0 || all.iter().any(|(_, digest)| digest.is_partial);
    let summary = TQueueSummary {
        name: Some(queue.wire_name()),
        state: Some(queue.record().0.state.name().to_owned()),
        partitions: Some(queue.partitions().into()),
        offline: Some(offline),
        subscriptions: Some(to_i32(all.len())),
        lag_messages: Some(to_i64(lag_messages)),
        lag_partial: Some(is_partial),
        lag_seconds: Some(Duration::from_millis(age_ms).as_secs_f64().into()),
        put_messages: Some(to_i64(queue.puts.messages.load(Relaxed))),
        delivered_messages: Some(to_i64(delivered)),
        dead_letters: Some(letters),
        unhealthy: Some(unhealthy),
        omitted_problems,
    };
    (summary, problems)
}

/// The subscribers that have the worst problems, or belong in `unhealthy`.
fn shown(all: &[Digested]) -> Vec<Arc<Subscription>> {
    let mut shown = Vec::new();
    let mut unhealthy = 0;
    for (subscription, digest) in digests::troubled(all) {
        if shown.len() < list::MAX_PER_QUEUE || (digest.is_unhealthy && unhealthy < MAX_UNHEALTHY) {
            shown.push(Arc::clone(subscription));
            unhealthy += usize::from(digest.is_unhealthy);
        }
    }
    shown
}

/// Adds a subscriber to the list if it is among the worst.
pub fn note_unhealthy(unhealthy: &mut Vec<TSubscriptionStatus>, status: TSubscriptionStatus) {
    if status.problems.iter().flatten().any(derived::is_unhealthy) {
        unhealthy.push(without_lists(status));
        unhealthy.sort_by_key(|status| status.problems.iter().flatten().next().map(list::rank));
        unhealthy.truncate(MAX_UNHEALTHY);
    }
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

pub async fn recount_letters(registry: &QueueRegistry, queue: &Queue) {
    /// A status does not wait longer for the store. The watchdog completes the rest.
    const PATIENCE: std::time::Duration = std::time::Duration::from_millis(500);
    let _ = tokio::time::timeout(PATIENCE, Box::pin(registry.recount_letters(queue))).await;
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
