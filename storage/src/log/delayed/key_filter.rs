//! A Bloom filter of the keys in one block, so that the lookup of a new name reads almost no blocks.

use crate::delayed::Change;

/// With the 45 names of a typical block, 512 bits and four probes let about 1% of the other names through.
const WORDS: usize = 8;
const PROBES: usize = 4;

#[derive(Debug)]
pub(super) struct KeyFilter([u64; WORDS]);

impl KeyFilter {
    /// Returns `None` if the block is malformed.
    pub(super) fn of_block(mut changes: &[u8]) -> Option<Self> {
        let mut words = [0; WORDS];
        while !changes.is_empty() {
            let (key, len) = Change::peek(changes)?;
            changes = changes.get(len..)?;
            for (word, mask) in probes(key) {
                *words.get_mut(word)? |= mask;
            }
        }
        Some(Self(words))
    }

    pub(super) fn may_contain(&self, key: &[u8]) -> bool {
        probes(key).all(|(word, mask)| self.0.get(word).is_some_and(|bits| bits & mask != 0))
    }
}

/// The keys that are looked up end in a hash, so their last bytes choose the bits. Other keys only make the filter less selective.
fn probes(key: &[u8]) -> impl Iterator<Item = (usize, u64)> {
    key.rchunks_exact(2)
        .take(PROBES)
        .filter_map(<[u8]>::first_chunk)
        .map(|[word, bit]| (usize::from(*word) % WORDS, 1 << (bit % 64)))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn it_has_every_key_of_its_block_and_few_others() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut key = || Bytes::from(rng.u128(..).to_be_bytes().to_vec());
        let keys: Vec<_> = (0..45).map(|_| key()).chain([Bytes::from("a")]).collect();
        let mut block = Vec::new();
        keys.iter().for_each(|key| Change::delete(key.clone(), 0).encode(&mut block));
        let filter = KeyFilter::of_block(&block).unwrap();
        assert!(keys.iter().all(|key| filter.may_contain(key)));
        assert!((0..10_000).filter(|_| filter.may_contain(&key())).count() < 200);
    }
}
