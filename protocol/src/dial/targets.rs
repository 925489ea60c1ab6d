//! Chooses among the addresses of one name. No I/O.

use std::collections::HashMap;
use std::net::SocketAddr;

use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Targets {
    /// The current addresses, least recently chosen first.
    listed: Vec<SocketAddr>,
    /// A dual-stack name lists each host twice, so the other IP version is only a fallback.
    prefers_ipv6: bool,
    /// Open and opening connections, including those to addresses that are no longer listed.
    connections: HashMap<SocketAddr, usize>,
    avoid_until: HashMap<SocketAddr, Instant>,
}

impl Targets {
    pub(super) fn update(&mut self, mut resolved: Vec<SocketAddr>) {
        self.prefers_ipv6 = resolved.first().is_some_and(SocketAddr::is_ipv6);
        self.listed.retain(|address| resolved.contains(address));
        self.avoid_until.retain(|address, _| resolved.contains(address));
        // Otherwise every process would start with the same address.
        fastrand::shuffle(&mut resolved);
        for address in resolved {
            if !self.is_listed(address) {
                self.listed.insert(0, address);
            }
        }
    }

    pub(super) fn is_listed(&self, address: SocketAddr) -> bool {
        self.listed.contains(&address)
    }

    /// The number of addresses of the preferred IP version.
    pub(super) fn hosts(&self) -> usize {
        self.listed.iter().filter(|address| address.is_ipv6() == self.prefers_ipv6).count()
    }

    /// Picks the best address that was not tried yet, and counts a connection to it.
    pub(super) fn acquire(&mut self, tried: &[SocketAddr], now: Instant) -> Option<SocketAddr> {
        let rank =
            |&address: &SocketAddr| (self.avoids(address, now), address.is_ipv6() != self.prefers_ipv6, self.load(address));
        let best = self.listed.iter().copied().filter(|address| !tried.contains(address)).min_by_key(rank)?;
        self.listed.retain(|address| *address != best);
        self.listed.push(best);
        *self.connections.entry(best).or_default() += 1;
        Some(best)
    }

    pub(super) fn release(&mut self, address: SocketAddr) {
        match self.load(address) {
            0 | 1 => self.connections.remove(&address),
            load => self.connections.insert(address, load - 1),
        };
    }

    pub(super) fn avoid(&mut self, address: SocketAddr, until: Instant) {
        self.avoid_until.insert(address, until);
    }

    /// Whether a connection to `from` should move: to even out the load, or to give an address without any connection its turn.
    pub(super) fn should_move(&self, from: SocketAddr, now: Instant) -> bool {
        let mut healthy = self.listed.iter().filter(|to| to.is_ipv6() == from.is_ipv6() && !self.avoids(**to, now));
        healthy.any(|&to| self.load(to) == 0 || self.load(to) + 1 < self.load(from))
    }

    fn load(&self, address: SocketAddr) -> usize {
        self.connections.get(&address).copied().unwrap_or(0)
    }

    fn avoids(&self, address: SocketAddr, now: Instant) -> bool {
        self.avoid_until.get(&address).is_some_and(|until| *until > now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_other_ip_version_is_only_a_fallback() {
        let [v6, v4] = ["[::1]:1", "127.0.0.1:1"].map(|text| text.parse().unwrap());
        let (mut targets, now) = (Targets::default(), Instant::now());
        targets.update(vec![v6, v4]);
        assert_eq!([targets.acquire(&[], now), targets.acquire(&[], now)], [Some(v6); 2]);
        assert!(!targets.should_move(v6, now));
        assert_eq!(targets.hosts(), 1);
        assert_eq!(targets.acquire(&[v6], now), Some(v4));
        assert_eq!(targets.acquire(&[v6, v4], now), None);
    }

    #[test]
    fn a_failed_address_is_avoided_until_its_backoff_ends() {
        let [good, bad] = ["127.0.0.1:1", "127.0.0.2:1"].map(|text| text.parse().unwrap());
        let (mut targets, now) = (Targets::default(), Instant::now());
        let later = now + Duration::from_secs(1);
        targets.update(vec![good, bad]);
        targets.avoid(bad, later);
        assert_eq!([targets.acquire(&[], now), targets.acquire(&[], now)], [Some(good); 2]);
        assert!(!targets.should_move(good, now));
        assert!(targets.should_move(good, later));
        assert_eq!(targets.acquire(&[], later), Some(bad));
        assert!(!targets.should_move(good, later), "two to one is as even as three can be");
    }
}
