//! What the receiver has seen, and the delays that follow from it.

use std::collections::HashMap;

use super::{LATE, hangs};
use crate::driver::Latencies;
use crate::messages::Stamp;

#[derive(Default)]
pub(super) struct Tally {
    /// The time at which each healthy message first arrived, by its number.
    pub(super) arrived_ns: HashMap<u64, u64>,
    pub(super) hung_requests: u32,
    pub(super) peak_connections: usize,
    pub(super) fault: Option<String>,
}

/// The healthy messages of one phase.
#[derive(Default)]
pub(super) struct Delays {
    pub(super) all: Latencies,
    pub(super) late: u32,
    pub(super) missing: u32,
}

impl Tally {
    /// A message that has not arrived is late, and counts with its age at `now_ns`.
    pub(super) fn delays(&self, stamps: &[Stamp], now_ns: u64) -> Delays {
        let mut delays = Delays::default();
        for stamp in stamps.iter().filter(|stamp| !hangs(stamp.number)) {
            let arrived_ns = self.arrived_ns.get(&stamp.number).copied();
            let delay_ns = arrived_ns.unwrap_or(now_ns).saturating_sub(stamp.sent_ns);
            delays.all.note(delay_ns);
            delays.late += u32::from(arrived_ns.is_none() || u128::from(delay_ns) > LATE.as_nanos());
            delays.missing += u32::from(arrived_ns.is_none());
        }
        delays
    }
}

#[cfg(test)]
mod tests {
    use super::super::{CUSTOMERS, HANGING};
    use super::*;

    const SECOND_NS: u64 = 1_000_000_000;

    #[test]
    fn missing_messages_are_late_and_those_of_hanging_customers_are_left_out() {
        let stamps: Vec<_> = (0..CUSTOMERS).map(|number| Stamp { producer: 0, partition: 0, number, sent_ns: 0 }).collect();
        let tally = Tally { arrived_ns: [(0, 1000), (1, 2 * SECOND_NS)].into(), ..Tally::default() };
        let mut delays = tally.delays(&stamps, 9 * SECOND_NS);
        let healthy = (CUSTOMERS - HANGING) as u32;
        assert_eq!((delays.all.len(), delays.late, delays.missing), (healthy as usize, healthy - 1, healthy - 2));
        assert_eq!(delays.all.percentile_us(99.0), Some(9e6));
    }
}
