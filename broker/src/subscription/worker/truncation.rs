//! Counts the unfinished messages that `truncate_queue` deletes.

use std::sync::Arc;

use hqueue_delivery::Event;

use super::host::Host;
use super::state::Discard;

/// Call this after the store has been truncated, and before the state machine learns of it.
pub(super) fn count(worker: &Arc<impl Host>) {
    let context = worker.context();
    let report = worker.lock().delivery.report();
    let read = report.read_position;
    let end = context.store.truncated_below(worker.partition());
    let numbers = read.number.map(|number| number..end).filter(|numbers| !numbers.is_empty());
    let unread = numbers.map_or(0, |numbers| worker.guide().count(&context.filter(), read.id.successor(), numbers));
    worker
        .update(|state| state.discard(Discard::Skipped, report.unfinished + unread.saturating_sub(state.reading.expired_ahead)));
}

/// The same for a worker that starts after the truncation, as all do on a shared store.
pub(super) fn count_at_start(worker: &Arc<impl Host>) {
    let end = worker.context().store.truncated_below(worker.partition());
    if end == 0 {
        return;
    }
    let report = worker.lock().delivery.report();
    let is_affected = |number| number < end || (number == end && report.unfinished > 0);
    if report.phase.uses_record() && report.read_position.number.is_some_and(is_affected) {
        count(worker);
        // The stored number keeps the next start from counting them again.
        worker.update(|state| {
            if state.delivery.report().read_position == report.read_position {
                state.handle(Event::Renumbered(Some(end)));
            }
        });
    }
}
