//! What this broker has seen of a subscriber's outage, for the `notify` option.
//!
//! It has no task or timer. When something has to be decided, it adds the subscriber to a [`Watchlists`]. Only the locks of those are
//! taken while its own is held.

use std::sync::Arc;

use hqueue_metadata::Notifications;
use hqueue_protocol::text::sanitized;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::watchlist::{SubscriberKey, Watchlists};
use crate::webhook::without_excerpt;

/// Holds a URL and a status. A subscriber's record can have more than a dozen errors.
const MAX_ERROR_BYTES: usize = 400;

/// The state exists only while the subscriber has the option.
#[derive(Debug, Default)]
pub struct OutageWatch(Mutex<Option<Box<State>>>);

#[derive(Debug)]
struct State {
    key: SubscriberKey,
    lists: Arc<Watchlists>,
    seen: Observed,
    /// Why the oldest unsent event could not be put.
    warning: Option<String>,
}

/// A snapshot. Its times are monotonic, so a step of the wall clock changes no decision.
#[derive(Clone, Debug)]
pub struct Observed {
    /// A copy from the subscriber's record.
    pub stored: Notifications,
    /// When this broker first read the outage in its present form.
    pub stored_at: Instant,
    pub accepted_at: Option<Instant>,
    pub streak: Option<Streak>,
}

/// The failures since the last accepted message.
#[derive(Clone, Debug)]
pub struct Streak {
    pub since: Instant,
    pub failures: u64,
    /// When a call last failed during it, as opposed to there being no endpoint to call.
    call_failed_at: Option<Instant>,
    /// A message was at stake: a call has failed, or messages were found to be waiting.
    pub is_confirmed: bool,
    /// The latest error, without a response body.
    pub error: String,
}

impl Streak {
    /// Forgets what happened up to `at`. Without a later call, it continues only if messages still wait.
    fn restart(&mut self, at: Instant) {
        self.since = self.since.max(at);
        self.call_failed_at.take_if(|failed_at| *failed_at <= at);
        self.is_confirmed = self.call_failed_at.is_some();
    }
}

impl OutageWatch {
    /// Applies the record of a subscriber that has the option.
    pub fn enable(&self, key: SubscriberKey, lists: &Arc<Watchlists>, stored: Notifications) {
        let now = Instant::now();
        let mut state = self.0.lock();
        let State { key, seen, warning, .. } = &mut **state.get_or_insert_with(|| {
            let seen = Observed { stored: Notifications::default(), stored_at: now, accepted_at: None, streak: None };
            Box::new(State { key, lists: Arc::clone(lists), seen, warning: None })
        });
        if seen.stored.outage != stored.outage {
            seen.stored_at = now;
        }
        // Another broker may have ended the outage, and the earlier failures must not begin a second one.
        let has_ended = seen.stored.outage.as_ref().is_some_and(|old| stored.outage.as_ref().is_none_or(|new| new.id != old.id));
        if has_ended && let Some(streak) = &mut seen.streak {
            streak.restart(now);
        }
        if stored.outage.is_some() || seen.streak.is_some() {
            lists.troubled.add(key);
        }
        if stored.unsent.is_empty() {
            *warning = None;
        } else {
            lists.unsent.add(key);
        }
        seen.stored = stored;
    }

    pub fn disable(&self) {
        *self.0.lock() = None;
    }

    /// Returns `None` if the subscriber does not have the option.
    pub fn observed(&self) -> Option<Observed> {
        self.0.lock().as_ref().map(|state| state.seen.clone())
    }

    pub fn is_enabled(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Whether it has an outage, or has failed here since it last accepted a message.
    pub fn is_failing(&self, has_backlog: bool) -> bool {
        let Some(state) = &*self.0.lock() else { return false };
        state.seen.stored.outage.is_some() || state.seen.streak.as_ref().is_some_and(|streak| streak.is_confirmed || has_backlog)
    }

    pub fn on_call_failed(&self, error: &str) {
        self.extend_streak(error, true);
    }

    /// There is something to send, and no endpoint that can be reached.
    pub fn on_unreachable(&self, error: &str) {
        self.extend_streak(error, false);
    }

    /// The endpoint has deferred a message, or gave another answer that does not count. That shows only that it can be reached.
    pub fn on_excused(&self) {
        if let Some(state) = &mut *self.0.lock() {
            state.seen.streak.take_if(|streak| streak.call_failed_at.is_none());
        }
    }

    fn extend_streak(&self, error: &str, is_call: bool) {
        let Some(state) = &mut *self.0.lock() else { return };
        if state.seen.streak.is_none() {
            state.lists.troubled.add(&state.key);
        }
        let streak = state.seen.streak.get_or_insert_with(|| Streak {
            since: Instant::now(),
            failures: 0,
            call_failed_at: None,
            is_confirmed: false,
            error: String::new(),
        });
        streak.failures += 1;
        if is_call {
            streak.call_failed_at = Some(Instant::now());
            streak.is_confirmed = true;
        }
        streak.error = sanitized(without_excerpt(error), MAX_ERROR_BYTES);
    }

    pub fn on_accepted(&self) {
        let Some(state) = &mut *self.0.lock() else { return };
        state.seen.accepted_at = Some(Instant::now());
        state.seen.streak = None;
        if state.seen.stored.outage.is_some() {
            state.lists.troubled.add(&state.key);
        }
    }

    /// Another broker had a message accepted at this time.
    pub fn on_accepted_elsewhere(&self, at: Instant) {
        if let Some(streak) = self.0.lock().as_mut().and_then(|state| state.seen.streak.as_mut()) {
            streak.restart(at);
        }
    }

    /// Does nothing if a message has been accepted since the streak was seen.
    pub fn confirm(&self, seen: &Streak) {
        if let Some(streak) = self.0.lock().as_mut().and_then(|state| state.seen.streak.as_mut()) {
            streak.is_confirmed |= streak.since == seen.since;
        }
    }

    /// Forgets these failures, unless there has been another since.
    pub fn dismiss(&self, seen: &Streak) {
        if let Some(state) = &mut *self.0.lock() {
            state.seen.streak.take_if(|streak| (streak.since, streak.failures) == (seen.since, seen.failures));
        }
    }

    pub fn warning(&self) -> Option<String> {
        self.0.lock().as_ref()?.warning.clone()
    }

    /// It is shown only while there are unsent events.
    pub fn set_warning(&self, warning: Option<String>) {
        if let Some(state) = &mut *self.0.lock() {
            state.warning = if state.seen.stored.unsent.is_empty() { None } else { warning };
        }
    }
}
