//! The problems of a queue on this broker.

use std::sync::atomic::Ordering::Relaxed;

use hqueue_json::rfc3339;
use hqueue_protocol::generated::TProblem;
use hqueue_protocol::text::escaped;

use super::{full_queue, nearly_full, no_subscriber, past_ttl};
use crate::api::context::Context;
use crate::api::status::summary::letter_summaries;
use crate::catalog::letter_format::dead_letter_queue;
use crate::catalog::{Queue, Unavailable};
use crate::placement::Placement;
use crate::problem::{Kind, Severity, rules};
use crate::time::Moment;
use crate::wire::to_i64;

/// A burst of delayed messages that are due together is released well within this time.
const MAX_OVERDUE_MS: i64 = 60_000;
/// Enough time for somebody to redrive them.
const LETTER_EXPIRY_NOTICE_MS: i64 = 3_600_000;

pub fn of_unavailable(context: &Context, Unavailable { name, reason, .. }: &Unavailable) -> TProblem {
    Kind::Unavailable.of_queue(name, format!("queue {name} is offline on broker {}: {reason}", context.identity.name))
}

/// What is known without reading the store.
pub fn known(context: &Context, queue: &Queue) -> Vec<TProblem> {
    let name = queue.name.as_str();
    let broker = &context.identity.name;
    let mut all = Vec::from_iter(of_delayed(queue, broker));
    let mut add = |kind: Kind, text: String| all.push(kind.of_queue(name, text));
    if let Some(error) = context.registry.error(name) {
        add(Kind::Storage, format!("queue {name} on {broker}: {error}"));
    }
    let lack_of_room =
        || queue.lack_of_room().map(|lack| (if lack.is_delayed { "puts with a delay" } else { "puts" }, lack.reason));
    if let Some((puts, reason)) = queue.store.write_failure().map(|reason| ("puts", reason)).or_else(lack_of_room) {
        add(Kind::PutsRejected, format!("queue {name} rejects {puts} on {broker}: {reason}"));
    }
    if let Some(place) = queue.store.damage() {
        let effect = "the messages there are skipped: see docs/storage.md";
        add(Kind::MessagesLost, format!("queue {name} on {broker} is damaged {place}, and {effect}"));
    }
    for text in context.store.warnings(name) {
        add(if context.store.has_lost_messages(name) { Kind::MessagesLost } else { Kind::Storage }, text);
    }
    if let Some(notice) = queue.history.as_ref().and_then(|journal| journal.notice()) {
        let problem = Kind::Storage.of_queue(name, format!("the history of queue {name} on {broker} {notice}"));
        all.push(TProblem { severity: Some(Severity::Notice.name().to_owned()), ..problem });
    }
    all
}

/// What only the store can tell. A healthy queue with subscribers needs no read.
pub async fn read(context: &Context, queue: &Queue) -> Vec<TProblem> {
    let broker = &context.identity.name;
    let mut all = Vec::new();
    all.extend(full_queue::problem(queue, broker).await);
    all.extend(nearly_full::problem(queue, broker).await);
    all.extend(no_subscriber::problem(queue).await);
    all.extend(past_ttl::problems(queue).await);
    if let Placement::Pinned(_) = context.router.placement() {
        all.extend(of_stranded(queue, broker).await);
    }
    all
}

/// Only the owner of the dead-letter queue finds any.
pub fn of_letters(context: &Context, queue: &Queue, subscriber: Option<&str>) -> Vec<TProblem> {
    let mut all = Vec::new();
    let Some(letter_queue) = context.registry.get(dead_letter_queue(queue.name.as_str()).as_bytes()) else { return all };
    for letters in letter_summaries(&context.registry, &queue.wire_name()) {
        if subscriber.is_some_and(|name| name != letters.subscriber) {
            continue;
        }
        // The letters of a customer, or of a subscriber that was deleted, need no action.
        let needs_action = queue.subscription(&letters.subscriber).is_ok_and(|found| !found.reporter().is_customer());
        let mut details = String::new();
        if let Some(oldest) = letters.oldest {
            let expiry = oldest.timestamp.saturating_add(letter_queue.record().0.ttl_seconds.saturating_mul(1000));
            details += &format!("; the oldest since {} (expires {})", rfc3339(oldest.timestamp), rfc3339(expiry));
            if needs_action && expiry.saturating_sub(Moment::now().0) < LETTER_EXPIRY_NOTICE_MS {
                let problem =
                    Kind::LettersExpiring.of_queue(queue.name.as_str(), "its oldest dead letter expires within an hour");
                all.push(TProblem { subscriber: Some(letters.subscriber.clone()), ..problem });
            }
        }
        let mut problem = rules::of_letters(queue.name.as_str(), &letters.subscriber, to_i64(letters.stored), &details);
        if let Some((count, topic)) = task_with_most_letters(queue, &letters.subscriber) {
            problem.detail = Some(format!(", {count} of them from task {}", escaped(&topic)));
        }
        if !needs_action {
            Severity::Notice.assign(&mut problem);
        }
        all.push(problem);
    }
    all
}

fn task_with_most_letters(queue: &Queue, subscriber: &str) -> Option<(u64, Vec<u8>)> {
    let counts = queue.subscription(subscriber).ok()?.letters_by_task();
    counts.into_values().filter_map(|count| Some((count.letters, count.topic?.name.to_vec()))).max()
}

fn of_delayed(queue: &Queue, broker: &str) -> Option<TProblem> {
    let name = queue.name.as_str();
    let delayed = queue.delayed.summary();
    if let Some(error) = delayed.error {
        return Some(Kind::Delayed.of_queue(name, format!("queue {name} cannot release delayed messages on {broker}: {error}")));
    }
    if !is_overdue(delayed.next_due_ms, Moment(queue.store.now().earliest_ms)) {
        return None;
    }
    let text = format!("queue {name} has delayed messages on {broker} that are over a minute late");
    let mut problem = Kind::Delayed.of_queue(name, text);
    // A disabled queue releases nothing, on purpose.
    if queue.disabled.load(Relaxed) {
        Severity::Notice.assign(&mut problem);
    }
    Some(problem)
}

fn is_overdue(next_due_ms: Option<i64>, Moment(now_ms): Moment) -> bool {
    next_due_ms.is_some_and(|due_ms| now_ms.saturating_sub(due_ms) > MAX_OVERDUE_MS)
}

async fn of_stranded(queue: &Queue, broker: &str) -> Option<TProblem> {
    let mut stranded = 0;
    for p in (0..queue.partitions()).filter(|p| queue.assigned_broker(*p).is_some_and(|assigned| *assigned != *broker)) {
        if queue.store.committed(p).is_ok_and(|committed| committed.last.is_some()) {
            stranded += queue.store.statistics(p).await.map_or(0, |statistics| statistics.messages);
        }
    }
    if stranded == 0 {
        return None;
    }
    let name = queue.name.as_str();
    let cause = "their partitions are assigned to other brokers: see docs/recovery.md";
    Some(
        Kind::Storage
            .of_queue(name, format!("{broker} has {stranded} messages of queue {name} that are not delivered, because {cause}")),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delayed_message_is_overdue_a_minute_after_its_time() {
        let late = [None, Some(i64::MAX), Some(40_000), Some(39_999)].map(|due_ms| is_overdue(due_ms, Moment(100_000)));
        assert_eq!(late, [false, false, false, true]);
    }
}
