//! Tells which keys may have a lane in the record, so that the messages of other keys do not wait for a lookup.
//!
//! It is a Bloom filter, which cannot forget a key. So it is built again from the record when it has become too full.

use crate::lanes::LaneId;

/// With four bits set for each key, this makes about one lookup in 200 unnecessary.
const KEYS_PER_WORD: usize = 4;
/// Each filter has room for this many times the keys that it starts with, so that few are built while the keys grow in number.
const HEADROOM: usize = 4;
const MIN_WORDS: usize = 16;

#[derive(Debug)]
struct Bits {
    words: Box<[u64]>,
    keys: usize,
}

#[derive(Debug, Default)]
pub struct KeyFilter {
    /// Without it, every key has to be looked up.
    current: Option<Bits>,
    /// The filter that is being built, and the next lane to read for it.
    next: Option<(Bits, LaneId)>,
}

impl Bits {
    fn new(words: usize) -> Self {
        Self { words: vec![0; words].into(), keys: 0 }
    }

    /// A lane's name is a hash, so its parts can serve as the word's index and the positions of the bits.
    fn locate(&self, id: LaneId) -> (usize, u64) {
        let index = usize::try_from((id >> u64::BITS) % self.words.len() as u128).unwrap_or(0);
        (index, id.to_le_bytes().iter().take(4).fold(0, |mask, byte| mask | 1 << (byte % 64)))
    }

    fn has(&self, id: LaneId) -> bool {
        let (index, mask) = self.locate(id);
        self.words.get(index).is_none_or(|word| word & mask == mask)
    }

    fn insert(&mut self, id: LaneId) {
        self.keys += usize::from(!self.has(id));
        let (index, mask) = self.locate(id);
        if let Some(word) = self.words.get_mut(index) {
            *word |= mask;
        }
    }
}

impl KeyFilter {
    /// The filter of a record whose lanes are all in memory.
    pub fn empty() -> Self {
        Self { current: Some(Bits::new(MIN_WORDS)), next: None }
    }

    /// Whether the first filter since the record was opened is still being built.
    pub const fn is_loading(&self) -> bool {
        self.current.is_none() && self.next.is_some()
    }

    pub fn may_have(&self, id: LaneId) -> bool {
        self.current.as_ref().is_none_or(|bits| bits.has(id))
    }

    pub fn insert(&mut self, id: LaneId) {
        if let Some(bits) = &mut self.current {
            bits.insert(id);
        }
        if let Some((bits, _)) = &mut self.next {
            bits.insert(id);
        }
    }

    pub fn bytes(&self) -> usize {
        self.current.iter().chain(self.next.iter().map(|(bits, _)| bits)).map(|bits| size_of_val(&*bits.words)).sum()
    }

    /// Starts a new filter if that would be much better for a record with this many lanes.
    pub fn review(&mut self, lanes: usize, max_bytes: usize) {
        let wanted = HEADROOM * lanes / KEYS_PER_WORD;
        let most = max_bytes / size_of::<u64>();
        // A filter is replaced only by one of twice its size, so the last one has to take all the room.
        let words = if 2 * wanted > most { most } else { wanted }.max(MIN_WORDS);
        let is_outdated = |bits: &Bits| {
            bits.keys > KEYS_PER_WORD * bits.words.len() && (words >= 2 * bits.words.len() || bits.keys > 2 * lanes)
        };
        if self.next.is_none() && self.current.as_ref().is_none_or(is_outdated) {
            self.next = Some((Bits::new(words), 0));
        }
    }

    /// Where to continue reading for the new filter.
    pub fn cursor(&self) -> Option<LaneId> {
        self.next.as_ref().map(|(_, cursor)| *cursor)
    }

    /// Adds lanes to the new filter. It is complete unless more follow at `next`.
    pub fn build(&mut self, ids: impl Iterator<Item = LaneId>, next: Option<LaneId>) {
        let Some((mut bits, _)) = self.next.take() else { return };
        for id in ids {
            bits.insert(id);
        }
        match next {
            Some(next) => self.next = Some((bits, next)),
            None => self.current = Some(bits),
        }
    }
}
