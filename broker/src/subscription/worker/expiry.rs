//! Finishes all pending messages that have expired at once, whether their bodies are still in memory or their retry is far off.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::Event;
use tokio::time::Instant;

use super::context::WorkerContext;
use super::host::Host;
use super::state::WorkerState;
use super::truncation;
use crate::partition::MessageScanner;
use crate::subscription::report::What;

/// The shortest time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// An expiry that is further off needs no timer yet, because the watchdog visits every worker more often than this.
pub(super) const TIMER_HORIZON: Duration = Duration::from_secs(60);

/// When a worker that is making no calls has to check.
pub(super) fn deadline(context: &WorkerContext, state: &WorkerState, now: Instant) -> Option<Instant> {
    let oldest = state.delivery.report().oldest?;
    if !state.calls.is_empty() || state.reading.filter.hides_messages() {
        return None;
    }
    let left = context.retention.time_left(oldest);
    (left < TIMER_HORIZON).then(|| now + left.max(INTERVAL))
}

pub(super) fn is_check_due(state: &mut WorkerState) -> bool {
    let is_due = state.delivery.report().oldest.is_some() && state.timers.expiry_checked.elapsed() >= INTERVAL;
    if is_due {
        state.timers.expiry_checked = Instant::now();
    }
    is_due
}

/// `is_suspected`: the store seems to lack the oldest message, as it does after a size limit has dropped it.
pub(super) async fn drop_expired(worker: &Arc<impl Host>, is_suspected: bool) {
    let context = worker.context();
    let partition = worker.partition();
    let (report, filter) = worker.update(|state| (state.delivery.report(), state.reading.filter.clone()));
    let Some(from) = report.oldest else { return };
    // Removed dead letters also disappear, but have not expired.
    if filter.hides_messages() || !report.phase.uses_record() {
        return;
    }
    let end = report.read_position.id;
    let is_changing = !report.phase.reads();
    let is_deleted = truncation::has_deleted(worker, from);
    let has_expired = !is_deleted && context.retention.time_left(from).is_zero();
    if !has_expired && (!is_suspected || is_changing) {
        return;
    }
    let mut scanner =
        MessageScanner::new(Arc::clone(&context.store), partition, filter, from, end.successor()).guided_by(worker.guide());
    // Store errors are reported by the next read, and so are damaged messages.
    let Ok(live) = scanner.fill_cold(1, 1).await.and_then(|_| scanner.take(1, usize::MAX)) else { return };
    let to = live.first().map_or(end.successor(), |slice| slice.first);
    let is_truncated = is_deleted || scanner.missing().truncated > 0;
    // A change in progress finishes truncated messages. Until it ends, `from` may be older than every pending message.
    if to <= from || (!has_expired && scanner.missing().damaged > 0) || (is_truncated && is_changing) {
        return;
    } else if !has_expired && is_truncated {
        // The record is from before the truncation.
        return worker.update(|state| state.rescan(context.filter(), true));
    }
    worker.update(|state| {
        let unfinished = state.delivery.report().unfinished;
        // If some of these messages were finished out of order, only the first is known to be lost.
        let lost_to = if state.delivery.report().finished == 0 { to } else { from.successor() };
        state.handle(Event::Expired(to));
        if state.delivery.report().unfinished < unfinished {
            state.handle(Event::Evict);
            context.note(partition, What::Missed { from, to: lost_to });
        }
    });
}
