//! The bodies of messages that are about to be sent. They can be dropped at any time, and are then read again.

use std::collections::BTreeMap;

use bytes::Bytes;
use hqueue_protocol::stored::StoredSlice;
use smallvec::SmallVec;

use crate::ids::{Ordinal, Run, id_of, ordinal};

/// The memory of an entry, apart from the bytes of its messages.
const ENTRY_BYTES: usize = 80;
/// A body keeps its whole block in memory, so bodies are copied if they are less than this fraction of a read.
const MIN_SHARE: usize = 4;

/// Dense slices by their first id.
#[derive(Debug, Default)]
pub struct Bodies {
    slices: BTreeMap<Ordinal, (Bytes, u32)>,
    bytes: usize,
}

impl Bodies {
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn has(&self, id: Ordinal) -> bool {
        self.slice_of(id).is_some()
    }

    /// The part of a run before its first cached body.
    pub fn missing(&self, run: Run) -> Run {
        if self.has(run.first) {
            return run.below(run.first);
        }
        self.slices.range(run.first..run.end()).next().map_or(run, |(cached, _)| run.below(*cached))
    }

    /// The slice that has this message, which may begin with earlier ones.
    pub fn get(&self, id: Ordinal) -> Option<StoredSlice> {
        let first = self.slice_of(id)?;
        self.slices.get(&first).map(|entry| dense_slice(first, entry.clone()))
    }

    /// Keeps these slices of a read that returned `bytes_read`.
    pub fn keep(&mut self, slices: SmallVec<[StoredSlice; 1]>, bytes_read: usize) {
        let must_copy = MIN_SHARE * slices.iter().map(|slice| slice.bytes.len()).sum::<usize>() < bytes_read;
        for mut slice in slices {
            if must_copy {
                slice.bytes = Bytes::copy_from_slice(&slice.bytes);
            }
            self.insert(slice);
        }
    }

    pub fn insert(&mut self, slice: StoredSlice) {
        self.bytes += slice.bytes.len() + ENTRY_BYTES;
        if let Some((replaced, _)) = self.slices.insert(ordinal(slice.first), (slice.bytes, slice.count)) {
            self.bytes -= replaced.len() + ENTRY_BYTES;
        }
    }

    /// Takes messages from `first` on, within the limits but at least one.
    pub fn take(&mut self, first: Ordinal, messages: u32, bytes: usize) -> Option<StoredSlice> {
        let slice = match self.remove(first) {
            Some(slice) => slice,
            None => {
                let start = self.slice_of(first)?;
                let (before, rest) = self.remove(start)?.split_front(u32::try_from(first - start).ok()?, usize::MAX).ok()?;
                self.insert(before);
                rest?
            }
        };
        let (front, rest) = slice.split_front(messages, bytes).ok()?;
        if let Some(rest) = rest {
            self.insert(rest);
        }
        Some(front)
    }

    /// Drops the bodies of messages that will not be sent soon.
    pub fn forget(&mut self, runs: impl Iterator<Item = Run>) {
        for run in runs {
            if self.slices.is_empty() {
                return;
            }
            self.remove(run.first);
        }
    }

    pub fn forget_below(&mut self, limit: Ordinal) {
        while let Some(first) = self.slices.keys().next().copied().filter(|first| *first < limit) {
            self.remove(first);
        }
    }

    /// Drops the newest bodies until the others fit.
    pub fn shrink_to(&mut self, bytes: usize) {
        while self.bytes > bytes
            && let Some(&first) = self.slices.keys().next_back()
        {
            self.remove(first);
        }
    }

    #[cfg(any(test, feature = "checks"))]
    pub fn check(&self) -> Result<(), &'static str> {
        let sum: usize = self.slices.values().map(|(bytes, _)| bytes.len() + ENTRY_BYTES).sum();
        if sum == self.bytes { Ok(()) } else { Err("the size of the bodies is wrong") }
    }

    /// The first id of the slice that has this message.
    fn slice_of(&self, id: Ordinal) -> Option<Ordinal> {
        let (first, (_, count)) = self.slices.range(..=id).next_back()?;
        (id < first + u64::from(*count)).then_some(*first)
    }

    fn remove(&mut self, first: Ordinal) -> Option<StoredSlice> {
        let (bytes, count) = self.slices.remove(&first)?;
        self.bytes -= bytes.len() + ENTRY_BYTES;
        Some(dense_slice(first, (bytes, count)))
    }
}

fn dense_slice(first: Ordinal, (bytes, count): (Bytes, u32)) -> StoredSlice {
    StoredSlice { bytes, count, first: id_of(first), last: id_of(first + u64::from(count) - 1) }
}
