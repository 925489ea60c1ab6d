//! Tells the state machine where the log begins, so that it ends all pending messages that are gone, even if their retry is far off.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Event, LogStart};
use tokio::time::Instant;

use super::truncation;
use crate::partition::MessageScanner;
use crate::subscription::worker::context::WorkerContext;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// The shortest time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// An expiry that is further off needs no timer yet, because the watchdog visits every worker more often than this.
pub(super) const TIMER_HORIZON: Duration = Duration::from_secs(60);

/// When a worker that is making no calls has to check.
pub fn deadline(context: &WorkerContext, state: &WorkerState, now: Instant) -> Option<Instant> {
    let oldest = state.delivery.report().oldest?;
    if !state.calls().is_empty() || state.reading.filter().hides_messages() {
        return None;
    }
    let left = context.time_left(oldest);
    (left < TIMER_HORIZON).then(|| now + left.max(INTERVAL))
}

pub fn is_check_due(state: &mut WorkerState) -> bool {
    let is_due = state.delivery.report().oldest.is_some() && state.expiry.checked.elapsed() >= INTERVAL;
    if is_due {
        state.expiry.checked = Instant::now();
    }
    is_due
}

/// `is_suspected`: the store seems to lack the oldest message, as it does after a size limit has dropped it.
pub async fn follow(worker: &Arc<SubscriptionWorker>, is_suspected: bool) {
    truncation::report_missed(worker);
    let found = find(worker, is_suspected).await;
    worker.update(|state| found.map(|found| apply(state, found)));
}

/// Returns whether the result of [`find`] has ended any messages.
pub fn apply(state: &mut WorkerState, (start, epoch): (LogStart, u64)) -> bool {
    if epoch != state.reading.epoch() {
        return false;
    }
    let unfinished = state.delivery.report().unfinished;
    state.handle(Event::Removed(start));
    let has_ended_some = state.delivery.report().unfinished < unfinished;
    if has_ended_some {
        state.handle(Event::Evict);
    }
    has_ended_some
}

/// Returns the start of the log if it is after the oldest pending message, and the epoch of reading for which that holds.
pub async fn find(worker: &Arc<SubscriptionWorker>, is_suspected: bool) -> Option<(LogStart, u64)> {
    let context = &worker.context;
    let partition = worker.partition();
    let (report, filter, epoch) = {
        let state = worker.lock();
        (state.delivery.report(), state.reading.filter().clone(), state.reading.epoch())
    };
    let from = report.oldest?;
    // Removed dead letters also disappear, but have not expired.
    if filter.hides_messages() || !report.phase.uses_record() {
        return None;
    }
    let end = report.read_position.id;
    let is_changing = !report.phase.reads();
    let is_deleted = worker.lock().delivery.details().is_truncated(from);
    let has_expired = !is_deleted && context.time_left(from).is_zero();
    if !has_expired && (!is_suspected || is_changing) {
        return None;
    }
    let mut scanner =
        MessageScanner::new(Arc::clone(&context.store), partition, filter, from, end.successor()).guided_by(worker.guide());
    // Store errors are reported by the next read, and so are damaged messages.
    let to = scanner.next_message().await.ok()?.map_or(end.successor(), |slice| slice.first);
    let is_truncated = is_deleted || scanner.missing().truncated > 0;
    // A change in progress finishes truncated messages. Until it ends, `from` may be older than every pending message.
    if to <= from || (!has_expired && scanner.missing().damaged > 0) || (is_truncated && is_changing) {
        return None;
    }
    Some((LogStart { is_truncated: is_truncated && !has_expired, below: to, unread: None }, epoch))
}
