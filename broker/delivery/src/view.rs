//! Questions about delivery: how far it has come, and what it has room for.

use hqueue_metadata::{Checkpoint, Ordering, Progress};
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::event::{CallId, Position};
use super::ids::{id_of, ordinal};
use super::lanes::{Class, Lane, LaneId};
use super::machine::Delivery;
use super::poison;
use super::read_ahead::Room;
use super::record::{Record, Token};
use super::reload::MAX_LINKED_BYTES;
use super::restored::Fate;
use crate::event::Unaccepted;

/// How a position divides the unfinished messages that have been read.
#[derive(Clone, Copy, Debug)]
pub struct Split {
    /// No later message has been read.
    pub end: MessageId,
    /// Includes the messages that are not in memory, so that a seek's preview is never too low.
    pub before: u64,
    pub after: u64,
    pub is_exact: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct View<'a>(pub(super) &'a Delivery);

/// Progress.
impl<'a> View<'a> {
    /// The checkpoint to store. `began` and `version` are not set.
    pub const fn checkpoint(self) -> Checkpoint {
        self.0.floor.checkpoint
    }

    /// The record that the checkpoint has to name.
    pub fn token(self) -> Option<Token> {
        self.0.opening.or(self.record().map(|record| record.token))
    }

    /// What to store with the checkpoint.
    pub fn progress(self) -> Progress {
        let restored = self.0.cursor.restored.as_ref();
        let mut progress = restored.map(|restored| restored.after(self.checkpoint().id)).unwrap_or_default();
        progress.topics = self.0.filter.fingerprint;
        progress.record = self.token();
        progress
    }

    /// Whether the checkpoint says everything, so that a new state machine that starts there would behave like this one.
    pub fn is_only_checkpoint(self, now: Instant) -> bool {
        let Delivery { lanes, cursor, floor, calls, selector, redriven, rescan, .. } = self.0;
        lanes.len() == 0
            && calls.count() == 0
            && self.token().is_none()
            && rescan.is_none()
            && redriven.is_none()
            && floor.inherited.is_none()
            && cursor.restored.is_none()
            && !cursor.is_read_to_end
            && cursor.end == Position { id: floor.checkpoint.id, number: floor.checkpoint.number }
            && selector.pacer.as_ref().is_none_or(|pacer| !pacer.holds_any(now))
    }

    pub const fn last_resume(self) -> i64 {
        self.0.last_resume
    }

    /// Where the next read starts.
    pub const fn read_position(self) -> Position {
        self.0.cursor.end
    }

    /// No message after this id has been read or finished.
    pub fn end(self) -> MessageId {
        self.0.cursor.known_to()
    }

    /// A new filter adds no message up to this id.
    pub fn passed(self) -> MessageId {
        id_of(self.0.lanes.touched.after.max(self.record().map_or(0, |record| record.end.after))).max(self.checkpoint().id)
    }

    /// The number of messages that have been read and are not finished.
    pub fn unfinished(self) -> u64 {
        self.0.lanes.index().tally().messages + self.record().map_or(0, |record| record.absent.messages)
    }

    /// The number of finished messages after the checkpoint.
    pub fn finished(self) -> u64 {
        self.span().saturating_sub(self.unfinished()) + self.finished_unread()
    }

    /// Those of them that lie after the read position.
    pub fn finished_unread(self) -> u64 {
        self.0.cursor.restored.as_ref().map_or(0, |restored| restored.count())
    }

    /// Whether some messages after the checkpoint were read with another filter, so that the store would count them differently.
    pub const fn spans_filters(self) -> bool {
        self.0.floor.mark.offset < self.0.filter.since
    }

    /// The oldest unfinished message, or an id just before it.
    pub fn oldest(self) -> Option<MessageId> {
        let oldest = self.0.lanes.oldest().filter(|_| self.record().is_none_or(|record| record.knows_oldest(&self.0.lanes)));
        oldest.map(|lane| id_of(lane.first())).or_else(|| (self.unfinished() > 0).then(|| self.checkpoint().id.successor()))
    }

    pub fn split_at(self, position: MessageId) -> Split {
        let end = self.0.cursor.end.id;
        let unfinished = self.unfinished();
        let limit = ordinal(position).saturating_add(1);
        let loaded = || self.0.lanes.iter().flat_map(|(_, lane)| lane.backlog.loaded());
        let (before, is_exact) = if position >= end {
            (unfinished, true)
        } else if position <= self.checkpoint().id {
            (0, true)
        } else {
            let known: u64 = loaded().map(|run| u64::from(run.count)).sum();
            let after: u64 = loaded().map(|run| u64::from(run.from(limit).count)).sum();
            (unfinished - after, known == unfinished)
        };
        Split { end, before, after: unfinished - before, is_exact: is_exact && self.0.cursor.restored.is_none() }
    }

    /// `is_loaded`: the lanes of the message and its key are in memory if they exist. Otherwise a doubt means "unfinished".
    pub fn is_finished(self, id: MessageId, key: Option<&[u8]>, is_loaded: bool) -> bool {
        let Delivery { cursor, lanes, .. } = self.0;
        if id <= self.checkpoint().id {
            return true;
        } else if id > cursor.end.id {
            return cursor.restored.as_ref().is_some_and(|restored| restored.fate(id, key) == Fate::Finished);
        }
        let is_findable = !self.is_regrouping() && (key.is_some() || lanes.rules.ordering != Ordering::Key);
        let has_absent = self.record().is_some_and(|record| record.absent.lanes > 0);
        (!has_absent || (is_loaded && is_findable))
            && self.lane_of(id, key).is_none_or(|lane| lane.is_resolved && !lane.backlog.may_hold(ordinal(id)))
    }

    /// Whether a message that has led a call may still be sent.
    pub fn is_pending(self, id: MessageId) -> bool {
        match self.0.lanes.at(ordinal(id)) {
            Some((_, lane)) => lane.class != Class::DEAD || lane.flight.is_some(),
            None => self.record().is_some_and(|record| record.may_reach(ordinal(id))),
        }
    }

    /// Whether a message that has led a call is unfinished.
    pub fn is_head(self, id: MessageId) -> bool {
        self.0.lanes.at(ordinal(id)).is_some() || self.record().is_some_and(|record| record.may_reach(ordinal(id)))
    }

    /// Whether the dead letter of this message is waiting to be stored.
    pub fn is_letter(self, id: MessageId) -> bool {
        poison::lane_of_letter(&self.0.lanes, id).is_some()
    }

    /// Whether this message is poison, and waits for an operator.
    pub fn is_blocked(self, id: MessageId) -> bool {
        self.0.lanes.at(ordinal(id)).is_some_and(|(_, lane)| lane.class == Class::BLOCKED)
    }

    pub const fn has_letters(self) -> bool {
        self.0.lanes.index().classes().has(Class::DEAD)
    }

    /// The unfinished messages of a key that have been read, and how many of them are to become dead letters, at most.
    pub fn backlog_of(self, key: &[u8]) -> (u64, u64) {
        let Some(lane) = self.0.lanes.get(self.0.lanes.rules.naming.of_key(key)) else { return (0, 0) };
        let dead_to = lane.setback.as_ref().map_or(0, |setback| setback.dead_to);
        (lane.backlog.count(), if lane.first() < dead_to { lane.backlog.count_below(dead_to) } else { 0 })
    }

    fn record(self) -> Option<&'a Record> {
        self.0.record.as_deref()
    }

    /// Messages from the oldest unfinished one to the last one read.
    const fn span(self) -> u64 {
        self.0.cursor.offset.saturating_sub(self.0.floor.mark.offset)
    }

    pub(super) fn lane_id(self, key: Option<&[u8]>) -> Option<LaneId> {
        let rules = &self.0.lanes.rules;
        match rules.ordering {
            Ordering::Partition => Some(rules.naming.of_key(&[])),
            Ordering::Key => key.map(|key| rules.naming.of_key(key)),
            Ordering::None => None,
        }
    }

    /// The lane that has a message, or that it will join.
    pub(super) fn lane_of(self, id: MessageId, key: Option<&[u8]>) -> Option<&'a Lane> {
        let lanes = &self.0.lanes;
        let id = ordinal(id);
        let own = self.lane_id(key).and_then(|id| lanes.get(id));
        let must_search = self.is_regrouping() || (key.is_none() && lanes.rules.ordering == Ordering::Key);
        let search = || lanes.iter().map(|(_, lane)| lane).find(|lane| lane.backlog.may_hold(id));
        lanes.at(id).map(|(_, lane)| lane).or_else(|| if must_search { search() } else { None }).or(own)
    }
}

/// Calls, reads and memory.
impl View<'_> {
    pub fn can_call(self) -> bool {
        let Delivery { policy, calls, rescan, opening, .. } = self.0;
        rescan.is_none() && opening.is_none() && policy.allows_call(calls.count(), calls.has_untracked())
    }

    /// Whether a call no longer affects the checkpoint, or a rescan is waiting for it.
    pub const fn is_obsolete(self, call: CallId) -> bool {
        self.0.rescan.is_some() || self.0.calls.is_untracked(call)
    }

    /// Whether nothing new is read, because the record is being opened, or a new ordering or filter is being applied.
    pub fn is_changing(self) -> bool {
        self.0.rescan.is_some() || self.0.opening.is_some() || self.is_regrouping()
    }

    pub(super) fn is_regrouping(self) -> bool {
        let has_former = |record: &Record| record.absent.count(Class::FORMER) > 0 || record.is_finding_former;
        self.0.lanes.index().classes().has(Class::FORMER) || self.record().is_some_and(has_former)
    }

    /// When the next wait ends.
    pub fn next_deadline(self) -> Option<Instant> {
        let Delivery { lanes, selector, redriven, .. } = self.0;
        let timeline = lanes.rules.timeline;
        let now = lanes.rules.now;
        let absent =
            self.record().and_then(|record| record.next_due(timeline.time_of(now))).map(|time| timeline.instant_of(time));
        let redriven = redriven.as_ref().and_then(|redriven| redriven.deadline(lanes));
        [lanes.next_due(), absent, redriven, selector.retry.deadline(lanes.index().classes(), now)].into_iter().flatten().min()
    }

    /// Whether a redriven message is in a call, or waits for a time.
    pub fn is_redrive_moving(self) -> bool {
        self.0.redriven.as_ref().is_some_and(|redriven| redriven.is_moving(&self.0.lanes))
    }

    pub fn redriven_result(self, id: MessageId) -> Option<Result<(), Unaccepted>> {
        self.0.redriven.as_ref()?.result(id).cloned()
    }

    pub(super) fn room(self) -> Room {
        Room {
            allowance: self.0.allowance,
            is_tidy: self.is_tidy(),
            is_flood: self.is_flood(),
            span: self.span(),
            messages_per_run: self.0.cursor.messages_per_run,
        }
    }

    /// How many more messages may be read before one is finished.
    pub fn room_left(self) -> u32 {
        if self.is_changing() { 0 } else { self.room().left(self.0.policy, &self.0.lanes) }
    }

    /// The same if quiet lanes could take all the memory.
    pub fn room_at_most(self) -> u32 {
        if self.is_changing() { 0 } else { Room { is_flood: true, ..self.room() }.left(self.0.policy, &self.0.lanes) }
    }

    /// How many messages are worth reading while every connection is busy, to find the keys that should go next.
    pub fn wanted_ahead(self) -> u32 {
        let Delivery { policy, lanes, cursor, calls, .. } = self.0;
        let is_useful = cursor.flood_watch.is_some() && calls.count() > 0 && !self.is_changing();
        if is_useful { self.room().wanted_by_key(*policy, lanes, true) } else { 0 }
    }

    pub(super) fn is_flood(self) -> bool {
        let Delivery { cursor, lanes, .. } = self.0;
        let finished = cursor.offset.saturating_sub(self.unfinished());
        cursor.is_read_to_end || cursor.flood_watch.as_ref().is_some_and(|watch| watch.is_flood(finished, lanes.rules.now))
    }

    pub(super) fn is_tidy(self) -> bool {
        self.record().is_some_and(|record| record.tidy_at == Some(self.0.lanes.revision()))
    }

    /// Whether the memory is full, and a write of the record would free some.
    pub fn is_cramped(self) -> bool {
        (self.0.lanes.index().tally().bytes >= self.0.allowance && self.wants_eviction()) || self.must_store_moves()
    }

    fn must_store_moves(self) -> bool {
        self.0.lanes.index().tally().linked_bytes >= MAX_LINKED_BYTES && self.is_regrouping()
    }

    /// Whether so much memory is in use that lanes should be stored and evicted.
    pub(super) fn wants_eviction(self) -> bool {
        let tally = self.0.lanes.index().tally();
        let allowance = self.0.allowance;
        let is_full = tally.bytes > allowance / 8 * 7
            && (tally.bytes - tally.quiet_bytes > allowance / 4 || self.is_flood() || self.is_regrouping())
            && !self.is_tidy();
        is_full || self.must_store_moves()
    }

    /// Whether messages that are only in the record are due.
    pub fn has_absent_work(self) -> bool {
        let rules = &self.0.lanes.rules;
        let is_due = |class: &Class, due: u64| class.is_ready() || (class.is_timed() && due <= rules.timeline.time_of(rules.now));
        self.record().is_some_and(|record| record.absent.parts.iter().any(|(class, part)| is_due(class, part.cursor.0)))
    }

    /// Whether the last message read is `--max-span` ahead of the checkpoint.
    pub fn is_span_full(self) -> bool {
        self.room().span_left(self.0.policy) == 0
    }

    /// The memory of everything but the bodies.
    pub fn memory(self) -> usize {
        let Delivery { lanes, selector, redriven, .. } = self.0;
        let others = [
            self.record().map(Record::bytes),
            selector.pacer.as_ref().map(|pacer| pacer.bytes()),
            redriven.as_ref().map(|redriven| redriven.bytes()),
        ];
        lanes.index().tally().bytes + others.into_iter().flatten().sum::<usize>()
    }

    pub const fn body_bytes(self) -> usize {
        self.0.bodies.bytes()
    }

    /// Whether bodies are worth keeping between calls, because the rate limit allows the next one soon.
    pub fn keeps_bodies(self, now: Instant) -> bool {
        self.0.selector.pacer.as_ref().is_some_and(|pacer| !pacer.is_slow() && pacer.holds_any(now))
    }
}
