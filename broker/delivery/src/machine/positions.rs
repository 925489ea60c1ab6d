//! Moves the read position and the checkpoint, when the log loses its oldest messages, the filter changes, or after a seek or commit.

use hqueue_metadata::Checkpoint;
use hqueue_protocol::id::MessageId;

use super::Delivery;
use crate::choose::Covers;
use crate::choose::Occurrences;
use crate::chunk::Position;
use crate::ending::{How, IdRanges, LogStart, Loss};
use crate::fail::poison;
use crate::ids::{id_of, ordinal};
use crate::lanes::{Bodies, Rules};
use crate::phase::{Change, Phase};
use crate::read::{Cursor, Floor, replay};
use crate::record::{self, Census};

impl Delivery {
    /// The id after which a new filter would choose the messages. Up to there, it could only exclude unfinished ones.
    pub fn filter_boundary(&self) -> MessageId {
        let passed = self.details().passed().max(id_of(self.calls.sent_to(&self.lanes).after));
        self.details().replays_after().map_or(passed, |after| after.min(passed))
    }

    pub(super) fn follow_log(&mut self, start: LogStart) {
        let below = ordinal(start.below).min(self.cursor.mark().next());
        if start.is_truncated {
            let read_before = start.unread.map_or(0, |unread| ordinal(unread.after.id).saturating_add(1));
            self.lanes.note_truncation(below.max(read_before));
        }
        poison::set_calls_aside(&mut self.lanes, &mut self.calls, below);
        self.lanes.expire(below);
        self.bodies.forget_below(below);
        if let Some(unread) = start.unread.filter(|unread| unread.after == self.cursor.end()) {
            let why = if start.is_truncated { Loss::Truncated } else { Loss::Expired };
            self.account.add(How::Gone(why), IdRanges::new(), unread.messages);
            // The new number keeps the next read, and the next owner, from counting them again.
            self.renumber(unread.next_number);
        }
    }

    pub(super) fn renumber(&mut self, number: Option<u64>) {
        self.cursor.renumber(number);
        if let Some(record) = self.recorder.record_mut() {
            record.outdate_head();
        }
    }

    pub(super) fn rescan(&mut self, filter: u64, may_exclude: bool) {
        if filter != self.cursor.filter().next && self.phase.uses_record() {
            // Going back now fixes the boundary, which would otherwise depend on how the calls in flight end.
            self.lanes.touch(self.calls.sent_to(&self.lanes));
            self.rewind();
        }
        self.cursor.set_next_filter(filter);
        self.begin(if may_exclude { Change::Regroup } else { Change::Rewind });
    }

    pub(super) fn seek(&mut self, to: Checkpoint, census: Option<&Census>) {
        let mut account = std::mem::take(&mut self.account);
        account.add_seek(self.room(), self.floor.checkpoint().id, to.id, census, self.phase.uses_record());
        self.account = account;
        if to.id <= self.floor.checkpoint().id {
            self.lanes.skips_mut().end_at(to.id);
        } else if !self.phase.uses_record() || to.id < self.details().passed() {
            self.lanes.skips_mut().end_selected_cancels();
        }
        self.restart(to);
    }

    /// Finishes the messages up to this id, which is after the checkpoint, and keeps what is known about the later ones.
    ///
    /// Returns false, and changes nothing, if there is nothing to keep. The commit is then a seek.
    pub fn commit(&mut self, id: MessageId) -> bool {
        let phase = self.phase;
        if matches!(phase, Phase::Opening { .. }) {
            // Opening a record finishes whatever its checkpoint has passed.
            self.restart(Checkpoint::at(id));
            self.phase = phase;
            return true;
        }
        let known_to = self.details().passed().min(self.details().replays_after().unwrap_or(MessageId::MAX));
        if !phase.uses_record() || id >= known_to {
            return false;
        }
        // The offset is corrected once the oldest remaining lane is in memory.
        let offset = self.floor.mark().offset;
        self.floor = Floor::new(Checkpoint::at(id));
        self.floor.open(offset);
        self.lanes.commit(self.floor.mark().next());
        self.bodies.forget_below(self.floor.mark().next());
        self.settle();
        true
    }

    /// Forgets the newest messages, as far as nothing has happened to them, so that they are read again.
    fn rewind(&mut self) {
        let end = record::passed(&self.lanes, self.recorder.record());
        self.lanes.rewind(end);
        self.cursor.rewind(end);
    }

    pub(super) fn begin(&mut self, change: Change) {
        self.phase = self.phase.with(change);
        self.hold.void();
    }

    pub(super) fn apply(&mut self, change: Change) {
        self.rewind();
        self.cursor.use_next_filter();
        self.occurrences = Occurrences::default();
        self.bodies = Bodies::default();
        if change == Change::Regroup {
            self.lanes.begin_generation(self.policy.ordering, self.policy.parallelism.sorting());
        }
        match self.recorder.record_mut() {
            Some(record) if change == Change::Regroup => record.find_former(),
            Some(record) => record.outdate_head(),
            None => {}
        }
        self.phase = Phase::Running;
    }

    pub(super) fn replay(&mut self, to: Checkpoint) {
        self.hold.reposition(to.id, self.cursor.mark().after);
        if to.id <= self.floor.checkpoint().id {
            self.restart(to);
        } else if replay::begin(to, &mut self.lanes, self.recorder.record_mut(), &mut self.cursor) {
            self.phase = self.phase.with(Change::Regroup);
        }
    }

    pub(super) fn restart(&mut self, to: Checkpoint) {
        self.hold.reposition(to.id, self.cursor.mark().after);
        let rules =
            Rules { ordering: self.policy.ordering, sorting: self.policy.parallelism.sorting(), ..self.lanes.rules().afresh() };
        self.phase = Phase::Running;
        self.floor = Floor::new(to);
        self.covers = Covers::default();
        self.account.add_discarded(&mut self.lanes);
        self.lanes.reset(rules, self.floor.mark());
        self.cursor = Cursor::new(Position { id: to.id, number: to.number }, self.cursor.filter().next, None);
        self.bodies = Bodies::default();
        self.calls.untrack_all();
        self.recorder.restart();
        self.retry = self.retry.fork();
    }
}
