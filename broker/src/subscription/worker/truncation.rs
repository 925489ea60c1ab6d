//! Counts the unfinished messages that `truncate_queue` deletes.

use std::sync::Arc;

use hqueue_delivery::Event;
use hqueue_protocol::id::MessageId;

use super::host::Host;
use super::reading::Counted;
use super::state::Discard;

/// Whether a truncation has deleted this message after it was read. A shared store cannot tell that from expiry when it reads by id.
pub(super) fn has_deleted(worker: &Arc<impl Host>, id: MessageId) -> bool {
    count_missed(worker);
    worker.lock().reading.truncation.is_some_and(|counted| id <= counted.read_to)
}

/// Call this after the store has been truncated, and before the state machine learns of it.
pub(super) fn count(worker: &Arc<impl Host>) {
    let context = worker.context();
    let report = worker.lock().delivery.report();
    let read = report.read_position;
    let end = context.store.truncated_below(worker.partition());
    let numbers = read.number.map(|number| number..end).filter(|numbers| !numbers.is_empty());
    let unread = numbers.map_or(0, |numbers| worker.guide().count(&context.filter(), read.id.successor(), numbers));
    worker.update(|state| {
        if end == 0 || state.reading.truncation.is_none_or(|counted| counted.end != end) {
            state.reading.truncation = Some(Counted { end, read_to: read.id });
            state.discard(Discard::Skipped, report.unfinished + unread.saturating_sub(state.reading.expired_ahead));
        }
    });
}

/// The same for a worker that starts after the truncation, as all do on a shared store.
pub(super) fn count_missed(worker: &Arc<impl Host>) {
    let end = worker.context().store.truncated_below(worker.partition());
    if end == 0 || worker.lock().reading.truncation.is_some_and(|counted| counted.end == end) {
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
