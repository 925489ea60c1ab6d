//! Finds out whether a schedule has a later occurrence, for tasks that skip missed ones.
//!
//! That occurrence may be unread, or in another lane, so the log is searched for it. One search notes every schedule that it passes,
//! and the next continues from there. A backlog is thus read only once more, however many occurrences it has.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use hqueue_protocol::stored::{DUE_HEADER, NAME_HEADER, StoredMessage, StoredSlice};
use siphasher::sip::SipHasher13;

use crate::chunk::Chunk;
use crate::ids::{Ordinal, ordinal};
use crate::lanes::key_of;

/// The memory of a schedule's entry, with the spare capacity of the tree.
const ENTRY_BYTES: usize = 32;

/// A hash of a schedule's topic, key and name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Schedule(u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Successor {
    Found,
    None,
    /// The log has to be searched from this id on.
    Unknown(Ordinal),
}

#[derive(Debug, Default)]
pub struct Occurrences {
    /// The newest occurrence of each schedule among the messages that were searched.
    newest: BTreeMap<Schedule, Ordinal>,
    /// The id at which the search continues.
    next: Ordinal,
    /// The occurrence that the search is for.
    subject: Ordinal,
    /// The search has reached the end of the partition since it was last asked about `subject`.
    is_complete: bool,
}

impl Schedule {
    /// Returns `None` unless the message is an occurrence.
    pub fn of(message: &StoredMessage<'_>) -> Option<Self> {
        message.header(DUE_HEADER)?;
        let mut hasher = SipHasher13::new();
        (message.topic, key_of(message), message.header(NAME_HEADER)?).hash(&mut hasher);
        Some(Self(hasher.finish()))
    }
}

impl Occurrences {
    pub fn bytes(&self) -> usize {
        self.newest.len() * ENTRY_BYTES
    }

    pub fn successor(&mut self, schedule: Schedule, id: Ordinal) -> Successor {
        let is_complete = std::mem::take(&mut self.is_complete) && self.subject == id;
        self.subject = id;
        match self.newest.get(&schedule) {
            Some(newest) if *newest > id => return Successor::Found,
            Some(newest) if *newest == id && is_complete => return Successor::None,
            Some(newest) if *newest == id => {}
            _ => {
                self.newest = BTreeMap::from([(schedule, id)]);
                self.next = id + 1;
            }
        }
        Successor::Unknown(self.next)
    }

    /// Continues the search. A schedule that does not fit in `max_bytes` gets a new search when its turn comes.
    pub fn observe(&mut self, chunk: &Chunk, max_bytes: usize) {
        for message in chunk.slices.iter().flat_map(StoredSlice::messages).flatten() {
            self.next = ordinal(message.id) + 1;
            if let Some(schedule) = Schedule::of(&message)
                && (self.bytes() < max_bytes || self.newest.contains_key(&schedule))
            {
                self.newest.insert(schedule, ordinal(message.id));
            }
        }
        self.is_complete = chunk.at_end;
        if !chunk.at_end {
            self.next = self.next.max(ordinal(chunk.end.id) + 1);
        }
    }
}
