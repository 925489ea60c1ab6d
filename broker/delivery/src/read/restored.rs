//! Progress that is stored in the checkpoint node instead of a record. This form is only read. Messages that it calls finished are skipped.

use hqueue_metadata::Progress;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::key_hash;

#[derive(Debug)]
pub struct Restored(Progress);

/// What the stored progress says about a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Unfinished,
    Finished,
    /// Its dead letter was not stored yet.
    Dead,
}

impl Restored {
    /// `None` if there is nothing to skip.
    pub fn new(progress: Progress) -> Option<Box<Self>> {
        (!progress.finished.is_empty()).then(|| Box::new(Self(progress)))
    }

    /// The finished messages that have not been read again.
    pub const fn count(&self) -> u64 {
        self.0.count
    }

    pub fn end(&self) -> MessageId {
        self.0.finished.last().map_or(MessageId::MIN, |range| *range.end())
    }

    /// With an unknown key, a message is finished only if it would be with any key.
    pub fn fate(&self, id: MessageId, key: Option<&[u8]>) -> Fate {
        let Progress { finished, unfinished_keys, dead, .. } = &self.0;
        let is_excepted = || match key {
            Some(key) => unfinished_keys.get(&key_hash(key).max(1)).is_some_and(|after| id > *after),
            None => unfinished_keys.values().any(|after| id > *after),
        };
        let range = finished.get(finished.partition_point(|range| *range.end() < id));
        if range.is_some_and(|range| range.contains(&id)) && !is_excepted() {
            Fate::Finished
        } else if dead.binary_search(&id).is_ok() {
            Fate::Dead
        } else {
            Fate::Unfinished
        }
    }

    pub const fn on_skipped(&mut self, count: u64) {
        self.0.count = self.0.count.saturating_sub(count);
    }

    /// The part that a replay from this position leaves.
    pub fn up_to(mut self, position: MessageId) -> Option<Box<Self>> {
        self.0.count = 0;
        self.0.dead.retain(|id| *id <= position);
        self.0.finished.retain(|range| *range.start() <= position);
        if let Some(range) = self.0.finished.last_mut() {
            *range = *range.start()..=position.min(*range.end());
        }
        Self::new(self.0)
    }

    /// The part after the checkpoint, which stays in the node until reading has passed it.
    pub fn after(&self, checkpoint: MessageId) -> Progress {
        let mut progress = self.0.clone();
        progress.backlogs.clear();
        progress.dead.retain(|id| *id > checkpoint);
        progress.finished.retain(|range| *range.end() > checkpoint);
        if let Some(range) = progress.finished.first_mut() {
            *range = checkpoint.successor().max(*range.start())..=*range.end();
        }
        progress
    }
}
