//! The readers of one partition: which of them a commit wakes, and what each may skip.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::Block;

use super::filter::TopicFilter;
use super::interests::Interests;
use super::wanted::{End, Span, WantedMap};

/// A reader of a partition. These methods are called under the partition's lock, often on the committing thread, and must not block.
pub trait Wake: std::fmt::Debug + Send + Sync {
    /// There may be new messages for the reader.
    fn on_commit(self: Arc<Self>);

    fn on_unwanted(self: Arc<Self>, _: Unwanted) {
        self.on_commit();
    }

    /// A subscriber's position has changed, or the queue is closed.
    fn on_interrupt(&self) {}

    /// How far it has finished. The default is for a reader that needs no map of its messages.
    fn finished(&self) -> Finished {
        Finished { id: MessageId::MAX, next_number: None }
    }
}

/// A reader needs no message up to this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Finished {
    pub id: MessageId,
    /// The running number of the message after it, if that is known.
    pub next_number: Option<u64>,
}

/// Consecutive messages of which a reader wants none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unwanted {
    /// The id of the message before them.
    pub after: MessageId,
    pub last: MessageId,
    /// The running number of the message after them.
    pub next_number: u64,
}

/// Identifies a reader by its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Address(usize);

impl Address {
    pub(super) fn of<T>(reader: &T) -> Self {
        Self(std::ptr::from_ref(reader).addr())
    }
}

/// A reader with a filter.
#[derive(Debug)]
pub(super) struct Selective {
    pub(super) reader: Arc<dyn Wake>,
    pub(super) map: WantedMap,
    /// A survey is extending its map back to its checkpoint.
    pub(super) is_surveyed: bool,
    /// It is not woken until that survey releases it.
    is_held: bool,
}

impl Selective {
    /// Tells the reader what it can skip. Returns false if there is nothing.
    fn catch_up(&mut self, end: Option<End>) -> bool {
        if self.map.has_spans() {
            self.map.forget_to(self.reader.finished().id);
        }
        let after = self.map.last_wanted();
        let Some((last, next_number)) = end.filter(|(last, _)| *last > after && !self.is_held) else { return false };
        Arc::clone(&self.reader).on_unwanted(Unwanted { after, last, next_number });
        true
    }

    /// Ends its wait for a survey.
    pub(super) fn release(&mut self, end: Option<End>) {
        if std::mem::take(&mut self.is_held) && !self.catch_up(end) {
            Arc::clone(&self.reader).on_commit();
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Readers {
    /// Ids keep the order of wakeups reproducible.
    ids: HashMap<Address, u64>,
    last_id: u64,
    unfiltered: BTreeMap<u64, Arc<dyn Wake>>,
    selective: BTreeMap<u64, Selective>,
    interests: Interests,
    /// Where the maps end. They mean nothing while this is unknown.
    end: Option<End>,
    /// The readers that are held, and that no survey has taken yet.
    unsurveyed: Vec<u64>,
    pub(super) is_sweep_pending: bool,
}

impl Readers {
    pub(super) fn add(&mut self, address: Address, reader: Arc<dyn Wake>, filter: &TopicFilter) {
        self.last_id += 1;
        self.ids.insert(address, self.last_id);
        if filter.is_selective() {
            let map = WantedMap::at(self.end);
            self.interests.insert(self.last_id, filter.clone());
            self.selective.insert(self.last_id, Selective { reader, map, is_surveyed: false, is_held: false });
        } else {
            self.unfiltered.insert(self.last_id, reader);
        }
    }

    /// Removes a reader, after telling it what it can skip. Returns true if it had a filter.
    pub(super) fn remove(&mut self, address: Address) -> bool {
        let Some(id) = self.ids.remove(&address) else { return false };
        self.unfiltered.remove(&id);
        let Some(mut entry) = self.selective.remove(&id) else { return false };
        self.interests.remove(id);
        entry.catch_up(self.end);
        true
    }

    pub(super) const fn end(&self) -> Option<End> {
        self.end
    }

    /// Starts all maps again at `end`. Any reader may want the messages before it, so all are woken.
    pub(super) fn restart(&mut self, end: Option<End>) {
        let former = std::mem::replace(&mut self.end, end);
        for entry in self.selective.values_mut() {
            entry.catch_up(former);
            entry.map = WantedMap::at(end);
            entry.is_held = false;
            entry.is_surveyed = false;
            Arc::clone(&entry.reader).on_commit();
        }
    }

    pub(super) fn wake_unfiltered(&self) {
        self.unfiltered.values().for_each(|reader| Arc::clone(reader).on_commit());
    }

    /// Adds a block to the maps, and wakes the selective readers that want it. Returns true if there are others.
    pub(super) fn offer(&mut self, block: &Block) -> bool {
        let end = (block.last, block.number + u64::from(block.count));
        // A block is readable before it is published, so the end that a new reader has found can include it.
        if self.end.is_some_and(|(last, number)| block.last <= last && end.1 <= number) {
            return false;
        }
        // Unless this block follows the previous one, there may be wanted messages between them.
        let is_next = self.end.is_some_and(|(last, number)| last < block.first && number == block.number);
        let Some(counts) = (is_next && !self.selective.is_empty()).then(|| self.interests.of(block)).flatten() else {
            self.restart(Some(end));
            return false;
        };
        let former = self.end.replace(end);
        for (id, &wanted) in &counts {
            let Some(entry) = self.selective.get_mut(id) else { continue };
            entry.catch_up(former);
            entry.map.push(Span {
                first: block.first,
                last: block.last,
                number: block.number,
                next_number: end.1,
                wanted,
                is_merged: false,
            });
            if !entry.is_held {
                Arc::clone(&entry.reader).on_commit();
            }
        }
        counts.len() < self.selective.len()
    }

    /// Tells up to `limit` readers, from this id on, what they can skip. Returns the id of the next one.
    pub(super) fn sweep(&mut self, from: u64, limit: usize) -> Option<u64> {
        let mut entries = self.selective.range_mut(from..);
        entries.by_ref().take(limit).for_each(|(_, entry)| _ = entry.catch_up(self.end));
        entries.next().map(|(id, _)| *id)
    }

    pub(super) fn catch_up(&mut self, address: Address) {
        if let Some(entry) = self.ids.get(&address).and_then(|id| self.selective.get_mut(id)) {
            entry.catch_up(self.end);
        }
    }

    /// Holds a reader for the next survey, if its map does not reach back to its checkpoint.
    pub(super) fn hold(&mut self, address: Address) {
        if let Some(id) = self.ids.get(&address).filter(|_| self.end.is_some())
            && let Some(entry) = self.selective.get_mut(id)
            && entry.reader.finished().id < entry.map.known_after()
        {
            entry.is_held = true;
            entry.is_surveyed = true;
            self.unsurveyed.push(*id);
        }
    }

    pub(super) fn is_held(&self, address: Address) -> bool {
        self.ids.get(&address).and_then(|id| self.selective.get(id)).is_some_and(|entry| entry.is_held)
    }

    pub(super) fn is_surveyed(&self, address: Address) -> bool {
        self.ids.get(&address).and_then(|id| self.selective.get(id)).is_some_and(|entry| entry.is_surveyed)
    }

    pub(super) fn take_unsurveyed(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.unsurveyed)
    }

    pub(super) fn selective(&mut self, id: u64) -> Option<(&mut Selective, &TopicFilter)> {
        self.selective.get_mut(&id).zip(self.interests.filter(id))
    }

    /// The reader's map and where it ends, if the map is for this filter.
    pub(super) fn map(&self, address: Address, filter: &TopicFilter) -> Option<(&WantedMap, End)> {
        let id = self.ids.get(&address).filter(|id| self.interests.filter(**id) == Some(filter))?;
        Some((&self.selective.get(id)?.map, self.end?))
    }

    pub(super) fn interrupt(&self) {
        self.unfiltered
            .values()
            .chain(self.selective.values().map(|entry| &entry.reader))
            .for_each(|reader| reader.on_interrupt());
    }
}
