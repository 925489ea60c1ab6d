//! The stored state of the `notify` option: a subscriber's outage, and the events that are not in their queue yet.
//!
//! ```json
//! {"outage": {"id": "…", "since": 1800000000000, "lasted_ms": 900000, "error": "…", "announced": true},
//!  "unsent": [{"id": "…", "topic": "subscriber.failing", "since": 1800000000000, "error": "…"}]}
//! ```

use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

const FAILING: &str = "subscriber.failing";
const RECOVERED: &str = "subscriber.recovered";
const PAUSED: &str = "subscriber.paused";
/// With this many unsent events, no further outage is announced. Every broker reads the record, so it has to stay small.
const MAX_UNSENT: usize = 16;

/// A change of the outage and its event are stored in one write, so neither can be lost without the other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notifications {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outage: Option<Outage>,
    /// Oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unsent: Vec<Notification>,
    /// When the message was accepted that ended the last outage, in milliseconds since 1970. It tells a restarted broker that the
    /// messages which still fail have been overtaken.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovered: Option<i64>,
}

/// The time since a message was tried, in which none was accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    pub id: Uuid,
    /// In milliseconds since 1970. It is only shown, and nothing is decided by it.
    pub since: i64,
    lasted_ms: u64,
    pub error: String,
    /// `subscriber.failing` has been recorded for it.
    #[serde(rename = "announced")]
    pub is_announced: bool,
}

/// An event for the queue that the `notify` option names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    /// The idempotency key of its put.
    pub id: Uuid,
    pub topic: String,
    /// The start of the outage, in milliseconds since 1970.
    pub since: i64,
    pub error: String,
}

impl Outage {
    /// How long brokers had observed it, on their monotonic clocks, when it was last stored.
    #[must_use]
    pub const fn lasted(&self) -> Duration {
        Duration::from_millis(self.lasted_ms)
    }
}

impl Notifications {
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.outage.is_none() && self.unsent.is_empty() && self.recovered.is_none()
    }

    /// Whether another outage can be announced.
    #[must_use]
    pub const fn has_room(&self) -> bool {
        self.unsent.len() < MAX_UNSENT
    }

    /// Records that the outage has lasted this long at `now_ms`, and begins one if there is none. Without an `error`, it keeps its own.
    pub fn extend(&mut self, lasted: Duration, now_ms: i64, error: Option<&str>) {
        let lasted_ms = u64::try_from(lasted.as_millis()).unwrap_or(u64::MAX);
        let since = now_ms.saturating_sub_unsigned(lasted_ms);
        let begin = || Outage { id: Uuid::new_v4(), since, lasted_ms, error: String::new(), is_announced: false };
        let outage = self.outage.get_or_insert_with(begin);
        outage.lasted_ms = lasted_ms;
        if let Some(error) = error {
            error.clone_into(&mut outage.error);
        }
    }

    /// Adds `subscriber.failing`, unless the outage has one or there is no room.
    pub fn announce(&mut self) {
        let has_room = self.has_room();
        if let Some(outage) = self.outage.as_mut().filter(|outage| has_room && !outage.is_announced) {
            outage.is_announced = true;
            self.unsent.push(Notification::new(FAILING, outage.since, &outage.error));
        }
    }

    /// Ends the outage because a message was accepted. Adds `subscriber.recovered` if it was announced.
    pub fn recover(&mut self) {
        if let Some(outage) = self.outage.take().filter(|outage| outage.is_announced) {
            self.unsent.push(Notification::new(RECOVERED, outage.since, &outage.error));
        }
    }

    /// Forgets an outage that was not announced.
    pub fn dismiss(&mut self) {
        if self.outage.take_if(|outage| !outage.is_announced).is_some() {
            // No success has followed its failures, so their messages may begin another outage.
            self.recovered = None;
        }
    }

    /// Adds `subscriber.paused`. If there is no room, it replaces the earlier ones.
    pub fn pause(&mut self, now_ms: i64, error: &str) {
        if !self.has_room() {
            self.unsent.retain(|event| event.topic != PAUSED);
        }
        let since = self.outage.as_ref().map_or(now_ms, |outage| outage.since);
        self.unsent.push(Notification::new(PAUSED, since, error));
        self.dismiss();
    }

    pub fn mark_sent(&mut self, id: Uuid) {
        self.unsent.retain(|event| event.id != id);
    }
}

impl Notification {
    fn new(topic: &str, since: i64, error: &str) -> Self {
        Self { id: Uuid::new_v4(), topic: topic.to_owned(), since, error: error.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn unsent(state: &Notifications) -> Vec<(&str, i64)> {
        state.unsent.iter().map(|event| (event.topic.as_str(), event.since)).collect()
    }

    #[test]
    fn an_outage_has_one_event_of_each_kind_and_keeps_its_start() {
        let mut state = Notifications::default();
        state.extend(SECOND, 5000, Some("502"));
        state.extend(2 * SECOND, -9000, None);
        (0..2).for_each(|_| state.announce());
        state.pause(7000, "410");
        (0..2).for_each(|_| state.recover());
        assert_eq!(unsent(&state), [(FAILING, 4000), (PAUSED, 4000), (RECOVERED, 4000)]);
        assert_eq!(state.unsent[0].error, "502");
    }

    #[test]
    fn an_outage_that_was_not_announced_ends_silently() {
        let mut state = Notifications::default();
        state.extend(SECOND, 5000, None);
        state.recover();
        assert!(state.is_empty());
        state.extend(SECOND, 5000, None);
        state.pause(6000, "410");
        state.announce();
        assert_eq!(unsent(&state), [(PAUSED, 4000)]);
    }

    #[test]
    fn unsent_events_are_bounded_and_every_failing_gets_its_recovered() {
        let mut state = Notifications::default();
        for now in 0..100 {
            state.extend(SECOND, now, None);
            state.announce();
            state.pause(now, "410");
            state.recover();
            assert!(state.unsent.len() <= MAX_UNSENT + 2);
        }
        let count = |topic| state.unsent.iter().filter(|event| event.topic == topic).count();
        assert_eq!(count(FAILING), count(RECOVERED));
        assert_eq!(unsent(&state).last(), Some(&(PAUSED, 99 - 1000)));
    }
}
