//! Remembers which owners are unreachable, so that one put after another does not wait for the same crashed broker.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// An owner that was not tried for this long may have been back meanwhile. It is longer than the pauses of a client that retries.
const FORGET_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Outage {
    began: Instant,
    confirmed: Instant,
}

/// By the owner's address.
#[derive(Debug, Default)]
pub(super) struct Outages(Mutex<BTreeMap<String, Outage>>);

impl Outages {
    /// Records a failure to connect, and returns when the outage began.
    pub(super) fn confirm(&self, address: &str, now: Instant) -> Instant {
        let mut outages = self.0.lock();
        outages.retain(|_, outage| now < outage.confirmed + FORGET_AFTER);
        let outage = outages.entry(address.to_owned()).or_insert(Outage { began: now, confirmed: now });
        outage.confirmed = now;
        outage.began
    }

    pub(super) fn end(&self, address: &str) {
        self.0.lock().remove(address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_lasts_until_the_owner_answers_or_is_no_longer_tried() {
        let outages = Outages::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for (address, now, began) in [("a", 0, 0), ("a", 9, 0), ("b", 9, 9), ("a", 18, 0), ("b", 19, 19)] {
            assert_eq!(outages.confirm(address, at(now)), at(began));
        }
        outages.end("a");
        assert_eq!(outages.confirm("a", at(20)), at(20));
    }
}
