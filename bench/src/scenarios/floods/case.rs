//! The cases, and the load that they share.

use std::num::NonZeroU16;

use crate::messages::PutShape;

pub(super) const HANDLERS: NonZeroU16 = NonZeroU16::new(16).unwrap();
/// Keys are numbered. The quiet keys come first, and the flooded keys follow them.
pub(super) const QUIET_KEYS: u16 = 1000;
/// Rates are in messages per second, for all keys together.
pub(super) const QUIET_RATE: u64 = 200;
const CONSUMER_RATE: u64 = 20_000;
pub(super) const FLOOD_RATE: u64 = 3 * CONSUMER_RATE;
pub(super) const SECOND_NS: u64 = 1_000_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) flooded_keys: u16,
    pub(super) partitions: u16,
    pub(super) value_bytes: usize,
    pub(super) flood_messages: u64,
}

const ONE_KEY: Case =
    Case { name: "floods, 1 key", flooded_keys: 1, partitions: HANDLERS.get(), value_bytes: 100, flood_messages: 1_000_000 };

pub(super) const CASES: [Case; 7] = [
    ONE_KEY,
    Case { name: "floods, 10 keys", flooded_keys: 10, ..ONE_KEY },
    Case { name: "floods, 200 keys", flooded_keys: 200, ..ONE_KEY },
    Case { name: "floods, 5,000 keys", flooded_keys: 5000, ..ONE_KEY },
    Case { name: "floods, one partition, 200 keys", flooded_keys: 200, partitions: 1, ..ONE_KEY },
    Case { name: "floods, one partition, 5,000 keys", flooded_keys: 5000, partitions: 1, ..ONE_KEY },
    // A gigabyte is already far more than the broker caches.
    Case { name: "floods, 4 KiB, 200 keys", flooded_keys: 200, value_bytes: 4096, flood_messages: 250_000, ..ONE_KEY },
];

impl Case {
    pub(super) const fn shape(self) -> PutShape {
        PutShape { messages: 1, value_bytes: self.value_bytes }
    }

    /// The time per message at which the flooded keys can be handled at [`CONSUMER_RATE`]. A key uses one handler at a time.
    pub(super) fn handler_ns(self) -> u64 {
        u64::from(self.flooded_keys.min(HANDLERS.get())) * SECOND_NS / CONSUMER_RATE
    }
}
