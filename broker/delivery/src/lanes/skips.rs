//! The jobs that must not be sent, because they were skipped or cancelled. `fail/skips.rs` explains what becomes of them.

use std::collections::BTreeMap;

use hqueue_metadata::Progress;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;

use super::lane::Lane;
use super::selection::{Selection, Selections};
use crate::ids::Ordinal;

/// What becomes of a job that is stopped by its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// It becomes a dead letter.
    Skip,
    /// It ends without one, even if it is skipped too.
    Cancel,
}

/// It is empty for nearly every partition, and then takes one word.
#[derive(Clone, Debug, Default)]
pub struct Skips(Option<Box<Sets>>);

#[derive(Clone, Debug, Default)]
struct Sets {
    /// These jobs become dead letters.
    skipped: Selections,
    /// These jobs end without letters, even if they are skipped too.
    cancelled: Selections,
    ids: BTreeMap<MessageId, Stop>,
}

impl Skips {
    pub fn new(progress: &Progress) -> Self {
        if progress.last_discarded().is_none() {
            return Self::default();
        }
        let skipped = progress.skipped.iter().map(|id| (*id, Stop::Skip));
        let cancelled = progress.cancelled.iter().map(|id| (*id, Stop::Cancel));
        Self(Some(Box::new(Sets {
            skipped: Selections::new(&progress.skips),
            cancelled: Selections::new(&progress.cancels),
            ids: skipped.chain(cancelled).collect(),
        })))
    }

    /// Adds them to what is stored with the checkpoint.
    pub fn describe(&self, progress: &mut Progress) {
        if let Some(sets) = &self.0 {
            progress.skips = sets.skipped.to_stored();
            progress.cancels = sets.cancelled.to_stored();
            let ids_of = |wanted| sets.ids.iter().filter(|(_, stop)| **stop == wanted).map(|(id, _)| *id).collect();
            progress.skipped = ids_of(Stop::Skip);
            progress.cancelled = ids_of(Stop::Cancel);
        }
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn skipped(&self) -> &[Selection] {
        self.0.as_ref().map_or(&[], |sets| sets.skipped.all())
    }

    pub fn cancelled(&self) -> &[Selection] {
        self.0.as_ref().map_or(&[], |sets| sets.cancelled.all())
    }

    pub fn ids(&self) -> &BTreeMap<MessageId, Stop> {
        static NONE: BTreeMap<MessageId, Stop> = BTreeMap::new();
        self.0.as_ref().map_or(&NONE, |sets| &sets.ids)
    }

    pub fn cancels_id(&self, id: MessageId) -> bool {
        self.ids().get(&id) == Some(&Stop::Cancel)
    }

    /// Whether the job was skipped or cancelled.
    #[inline]
    pub fn covers(&self, message: &StoredMessage<'_>) -> bool {
        self.0
            .as_ref()
            .is_some_and(|sets| sets.skipped.covers(message) || sets.cancels(message) || sets.ids.contains_key(&message.id))
    }

    pub fn cancels(&self, message: &StoredMessage<'_>) -> bool {
        self.0.as_ref().is_some_and(|sets| sets.cancels(message))
    }

    /// The id below which all of a lane's messages are known to be skipped, or 0.
    pub fn cover_of(&self, lane: &Lane) -> Ordinal {
        self.0.as_ref().map_or(0, |sets| sets.skipped.cover_of(lane))
    }

    pub fn skip(&mut self, selection: Selection) {
        self.0.get_or_insert_default().skipped.add(selection);
    }

    pub fn cancel(&mut self, selection: Selection) {
        self.0.get_or_insert_default().cancelled.add(selection);
    }

    pub fn stop_id(&mut self, id: MessageId, stop: Stop) {
        if !self.cancels_id(id) {
            self.0.get_or_insert_default().ids.insert(id, stop);
        }
    }

    /// Spares the messages after this position, which an operator wants delivered again.
    pub fn end_at(&mut self, position: MessageId) {
        self.shrink(|sets| {
            sets.skipped.end_at(position);
            sets.cancelled.end_at(position);
            sets.ids.retain(|id, _| *id <= position);
        });
    }

    #[inline]
    pub fn forget_passed(&mut self, checkpoint: MessageId) {
        self.shrink(|sets| {
            sets.skipped.forget_passed(checkpoint);
            sets.cancelled.forget_passed(checkpoint);
            while sets.ids.first_key_value().is_some_and(|(id, _)| *id <= checkpoint) {
                sets.ids.pop_first();
            }
        });
    }

    /// Call this when finished jobs are going to be delivered again. A selection does not say which of its jobs had ended before the
    /// cancel, so it would cancel those too, and remove their dead letters.
    pub fn end_selected_cancels(&mut self) {
        self.shrink(|sets| sets.cancelled = Selections::default());
    }

    pub fn forget_selections(&mut self, skips: &[Selection], cancels: &[Selection]) {
        self.shrink(|sets| {
            sets.skipped.forget(skips);
            sets.cancelled.forget(cancels);
        });
    }

    pub fn forget_id(&mut self, id: MessageId) {
        self.shrink(|sets| _ = sets.ids.remove(&id));
    }

    #[inline]
    fn shrink(&mut self, change: impl FnOnce(&mut Sets)) {
        if let Some(sets) = &mut self.0 {
            change(sets);
            self.0.take_if(|sets| sets.skipped.all().is_empty() && sets.cancelled.all().is_empty() && sets.ids.is_empty());
        }
    }
}

impl Sets {
    fn cancels(&self, message: &StoredMessage<'_>) -> bool {
        #[cfg(any(test, feature = "checks"))]
        if CANCELS_NEIGHBOURS.get() && self.ids.keys().next_back() > Some(&message.id) {
            return true;
        }
        self.ids.get(&message.id) == Some(&Stop::Cancel) || self.cancelled.covers(message)
    }
}

#[cfg(any(test, feature = "checks"))]
thread_local! {
    /// A planted fault: a cancelled id also covers the jobs before it.
    pub static CANCELS_NEIGHBOURS: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}
