//! Decides how long a session is certain, and when another one may end it. It does no I/O.
//!
//! A session expires when the database's clock says that its timeout has passed since its last renewal. That clock can jump, and it
//! is another clock after a failover, so a broker also times how long it has seen the session go without a renewal.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

/// The time between renewals.
pub(super) fn interval(timeout: Duration) -> Duration {
    timeout / 6
}

/// How long a session is certain, from when its last confirmed renewal was sent.
pub(super) fn lease(timeout: Duration) -> Duration {
    timeout * 2 / 3
}

/// Another session, as a renewal of ours found it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sighting {
    pub(super) id: i64,
    pub(super) renewals: i64,
    pub(super) timeout: Duration,
    /// Since its last renewal, by the database's clock.
    pub(super) age: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Tracked {
    renewals: i64,
    /// The bounds of `expires`, from when this count of renewals was first seen.
    earliest: Instant,
    latest: Instant,
    expires: Instant,
}

#[derive(Debug)]
pub(super) struct Expiry {
    sessions: HashMap<i64, Tracked>,
    trusts_clock: bool,
}

impl Expiry {
    /// A broker that has just started trusts the database's clock once, so that it does not wait for sessions that are long dead.
    /// After an outage it does not, which also gives the other brokers time to reconnect.
    pub(super) fn new(is_first_session: bool) -> Self {
        Self { sessions: HashMap::new(), trusts_clock: is_first_session }
    }

    /// `now` is a time after the sightings were read.
    pub(super) fn observe(&mut self, sightings: &[Sighting], now: Instant) {
        let track = |seen: &Sighting| {
            let (earliest, latest) = match self.sessions.get(&seen.id) {
                Some(known) if known.renewals == seen.renewals => (known.earliest, known.latest),
                _ if self.trusts_clock => (now, now + seen.timeout),
                _ => (now + lease(seen.timeout), now + seen.timeout),
            };
            let expires = (now + seen.timeout.saturating_sub(seen.age)).clamp(earliest, latest);
            (seen.id, Tracked { renewals: seen.renewals, earliest, latest, expires })
        };
        self.sessions = sightings.iter().map(track).collect();
        self.trusts_clock = false;
    }

    /// When the next session expires, unless it is renewed.
    pub(super) fn next(&self) -> Option<Instant> {
        self.sessions.values().map(|session| session.expires).min()
    }

    /// The id and the count of renewals of a session that has expired, unless that count has changed since.
    pub(super) fn pop(&mut self, now: Instant) -> Option<(i64, i64)> {
        self.sessions.extract_if(|_, session| session.expires <= now).next().map(|(id, session)| (id, session.renewals))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(12);

    /// The second at which a session expires, after sightings of (second, renewals, age in seconds).
    fn expires(is_first_session: bool, sightings: &[(u64, i64, u64)]) -> u64 {
        let (start, mut expiry) = (Instant::now(), Expiry::new(is_first_session));
        for &(at, renewals, age) in sightings {
            let sighting = Sighting { id: 1, renewals, timeout: TIMEOUT, age: Duration::from_secs(age) };
            expiry.observe(&[sighting], start + Duration::from_secs(at));
        }
        let at = expiry.next().unwrap();
        assert_eq!(expiry.pop(at - Duration::from_millis(1)), None);
        assert_eq!(expiry.pop(at), sightings.last().map(|last| (1, last.1)));
        (at - start).as_secs()
    }

    #[test]
    fn a_session_expires_one_timeout_after_its_last_renewal() {
        assert_eq!(expires(true, &[(0, 5, 0), (4, 6, 2), (6, 6, 4)]), 14);
    }

    #[test]
    fn a_clock_that_jumps_neither_cuts_a_lease_short_nor_delays_a_takeover() {
        assert_eq!(expires(true, &[(0, 5, 0), (2, 6, 1), (4, 6, 3600)]), 2 + lease(TIMEOUT).as_secs());
        assert_eq!(expires(true, &[(0, 5, 0), (2, 6, 1), (4, 6, 0), (10, 6, 0)]), 14);
    }

    #[test]
    fn an_old_session_ends_at_once_after_a_start_but_not_after_an_outage() {
        assert_eq!(expires(true, &[(0, 5, 3600)]), 0);
        assert_eq!(expires(false, &[(0, 5, 3600)]), lease(TIMEOUT).as_secs());
    }
}
