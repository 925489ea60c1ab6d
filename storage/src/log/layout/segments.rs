//! The segments of a log.

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use parking_lot::RwLock;

use super::segment::{IndexEntry, Segment};

/// By epoch. Cheap to ask, however many there are.
#[derive(Debug)]
pub(crate) struct Segments {
    all: RwLock<BTreeMap<u64, Arc<Segment>>>,
    /// Those whose entries are in memory, as the index does not have them.
    unsaved: RwLock<BTreeMap<u64, Arc<Segment>>>,
}

impl Segments {
    pub(crate) fn new(found: BTreeMap<u64, Arc<Segment>>) -> Self {
        let in_memory = found.iter().filter(|(_, segment)| segment.index().is_some());
        let unsaved = in_memory.map(|(epoch, segment)| (*epoch, Arc::clone(segment))).collect();
        Self { all: RwLock::new(found), unsaved: RwLock::new(unsaved) }
    }

    /// The oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<Segment>> {
        self.all.read().values().cloned().collect()
    }

    /// Those above an epoch, the oldest first.
    pub(crate) fn above(&self, epoch: u64) -> Vec<Arc<Segment>> {
        self.all.read().range(epoch.saturating_add(1)..).map(|(_, segment)| Arc::clone(segment)).collect()
    }

    /// The last one below an epoch.
    pub(crate) fn below(&self, epoch: u64) -> Option<Arc<Segment>> {
        self.all.read().range(..epoch).next_back().map(|(_, segment)| Arc::clone(segment))
    }

    pub(crate) fn get(&self, epoch: u64) -> Option<Arc<Segment>> {
        self.all.read().get(&epoch).cloned()
    }

    pub(crate) fn newest(&self) -> Option<Arc<Segment>> {
        self.all.read().last_key_value().map(|(_, segment)| Arc::clone(segment))
    }

    /// The size of their files.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.all.read().values().map(|segment| segment.file_len()).sum()
    }

    pub(crate) fn add(&self, segment: Arc<Segment>) {
        self.unsaved.write().insert(segment.epoch, Arc::clone(&segment));
        self.all.write().insert(segment.epoch, segment);
    }

    /// Takes those below an epoch away from readers.
    pub(crate) fn take_below(&self, epoch: u64) -> Vec<Arc<Segment>> {
        self.unsaved.write().retain(|unsaved, _| *unsaved >= epoch);
        let mut all = self.all.write();
        let kept = all.split_off(&epoch);
        std::mem::replace(&mut *all, kept).into_values().collect()
    }

    /// The entries of a segment are in the index, or need not be kept.
    pub(crate) fn saved(&self, segment: &Segment) {
        self.unsaved.write().remove(&segment.epoch);
        *segment.index_mut() = None;
    }

    /// The last entry in memory of a partition at or below an id.
    pub(crate) fn floor(&self, partition: i16, from: MessageId) -> Option<IndexEntry> {
        self.unsaved.read().values().rev().find_map(|segment| segment.index().as_ref()?.floor(partition, from))
    }

    /// The first entry in memory of a partition at or above an id.
    pub(crate) fn next(&self, partition: i16, id: MessageId) -> Option<IndexEntry> {
        self.unsaved.read().values().find_map(|segment| segment.index().as_ref()?.next(partition, id))
    }
}
