//! Tells which keys may have a lane in the record, so that the messages of other keys do not wait for a lookup.
//!
//! It is a Bloom filter, which cannot forget a key. So it is built again from the record when it has become too full.

use crate::lanes::LaneId;

/// With four bits in each of two words for a key, about one other key in 50,000 is then mistaken for a stored one.
const KEYS_PER_WORD: usize = 2;
/// With more, that happens to over one key in 5,000.
const MAX_PRECISE_KEYS_PER_WORD: usize = 3;
/// Each filter has room for this many times the keys that it starts with, so that few are built while the keys grow in number.
const HEADROOM: usize = 4;
const MIN_WORDS: usize = 16;

#[derive(Debug)]
struct Bits {
    words: Box<[u64]>,
    keys: usize,
    /// One of its keys has finished a message, and so may no longer be waiting.
    has_progress: bool,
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
        Self { words: vec![0; words].into(), keys: 0, has_progress: false }
    }

    /// A lane's name is a hash, so each half of it can supply the index of a word and the positions of four bits.
    fn locate(&self, id: LaneId) -> [(usize, u64); 2] {
        [id as u64, (id >> u64::BITS) as u64].map(|half| {
            let index = (half >> u32::BITS) as usize % self.words.len();
            (index, half.to_le_bytes().iter().take(4).fold(0, |mask, byte| mask | 1 << (byte % 64)))
        })
    }

    fn has(&self, id: LaneId) -> bool {
        self.locate(id).into_iter().all(|(index, mask)| self.words.get(index).is_none_or(|word| word & mask == mask))
    }

    fn insert(&mut self, id: LaneId) {
        self.keys += usize::from(!self.has(id));
        for (index, mask) in self.locate(id) {
            if let Some(word) = self.words.get_mut(index) {
                *word |= mask;
            }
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

    /// Notes that a stored lane has finished a message.
    pub fn note_progress(&mut self, id: LaneId) {
        for bits in self.current.iter_mut().chain(self.next.as_mut().map(|(bits, _)| bits)) {
            bits.has_progress |= bits.has(id);
        }
    }

    /// Whether a key that it may have is all but certain to be still waiting for its first message to finish.
    pub fn has_only_waiting(&self) -> bool {
        self.current.as_ref().is_some_and(|bits| !bits.has_progress && bits.keys <= MAX_PRECISE_KEYS_PER_WORD * bits.words.len())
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
