//! Derives the checkpoint from the oldest unfinished message.

use hqueue_metadata::Checkpoint;
use hqueue_protocol::id::MessageId;

use super::cursor::Cursor;
use crate::ids::{Mark, Ordinal, id_of, ordinal};
use crate::lanes::{Class, History, Kind, Lanes, detach};
use crate::record::{self, Record};

/// The point before the oldest unfinished message. It stays where it is while that message is not in memory.
#[derive(Debug)]
pub struct Floor {
    mark: Mark,
    /// `began` and `version` are not set.
    checkpoint: Checkpoint,
    /// The oldest unfinished message, or an id just before it.
    oldest: Option<MessageId>,
    /// The attempts in the checkpoint node and the last id that they apply to, until that message has been read.
    inherited: Option<(u32, Ordinal)>,
}

impl Floor {
    pub fn new(node: Checkpoint) -> Self {
        Self {
            mark: Mark { after: ordinal(node.id), offset: 0 },
            checkpoint: Checkpoint { began: None, version: 0, ..node },
            oldest: None,
            inherited: (node.attempts > 0).then(|| (node.attempts, node.attempts_to.map_or(Ordinal::MAX, ordinal))),
        }
    }

    pub const fn mark(&self) -> Mark {
        self.mark
    }

    pub const fn checkpoint(&self) -> Checkpoint {
        self.checkpoint
    }

    /// Continues with the offsets of a record.
    pub const fn open(&mut self, offset: u64) {
        self.mark.offset = offset;
    }

    pub const fn has_inherited_attempts(&self) -> bool {
        self.inherited.is_some()
    }

    pub const fn forget_attempts(&mut self) {
        self.inherited = None;
    }

    pub const fn oldest(&self) -> Option<MessageId> {
        self.oldest
    }

    pub fn advance(&mut self, lanes: &mut Lanes, record: Option<&Record>, cursor: &Cursor) {
        if record.is_none_or(|record| record.knows_oldest(lanes)) {
            self.move_to_oldest(lanes, cursor, record::unfinished(lanes, record));
        } else {
            self.oldest = Some(self.checkpoint.id.successor());
        }
        // The record may also pass the messages that the filter has excluded.
        let passed = if lanes.touched().offset == cursor.offset() { cursor.mark() } else { self.mark };
        if passed.after > lanes.touched().after {
            lanes.touch(passed);
        }
    }

    fn move_to_oldest(&mut self, lanes: &mut Lanes, cursor: &Cursor, unfinished: u64) {
        self.pass_on_attempts(lanes, cursor);
        let oldest = lanes.oldest();
        self.oldest = oldest.map(|lane| id_of(lane.first()));
        let mark = oldest.map_or(cursor.mark(), |lane| lane.backlog.head().start);
        self.mark = Mark { after: mark.after.max(self.mark.after), ..mark };
        let position = cursor.position_at(self.mark);
        // The number is used to count expired messages, and must not include any that were finished out of order.
        let number = if cursor.offset().saturating_sub(mark.offset) <= unfinished { position.number } else { None };
        let own = oldest.and_then(|lane| Some((lane.trouble()?.attempts, lane.first()))).filter(|(attempts, _)| *attempts > 0);
        let (attempts, to) = own.or(self.inherited).unzip();
        let attempts_to = to.filter(|to| *to < Ordinal::MAX).map(id_of);
        self.checkpoint = Checkpoint { number, attempts: attempts.unwrap_or(0), attempts_to, ..Checkpoint::at(position.id) };
    }

    fn pass_on_attempts(&mut self, lanes: &mut Lanes, cursor: &Cursor) {
        let Some((attempts, last)) = self.inherited else { return };
        let oldest = lanes.by_place(0).next().map(|(id, lane)| (id, lane.first()));
        if let Some((mut id, first)) = oldest.filter(|(_, first)| *first <= last) {
            if let Some(lane) = lanes.get(id).filter(|lane| lane.kind == Kind::Parallel) {
                if !lane.is_resolved || lane.backlog.front().is_empty() || matches!(lane.class, Class::DEAD | Class::FORMER) {
                    return;
                }
                id = detach::detach(lanes, id, first + 1, false).first().map_or(id, |(detached, _)| *detached);
            }
            detach::split(lanes, id, first + 1);
            // Either the node or the record may have been written last.
            if lanes.get(id).is_some_and(|lane| lane.trouble().is_none_or(|trouble| trouble.attempts < attempts)) {
                lanes.update(id, |lane| {
                    let trouble = lane.setback().trouble.get_or_insert_default();
                    trouble.attempts = attempts;
                    trouble.suspicion.failures = trouble.suspicion.failures.max(attempts);
                    trouble.is_isolated = true;
                    lane.mark(History::Suspect, first + 1);
                });
            }
            self.inherited = None;
        } else if cursor.mark().after >= last {
            self.inherited = None;
        }
    }
}
