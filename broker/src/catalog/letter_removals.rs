//! Finds the removed dead letters of a message, which stay in the dead-letter queue with their tombstones until they expire.

use std::convert::Infallible;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use hqueue_storage::store::{QueueStore, StoreError};

use super::dense_map::{DenseMap, PackedId};
use super::letter_format::{self, Origin};
use crate::partition::{Walked, walk};

/// The ids of a letter and of its tombstone in the dead-letter queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovedLetter {
    pub letter: MessageId,
    pub tombstone: MessageId,
}

/// The tombstones, by the partition and id of the original message and the id of its letter.
#[derive(Debug, Default)]
pub(super) struct Tombstones(DenseMap<(i16, PackedId, PackedId), PackedId>);

impl Tombstones {
    pub(super) fn add(&mut self, (partition, id): Origin, removed: RemovedLetter) {
        self.0.insert((partition, PackedId::new(id), PackedId::new(removed.letter)), PackedId::new(removed.tombstone));
    }

    /// Oldest first.
    pub(super) fn of(&self, (partition, id): Origin) -> Vec<RemovedLetter> {
        let key = |letter| (partition, PackedId::new(id), PackedId::new(letter));
        let entries = self.0.iter_from(key(MessageId::MIN)).take_while(|(found, _)| *found <= key(MessageId::MAX));
        entries.map(|((_, _, letter), tombstone)| RemovedLetter { letter: letter.get(), tombstone: tombstone.get() }).collect()
    }

    pub(super) fn forget_before(&mut self, first: MessageId) {
        self.0.retain(|(_, _, letter), _| letter.get() >= first);
    }
}

/// A pass over a queue that had no letter left when it was opened. It can be interrupted at any point and continued later.
#[derive(Debug)]
pub(super) struct DrainedScan {
    unread: Range<MessageId>,
    /// The letters whose tombstones are still to come.
    origins: DenseMap<MessageId, Origin>,
}

impl DrainedScan {
    pub(super) fn up_to(last: MessageId) -> Self {
        Self { unread: MessageId::MIN..last.successor(), origins: DenseMap::default() }
    }

    /// Returns false if the time is up before the end.
    pub(super) async fn finish(
        &mut self,
        store: &dyn QueueStore,
        limit: Duration,
        mut found: impl FnMut(Origin, RemovedLetter),
    ) -> Result<bool, StoreError> {
        let ids = self.unread.clone();
        let visit = |message: &StoredMessage<'_>| {
            self.unread.start = message.id.successor();
            if let Some(letter) = letter_format::removed_by(message) {
                if let Some(origin) = self.origins.remove(letter) {
                    found(origin, RemovedLetter { letter, tombstone: message.id });
                }
            } else if let Some(origin) = letter_format::origin(|name| message.header(name)) {
                self.origins.insert(message.id, origin);
            }
            ControlFlow::<Infallible>::Continue(())
        };
        Ok(walk(store, 0, ids, limit, visit).await? != Walked::TimedOut)
    }
}
