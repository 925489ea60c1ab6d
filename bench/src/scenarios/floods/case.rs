//! The cases, and the load that they share.

use std::num::NonZeroU16;

use crate::messages::PutShape;

pub(super) const HANDLERS: NonZeroU16 = NonZeroU16::new(16).unwrap();
pub(super) const SHAPE: PutShape = PutShape { messages: 1, value_bytes: 100 };
pub(super) const FLOOD_MESSAGES: u64 = 1_000_000;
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
}

pub(super) const CASES: [Case; 4] = [
    Case { name: "floods, 1 key", flooded_keys: 1, partitions: HANDLERS.get() },
    Case { name: "floods, 10 keys", flooded_keys: 10, partitions: HANDLERS.get() },
    Case { name: "floods, 200 keys", flooded_keys: 200, partitions: HANDLERS.get() },
    Case { name: "floods, one partition, 200 keys", flooded_keys: 200, partitions: 1 },
];

impl Case {
    /// The time per message at which the flooded keys can be handled at [`CONSUMER_RATE`]. A key uses one handler at a time.
    pub(super) fn handler_ns(self) -> u64 {
        u64::from(self.flooded_keys.min(HANDLERS.get())) * SECOND_NS / CONSUMER_RATE
    }
}
