//! Takes the facts about a message from a running subscription.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::StoreError;

use super::facts::{Facts, Held};
use super::past::Subject;
use super::verdict::has_surely_succeeded;
use crate::catalog::Queue;
use crate::partition::{MessageScanner, count_between};
use crate::subscription::{
    Call, CallResult, Commands, LagDetail, LogEntry, Obstacle, Standing, StandingDoubt, Subscription, SubscriptionState,
    SubscriptionWorker, What,
};

/// With a filter, at most this many messages are read to count those that are ahead.
const LOOK_AT_MOST: u64 = 100_000;

/// The facts without the message's past. That has to be added afterwards, because a call is noted before its messages are finished.
pub(super) async fn facts(subscription: &Subscription, subject: Subject<'_>) -> Facts {
    let Some(worker) = subscription.worker(subject.partition) else { return facts_with(None, subscription, subject) };
    // Loading the lane waits for any write of the record, which can take tens of milliseconds. A recent success makes it unnecessary.
    let in_memory = worker.standing_in_memory(subject.id, subject.message);
    if in_memory.doubt == Some(StandingDoubt::Record) {
        let mut facts = facts_with(Some(in_memory), subscription, subject);
        subject.add_past(&mut facts, subscription, &[]);
        if has_surely_succeeded(&facts) {
            return facts;
        }
    }
    let standing = Commands(&worker).standing(subject.id, subject.message).await;
    facts_with(Some(standing), subscription, subject)
}

fn facts_with(standing: Option<Standing>, subscription: &Subscription, subject: Subject<'_>) -> Facts {
    let Subject { partition, id, message } = subject;
    let reporter = subscription.reporter();
    let endpoint = subscription.route(partition);
    let obstacle = standing.as_ref().and_then(|standing| standing.obstacle.as_ref());
    let unreachable = endpoint.as_ref().filter(|endpoint| endpoint.is_unreachable());
    Facts {
        obstacle_error: obstacle.and_then(|obstacle| error_of(obstacle, reporter.calls.of(partition, obstacle.id, &[]))),
        wanted: message.map(|message| subscription.filter().wants(message)),
        reads_partition: subscription.reads_any(&[partition]),
        held: held(subscription, partition, standing.is_some() && endpoint.is_some()),
        endpoint: endpoint.as_ref().map(|endpoint| Arc::clone(&endpoint.address)),
        endpoint_is_busy: endpoint.as_ref().is_some_and(|endpoint| endpoint.has_asked_for_pause()),
        slots_are_full: message.is_some_and(|message| subscription.status().are_slots_full(partition, message.topic)),
        endpoint_is_away: unreachable.is_some(),
        is_failing: subscription.status().is_failing(),
        window_is_full: subscription.status().is_window_full(partition),
        standing,
        last_error: unreachable
            .and_then(|endpoint| endpoint.last_error())
            .or_else(|| reporter.last_error())
            .map(|error| error.text),
        ..Facts::unread(id)
    }
}

/// `events` are those of the obstacle's message.
fn error_of(obstacle: &Obstacle, events: Vec<LogEntry>) -> Option<String> {
    let failure = |event: LogEntry| match event.what {
        What::Call(call) if call.is_cut_off() => None,
        What::Call(Call { result: CallResult::Busy(reason), .. }) if obstacle.is_postponed => Some(reason),
        What::Call(Call { result: CallResult::Failed(error) | CallResult::NoAnswer(error), .. }) => Some(Some(error)),
        _ => None,
    };
    obstacle.cause.clone().or_else(|| events.into_iter().rev().find_map(failure).flatten()).map(String::from)
}

/// The state alone of a message that is stored and wanted, for simulations. `letter`: there is one.
#[cfg(test)]
pub fn state_of(subscription: &Subscription, partition: i16, id: MessageId, letter: bool) -> &'static str {
    let standing = subscription.worker(partition).map(|worker| worker.standing(id));
    let subject = Subject { partition, id, message: None };
    let mut facts = facts_with(standing, subscription, subject);
    subject.add_past(&mut facts, subscription, &[]);
    facts.wanted = Some(true);
    facts.letter = letter.then(|| super::facts::Letter { id: MessageId::MAX, attempts: 1, error: String::new(), retry: None });
    super::verdict::explanation(&facts).name()
}

/// `is_served`: what cannot be read has to do with other partitions.
fn held(subscription: &Subscription, partition: i16, is_served: bool) -> Option<Held> {
    if subscription.gate().is_disabled() {
        Some(Held::Disabled)
    } else if subscription.gate().is_paused() {
        Some(Held::Paused)
    } else if !is_served && subscription.status().state() == SubscriptionState::Broken {
        Some(Held::Broken)
    } else if subscription.gate().is_held() {
        Some(Held::ByBroker)
    } else {
        (!subscription.worker(partition)?.report().phase.reads()).then_some(Held::Changing)
    }
}

/// The oldest message that the worker has not finished, and how many lie before `id`.
pub(super) async fn before(
    queue: &Queue,
    worker: &Arc<SubscriptionWorker>,
    id: MessageId,
) -> Result<(Option<MessageId>, u64), StoreError> {
    let from = worker.checkpoint().id.successor();
    let filter = worker.filter();
    let store = Arc::clone(&queue.store);
    let mut scanner = MessageScanner::new(store, worker.partition(), filter.clone(), from, id.successor());
    let first = scanner.next_message().await?.map(|slice| slice.first);
    let stored = count_between(&*queue.store, worker.partition(), &filter, from..id, LOOK_AT_MOST).await?.messages;
    if worker.report().finished == 0 {
        return Ok((first, stored));
    }
    // The store also counts finished messages, which the lag leaves out.
    let lag = worker.measure_lag(LagDetail::Count, 0).await?.messages;
    Ok((first, stored.min(lag.saturating_sub(1))))
}
