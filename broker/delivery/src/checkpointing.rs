//! Derives the checkpoint from the oldest unfinished message.

use hqueue_metadata::Checkpoint;

use super::ids::{Mark, Ordinal, id_of, ordinal};
use super::intake::Cursor;
use super::lanes::{History, Lanes};

/// The point before the oldest unfinished message. It stays where it is while that message is not in memory.
#[derive(Debug)]
pub struct Floor {
    pub mark: Mark,
    /// `began` and `version` are not set.
    pub checkpoint: Checkpoint,
    /// The attempts in the checkpoint node and the last id that they apply to, until that message has been read.
    pub inherited: Option<(u32, Ordinal)>,
}

impl Floor {
    pub fn new(node: Checkpoint) -> Self {
        Self {
            mark: Mark { after: ordinal(node.id), offset: 0 },
            checkpoint: Checkpoint { began: None, version: 0, ..node },
            inherited: (node.attempts > 0).then(|| (node.attempts, node.attempts_to.map_or(Ordinal::MAX, ordinal))),
        }
    }

    /// Requires that the oldest lane is in memory.
    pub fn advance(&mut self, lanes: &mut Lanes, cursor: &Cursor, unfinished: u64) {
        self.pass_on_attempts(lanes, cursor);
        let oldest = lanes.oldest();
        let mark = oldest.map_or(cursor.mark(), |lane| lane.backlog.head().start);
        self.mark = Mark { after: mark.after.max(self.mark.after), ..mark };
        let position = cursor.position_at(self.mark);
        // The number is used to count expired messages, and must not include any that were finished out of order.
        let number = position.number.filter(|_| cursor.offset.saturating_sub(mark.offset) <= unfinished);
        let own = oldest.and_then(|lane| Some((lane.trouble()?.attempts, lane.first()))).filter(|(attempts, _)| *attempts > 0);
        let (attempts, to) = own.or(self.inherited).unzip();
        let attempts_to = to.filter(|to| *to < Ordinal::MAX).map(id_of);
        self.checkpoint = Checkpoint { number, attempts: attempts.unwrap_or(0), attempts_to, ..Checkpoint::at(position.id) };
    }

    fn pass_on_attempts(&mut self, lanes: &mut Lanes, cursor: &Cursor) {
        let Some((attempts, last)) = self.inherited else { return };
        let oldest = lanes.by_place(0).next().map(|(id, lane)| (id, lane.first()));
        if let Some((id, first)) = oldest.filter(|(_, first)| *first <= last) {
            lanes.split(id, first + 1);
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
