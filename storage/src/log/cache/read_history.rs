//! Tells a repeated read from a first one, so that data that is read only once stays out of the cache.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

const WORDS: usize = 4096;
/// The history is cleared at this many entries, when one first read in 16 would be mistaken for a repeat.
const MAX_ENTRIES: usize = WORDS * 4;

/// A Bloom filter with one hash function.
#[derive(Debug)]
pub(super) struct ReadHistory {
    bits: Vec<u64>,
    entries: usize,
}

impl ReadHistory {
    pub(super) fn new() -> Self {
        Self { bits: vec![0; WORDS], entries: 0 }
    }

    /// Records a read, and returns whether there was a recent one of the same key.
    pub(super) fn is_repeat(&mut self, key: impl Hash) -> bool {
        if self.entries == MAX_ENTRIES {
            self.bits.fill(0);
            self.entries = 0;
        }
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
        let Some(word) = self.bits.get_mut((hash / 64) as usize % WORDS) else { return false };
        let before = std::mem::replace(word, *word | (1 << (hash % 64)));
        self.entries += usize::from(before != *word);
        before == *word
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_are_recognized_and_a_long_scan_has_few() {
        let mut history = ReadHistory::new();
        assert!((0..100_000).filter(|key| history.is_repeat(key)).count() < 5_000);
        assert!((99_000..100_000).all(|key| history.is_repeat(key)));
    }
}
