//! Merges, sorts and cuts lists of problems.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_protocol::generated::TProblem;

use super::{Kind, Severity, derived, sentence};

/// Keeps a status small when thousands of a queue's subscribers fail at once.
pub const MAX_PER_QUEUE: usize = 100;

/// The worst first.
pub fn rank(problem: &TProblem) -> (Severity, Kind) {
    (Severity::of(problem), Kind::of(problem))
}

/// Equal for two brokers' reports of the same problem.
fn identity(problem: &TProblem) -> impl Ord {
    let TProblem { kind, broker, queue, subscriber, topic, endpoint, .. } = problem;
    // The message of a task's problem is only an example.
    let partition = if topic.is_some() { None } else { problem.partition };
    // The other sentences describe a subscriber's state, with figures that differ between brokers.
    let is_distinct = subscriber.is_none() && problem.backlog.is_none() || derived::is_warning(problem);
    let words = is_distinct.then_some((&problem.summary, &problem.detail));
    (kind, queue, subscriber, topic, endpoint, partition, broker, words)
}

/// Sorts the problems, joins those that several brokers have reported, and writes their sentences.
pub fn arrange(problems: &mut Vec<TProblem>) {
    problems.sort_by(|a, b| identity(a).cmp(&identity(b)));
    problems.dedup_by(|other, kept| {
        let is_same = identity(other) == identity(kept);
        if is_same {
            join(kept, other);
        }
        is_same
    });
    problems.sort_by_key(rank);
    for problem in problems {
        sentence::write(problem);
    }
}

fn join(kept: &mut TProblem, other: &mut TProblem) {
    let severity = Severity::of(kept).min(Severity::of(other));
    if (other.backlog.is_some(), &other.error_time) > (kept.backlog.is_some(), &kept.error_time) {
        std::mem::swap(kept, other);
    }
    severity.assign(kept);
    kept.backlog = kept.backlog.into_iter().chain(other.backlog).reduce(i64::saturating_add);
    if let Some(keys) = other.keys.take() {
        let all: BTreeSet<_> = kept.keys.take().into_iter().flatten().chain(keys).collect();
        kept.keys = Some(all.into_iter().collect());
    }
}

/// Keeps the worst problems of each queue's subscribers in an arranged list. Returns how many were left out, by queue.
pub fn cut(problems: &mut Vec<TProblem>) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::<String, usize>::new();
    problems.retain(|problem| {
        let (Some(queue), Some(_)) = (&problem.queue, &problem.subscriber) else { return true };
        let count = counts.entry(queue.clone()).or_default();
        *count += 1;
        *count <= MAX_PER_QUEUE
    });
    counts.into_iter().map(|(queue, count)| (queue, count.saturating_sub(MAX_PER_QUEUE))).collect()
}
