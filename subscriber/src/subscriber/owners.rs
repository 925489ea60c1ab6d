//! Decides which brokers an attached consumer connects to. It does no I/O and reads no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hqueue_protocol::backoff::Backoff;
use tokio::time::Instant;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
/// An owner waits only briefly to hear of running and finished jobs.
const BACKOFF_WITH_JOBS: Backoff = Backoff::new(BACKOFF.min, Duration::from_millis(250));

/// Everything is keyed by the address that is dialed.
#[derive(Debug, Default)]
pub(super) struct Owners {
    /// The owners that each stream reports. `None` while it is being opened.
    streams: BTreeMap<String, Option<Vec<String>>>,
    /// The advertised address of the broker that answered last at each address. The two differ behind NAT or a load balancer.
    brokers: BTreeMap<String, String>,
    /// How often in a row an address has failed, and when it did last.
    failures: BTreeMap<String, (u32, Instant)>,
    /// The last report, for when no stream is left.
    last_known: Vec<String>,
    /// The address that is being tried because no stream is open.
    seeking: Option<String>,
    /// Whether there are running or finished jobs to report to the next stream.
    pub(super) has_jobs: bool,
}

impl Owners {
    /// Returns the addresses to dial now, and when to ask again if nothing else happens.
    pub(super) fn next(&mut self, configured: &[String], now: Instant) -> (Vec<String>, Option<Instant>) {
        let is_seeking = self.streams.values().all(Option::is_none);
        let mut wanted: Vec<String> = if is_seeking {
            let known = configured.iter().cloned().chain(self.last_known.iter().map(|owner| self.address_of(owner)));
            let unused = known.filter(|address| self.seeking.is_none() && !self.streams.contains_key(address));
            unused.min_by_key(|address| self.failures.get(address).map(|(_, at)| *at)).into_iter().collect()
        } else {
            let reported: BTreeSet<&String> = self.streams.values().flatten().flatten().collect();
            reported
                .into_iter()
                .map(|owner| self.address_of(owner))
                .filter(|address| !self.streams.contains_key(address))
                .collect()
        };
        let backoff = if self.has_jobs { BACKOFF_WITH_JOBS } else { BACKOFF };
        let retry_at =
            |address: &String| self.failures.get(address).map(|(count, at)| *at + backoff.delay(*count)).filter(|at| *at > now);
        let again = wanted.iter().filter_map(retry_at).min();
        wanted.retain(|address| retry_at(address).is_none());
        self.streams.extend(wanted.iter().map(|address| (address.clone(), None)));
        self.seeking = self.seeking.take().or_else(|| wanted.first().filter(|_| is_seeking).cloned());
        (wanted, again)
    }

    /// Returns true if the address had failed before.
    pub(super) fn opened(&mut self, address: &str, broker: String, owners: Vec<String>) -> bool {
        self.seeking.take_if(|seeking| seeking == address);
        self.brokers.retain(|_, other| *other != broker);
        self.brokers.insert(address.to_owned(), broker);
        self.report(address, owners);
        self.failures.remove(address).is_some()
    }

    pub(super) fn report(&mut self, address: &str, owners: Vec<String>) {
        self.last_known.clone_from(&owners);
        self.streams.insert(address.to_owned(), Some(owners));
    }

    /// A stream has ended, or could not be opened.
    pub(super) fn ended(&mut self, address: &str, now: Instant) {
        self.seeking.take_if(|seeking| seeking == address);
        self.streams.remove(address);
        let count = self.failures.get(address).map_or(0, |(count, _)| *count);
        // Brokers come and go, and one that has not failed for this long is no longer being tried.
        self.failures.retain(|_, (_, at)| now - *at < BACKOFF.max * 600);
        self.failures.insert(address.to_owned(), (count.saturating_add(1), now));
    }

    /// Delays the next attempt at an address that has just ended.
    pub(super) fn postpone(&mut self, address: &str, delay: Duration) {
        if let Some((_, at)) = self.failures.get_mut(address) {
            *at += delay;
        }
    }

    /// Whether a stream is open, and there is one to every owner that is reported.
    pub(super) fn is_complete(&self) -> bool {
        let is_open = |owner: &String| matches!(self.streams.get(&self.address_of(owner)), Some(Some(_)));
        self.streams.values().any(Option::is_some) && self.streams.values().flatten().flatten().all(is_open)
    }

    /// Whether every configured address but this one has failed.
    pub(super) fn is_last_resort(&self, address: &str, configured: &[String]) -> bool {
        configured.iter().all(|other| other == address || self.failures.contains_key(other))
    }

    fn address_of(&self, owner: &str) -> String {
        self.brokers.iter().find(|(_, broker)| *broker == owner).map_or(owner, |(address, _)| address).to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(addresses: &str) -> Vec<String> {
        addresses.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn it_attaches_to_each_owner_once_whatever_name_reached_it() {
        let (mut owners, configured, now) = (Owners::default(), list("nat"), Instant::now());
        assert_eq!(owners.next(&configured, now).0, ["nat"]);
        assert_eq!(owners.next(&configured, now), (vec![], None));
        owners.opened("nat", "a".into(), list("a b"));
        assert_eq!(owners.next(&configured, now).0, ["b"]);
        assert!(!owners.is_complete());
        owners.opened("b", "b".into(), list("a b"));
        assert!(owners.is_complete());
        owners.ended("nat", now);
        assert_eq!(owners.next(&configured, now), (vec![], Some(now + BACKOFF.min)));
        assert_eq!(owners.next(&configured, now + BACKOFF.min).0, ["nat"]);
        // A load balancer picks the other broker, which replaces its stream.
        owners.opened("nat", "b".into(), list("a b"));
        owners.ended("b", now);
        assert_eq!(owners.next(&configured, now + BACKOFF.max).0, ["a"]);
    }

    #[test]
    fn without_a_stream_it_tries_the_configured_brokers_and_the_last_owners_in_turn() {
        let (mut owners, configured, mut now) = (Owners::default(), list("a b"), Instant::now());
        owners.next(&configured, now);
        owners.opened("a", "a".into(), list("c"));
        owners.ended("a", now);
        for expected in ["b", "c", "a", "b"] {
            now += BACKOFF.max;
            assert_eq!(owners.next(&configured, now).0, [expected]);
            owners.ended(expected, now);
        }
    }
}
