//! The queues and keys that a load puts to.

use std::ops::Range;

use bytes::Bytes;
use hqueue::partition_of_key;

/// Queues for keyed messages, with one key per partition so that every side spreads them evenly.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    /// Each load on a server has its own queues.
    pub(crate) queues: Range<u16>,
    keys: Vec<Bytes>,
}

impl Keys {
    /// Queues whose messages name their partition instead of having a key.
    pub(crate) const fn none(queues: Range<u16>) -> Self {
        Self { queues, keys: Vec::new() }
    }

    pub(crate) fn new(queues: Range<u16>, partitions: u16) -> Self {
        let key = |partition: u16| {
            let mut candidates = (0..u32::MAX).map(|number| format!("key-{number}"));
            candidates.find(|key| partition_of_key(key.as_bytes(), partitions).cast_unsigned() == partition).map(Bytes::from)
        };
        Self { queues, keys: (0..partitions).filter_map(key).collect() }
    }

    /// The key that HQueue maps to `partition`.
    pub(crate) fn of(&self, partition: u16) -> Option<&Bytes> {
        self.keys.get(usize::from(partition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_partition_has_its_key() {
        for partitions in [1, 32, 256] {
            let keys = Keys::new(0..1, partitions);
            for partition in 0..partitions {
                assert_eq!(partition_of_key(keys.of(partition).unwrap(), partitions).cast_unsigned(), partition);
            }
        }
    }
}
