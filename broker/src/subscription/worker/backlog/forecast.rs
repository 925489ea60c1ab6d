//! Lets a status show expired messages before their worker counts them, without passing an event to the state machine.
//!
//! A worker that is paused or has no consumer counts them at the watchdog's next visit, or before a seek, a new filter or a shutdown.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_delivery::Position;
use hqueue_protocol::id::MessageId;

use crate::subscription::report::Reporter;
use crate::subscription::worker::commands::unfinished::Unfinished;
use crate::subscription::worker::expiry::{log_start, losses, truncation};
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// Finds the messages that have been read, given the oldest one that the store has after the checkpoint.
pub async fn of_waiting(worker: &Arc<SubscriptionWorker>, oldest_stored: Option<MessageId>) {
    if !losses::lacks_oldest(worker, oldest_stored) || truncation::is_missed(worker) {
        return;
    }
    let Some((start, epoch)) = Box::pin(log_start::find(worker, true)).await.filter(|(start, _)| !start.is_truncated) else {
        return;
    };
    let counted = worker.state.checkpoint().past().discards.expired;
    let gone = Box::pin(Unfinished::count_below(worker, start.below)).await;
    let mut state = worker.lock();
    // The messages in calls may still be consumed.
    let calls = state.calls().values().filter(|call| !call.is_redelivery && call.first < start.below);
    let total = counted + gone.saturating_sub(calls.map(|call| u64::from(call.messages)).sum());
    if state.reading.epoch() == epoch {
        state.note_uncounted(|uncounted| uncounted.waiting = Some((start.below, total)));
    }
}

/// Finds the unread messages, given the running number of the first stored message after `read`.
pub fn of_unread(worker: &Arc<SubscriptionWorker>, read: Position, first_stored: u64) {
    if let unread @ Some(_) = losses::unread(worker, read, first_stored) {
        worker.lock().note_uncounted(|uncounted| uncounted.unread = unread);
    }
}

/// The messages that have expired since the broker started, including those that these workers have yet to count.
pub fn expired_since_start(reporter: &Reporter, workers: &[Arc<SubscriptionWorker>]) -> u64 {
    let counted = reporter.counters.expired.load(Relaxed);
    let awake = workers.iter().filter(|worker| !worker.is_resting());
    let uncounted: u64 = awake.map(|worker| worker.lock().uncounted()).map(|(waiting, unread)| waiting + unread).sum();
    // A worker may have counted its share in between.
    (counted + uncounted).max(reporter.counters.expired.load(Relaxed))
}
