//! The keys of `spread`.

use std::ops::Range;

use bytes::Bytes;
use hqueue::partition_of_key;

/// Queues for keyed messages, with one key per partition so that every side spreads them evenly.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    /// The numbers depend on the shape, so one broker can hold the queues of every load.
    pub(crate) queues: Range<u16>,
    keys: Vec<Bytes>,
}

impl Keys {
    pub(crate) fn new(queues: u16, partitions: u16) -> Self {
        let key = |partition: u16| {
            let mut candidates = (0..u32::MAX).map(|number| format!("key-{number}"));
            candidates.find(|key| partition_of_key(key.as_bytes(), partitions).cast_unsigned() == partition).map(Bytes::from)
        };
        let first = if queues > 1 { 1000 } else { partitions };
        Self { queues: first..first + queues, keys: (0..partitions).filter_map(key).collect() }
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
            let keys = Keys::new(1, partitions);
            for partition in 0..partitions {
                assert_eq!(partition_of_key(keys.of(partition).unwrap(), partitions).cast_unsigned(), partition);
            }
        }
    }
}
