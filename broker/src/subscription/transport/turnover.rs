//! When a worker last showed that it had a free slot, or finished something.

use std::time::Duration;

use hqueue_protocol::generated::TPushFailure;
use tokio::time::Instant;

use super::frames::PushResult;

/// A job that was waiting for the slot of a cancelled one is pushed, and declined, within this time, even after a health check.
const REPLACED_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Turnover {
    last: Option<Instant>,
    pushed_at: Option<Instant>,
    /// The cancelled jobs that no push has replaced. Their threads may still hang, so such a push is no sign of a free slot.
    cancelled: u32,
    cancelled_at: Option<Instant>,
    /// Some broker has cancelled a job, and none has succeeded here since. A push does not end this, because it may be declined.
    pub(super) has_cancelled: bool,
}

impl Turnover {
    pub(super) fn note(&mut self) {
        self.last = Some(Instant::now());
        self.cancelled = 0;
    }

    pub(super) fn on_push(&mut self) {
        self.pushed_at = Some(Instant::now());
        if self.cancelled > 0 && self.cancelled_at.is_some_and(|at| at.elapsed() < REPLACED_WITHIN) {
            self.cancelled -= 1;
        } else {
            self.note();
        }
    }

    pub(super) fn on_cancel(&mut self) {
        self.cancelled = self.cancelled.saturating_add(1);
        self.cancelled_at = Some(Instant::now());
        self.has_cancelled = true;
    }

    /// Slots that are lowered without a push to decline, as when a worker is suspended, were free until now.
    pub(super) fn on_slots(&mut self, former: u32, slots: u32) {
        let is_declining = self.pushed_at.is_some_and(|at| at.elapsed() < REPLACED_WITHIN);
        if slots > former || (slots < former && !is_declining) {
            self.note();
        }
    }

    /// A worker needs no slot to answer a health check, or to decline a push.
    pub(super) fn on_result(&mut self, result: &PushResult) {
        if result.consumed > 0 {
            self.has_cancelled = false;
        }
        let has_failed = matches!(TPushFailure(result.failure), TPushFailure::FAILED | TPushFailure::REJECTED);
        if result.consumed > 0 || (has_failed && result.kept.is_none()) {
            self.note();
        }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.last.map(|at| at.elapsed()).unwrap_or_default()
    }
}
