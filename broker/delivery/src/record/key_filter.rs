//! Tells which keys may have a lane in the record, so that the messages of other keys do not wait for a lookup.
//!
//! It is a Bloom filter, which cannot forget a key. So it is built again from the record when it has become too full.

use crate::lanes::{Bloom, LaneId};

/// With four bits in each of two words for a key, about one other key in 50,000 is then mistaken for a stored one.
const KEYS_PER_WORD: usize = 2;
/// With more, that happens to over one key in 5,000.
const MAX_PRECISE_KEYS_PER_WORD: usize = 3;
/// Each filter has room for this many times the keys that it starts with, so that few are built while the keys grow in number.
const HEADROOM: usize = 4;
const MIN_WORDS: usize = 16;

#[derive(Debug)]
struct Bits {
    bloom: Bloom,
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
        Self { bloom: Bloom::new(words), keys: 0, has_progress: false }
    }

    fn insert(&mut self, id: LaneId) {
        self.keys += usize::from(self.bloom.insert(id));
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
        self.current.as_ref().is_none_or(|bits| bits.bloom.has(id))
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
            bits.has_progress |= bits.bloom.has(id);
        }
    }

    /// Whether a key that it may have is all but certain to be still waiting for its first message to finish.
    pub fn has_only_waiting(&self) -> bool {
        self.current
            .as_ref()
            .is_some_and(|bits| !bits.has_progress && bits.keys <= MAX_PRECISE_KEYS_PER_WORD * bits.bloom.words())
    }

    pub fn bytes(&self) -> usize {
        self.current.iter().chain(self.next.iter().map(|(bits, _)| bits)).map(|bits| bits.bloom.bytes()).sum()
    }

    /// Starts a new filter if that would be much better for a record with this many lanes.
    pub fn review(&mut self, lanes: usize, max_bytes: usize) {
        let wanted = HEADROOM * lanes / KEYS_PER_WORD;
        let most = max_bytes / size_of::<u64>();
        // A filter is replaced only by one of twice its size, so the last one has to take all the room.
        let words = if 2 * wanted > most { most } else { wanted }.max(MIN_WORDS);
        let is_outdated = |bits: &Bits| {
            bits.keys > KEYS_PER_WORD * bits.bloom.words() && (words >= 2 * bits.bloom.words() || bits.keys > 2 * lanes)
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
