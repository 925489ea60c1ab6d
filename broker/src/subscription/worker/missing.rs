//! Counts the messages that a subscription has lost.
//!
//! A worker notices that unread messages have expired only when it reads, which it does not while it is paused or has no consumer. `status` and the
//! metrics therefore count them ahead of it, and the worker later counts only the rest.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::context::WorkerContext;
use super::state::{Update, WorkerState};
use super::subscription_worker::SubscriptionWorker;
use hqueue_delivery::{Event, Position};

/// The least time between two checkpoint writes, and log lines, for a subscriber that only loses messages.
const STORE_INTERVAL: Duration = Duration::from_secs(60);

impl WorkerState {
    /// Counts and logs messages that the worker has found missing when it read them.
    pub(super) fn count_missing(
        &mut self,
        context: &WorkerContext,
        partition: i16,
        after: MessageId,
        expired: u64,
        damaged: u64,
    ) {
        let counted = expired.min(self.reading.expired_ahead);
        self.reading.expired_ahead -= counted;
        context.reporter.counters.expired.fetch_add(expired - counted, Relaxed);
        context.reporter.counters.damaged.fetch_add(damaged, Relaxed);
        context.reporter.log_missing(partition, after, expired, damaged);
    }

    /// Counts and logs the messages that have expired while they were waiting.
    pub(super) fn count_expired_waiting(&mut self, context: &WorkerContext, partition: i16) {
        if let expired @ 1.. = self.delivery.take_expired() {
            context.reporter.counters.expired.fetch_add(expired, Relaxed);
            context.reporter.log_missing(partition, self.checkpoint.current().id, expired, 0);
        }
    }
}

impl SubscriptionWorker {
    /// Where reading continues, if the running number there is known.
    pub fn numbered_position(&self) -> Option<Position> {
        let state = self.state.lock();
        let view = state.delivery.view();
        Some(view.read_position()).filter(|position| position.number.is_some() && !view.is_changing())
    }

    /// Counts the unread messages that have expired, given the running number of the first stored message after `read`.
    pub fn count_expired(self: &Arc<Self>, read: Position, first_stored: u64) {
        let truncated = self.context.store.truncated_below(self.partition());
        let Some(gone) = read.number.map(|number| number.max(truncated)..first_stored).filter(|gone| !gone.is_empty()) else {
            return;
        };
        let expired = self.guide().count(&self.filter(), read.id.successor(), gone);
        if expired == 0 {
            return;
        }
        self.update(|state| {
            if state.delivery.view().read_position() != read {
                return;
            }
            self.context.reporter.counters.expired.fetch_add(expired.saturating_sub(state.reading.expired_ahead), Relaxed);
            state.reading.expired_ahead = state.reading.expired_ahead.max(expired);
            if state.calls.is_empty() && state.timers.expiry_stored.is_none_or(|at| at.elapsed() >= STORE_INTERVAL) {
                state.timers.expiry_stored = Some(Instant::now());
                // The stored number keeps the next owner, or the next start, from counting them again.
                state.handle(Event::Renumbered(Some(first_stored)));
                state.count_missing(&self.context, self.partition(), read.id, state.reading.expired_ahead, 0);
            }
        });
    }
}
