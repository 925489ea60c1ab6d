//! Finds what holds messages back on this broker. The status, the metric `hqueue_held_back` and the log all ask here, so they agree.
//!
//! Nothing here reads the store. The store, the session and the outboxes report their own failures.

mod cause;
mod log;

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

pub use self::cause::Cause;
pub use self::log::log_holdups;
use crate::api::context::Context;
use crate::catalog::{Queue, Unavailable};
use crate::peer::Access;
use crate::subscription::{Held, Subscription};
use crate::time::Moment;

/// Work takes turns for memory all the time, but a turn comes within milliseconds. Reads give up after 8 s.
const MAX_MEMORY_WAIT: Duration = Duration::from_secs(5);
/// A burst of delayed messages that are due together is released well within this time.
const MAX_OVERDUE_MS: i64 = 60_000;

#[derive(Debug)]
pub struct Holdup {
    pub cause: Cause,
    /// Empty if the whole broker is affected.
    pub queue: String,
    /// Empty if the whole queue is affected.
    pub subscriber: String,
    /// A sentence for the operator. It never quotes a message or a key.
    pub text: String,
    /// `status` lists the sentence as a warning. Otherwise it shows the condition as a state.
    pub is_warning: bool,
}

impl Holdup {
    fn state(cause: Cause, queue: &str, text: String) -> Self {
        Self { cause, queue: queue.to_owned(), subscriber: String::new(), text, is_warning: false }
    }

    fn warning(cause: Cause, queue: &str, text: String) -> Self {
        Self { is_warning: true, ..Self::state(cause, queue, text) }
    }
}

/// The sentences that `status` lists.
pub fn warnings(holdups: Vec<Holdup>) -> impl Iterator<Item = String> {
    holdups.into_iter().filter(|holdup| holdup.is_warning).map(|holdup| holdup.text)
}

/// Everything except the holdups of subscribers, which depend on their backlog.
pub fn of_broker_and_queues(broker: &Context) -> Vec<Holdup> {
    let mut all = of_broker(broker);
    all.extend(broker.registry.unavailable().iter().map(|queue| of_unavailable(broker, queue)));
    for queue in broker.registry.queues() {
        let offline = (0..queue.partitions()).find_map(|p| broker.router.route(&queue, p, Access::Write).offline_reason());
        all.extend(offline.map(|reason| Holdup::state(Cause::Offline, queue.name.as_str(), reason)));
        all.extend(of_queue(broker, &queue));
    }
    all
}

pub fn of_broker(broker: &Context) -> Vec<Holdup> {
    let name = &broker.identity.name;
    let mut all = Vec::new();
    if broker.hold_delivery {
        let expiry = "messages older than their TTL are kept until a start without it";
        let text = format!("{name} pushes nothing, because it was started with --hold-delivery; {expiry}");
        all.push(Holdup::warning(Cause::Held, "", text));
    }
    let budgets = broker.memory.waited_for(MAX_MEMORY_WAIT);
    if !budgets.is_empty() {
        let advice = "look for clients that read slowly, or raise --memory-limit";
        let text = format!("work on {name} is waiting for memory ({}): {advice}", budgets.join(", "));
        all.push(Holdup::warning(Cause::Memory, "", text));
    }
    all
}

pub fn of_unavailable(broker: &Context, Unavailable { name, reason, .. }: &Unavailable) -> Holdup {
    Holdup::warning(Cause::Offline, name, format!("queue {name} is offline on broker {}: {reason}", broker.identity.name))
}

/// The holdups of an open queue, apart from its offline partitions.
pub fn of_queue(broker: &Context, queue: &Queue) -> Vec<Holdup> {
    let name = queue.name.as_str();
    let broker = &broker.identity.name;
    let mut all = Vec::new();
    let lack_of_room =
        || queue.lack_of_room().map(|lack| (if lack.is_delayed { "puts with a delay" } else { "puts" }, lack.reason));
    if let Some((puts, reason)) = queue.store.write_failure().map(|reason| ("puts", reason)).or_else(lack_of_room) {
        all.push(Holdup::warning(Cause::PutsRejected, name, format!("queue {name} rejects {puts} on {broker}: {reason}")));
    }
    let delayed = queue.delayed.summary();
    if let Some(error) = delayed.error {
        let text = format!("queue {name} cannot release delayed messages on {broker}: {error}");
        all.push(Holdup::warning(Cause::Delayed, name, text));
    } else if is_overdue(delayed.next_due_ms, Moment(queue.store.now().earliest_ms)) {
        let text = format!("queue {name} has delayed messages on {broker} that are over a minute late");
        // A disabled queue releases nothing, on purpose.
        all.push(Holdup { is_warning: !queue.disabled.load(Relaxed), ..Holdup::state(Cause::Delayed, name, text) });
    }
    all
}

fn is_overdue(next_due_ms: Option<i64>, Moment(now_ms): Moment) -> bool {
    next_due_ms.is_some_and(|due_ms| now_ms.saturating_sub(due_ms) > MAX_OVERDUE_MS)
}

/// What would hold back the subscriber's messages if it had any.
fn cause_of(queue: &Queue, subscription: &Subscription) -> Option<Cause> {
    Cause::of_state(subscription.status().state(), queue.disabled.load(Relaxed))
}

pub fn of_subscription(queue: &Queue, subscription: &Subscription, has_backlog: bool) -> Vec<Holdup> {
    let reporter = subscription.reporter();
    let holdup = |cause, text| Holdup { subscriber: reporter.name.clone(), ..Holdup::state(cause, queue.name.as_str(), text) };
    let mut all = Vec::new();
    // The backlog of a broken subscriber is unknown.
    if let Some(cause) = cause_of(queue, subscription).filter(|cause| has_backlog || *cause == Cause::Broken) {
        all.push(holdup(cause, format!("the subscriber is {}", subscription.status().state().name())));
    }
    let held: Vec<Held> = subscription.status().with_keys().keys().flatten().filter_map(|key| key.held).collect();
    let failing = held.iter().filter(|held| **held == Held::Failing).count();
    if failing > 0 {
        all.push(holdup(Cause::KeysFailing, format!("keys whose oldest message fails: {failing}")));
    }
    if held.len() > failing {
        all.push(holdup(Cause::KeysWaiting, format!("keys that are deferred or at their rate: {}", held.len() - failing)));
    }
    all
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
