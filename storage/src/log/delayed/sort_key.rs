//! A key that is cheap to compare, for the rows that a table keeps in memory.

use bytes::Bytes;

/// The keys of delayed messages nearly always differ within 24 bytes.
const WORDS: usize = 3;

/// Sorts like its bytes. Most comparisons are decided by `start`, and so follow no pointer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SortKey {
    /// The first bytes, padded with zeros.
    start: [u64; WORDS],
    bytes: Bytes,
}

impl SortKey {
    pub(super) fn new(bytes: Bytes) -> Self {
        let mut start = [[0; 8]; WORDS];
        for (to, from) in start.as_flattened_mut().iter_mut().zip(bytes.iter()) {
            *to = *from;
        }
        Self { start: start.map(u64::from_be_bytes), bytes }
    }

    pub(super) const fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_sorts_like_its_bytes() {
        let keys = || (0..27).flat_map(|zeros| [0, 1, 255].map(|last| Bytes::from([vec![0; zeros], vec![last]].concat())));
        for a in keys() {
            for b in keys() {
                assert_eq!(SortKey::new(a.clone()).cmp(&SortKey::new(b.clone())), a.cmp(&b));
            }
        }
    }
}
