//! What this broker has seen of a subscriber's outage, for the `notify` option.
//!
//! It has no task or timer. When something has to be decided, it adds the subscriber to a [`Watchlists`]. Only the locks of those are
//! taken while its own is held.
//!
//! A message that fails again begins no outage if another one has been accepted since its first failure. No message remembers when
//! that was, and none has to: a first failure always begins or joins a [`Streak`], which a success ends. So a repeated failure that finds
//! no streak has been *overtaken*. A pause or a crash also ends a streak, so there has to be a known success after the message was put.

use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::Notifications;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::text::sanitized;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::watchlist::{SubscriberKey, Watchlists};
use crate::problem::redaction::redacted;
use crate::time::Moment;
use crate::wire::to_i64;

/// Holds a URL and a status. A subscriber's record can have more than a dozen errors.
const MAX_ERROR_BYTES: usize = 400;
/// The stored time of a success is late by a round trip or so. A failure that follows that success at once must not seem to precede it.
const STORED_TIME_ERROR: Duration = Duration::from_millis(100);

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
    successes: Successes,
}

/// The latest known successes. They are forgotten if failures end without one.
#[derive(Debug, Default)]
struct Successes {
    /// On this broker, or on one that it has asked.
    seen: Option<Instant>,
    /// From the subscriber's record, in milliseconds since 1970.
    stored_ms: Option<i64>,
}

impl Successes {
    fn follow_put_of(&self, id: MessageId) -> bool {
        let seen_ms = self.seen.map(|at| Moment::now().0.saturating_sub(to_i64(at.elapsed().as_millis())));
        seen_ms.max(self.stored_ms) >= Some(id.timestamp)
    }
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
    /// When a message last failed for the first time during it.
    call_failed_at: Option<Instant>,
    /// In its latest failure, there was no endpoint to call.
    is_unreachable: bool,
    /// A message was at stake: a call has failed, or messages were found to be waiting.
    pub is_confirmed: bool,
    /// The latest error, redacted.
    pub error: String,
}

impl State {
    /// Forgets the failures up to `at`. Without a later one, the streak continues only if messages wait for an unreachable endpoint.
    fn restart_streak(&mut self, at: Instant) {
        self.seen.streak.take_if(|streak| {
            streak.since = streak.since.max(at);
            streak.call_failed_at.take_if(|failed_at| *failed_at <= at);
            streak.is_confirmed = streak.call_failed_at.is_some();
            !streak.is_confirmed && !streak.is_unreachable
        });
    }

    /// Ends a streak that consists only of not reaching the endpoint.
    fn on_reached(&mut self) {
        self.seen.streak.take_if(|streak| streak.call_failed_at.is_none());
    }

    fn extend_streak(&mut self, error: &str) -> &mut Streak {
        if self.seen.streak.is_none() {
            self.lists.troubled.add(&self.key);
        }
        let streak = self.seen.streak.get_or_insert_with(|| Streak {
            since: Instant::now(),
            failures: 0,
            call_failed_at: None,
            is_unreachable: false,
            is_confirmed: false,
            error: String::new(),
        });
        streak.failures += 1;
        streak.error = sanitized(redacted(error), MAX_ERROR_BYTES);
        streak
    }

    /// Follows the end of an outage that the next form of the record shows. Any broker may have ended it.
    fn apply_end_of_outage(&mut self, next: &Notifications, now: Instant) {
        let old = &self.seen.stored;
        let has_ended = old.outage.as_ref().is_some_and(|old| next.outage.as_ref().is_none_or(|new| new.id != old.id));
        // The earlier failures must not begin a second outage.
        if let Some(recovered_ms) = next.recovered.filter(|_| next.recovered != old.recovered) {
            self.successes.stored_ms = Some(recovered_ms);
            let ago = Duration::from_millis(Moment::now().0.saturating_sub(recovered_ms).try_into().unwrap_or(0));
            if let Some(at) = now.checked_sub(ago.saturating_add(STORED_TIME_ERROR)) {
                self.restart_streak(at);
            }
        } else if has_ended {
            self.successes = Successes::default();
            self.restart_streak(now);
        }
    }
}

impl OutageWatch {
    /// Applies the record of a subscriber that has the option.
    pub fn enable(&self, key: SubscriberKey, lists: &Arc<Watchlists>, stored: Notifications) {
        let now = Instant::now();
        let mut state = self.0.lock();
        let state = state.get_or_insert_with(|| {
            let seen = Observed { stored: Notifications::default(), stored_at: now, accepted_at: None, streak: None };
            Box::new(State { key, lists: Arc::clone(lists), seen, warning: None, successes: Successes::default() })
        });
        state.apply_end_of_outage(&stored, now);
        let State { key, seen, warning, .. } = &mut **state;
        if seen.stored.outage != stored.outage {
            seen.stored_at = now;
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

    /// `repeated` is the call's only message, if that has failed before.
    pub fn on_call_failed(&self, error: &str, repeated: Option<MessageId>) {
        let Some(state) = &mut *self.0.lock() else { return };
        let has_failed_call = state.seen.streak.as_ref().is_some_and(|streak| streak.call_failed_at.is_some());
        if !has_failed_call && repeated.is_some_and(|id| state.successes.follow_put_of(id)) {
            return state.on_reached();
        }
        let streak = state.extend_streak(error);
        if repeated.is_none() || !has_failed_call {
            streak.call_failed_at = Some(Instant::now());
        }
        streak.is_unreachable = false;
        streak.is_confirmed = true;
    }

    /// There is something to send, and no endpoint that can be reached.
    pub fn on_unreachable(&self, error: &str) {
        if let Some(state) = &mut *self.0.lock() {
            state.extend_streak(error).is_unreachable = true;
        }
    }

    /// The endpoint has deferred a message, or gave another answer that does not count. That shows only that it can be reached.
    pub fn on_excused(&self) {
        if let Some(state) = &mut *self.0.lock() {
            state.on_reached();
        }
    }

    pub fn on_accepted(&self) {
        let Some(state) = &mut *self.0.lock() else { return };
        state.seen.accepted_at = Some(Instant::now());
        state.successes.seen = state.seen.accepted_at;
        state.seen.streak = None;
        if state.seen.stored.outage.is_some() {
            state.lists.troubled.add(&state.key);
        }
    }

    /// Another broker had a message accepted at this time.
    pub fn on_accepted_elsewhere(&self, at: Instant) {
        if let Some(state) = &mut *self.0.lock() {
            state.successes.seen = state.successes.seen.max(Some(at));
            state.restart_streak(at);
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
        let Some(state) = &mut *self.0.lock() else { return };
        let dismissed = state.seen.streak.take_if(|streak| (streak.since, streak.failures) == (seen.since, seen.failures));
        if dismissed.is_some_and(|streak| streak.call_failed_at.is_some()) {
            state.successes = Successes::default();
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

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn apply(watch: &OutageWatch, stored: Notifications) {
        watch.enable(SubscriberKey { queue: "q".into(), subscriber: "s".into() }, &Arc::default(), stored);
    }

    /// A watch, and a message that has failed once a second ago.
    async fn after_a_failure() -> (OutageWatch, MessageId) {
        Moment::follow_paused_clock();
        let watch = OutageWatch::default();
        apply(&watch, Notifications::default());
        let bad = MessageId::new(Moment::now().0, 0);
        watch.on_call_failed("500", None);
        advance(SECOND).await;
        (watch, bad)
    }

    fn streak(watch: &OutageWatch) -> Option<Streak> {
        watch.observed().unwrap().streak
    }

    fn recovered(at: Moment) -> Notifications {
        Notifications { recovered: Some(at.0), ..Notifications::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn an_overtaken_message_neither_begins_nor_hides_an_outage() {
        let (watch, bad) = after_a_failure().await;
        watch.on_accepted();
        for _ in 0..3 {
            advance(SECOND).await;
            watch.on_call_failed("500", Some(bad));
            assert!(streak(&watch).is_none());
        }
        watch.on_unreachable("refused");
        assert!(watch.is_failing(true));
        watch.on_call_failed("500", None);
        watch.on_call_failed("500", Some(bad));
        assert!(watch.is_failing(false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_success_on_another_broker_ends_only_the_failures_that_began_before_it() {
        for has_later_failure in [false, true] {
            let (watch, bad) = after_a_failure().await;
            let accepted_at = Instant::now();
            advance(SECOND).await;
            watch.on_call_failed("500", (!has_later_failure).then_some(bad));
            watch.on_accepted_elsewhere(accepted_at);
            watch.on_call_failed("500", Some(bad));
            assert_eq!(streak(&watch).map(|streak| streak.since), has_later_failure.then_some(accepted_at));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_just_after_a_recovery_outlasts_the_record_of_that_recovery() {
        let (watch, bad) = after_a_failure().await;
        let mut failing = Notifications::default();
        failing.extend(SECOND, Moment::now().0, None);
        apply(&watch, failing);
        let stored = recovered(Moment::now());
        watch.on_accepted();
        watch.on_call_failed("500", None);
        advance(SECOND).await;
        apply(&watch, stored);
        watch.on_call_failed("500", Some(bad));
        assert!(watch.is_failing(false));
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_restart_only_a_stored_recovery_after_its_put_excuses_a_message() {
        let (_, bad) = after_a_failure().await;
        let before = Moment(bad.timestamp - 1);
        for (stored, counts) in [(Notifications::default(), true), (recovered(before), true), (recovered(Moment::now()), false)] {
            let watch = OutageWatch::default();
            apply(&watch, stored);
            watch.on_call_failed("500", Some(bad));
            assert_eq!(watch.is_failing(false), counts);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_that_a_pause_has_dismissed_counts_when_it_is_repeated() {
        let (watch, from_backlog) = after_a_failure().await;
        watch.on_accepted();
        watch.on_call_failed("500", None);
        watch.dismiss(&streak(&watch).unwrap());
        watch.on_call_failed("500", Some(from_backlog));
        assert!(watch.is_failing(false));
    }
}
