//! Tells the state machine which messages `truncate_queue` has deleted.

use std::sync::Arc;

use hqueue_delivery::{Event, LogStart, UnreadLoss};
use hqueue_protocol::id::MessageId;

use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// Call this after the store has been truncated.
pub fn report(worker: &Arc<SubscriptionWorker>) {
    let context = &worker.context;
    let read = worker.lock().delivery.report().read_position;
    let end = context.store.truncated_below(worker.partition());
    let numbers = read.number.map(|number| number..end).filter(|numbers| !numbers.is_empty());
    let messages = numbers.map_or(0, |numbers| worker.guide().count(&context.filter(), read.id.successor(), numbers));
    let next_number = read.number.map(|number| number.max(end));
    // If the worker may have read a newer message already, the others end when a read finds them missing.
    let is_empty = context.store.committed(worker.partition()).is_ok_and(|log| log.next_number == end);
    let below = if is_empty || next_number == Some(end) { read.id.successor() } else { MessageId::MIN };
    let unread = Some(UnreadLoss { after: read, messages, next_number });
    worker.update(|state| {
        if std::mem::replace(&mut state.expiry.truncated_at, end) != end || end == 0 {
            state.handle(Event::Removed(LogStart { is_truncated: true, below, unread }));
        }
    });
}

/// The same for a worker that starts after the truncation, as all do on a shared store.
pub fn report_missed(worker: &Arc<SubscriptionWorker>) {
    if is_missed(worker) {
        report(worker);
    }
}

/// Whether a truncation has deleted unfinished messages, and has not been reported.
pub(super) fn is_missed(worker: &SubscriptionWorker) -> bool {
    let end = worker.context.store.truncated_below(worker.partition());
    if end == 0 {
        return false;
    }
    let state = worker.lock();
    let report = state.delivery.report();
    let is_affected = |number| number < end || (number == end && report.unfinished > 0);
    state.expiry.truncated_at != end && report.phase.uses_record() && report.read_position.number.is_some_and(is_affected)
}
