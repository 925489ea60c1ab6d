//! What the receiver has seen, and the delays that follow from it.

use std::collections::HashMap;

use super::fleet::Behaviour;
use crate::driver::Latencies;
use crate::messages::Stamp;

#[derive(Default)]
pub(super) struct Tally {
    /// The time at which each healthy message first arrived, by its number.
    arrived_ns: HashMap<u64, u64>,
    pub(super) repeated: u32,
    /// The earliest first arrival of a message that came again.
    pub(super) oldest_repeated_ns: Option<u64>,
    pub(super) hung_requests: u32,
    pub(super) connections: u32,
    pub(super) fault: Option<String>,
}

impl Tally {
    pub(super) fn arrive(&mut self, number: u64, now_ns: u64) {
        if let Some(&first_ns) = self.arrived_ns.get(&number) {
            self.repeated += 1;
            self.oldest_repeated_ns = Some(self.oldest_repeated_ns.unwrap_or(first_ns).min(first_ns));
        }
        self.arrived_ns.entry(number).or_insert(now_ns);
    }

    /// How many healthy messages have arrived.
    pub(super) fn arrived(&self) -> usize {
        self.arrived_ns.len()
    }

    /// The delays of the healthy messages. One that has not arrived counts with its age at `now_ns`.
    pub(super) fn delays(&self, stamps: &[Stamp], now_ns: u64) -> Latencies {
        let mut delays = Latencies::default();
        for stamp in healthy(stamps) {
            delays.note(self.arrival_ns(stamp, now_ns).saturating_sub(stamp.sent_ns));
        }
        delays
    }

    /// When the last of the healthy messages arrived, or `now_ns` if one has not.
    pub(super) fn last_arrival_ns(&self, stamps: &[Stamp], now_ns: u64) -> u64 {
        healthy(stamps).map(|stamp| self.arrival_ns(stamp, now_ns)).max().unwrap_or(now_ns)
    }

    fn arrival_ns(&self, stamp: &Stamp, now_ns: u64) -> u64 {
        self.arrived_ns.get(&stamp.number).copied().unwrap_or(now_ns)
    }
}

pub(super) fn healthy(stamps: &[Stamp]) -> impl Iterator<Item = &Stamp> {
    stamps.iter().filter(|stamp| Behaviour::of(stamp.producer) == Behaviour::Healthy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_message_counts_with_its_age_unless_its_endpoint_is_dead() {
        let stamps =
            [0, 1, 10, 99].map(|endpoint| Stamp { producer: endpoint, partition: 0, number: endpoint.into(), sent_ns: 0 });
        let mut tally = Tally::default();
        tally.arrive(0, 1000);
        assert_eq!(tally.delays(&stamps, 9000).percentile_us(100.0), Some(9.0));
        assert_eq!(tally.last_arrival_ns(&stamps, 9000), 9000);

        tally.arrive(1, 2000);
        tally.arrive(1, 3000);
        assert_eq!(tally.delays(&stamps, 9000).percentile_us(100.0), Some(2.0));
        assert_eq!(tally.last_arrival_ns(&stamps, 9000), 2000);
        assert_eq!(tally.repeated, 1);
        assert_eq!(tally.oldest_repeated_ns, Some(2000));
    }
}
