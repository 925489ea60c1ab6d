//! Decides which brokers get no partitions because they cannot reach the shared store.
//!
//! Nothing changes while no broker reaches the store. The delays cover brokers that notice a common outage, or its end, at different
//! times.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

/// A broker is excluded once it has been cut off for this long while another was not.
const EXCLUDE_AFTER: Duration = Duration::from_secs(8);
/// It gets partitions again once it has reached the store for this long.
const READMIT_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Outages {
    excluded: BTreeSet<String>,
    /// The brokers that are about to be excluded or readmitted, and when.
    changes: BTreeMap<String, Instant>,
}

impl Outages {
    /// `health` says which brokers reach the store, and leaves out those that do not report it. `in_use` are the brokers that the
    /// queues are spread over. Returns the excluded brokers, and when to look again.
    pub(super) fn seen(
        &mut self,
        health: &BTreeMap<&str, bool>,
        in_use: &BTreeSet<String>,
        now: Instant,
    ) -> (BTreeSet<String>, Option<Instant>) {
        self.excluded.retain(|broker| health.contains_key(broker.as_str()));
        let any_reaches = health.values().any(|reaches| *reaches);
        let is_needed = health.keys().all(|broker| self.excluded.contains(*broker));
        let earlier = std::mem::take(&mut self.changes);
        for (&broker, &reaches) in health {
            let delay = match (self.excluded.contains(broker), reaches) {
                (true, true) if is_needed => Duration::ZERO,
                (true, true) => READMIT_AFTER,
                (false, false) if any_reaches => EXCLUDE_AFTER,
                _ => continue,
            };
            let due = earlier.get(broker).map_or(now + delay, |due| (now + delay).min(*due));
            if due > now {
                self.changes.insert(broker.to_owned(), due);
            } else if !self.excluded.remove(broker) {
                self.excluded.insert(broker.to_owned());
            }
        }
        // A newly elected balancer does not know whom its predecessor excluded.
        let unused = health.iter().filter(|(broker, reaches)| !**reaches && !in_use.is_empty() && !in_use.contains(**broker));
        let excluded = self.excluded.iter().cloned().chain(unused.map(|(broker, _)| (*broker).to_owned())).collect();
        (excluded, self.changes.values().min().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step is a time in seconds, the brokers that reach the store, and those that are then excluded.
    fn check(in_use: &str, steps: &[(u64, &str, &str)]) {
        let mut outages = Outages::default();
        let start = Instant::now();
        let in_use = in_use.chars().map(String::from).collect();
        for &(second, reaching, expected) in steps {
            let health = ["a", "b", "c"].map(|broker| (broker, reaching.contains(broker))).into();
            let (excluded, _) = outages.seen(&health, &in_use, start + Duration::from_secs(second));
            assert_eq!(String::from_iter(excluded), expected, "at {second} s");
        }
    }

    #[test]
    fn a_broker_that_is_cut_off_alone_is_excluded_until_it_is_stable() {
        check("abc", &[(0, "bc", ""), (7, "bc", ""), (8, "bc", "a"), (9, "abc", "a"), (15, "bc", "a"), (20, "abc", "a")]);
        check("abc", &[(0, "bc", ""), (8, "bc", "a"), (20, "abc", "a"), (29, "abc", "a"), (30, "abc", "")]);
    }

    #[test]
    fn a_common_outage_changes_nothing() {
        check(
            "abc",
            &[(0, "bc", ""), (3, "c", ""), (5, "", ""), (600, "", ""), (601, "a", ""), (607, "ab", ""), (608, "abc", "")],
        );
        check("abc", &[(0, "bc", ""), (8, "bc", "a"), (9, "", "a"), (600, "", "a")]);
    }

    #[test]
    fn an_excluded_broker_returns_if_it_is_the_only_one_left() {
        check("abc", &[(0, "bc", ""), (8, "bc", "a"), (9, "a", "a"), (17, "a", "abc"), (17, "a", "bc")]);
    }

    #[test]
    fn a_new_balancer_gives_nothing_to_a_broker_that_is_cut_off() {
        check("bc", &[(0, "bc", "a")]);
    }
}
