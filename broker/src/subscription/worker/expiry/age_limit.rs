//! The rule of `--give-up-after`: which messages are too old, and when the next one will be.

use std::time::Duration;

use hqueue_metadata::{GiveUpAfter, Replayed};
use hqueue_storage::expiry::GuardedTime;

/// The least time for storing a message's dead letter before the TTL ends. HBase deletes held messages too, if the TTL was chosen.
const MIN_MARGIN_MS: i64 = 2000;
/// The two readings of a clock that is not in doubt differ by less than this.
const MAX_DOUBT_MS: i64 = 1000;

#[derive(Clone, Copy, Debug)]
pub(super) struct AgeLimit {
    /// The option's duration, or `ttl_age_ms` if that is shorter.
    age_ms: i64,
    /// Shortly before the end of the TTL.
    ttl_age_ms: i64,
    /// The age of a replayed message counts from the seek.
    replayed: Option<Replayed>,
    /// No message's age counts from an earlier time.
    not_before_ms: i64,
}

pub const fn is_doubted(now: &GuardedTime) -> bool {
    now.latest_ms.saturating_sub(now.earliest_ms) > MAX_DOUBT_MS
}

impl AgeLimit {
    /// `created` is when the subscriber was added.
    pub fn new(option: GiveUpAfter, ttl_ms: i64, replayed: Option<Replayed>, created: Option<i64>) -> Option<Self> {
        let (age_ms, not_before_ms) = match option {
            // The jobs that have waited for the first worker get their chance to run.
            GiveUpAfter::Ttl => (i64::MAX, created.unwrap_or(i64::MIN)),
            GiveUpAfter::Age(age) => (i64::try_from(age.as_millis()).unwrap_or(i64::MAX), i64::MIN),
            _ => return None,
        };
        // With the shortest TTLs, the usual margin would leave no time for a delivery.
        let margin_ms = if ttl_ms > MIN_MARGIN_MS { MIN_MARGIN_MS.max(ttl_ms / 10) } else { ttl_ms / 2 };
        let ttl_age_ms = ttl_ms - margin_ms;
        Some(Self { age_ms: age_ms.min(ttl_age_ms), ttl_age_ms, replayed, not_before_ms })
    }

    /// Messages with a lower timestamp are given up.
    pub(super) fn cutoff_ms(self, now: &GuardedTime) -> i64 {
        self.older_than(self.age_ms, now)
    }

    /// Messages with a lower timestamp no longer wait for a running job either.
    pub(super) fn expiring_ms(self, now: &GuardedTime) -> i64 {
        self.older_than(self.ttl_age_ms, now)
    }

    /// How long it takes until a message with this timestamp is too old.
    pub fn time_left(self, timestamp: i64, now: &GuardedTime) -> Duration {
        let replayed = self.replayed.filter(|replayed| replayed.from <= timestamp);
        let since = replayed.map_or(timestamp, |replayed| replayed.at.max(timestamp)).max(self.not_before_ms);
        let left_ms = since.saturating_sub(now.cutoff_ms(self.age_ms));
        Duration::from_millis(left_ms.saturating_add(1).max(0).unsigned_abs())
    }

    fn older_than(self, age_ms: i64, now: &GuardedTime) -> i64 {
        let cutoff_ms = now.cutoff_ms(age_ms).max(0);
        // A broker may start with a wrong clock, and its workers need time for what has piled up while it was down.
        if is_doubted(now) || !now.may_delete(age_ms) || self.not_before_ms >= cutoff_ms {
            return 0;
        }
        let recent_replay = self.replayed.filter(|replayed| replayed.at >= cutoff_ms);
        recent_replay.map_or(cutoff_ms, |replayed| cutoff_ms.min(replayed.from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: GuardedTime = GuardedTime::exact(1_000_000);

    fn age_at_cutoff(option: GiveUpAfter, ttl_ms: i64, replayed: Option<Replayed>) -> i64 {
        let limit = AgeLimit::new(option, ttl_ms, replayed, None).unwrap();
        let cutoff_ms = limit.cutoff_ms(&NOW);
        assert!(limit.time_left(cutoff_ms - 1, &NOW).is_zero() && !limit.time_left(cutoff_ms, &NOW).is_zero());
        NOW.latest_ms - cutoff_ms
    }

    #[test]
    fn messages_are_given_up_before_they_expire() {
        for option in [GiveUpAfter::Ttl, GiveUpAfter::Age(Duration::from_secs(95))] {
            assert_eq!([100_000, 5000, 1000].map(|ttl_ms| age_at_cutoff(option, ttl_ms, None)), [90_000, 3000, 500]);
        }
    }

    #[test]
    fn the_age_of_a_replayed_message_counts_from_the_seek() {
        let age = |from, at| age_at_cutoff(GiveUpAfter::Age(Duration::from_secs(10)), 100_000, Some(Replayed::new(from, at)));
        assert_eq!([age(950_000, 995_000), age(950_000, 985_000), age(1, 995_000)], [50_000, 10_000, 999_999]);
    }

    #[test]
    fn the_ttl_counts_from_the_creation_of_the_subscriber() {
        let cutoff = |created| AgeLimit::new(GiveUpAfter::Ttl, 100_000, None, Some(created)).unwrap().cutoff_ms(&NOW);
        assert_eq!([cutoff(910_000), cutoff(909_999)], [0, 910_000]);
    }

    #[test]
    fn nothing_is_given_up_while_the_clock_is_doubted() {
        let mut now = NOW;
        now.latest_ms += 3_600_000;
        assert_eq!(AgeLimit::new(GiveUpAfter::Ttl, 5000, None, None).unwrap().cutoff_ms(&now), 0);
    }
}
