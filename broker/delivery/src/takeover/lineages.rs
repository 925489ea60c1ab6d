//! Tells whether a replay has come since a push.
//!
//! A worker names a run for ten minutes after its end. If the operator seeks back meanwhile, that run must not pass for the replay.
//! Comparing its epoch with the present one is not enough, because a backup and the return of the only worker start new
//! lineages too, and replay nothing. So the partition remembers how far each lineage has sent, and a replay lowers those limits.

use std::collections::BTreeMap;

use hqueue_protocol::id::MessageId;

use crate::epoch::Epoch;

/// Enough for a backup every minute during a job of an hour. They take 2 KB of the checkpoint. Forgetting one can only cause repeats.
const MAX_LINEAGES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Lineages {
    sent_to: BTreeMap<u32, MessageId>,
}

impl Lineages {
    pub(super) const fn new(sent_to: BTreeMap<u32, MessageId>) -> Self {
        Self { sent_to }
    }

    #[inline]
    pub(super) fn note_push(&mut self, epoch: Epoch, last: MessageId) {
        if let Some(sent_to) = self.sent_to.get_mut(&epoch.lineage()) {
            *sent_to = last.max(*sent_to);
            return;
        }
        if self.sent_to.len() >= MAX_LINEAGES
            && let Some((&oldest, _)) = self.sent_to.iter().min_by_key(|(_, sent_to)| **sent_to)
        {
            self.sent_to.remove(&oldest);
        }
        self.sent_to.insert(epoch.lineage(), last);
    }

    /// The pushes so far no longer count for the messages after this one.
    pub(super) fn end_at(&mut self, id: MessageId) {
        for sent_to in self.sent_to.values_mut() {
            *sent_to = id.min(*sent_to);
        }
    }

    pub(super) fn sent_to(&self, epoch: Epoch) -> Option<MessageId> {
        self.sent_to.get(&epoch.lineage()).copied()
    }

    pub(super) fn covers(&self, epoch: Epoch, id: MessageId) -> bool {
        Some(id) <= self.sent_to(epoch)
    }

    /// Those that have sent messages after this one, apart from that of the `present` epoch, which is stored anyway.
    pub(super) fn to_store(&self, after: MessageId, present: Option<Epoch>) -> BTreeMap<u32, MessageId> {
        let mut stored = self.sent_to.clone();
        stored.retain(|lineage, sent_to| *sent_to > after && Some(*lineage) != present.map(Epoch::lineage));
        stored
    }
}
