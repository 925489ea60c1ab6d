//! The rule of `--give-up-after`: which messages are too old, and when the next one will be.

use std::time::Duration;

use hqueue_metadata::{GiveUpAfter, Replayed};
use hqueue_storage::expiry::GuardedTime;

/// The least time for storing a message's dead letter before it expires.
const MIN_MARGIN_MS: i64 = 2000;
/// The two readings of a clock that is not in doubt differ by less than this.
const MAX_DOUBT_MS: i64 = 1000;

#[derive(Clone, Copy, Debug)]
pub(super) struct AgeLimit {
    /// The age by its id at which any message is given up, shortly before it expires.
    before_expiry_ms: i64,
    /// The option's duration, if that is shorter. For a replayed message, it counts from the seek.
    age_ms: Option<i64>,
    replayed: Option<Replayed>,
}

pub const fn is_doubted(now: &GuardedTime) -> bool {
    now.latest_ms.saturating_sub(now.earliest_ms) > MAX_DOUBT_MS
}

impl AgeLimit {
    pub fn new(option: GiveUpAfter, ttl_ms: i64, replayed: Option<Replayed>) -> Option<Self> {
        let age_ms = match option {
            GiveUpAfter::Ttl => None,
            GiveUpAfter::Age(age) => i64::try_from(age.as_millis()).ok(),
            _ => return None,
        };
        // With the shortest TTLs, the usual margin would leave no time for a delivery.
        let margin_ms = if ttl_ms > MIN_MARGIN_MS { MIN_MARGIN_MS.max(ttl_ms / 10) } else { ttl_ms / 2 };
        let before_expiry_ms = ttl_ms - margin_ms;
        Some(Self { before_expiry_ms, age_ms: age_ms.filter(|age_ms| *age_ms < before_expiry_ms), replayed })
    }

    /// Messages with a lower timestamp are given up.
    pub(super) fn cutoff_ms(self, now: &GuardedTime) -> i64 {
        if is_doubted(now) {
            return 0;
        }
        // A broker may start with a wrong clock. Only the messages that are about to expire cannot wait for that to be corrected.
        let by_age = self.age_ms.filter(|age_ms| now.may_delete(*age_ms)).map_or(0, |age_ms| now.cutoff_ms(age_ms));
        let by_age = self.recent_replay(now).map_or(by_age, |replayed| by_age.min(replayed.from));
        by_age.max(self.expiring_ms(now))
    }

    /// Messages with a lower timestamp are about to expire.
    pub(super) fn expiring_ms(self, now: &GuardedTime) -> i64 {
        now.cutoff_ms(self.before_expiry_ms).max(0)
    }

    /// How long it takes until a message with this timestamp is too old.
    pub fn time_left(self, timestamp: i64, now: &GuardedTime) -> Duration {
        let replayed = self.replayed.filter(|replayed| replayed.from <= timestamp);
        let since = replayed.map_or(timestamp, |replayed| replayed.at.max(timestamp));
        let by_age = self.age_ms.map_or(i64::MAX, |age_ms| since.saturating_sub(now.cutoff_ms(age_ms)));
        let left_ms = by_age.min(timestamp.saturating_sub(now.cutoff_ms(self.before_expiry_ms)));
        Duration::from_millis(left_ms.saturating_add(1).max(0).unsigned_abs())
    }

    fn recent_replay(self, now: &GuardedTime) -> Option<Replayed> {
        let cutoff_ms = now.cutoff_ms(self.age_ms?);
        self.replayed.filter(|replayed| replayed.at >= cutoff_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: GuardedTime = GuardedTime::exact(1_000_000);

    fn age_at_cutoff(option: GiveUpAfter, ttl_ms: i64, replayed: Option<Replayed>) -> i64 {
        let limit = AgeLimit::new(option, ttl_ms, replayed).unwrap();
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
        assert_eq!([age(950_000, 995_000), age(950_000, 985_000), age(0, 995_000)], [50_000, 10_000, 90_000]);
    }

    #[test]
    fn nothing_is_given_up_while_the_clock_is_doubted() {
        let mut now = NOW;
        now.latest_ms += 3_600_000;
        assert_eq!(AgeLimit::new(GiveUpAfter::Ttl, 5000, None).unwrap().cutoff_ms(&now), 0);
    }
}
