//! A Bloom filter of the names of lanes.

use super::naming::LaneId;

/// It may have names that were never inserted, and cannot forget any.
#[derive(Debug)]
pub struct Bloom(Box<[u64]>);

impl Bloom {
    pub fn new(words: usize) -> Self {
        Self(vec![0; words.max(1)].into())
    }

    pub fn words(&self) -> usize {
        self.0.len()
    }

    pub fn bytes(&self) -> usize {
        size_of_val(&*self.0)
    }

    pub fn has(&self, id: LaneId) -> bool {
        self.locate(id).into_iter().all(|(index, mask)| self.0.get(index).is_none_or(|word| word & mask == mask))
    }

    /// Returns whether the name is new.
    pub fn insert(&mut self, id: LaneId) -> bool {
        let mut is_new = false;
        for (index, mask) in self.locate(id) {
            if let Some(word) = self.0.get_mut(index) {
                is_new |= *word & mask != mask;
                *word |= mask;
            }
        }
        is_new
    }

    /// A lane's name is a hash, so each half of it can supply the index of a word and the positions of four bits.
    fn locate(&self, id: LaneId) -> [(usize, u64); 2] {
        [id as u64, (id >> u64::BITS) as u64].map(|half| {
            let index = (half >> u32::BITS) as usize % self.0.len();
            (index, half.to_le_bytes().iter().take(4).fold(0, |mask, byte| mask | 1 << (byte % 64)))
        })
    }
}
