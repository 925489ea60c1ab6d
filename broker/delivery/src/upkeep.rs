//! What the state machine needs done beside its calls: loading and writing the record, freeing memory, and regrouping.
//!
//! The caller must not evict or write while one of its scans is running, because the rows could then be older than what left memory.

use std::ops::RangeInclusive;
use std::time::Duration;

use hqueue_metadata::Ordering;
use hqueue_protocol::id::MessageId;
use hqueue_storage::delayed::{Change, Row};

use super::event::{Chunk, Event, Position};
use super::ids::{Mark, Ordinal, id_of, ordinal};
use super::intake::{Cursor, Intake};
use super::lanes::{Class, Classes, Lanes, Rules, Timeline};
use super::machine::{Delivery, Rescan, wake};
use super::record::{self, Damaged, Head, Loader, Query, Record, RecordWrite, Token, head_key};
use super::reload;

/// The record normally ends at the last message that something has happened to. A restart would take too long to read more than this
/// many later ones again, so then it covers them too.
const MAX_UNRECORDED: u64 = 20_000;
/// How long consumers take to come back after their broker has restarted.
const RETURN_TIME: Duration = Duration::from_secs(10);
/// The head is written again if the wall clock has moved by this much against the record's, so that a restart does not shift due times.
const MAX_DRIFT_MS: u64 = 1000;
const NANOS_PER_MS: u64 = 1_000_000;

/// Why the record is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// An interval has passed. What finishes within one interval is never written.
    Interval,
    /// The partition is about to stop or move, or a command needs its effect stored.
    Final,
    /// Lanes have to be evicted.
    Memory,
}

/// A view of the state machine for the task that keeps its record.
#[derive(Debug)]
pub struct Upkeep<'a>(&'a mut Delivery);

impl Delivery {
    pub const fn upkeep(&mut self) -> Upkeep<'_> {
        Upkeep(self)
    }
}

impl Upkeep<'_> {
    fn record(&self) -> Option<&Record> {
        self.0.record.as_deref().filter(|_| self.0.rescan != Some(Rescan::Restart))
    }

    /// Whether nothing may be read or written for now.
    fn is_suspended(&self) -> bool {
        self.0.opening.is_some() || self.0.rescan == Some(Rescan::Restart)
    }

    // Loading.

    /// The scans that are needed now.
    pub fn queries(&self) -> impl Iterator<Item = Query> + '_ {
        let Delivery { lanes, allowance, opening, .. } = &*self.0;
        let has_room = self.record().is_some() && !self.0.view().is_cramped();
        let scans = self.record().into_iter().flat_map(move |record| record::queries(record, lanes, *allowance, has_room));
        opening.map(Query::head).into_iter().chain(scans)
    }

    /// The first of those scans. Most partitions have no record, and this is asked after every change.
    pub fn next_query(&self) -> Option<Query> {
        if self.0.opening.is_none() && self.0.record.is_none() { None } else { self.queries().next() }
    }

    pub const fn is_opening(&self) -> bool {
        self.0.opening.is_some()
    }

    /// The scans after which memory has the lanes of these messages and this key.
    pub fn queries_for(&self, messages: &[MessageId], key: Option<&[u8]>) -> Vec<Query> {
        let lane = self.0.view().lane_id(key);
        self.record().map(|record| record::queries_for(record, &self.0.lanes, messages, lane)).unwrap_or_default()
    }

    /// The scans after which memory has the `count` messages that are due next for another attempt. There are none if memory is full.
    pub fn queries_for_due(&self, count: usize) -> Vec<Query> {
        let record = self.record().filter(|_| !self.0.view().is_cramped());
        record.map(|record| record::queries_for_first(record, &self.0.lanes, Classes::SET_BACK, count)).unwrap_or_default()
    }

    /// Applies the result of a scan. `wall_ms` is the time since 1970.
    pub fn load(&mut self, query: &Query, rows: &[Row], wall_ms: i64) -> Result<(), Damaged> {
        if query.is_head() && self.0.opening == Some(query.token) {
            self.0.opening = None;
            let head = rows.first().and_then(|(_, value)| Head::decode(value));
            head.and_then(|head| self.open(query.token, &head, wall_ms));
        } else if !self.is_suspended()
            && let Delivery { record: Some(record), lanes, selector, poison, allowance, .. } = &mut *self.0
            && record.token == query.token
        {
            let now = lanes.rules.now;
            let catch_up = |lane: &mut _, cause| wake(lane, cause, &mut selector.retry, *poison, now);
            Loader { record, lanes, allowance: *allowance, catch_up }.apply(query, rows)?;
        }
        self.0.settle();
        Ok(())
    }

    /// Continues from a record, unless the checkpoint has passed it.
    fn open(&mut self, token: Token, head: &Head, wall_ms: i64) -> Option<()> {
        let delivery = &mut *self.0;
        let record = Record::open(token, head).filter(|_| head.end > delivery.floor.mark.after)?;
        let now = delivery.lanes.rules.now;
        let downtime = u64::try_from(wall_ms.saturating_sub(head.wall_ms)).unwrap_or(0).saturating_mul(NANOS_PER_MS);
        let rules = Rules {
            ordering: ORDERINGS.into_iter().find(|(_, name)| *name == head.ordering)?.0,
            naming: head.naming,
            timeline: Timeline { instant: now, time: head.time.saturating_add(downtime) },
            finished_below: delivery.floor.mark.next(),
            ..delivery.lanes.rules
        };
        if rules.ordering != delivery.policy.ordering || head.filter != delivery.filter.next {
            delivery.rescan = delivery.rescan.max(Some(Rescan::Regroup));
        }
        delivery.lanes = Lanes::new(rules, record.end);
        let restored = delivery.cursor.restored.take().filter(|restored| ordinal(restored.end()) > head.end);
        delivery.cursor = Cursor::new(Position { id: id_of(head.end), number: head.number }, head.end_offset, restored);
        delivery.floor.mark.offset = head.checkpoint_offset;
        delivery.filter.fingerprint = head.filter;
        delivery.filter.since = head.filter_offset;
        delivery.returning_until = Some(now + RETURN_TIME);
        delivery.record = Some(Box::new(record));
        if head.last_resume < delivery.last_resume {
            delivery.handle(Event::Resume, now);
        }
        delivery.last_resume = delivery.last_resume.max(head.last_resume);
        Some(())
    }

    /// Gives up a record that cannot be used. Delivery starts again at the checkpoint once the calls in flight have ended.
    pub fn abandon(&mut self) {
        if self.0.opening.take().is_none() && self.0.record.is_some() {
            self.0.rescan = Some(Rescan::Restart);
        }
        self.0.settle();
    }

    // Writing.

    /// Where the record should end.
    fn target(&self) -> Mark {
        let Delivery { lanes, cursor, .. } = &*self.0;
        let end = lanes.touched.max(self.record().map(|record| record.end).unwrap_or_default());
        let is_far_ahead = lanes.rules.ordering == Ordering::Key && cursor.offset.saturating_sub(end.offset) > MAX_UNRECORDED;
        if is_far_ahead { cursor.mark() } else { end }
    }

    /// Whether a restart would lose something that the checkpoint cannot hold.
    pub fn has_changes(&self) -> bool {
        let target = self.target();
        let is_outdated = |record: &Record| {
            record.is_head_outdated || target.offset > record.end.offset || self.0.lanes.index().tally().outdated > 0
        };
        let is_needed = self.0.floor.mark.after < target.after && self.0.view().unfinished() > 0;
        !self.is_suspended() && (self.is_writing() || (is_needed && self.record().is_none_or(is_outdated)))
    }

    /// Whether a write has begun and is not confirmed.
    pub fn is_writing(&self) -> bool {
        self.record().is_some_and(|record| record.unconfirmed.is_some())
    }

    /// Returns the write that is due, if any. Until it is [confirmed](Self::confirm), that is the same one again.
    pub fn begin_write(&mut self, occasion: Occasion, subscriber: &str, wall_ms: i64) -> Option<RecordWrite> {
        if let Some(write) = self.record().and_then(|record| record.unconfirmed.clone()) {
            return Some(write);
        }
        let mut target = self.target();
        let is_due = match occasion {
            Occasion::Interval => {
                let recorded = self.record().map_or(0, |record| record.end.after);
                let earlier = std::mem::replace(&mut self.0.earlier_end, target.after).max(recorded);
                self.has_changes() && (self.0.floor.mark.after < earlier || self.0.lanes.index().tally().troubled > 0)
            }
            Occasion::Final => self.has_changes(),
            Occasion::Memory => {
                target = self.0.cursor.mark();
                let is_complete = |record: &Record| record.end.offset == target.offset;
                !self.is_suspended() && (!self.record().is_some_and(is_complete) || self.0.lanes.index().tally().outdated > 0)
            }
        };
        if is_due { self.write(target, subscriber, wall_ms) } else { None }
    }

    fn write(&mut self, target: Mark, subscriber: &str, wall_ms: i64) -> Option<RecordWrite> {
        let Delivery { record, lanes, cursor, floor, filter, selector, last_resume, .. } = &mut *self.0;
        let record = record.get_or_insert_with(|| Box::new(Record::new(selector.retry.random.u64(..), floor.mark)));
        let mut snapshot = record::snapshot(record, lanes, target)?;
        let Rules { ordering, naming, timeline, now, .. } = lanes.rules;
        record.writes += 1;
        record.written_at = (timeline.time_of(now), wall_ms);
        record.is_head_outdated = false;
        let head = Head {
            format: Head::FORMAT,
            subscriber: subscriber.to_owned(),
            end: record.end.after,
            number: cursor.position_at(record.end).number,
            end_offset: record.end.offset,
            checkpoint_offset: floor.mark.offset,
            filter_offset: filter.since,
            filter: filter.fingerprint,
            ordering: ORDERINGS.into_iter().filter(|(other, _)| *other == ordering).map(|(_, name)| name).collect(),
            naming,
            time: timeline.time_of(now),
            wall_ms,
            writes: record.writes,
            messages: snapshot.messages,
            lanes: snapshot.lanes,
            causes: record.causes,
            sweeps: snapshot.sweeps,
            is_finding_former: snapshot.is_finding_former,
            last_resume: *last_resume,
        };
        snapshot.changes.insert(0, Change::put(head_key(record.token), serde_json::to_vec(&head).unwrap_or_default()));
        Some(record.unconfirmed.insert(RecordWrite { token: record.token, changes: snapshot.changes }).clone())
    }

    pub fn confirm(&mut self, token: Token) {
        if let Some(record) = self.0.record.as_mut().filter(|record| record.token == token) {
            record.unconfirmed = None;
            self.0.lanes.adjust_where(|lane| lane.is_in_write, |lane| lane.is_in_write = false);
        }
    }

    /// Asks for a write if the wall clock was stepped, or the record could pass messages that the filter excludes.
    pub fn refresh(&mut self, wall_ms: i64) {
        let target = self.target();
        let Rules { timeline, now, .. } = self.0.lanes.rules;
        let Some(record) = &mut self.0.record else { return };
        let (time, written_ms) = record.written_at;
        let elapsed_ms = i64::try_from(timeline.time_of(now).saturating_sub(time) / NANOS_PER_MS).unwrap_or(i64::MAX);
        let has_drifted = wall_ms.abs_diff(written_ms.saturating_add(elapsed_ms)) > MAX_DRIFT_MS;
        record.is_head_outdated |= has_drifted || target > record.end;
    }

    /// Ends the record once the stored checkpoint has passed it. Its rows are then garbage.
    pub fn on_checkpoint_stored(&mut self, id: MessageId) {
        let is_passed =
            |record: &Record| record.end.after <= ordinal(id).min(self.0.floor.mark.after) && record.absent.lanes == 0;
        if self.record().is_some_and(is_passed) {
            self.forget();
        }
    }

    /// A record that cannot be written keeps finished lanes in memory. It is dropped if memory has all of it, and either it has never
    /// been written or the memory is needed.
    pub fn on_write_failed(&mut self) {
        let is_expendable = |record: &Record| record.absent.lanes == 0 && (record.writes == 1 || self.0.view().is_cramped());
        if self.record().is_some_and(is_expendable) && self.0.lanes.iter().all(|(_, lane)| lane.backlog.gap().is_none()) {
            self.forget();
        }
    }

    /// Whether delivery has stopped for want of a write, and could go on without the record.
    pub fn is_stuck(&self) -> bool {
        let Delivery { lanes, calls, selector, .. } = &*self.0;
        let is_idle = calls.count() == 0 && selector.ready(lanes).is_empty();
        let is_mostly_finished = || lanes.iter().filter(|(_, lane)| lane.backlog.is_empty()).count() > lanes.len() / 2;
        self.record().is_some()
            && is_idle
            && self.0.view().is_cramped()
            && (self.0.view().has_absent_work() || self.0.view().is_regrouping() || is_mostly_finished())
    }

    /// Continues without the record. Memory must have every unfinished message.
    fn forget(&mut self) {
        self.0.record = None;
        self.0.lanes.adjust_where(
            |_| true,
            |lane| {
                lane.stored = None;
                lane.is_resolved = true;
                lane.is_in_write = false;
                lane.is_linked = false;
                lane.backlog.forget_pieces();
            },
        );
    }

    // Memory.

    pub fn needs_eviction(&self) -> bool {
        self.0.view().wants_eviction() && !self.is_suspended()
    }

    /// Evicts what is stored. `is_complete` means that a write would store nothing more.
    pub fn evict(&mut self, is_complete: bool) {
        let view = self.0.view();
        let classes = if view.is_flood() || view.is_regrouping() { Classes::ALL } else { Classes::ALL.without(Classes::QUIET) };
        let Delivery { record: Some(record), lanes, allowance, .. } = &mut *self.0 else { return };
        record::evict(record, lanes, classes, *allowance);
        let is_still_full = lanes.index().tally().bytes > *allowance / 8 * 7;
        record.tidy_at = (is_complete && is_still_full).then(|| lanes.revision());
    }

    // Regrouping.

    fn former_from(&self) -> Ordinal {
        self.record().map_or(Ordinal::MAX, Record::former_from)
    }

    /// Whether the next step after a change of the ordering or filter can be taken.
    pub fn can_regroup(&self) -> bool {
        self.0.lanes.index().classes().has(Class::FORMER)
            && self.0.rescan.is_none()
            && !self.0.view().is_cramped()
            && reload::next_former(&self.0.lanes, self.former_from()).is_some()
    }

    /// The messages to read for that step.
    pub fn regrouping(&self) -> Option<RangeInclusive<MessageId>> {
        let (_, lane) = reload::next_former(&self.0.lanes, self.former_from())?;
        Some(reload::range(&self.0.lanes, lane, Classes::of(Class::FORMER), u64::MAX))
    }

    pub fn regroup(&mut self, from: MessageId, chunk: Chunk) {
        let former_from = self.former_from();
        let Delivery { lanes, record, selector, allowance, .. } = &mut *self.0;
        let mut intake = Intake { lanes, record: record.as_deref(), pacer: selector.pacer.as_deref() };
        reload::regroup(&mut intake, former_from, from, chunk, *allowance);
        self.0.settle();
    }
}

const ORDERINGS: [(Ordering, &str); 3] = [(Ordering::Partition, "partition"), (Ordering::Key, "key"), (Ordering::None, "none")];
