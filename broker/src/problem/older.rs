//! Adds problems to the replies of brokers before 0.1.4, which have only figures and sentences. Newer replies stay as they are.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_protocol::generated::{TClusterStatus, TProblem, TQueueStatus, TSubscriptionStatus};

use super::findings::Findings;
use super::released::EVERY_QUEUE;
use super::sentence::BEFORE_KEY;
use super::status::{finish_cluster, finish_queue, text};
use super::{Kind, rules, subscriber};

/// For a client.
pub fn complete_queue(status: &mut TQueueStatus) {
    if status.problems.is_none() {
        adapt_queue(status);
        finish_queue(status);
    }
}

/// For a client. `subscribers` lists those of a queue, because `unhealthy` may lack the worst.
pub fn complete_cluster(status: &mut TClusterStatus, subscribers: impl Fn(&str) -> Option<Vec<TSubscriptionStatus>>) {
    if status.problems.is_none() {
        for queue in status.queues.iter_mut().flatten() {
            queue.unhealthy = subscribers(&text(queue.name.as_deref())).or(queue.unhealthy.take());
        }
        adapt_cluster(status);
        finish_cluster(status);
    }
}

pub fn complete_subscribers(queue: &str, subscribers: &mut [TSubscriptionStatus]) {
    for status in subscribers.iter_mut().filter(|status| status.problems.is_none()) {
        status.problems = Some(status.warnings.iter().flatten().map(|warning| of_warning(warning)).collect());
        subscriber::decide(status, queue, &Findings::default());
    }
}

/// For a peer's report, before it is merged.
pub(crate) fn adapt_queue(status: &mut TQueueStatus) {
    if status.problems.is_some() {
        return;
    }
    let queue = text(status.name.as_deref());
    complete_subscribers(&queue, status.subscriptions.as_deref_mut().unwrap_or_default());
    let mut problems = of_letters(&queue, status.dead_letters.as_ref());
    for warning in status.warnings.iter().flatten() {
        problems.push(TProblem { queue: Some(queue.clone()), ..of_warning(warning) });
    }
    status.problems = Some(problems);
}

/// For a peer's report, before it is merged.
pub(crate) fn adapt_cluster(status: &mut TClusterStatus) {
    if status.problems.is_some() {
        return;
    }
    let mut problems = Vec::new();
    let mut unplaced: BTreeSet<_> = status.warnings.iter().flatten().collect();
    for (queue, warnings) in status.queue_warnings.iter().flatten() {
        for warning in warnings {
            unplaced.remove(warning);
            problems.push(match queue.as_str() {
                EVERY_QUEUE => TProblem { affects_all_queues: Some(true), ..of_warning(warning) },
                _ => TProblem { queue: Some(queue.clone()), ..of_warning(warning) },
            });
        }
    }
    problems.extend(unplaced.into_iter().map(|warning| of_warning(warning)));
    for summary in status.queues.iter_mut().flatten() {
        let queue = text(summary.name.as_deref());
        let unhealthy = summary.unhealthy.as_deref_mut().unwrap_or_default();
        complete_subscribers(&queue, unhealthy);
        problems.extend(unhealthy.iter().filter_map(|status| status.problems.clone()).flatten());
        problems.extend(of_letters(&queue, summary.dead_letters.as_ref()));
    }
    status.problems = Some(problems);
}

fn of_letters(queue: &str, counts: Option<&BTreeMap<String, i64>>) -> Vec<TProblem> {
    counts.into_iter().flatten().map(|(subscriber, stored)| rules::of_letters(queue, subscriber, *stored, "")).collect()
}

/// Moves a quoted key into its field, so that it can be hidden.
fn of_warning(warning: &str) -> TProblem {
    if let Some((summary, rest)) = warning.split_once(BEFORE_KEY)
        && let Some((key, detail)) = rest.rsplit_once('"')
    {
        let key = key.strip_prefix('"').unwrap_or(key);
        return TProblem { keys: Some(vec![key.into()]), detail: Some(detail.to_owned()), ..Kind::Other.problem(summary) };
    }
    Kind::Other.problem(warning)
}

/// What the `redactedText` of an explanation would have been.
pub(crate) fn redact_explanation(text: &str) -> String {
    let mut text = text.to_owned();
    if let (Some(start), Some(end)) = (text.find(" (key "), text.rfind(" is blocked)"))
        && start < end
    {
        // The second phrase may be part of a response, so nothing after it is kept.
        text.replace_range(start.., " (its key is blocked)");
    }
    crate::webhook::without_excerpt(&text).to_owned()
}
