//! Decides when an outage begins, is announced and ends. It does no I/O and reads no clock.
//!
//! An outage is that a message was tried and none has been accepted since. What has become of that message does not matter.
//! `OutageWatch` leaves out the failures of a message that had already failed before the latest success.

use std::time::Duration;

/// An outage is stored this many times before it is due, so a restart delays its event by at most a quarter of `--notify-after`.
const STEPS: u32 = 4;
/// Failures that end sooner cause no write and no question to other brokers. A crash within this time resets `since`.
const MAX_FIRST_STEP: Duration = Duration::from_secs(10);
/// A worker may look for an endpoint before it knows that it has a message, as it does when a subscriber is added. Such a failure is
/// dismissed after this long, so that it does not backdate a later outage. Most others have ended by then, and cost no read.
const CONFIRM_AFTER: Duration = Duration::from_millis(400);
/// The monotonic clocks of two machines run at rates that differ by far less than one part in this many.
const CLOCK_TOLERANCE: u32 = 100;

/// What one broker knows of a subscriber without asking.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) notify_after: Duration,
    /// It is paused, its queue is disabled, or the broker's proxy is down.
    pub(super) is_suspended: bool,
    /// The record can take another `subscriber.failing`.
    pub(super) has_room: bool,
    pub(super) outage: Option<StoredOutage>,
    /// The time since the first failure that no accepted message has followed.
    pub(super) failing_for: Option<Duration>,
    /// Since then, a call has failed or messages were found to be waiting.
    pub(super) is_confirmed: bool,
    pub(super) accepted_ago: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct StoredOutage {
    /// The stored duration, and the time since this broker has read it.
    pub(super) lasted: Duration,
    pub(super) read_ago: Duration,
    pub(super) is_announced: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Nothing changes until a call fails, a message is accepted or the record changes.
    Rest,
    /// It is too early to tell.
    Wait,
    /// The failures count if messages wait on this broker, and are dismissed otherwise.
    Confirm,
    /// The decision depends on when any broker last had a message accepted.
    Ask,
    /// A message was accepted during the stored outage, this long ago.
    Recover(Duration),
    /// The failures do not count, because delivery is suspended or there was nothing to send.
    Dismiss,
    /// The failures count only from the message that was accepted this long ago.
    Shorten(Duration),
    Store {
        lasted: Duration,
        is_due: bool,
    },
}

impl StoredOutage {
    fn age(self) -> Duration {
        self.lasted.saturating_add(self.read_ago)
    }

    /// The message that was accepted just before the outage must not seem to be part of it.
    fn recovery(self, accepted_ago: Option<Duration>) -> Option<Action> {
        accepted_ago.filter(|ago| *ago < self.age() - self.age() / CLOCK_TOLERANCE).map(Action::Recover)
    }
}

/// The first decision, which costs nothing.
pub(super) fn alone(facts: Facts) -> Action {
    if let Some(recovery) = facts.outage.and_then(|outage| outage.recovery(facts.accepted_ago)) {
        return recovery;
    }
    let step = facts.notify_after / STEPS;
    match (facts.outage, facts.failing_for) {
        (None, None) => Action::Rest,
        (Some(outage), _) if outage.is_announced => Action::Rest,
        _ if facts.is_suspended => Action::Dismiss,
        // Marking an event as sent changes the record.
        _ if !facts.has_room => Action::Rest,
        (Some(outage), _) if outage.read_ago >= step || outage.age() >= facts.notify_after => Action::Ask,
        (None, Some(failing_for)) if facts.is_confirmed && failing_for >= first_step(facts.notify_after) => Action::Ask,
        (None, Some(failing_for)) if failing_for >= CONFIRM_AFTER && !facts.is_confirmed => Action::Confirm,
        _ => Action::Wait,
    }
}

/// The decision after [`Action::Ask`]. The census must be taken after the facts, so that its times are not too short for them.
pub(super) fn after_census(facts: Facts, accepted_ago: Option<Duration>) -> Action {
    let store = |lasted| Action::Store { lasted, is_due: lasted >= facts.notify_after };
    match (facts.outage, facts.failing_for) {
        (Some(outage), _) => outage.recovery(accepted_ago).unwrap_or_else(|| store(outage.age())),
        (None, Some(failing_for)) => accepted_ago.filter(|ago| *ago < failing_for).map_or(store(failing_for), Action::Shorten),
        (None, None) => Action::Rest,
    }
}

/// What to record before a stop. Nobody is asked: a broker that has had a message accepted since then ends the outage unannounced.
pub(super) fn at_stop(facts: Facts) -> Option<Action> {
    match (alone(facts), facts.outage, facts.failing_for) {
        (recovery @ Action::Recover(_), ..) => Some(recovery),
        (Action::Wait | Action::Ask, None, Some(lasted)) if facts.is_confirmed => Some(Action::Store { lasted, is_due: false }),
        _ => None,
    }
}

pub(super) fn first_step(notify_after: Duration) -> Duration {
    (notify_after / STEPS).min(MAX_FIRST_STEP)
}

#[cfg(test)]
mod tests {
    use super::Action::{Ask, Confirm, Dismiss, Recover, Rest, Shorten, Store, Wait};
    use super::*;

    const IDLE: Facts = Facts {
        notify_after: secs(400),
        is_suspended: false,
        has_room: true,
        outage: None,
        failing_for: None,
        is_confirmed: true,
        accepted_ago: None,
    };

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn failing(seconds: u64) -> Facts {
        Facts { failing_for: Some(secs(seconds)), ..IDLE }
    }

    fn stored(lasted: u64, read_ago: u64, is_announced: bool) -> Facts {
        Facts { outage: Some(StoredOutage { lasted: secs(lasted), read_ago: secs(read_ago), is_announced }), ..IDLE }
    }

    #[test]
    fn nobody_is_asked_about_short_or_announced_outages() {
        assert_eq!([IDLE, failing(9), failing(10), stored(400, 9000, true)].map(alone), [Rest, Wait, Ask, Rest]);
    }

    #[test]
    fn a_failure_that_lasts_is_soon_checked_for_waiting_messages() {
        assert_eq!([0, 1, 500].map(|seconds| alone(Facts { is_confirmed: false, ..failing(seconds) })), [Wait, Confirm, Confirm]);
    }

    #[test]
    fn a_stored_outage_continues_without_further_failures() {
        assert_eq!([stored(10, 99, false), stored(10, 100, false), stored(310, 90, false)].map(alone), [Wait, Ask, Ask]);
        assert_eq!(after_census(stored(10, 100, false), None), Store { lasted: secs(110), is_due: false });
        assert_eq!(after_census(stored(310, 90, false), None), Store { lasted: secs(400), is_due: true });
    }

    #[test]
    fn a_message_that_any_broker_delivers_restarts_the_time() {
        assert_eq!(after_census(failing(500), Some(secs(3))), Shorten(secs(3)));
        assert_eq!(after_census(failing(500), Some(secs(50))), Shorten(secs(50)));
        assert_eq!(after_census(failing(20), Some(secs(50))), Store { lasted: secs(20), is_due: false });
        assert_eq!(after_census(stored(310, 90, false), Some(secs(300))), Recover(secs(300)));
    }

    #[test]
    fn only_a_message_after_the_start_ends_an_outage() {
        let with = |ago| alone(Facts { accepted_ago: Some(secs(ago)), ..stored(400, 100, true) });
        assert_eq!([0, 490, 499, 600].map(with), [Recover(secs(0)), Recover(secs(490)), Rest, Rest]);
    }

    #[test]
    fn a_pause_dismisses_only_what_is_not_announced() {
        let paused = |facts| alone(Facts { is_suspended: true, ..facts });
        assert_eq!([failing(500), stored(310, 90, false), stored(400, 1, true)].map(paused), [Dismiss, Dismiss, Rest]);
    }

    #[test]
    fn a_full_record_still_takes_a_recovery() {
        let full = |facts| alone(Facts { has_room: false, accepted_ago: Some(secs(200)), ..facts });
        assert_eq!([failing(100), stored(400, 1, true)].map(full), [Rest, Recover(secs(200))]);
    }
}
