//! Limits the reads of one turn, and so its time and memory.
//!
//! A turn has one read and one reload. But slow handlers leave few turns, which would slow down the search for other keys behind a
//! large backlog. So that search gets extra reads in proportion to the time since the previous turn, and does not keep their bodies.

use std::time::Duration;

use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::state::WorkerState;
use crate::subscription::delivery::Action;

const TIME_PER_EXTRA_READ: Duration = Duration::from_millis(5);
const MAX_EXTRA_READS: u16 = 1000;

#[derive(Debug)]
pub(super) struct TurnReads {
    pub(super) has_read: bool,
    has_reloaded: bool,
    extra: u16,
    /// The read position and the loaded bytes when the turn began.
    position: MessageId,
    loaded: usize,
}

impl TurnReads {
    pub(super) fn begin(state: &mut WorkerState, now: Instant) -> Self {
        let periods = (now - state.timers.polled).as_millis() / TIME_PER_EXTRA_READ.as_millis();
        let extra = u16::try_from(periods).unwrap_or(u16::MAX).min(MAX_EXTRA_READS);
        let loaded = if extra > 0 { state.delivery.loaded_bytes() } else { 0 };
        Self { has_read: false, has_reloaded: false, extra, position: state.delivery.read_position().id, loaded }
    }

    /// Allows more reads if they are useful. Comes before every poll.
    pub(super) fn extend(&mut self, state: &mut WorkerState, call_bytes: usize, now: Instant) {
        state.timers.polled = now;
        if self.extra == 0 || !(self.has_read || self.has_reloaded) || !state.delivery.is_backlog_next(now) {
            return;
        }
        if state.delivery.loaded_bytes() < self.loaded + call_bytes / 4 {
            state.delivery.allow_reload();
            self.has_reloaded = false;
        } else if self.has_read && state.can_read(now) && state.delivery.room() > 0 {
            state.delivery.evict_after(self.position);
        } else {
            return;
        }
        (self.has_read, self.extra) = (false, self.extra - 1);
    }

    /// Returns false if the turn has no room for this action.
    pub(super) const fn take(&mut self, action: &Action) -> bool {
        let is_used = if matches!(action, Action::Read(_)) { &mut self.has_read } else { &mut self.has_reloaded };
        !std::mem::replace(is_used, true)
    }
}
