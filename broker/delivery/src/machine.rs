//! The state transitions.

use std::time::Duration;

use hqueue_metadata::{Checkpoint, Ordering, Progress, SubscriptionOptions};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use super::bodies::Bodies;
use super::calls::Calls;
use super::checkpointing::Floor;
use super::event::{Action, CallId, Capacity, Chunk, Event, Position, Reply};
use super::ids::{Mark, Ordinal, ordinal};
use super::intake::{Cursor, Intake};
use super::lanes::{Cause, Class, Classes, Lane, LaneId, Lanes, Naming, Rules, Timeline};
use super::poison::{self, Letter, Poison};
use super::policy::Policy;
use super::record::{Record, Token};
use super::redriven::Redriven;
use super::reload;
use super::replies::Replies;
use super::restored::Restored;
use super::retry::RetryState;
use super::selector::{Head, Selector};
use super::view::View;
use super::waiting::Waiting;
use crate::event::Unaccepted;

/// Finished messages are skipped in reads of at least this size, however small the batches are.
const RESTORE_READ: u32 = 1000;
/// A write of the record visits every lane in memory, so a larger cache would hold up delivery for longer than it saves.
const MAX_ALLOWANCE: usize = 16 << 20;
const SKIPPED: &str = "skipped by an operator";

/// Where delivery begins.
#[derive(Debug)]
pub struct Start {
    pub checkpoint: Checkpoint,
    pub progress: Progress,
    /// The fingerprint of the filter.
    pub filter: u64,
    /// False for subscribers of a dead-letter queue.
    pub can_dead_letter: bool,
    pub seed: u64,
}

/// A change that waits for the calls in flight. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rescan {
    /// Read again what nothing has happened to yet.
    Rewind,
    /// Sort the unfinished messages into new lanes.
    Regroup,
    /// Give up the record, and start at the checkpoint.
    Restart,
}

/// The filter that the lanes were formed with.
#[derive(Clone, Copy, Debug)]
pub(super) struct Filter {
    pub fingerprint: u64,
    /// The offset from which it has applied.
    pub since: u64,
    /// The fingerprint after the pending rescan.
    pub next: u64,
}

#[derive(Debug)]
pub struct Delivery {
    pub(super) policy: Policy,
    pub(super) poison: Poison,
    pub(super) lanes: Lanes,
    pub(super) cursor: Cursor,
    pub(super) floor: Floor,
    pub(super) calls: Calls,
    pub(super) selector: Selector,
    pub(super) bodies: Bodies,
    pub(super) redriven: Option<Box<Redriven>>,
    pub(super) record: Option<Box<Record>>,
    /// The record that the checkpoint names, until its head has been read.
    pub(super) opening: Option<Token>,
    /// Where the record would have ended an interval ago.
    pub(super) earlier_end: Ordinal,
    /// Endpoints that appear before this time are returning after a restart, and end no wait.
    pub(super) returning_until: Option<Instant>,
    /// The time of the latest `resume`, or 0. A record with an earlier one has missed it.
    pub(super) last_resume: i64,
    pub(super) rescan: Option<Rescan>,
    pub(super) filter: Filter,
    /// The memory that the lanes may take.
    pub(super) allowance: usize,
    /// The byte limit of the latest call.
    call_bytes: usize,
}

impl Delivery {
    pub fn new(options: &SubscriptionOptions, start: Start, now: Instant) -> Self {
        let Start { checkpoint, progress, filter, can_dead_letter, seed } = start;
        let mut retry = RetryState::new(options, seed);
        let rules = Rules {
            ordering: options.ordering,
            naming: Naming::new(&mut retry.random),
            interval: None,
            now,
            timeline: Timeline { instant: now, time: 0 },
            finished_below: 0,
            expired_below: 0,
        };
        let floor = Floor::new(checkpoint);
        let opening = progress.record;
        let restored = Some(progress).filter(|progress| progress.topics == filter).and_then(Restored::new);
        Self {
            policy: Policy::new(options),
            poison: Poison::new(options, can_dead_letter),
            lanes: Lanes::new(rules, floor.mark),
            cursor: Cursor::new(Position { id: checkpoint.id, number: checkpoint.number }, 0, restored),
            floor,
            calls: Calls::default(),
            selector: Selector::new(retry),
            bodies: Bodies::default(),
            redriven: None,
            record: None,
            opening,
            earlier_end: 0,
            returning_until: None,
            last_resume: 0,
            rescan: None,
            filter: Filter { fingerprint: filter, since: 0, next: filter },
            allowance: MAX_ALLOWANCE,
            call_bytes: options.batch_bytes as usize,
        }
    }

    pub const fn view(&self) -> View<'_> {
        View(self)
    }

    pub const fn waiting(&self) -> Waiting<'_> {
        Waiting(self)
    }

    pub fn handle(&mut self, event: Event<'_>, now: Instant) {
        self.advance(now);
        match event {
            Event::Read(chunk) => self.append(chunk),
            Event::Completed { call, reply, error, time_left } => self.complete(call, reply, error, time_left),
            Event::Acknowledged { call, count } => self.acknowledge(call, count),
            Event::Kept { call, count } => self.keep(call, count),
            Event::DeadLettered(id) => {
                if let Some(lane) = poison::lane_of_letter(&self.lanes, id) {
                    self.lanes.finish(lane, ordinal(id) + 1, |_, _| ());
                }
                self.selector.retry.reset();
            }
            Event::DeadLettersDelayed => poison::set_aside(&mut self.lanes),
            Event::Expired(below) => {
                self.lanes.expire(ordinal(below));
                self.bodies.forget_below(ordinal(below));
            }
            Event::Seek(to) => self.restart(to),
            Event::Rescan { filter, may_exclude } => {
                self.filter.next = filter;
                self.rescan = self.rescan.max(Some(if may_exclude { Rescan::Regroup } else { Rescan::Rewind }));
            }
            Event::Renumbered(number) => {
                self.cursor.renumber(number);
                self.record.iter_mut().for_each(|record| record.is_head_outdated = true);
            }
            Event::Resume => {
                self.floor.inherited = None;
                self.selector.retry.reset();
                self.wake(Cause::Resume);
            }
            Event::EndpointsChanged if self.returning_until.is_some_and(|until| now < until) => {}
            Event::EndpointsChanged => self.wake(Cause::NewEndpoint),
            Event::Rerouted => self.wake(Cause::Reroute),
            Event::Recovered => {
                self.selector.retry.reset();
                self.wake(Cause::Recovery);
            }
            Event::Reconfigured(options) => self.reconfigure(options),
            Event::Evict => self.bodies = Bodies::default(),
        }
        self.settle();
    }

    /// Takes the result of [`Action::Reload`]. Returns how many unfinished messages have disappeared from the store.
    pub fn restore_bodies(&mut self, from: MessageId, chunk: Chunk, now: Instant) -> u64 {
        self.advance(now);
        let lost = reload::restore(&mut self.lanes, &mut self.bodies, self.record.as_deref(), from, chunk, self.call_bytes);
        self.settle();
        lost
    }

    /// Ends the waits that are over. Questions about what can be sent are answered for this time.
    pub fn advance(&mut self, now: Instant) {
        self.lanes.advance(now);
        self.redriven.iter_mut().for_each(|redriven| redriven.expire(&mut self.lanes));
        self.redriven.take_if(|redriven| redriven.is_empty());
    }

    pub const fn note_resume(&mut self, time: i64) {
        self.last_resume = time;
    }

    /// Sets the memory that everything but the bodies may take.
    pub fn limit_memory(&mut self, bytes: usize) {
        if let Some(pacer) = &mut self.selector.pacer {
            pacer.prune(bytes / 2, self.lanes.rules.now);
        }
        let others = self.view().memory() - self.lanes.index().tally().bytes;
        self.allowance = (bytes - others.min(bytes / 2)).min(MAX_ALLOWANCE);
    }

    /// Sets the time between two messages of a key.
    pub fn limit_keys(&mut self, interval: Option<Duration>) {
        let interval = interval.filter(|_| self.policy.ordering == Ordering::Key);
        match interval {
            Some(interval) => self.selector.pacer.get_or_insert_default().interval = interval,
            None => self.selector.pacer = None,
        }
        if std::mem::replace(&mut self.lanes.rules.interval, interval) != interval {
            self.lanes.adjust_where(|lane| lane.sent.is_some(), |_| ());
        }
    }

    /// The next step toward a call. `can_read`: the partition may have unread messages.
    pub fn poll(&mut self, capacity: Capacity, can_read: bool, now: Instant) -> Option<Action> {
        self.advance(now);
        if !self.view().can_call() {
            return None;
        }
        self.call_bytes = capacity.bytes;
        let newest = capacity.prefers_newest.then(|| self.selector.newest_head(&self.lanes)).flatten();
        let is_flood = self.view().is_flood();
        let head = newest.or_else(|| self.selector.next_head(&self.lanes, is_flood));
        let wanted = if can_read { self.wanted(head, capacity) } else { 0 };
        let id = self.calls.next_id();
        if let Some(redriven) =
            self.redriven.as_mut().filter(|redriven| !redriven.had_last_turn || (head.is_none() && wanted == 0))
            && let Some(request) = redriven.start(id, &self.lanes, capacity, self.selector.messages_per_key())
        {
            redriven.had_last_turn = true;
            self.calls.begin(None);
            return Some(Action::Send(request));
        }
        if wanted > 0 {
            return Some(Action::Read(wanted));
        }
        let head = head?;
        if !self.bodies.has(head.lane.first()) {
            // Further bodies would be dropped again while their lanes wait.
            let is_single = head.lane.is_isolated() || self.selector.pacer.as_ref().is_some_and(|pacer| pacer.is_slow());
            let ids = reload::range(&self.lanes, head.lane, head.company, if is_single { 1 } else { u64::MAX });
            return Some(Action::Reload(ids, capacity.bytes));
        }
        let (request, call) = self.selector.gather(id, head, &self.lanes, &mut self.bodies, capacity, self.policy.window);
        let overtakes = head.overtakes;
        request.slices.first()?;
        self.selector.start(&call, overtakes, &mut self.lanes);
        self.calls.begin(Some(call));
        self.redriven.iter_mut().for_each(|redriven| redriven.had_last_turn = false);
        Some(Action::Send(request))
    }

    /// Whether `poll` would return an action.
    pub fn has_work(&mut self, can_read: bool, now: Instant) -> bool {
        self.advance(now);
        let smallest = Capacity { messages: 1, brief_messages: 1, bytes: 1, connections: 1, prefers_newest: false, parts: 1 };
        self.view().can_call()
            && (!self.selector.ready(&self.lanes).is_empty()
                || (can_read && self.wanted(None, smallest) > 0)
                || self.redriven.as_ref().is_some_and(|redriven| redriven.heads(&self.lanes).next().is_some()))
    }

    /// Offers messages that are to be sent once more. If an `obstacle` keeps the subscriber from being called, that is their result.
    pub fn redrive(&mut self, slice: StoredSlice, obstacle: Option<&str>, now: Instant) {
        self.advance(now);
        if obstacle.is_some() || (self.opening.is_none() && self.rescan.is_none()) {
            let pacer = self.selector.pacer.as_deref();
            let mut intake = Intake { lanes: &mut self.lanes, record: self.record.as_deref(), pacer };
            self.redriven.get_or_insert_default().offer(slice, &mut intake);
        }
        obstacle.into_iter().for_each(|reason| self.give_up_redriven(reason));
    }

    /// Drops the results of the messages that were given up, so that the next command tries them.
    pub fn forget_untried(&mut self) {
        self.redriven.iter_mut().for_each(|redriven| redriven.forget_untried());
    }

    /// Takes the result of one of those messages, if it has one.
    pub fn take_redriven(&mut self, id: MessageId) -> Option<Result<(), Unaccepted>> {
        self.redriven.as_mut()?.take_result(id)
    }

    /// Ends the wait of those messages, because the subscriber cannot be called.
    pub fn give_up_redriven(&mut self, reason: &str) {
        self.redriven.iter_mut().for_each(|redriven| redriven.give_up(reason, &mut self.lanes));
    }

    /// Up to `limit` dead letters that can be stored in any order.
    pub fn letters(&self, limit: usize) -> Vec<Letter> {
        poison::letters(&self.lanes, limit)
    }

    /// Dead-letters the first message of a lane, unless a call in flight consumes it.
    pub fn skip(&mut self, id: MessageId) {
        if let Some((lane, _)) = self.lanes.at(ordinal(id)).filter(|(_, lane)| lane.class != Class::DEAD) {
            self.lanes.update(lane, |lane| poison::condemn(lane, ordinal(id) + 1, SKIPPED));
        }
    }

    /// Dead-letters the messages of a key that have been read, except for those that a call in flight consumes.
    pub fn skip_key(&mut self, key: &[u8]) {
        let id = self.lanes.rules.naming.of_key(key);
        self.lanes.update(id, |lane| poison::condemn(lane, lane.backlog.end(), SKIPPED));
        // The record has to cover all of them, so that a restart goes on with the rest.
        self.lanes.touched = self.cursor.mark();
    }

    /// While this is set, even quiet lanes are evicted to make room for further messages.
    pub const fn read_to_end(&mut self, is_on: bool) {
        self.cursor.is_read_to_end = is_on;
    }

    /// Returns how many messages have expired since the last call.
    pub const fn take_expired(&mut self) -> u64 {
        std::mem::replace(&mut self.lanes.expired, 0)
    }

    /// Frees what an idle subscriber does not need.
    pub fn shrink(&mut self) {
        self.lanes.release_if_empty();
        if self.lanes.len() == 0 {
            self.bodies = Bodies::default();
            self.cursor.flood_watch = None;
        }
    }

    fn wanted(&self, head: Option<Head<'_>>, mut capacity: Capacity) -> u32 {
        let view = self.view();
        if view.is_changing() {
            return 0;
        } else if self.policy.ordering == Ordering::Key {
            return view.room().wanted_by_key(self.policy, &self.lanes, head.is_some());
        } else if head.is_none() && self.cursor.restored.is_some() {
            capacity.messages = capacity.messages.max(RESTORE_READ);
        }
        view.room().wanted_in_order(self.policy, &self.lanes, head, capacity, self.bodies.bytes())
    }

    fn append(&mut self, chunk: Chunk) {
        let unfinished = self.view().unfinished();
        let intake = Intake { lanes: &mut self.lanes, record: self.record.as_deref(), pacer: self.selector.pacer.as_deref() };
        self.cursor.append(chunk, intake, &mut self.bodies, unfinished, self.call_bytes);
    }

    fn replies(&mut self) -> (Replies<'_>, &mut Calls) {
        let Self { lanes, bodies, selector, poison, calls, .. } = self;
        (Replies { lanes, bodies, retry: &mut selector.retry, pacer: selector.pacer.as_deref_mut(), poison: *poison }, calls)
    }

    fn complete(&mut self, id: CallId, reply: Reply, error: &str, time_left: Duration) {
        self.selector.retry.end_call(id);
        if let Some(call) = self.calls.end(id) {
            self.replies().0.apply(call, reply, error, time_left);
        } else if let Some(redriven) = &mut self.redriven {
            let Selector { retry, pacer, .. } = &mut self.selector;
            redriven.complete(id, reply, error, &mut self.lanes, retry, pacer.as_deref_mut());
        }
    }

    fn acknowledge(&mut self, id: CallId, count: u32) {
        let (mut replies, calls) = self.replies();
        if let Some(call) = calls.get_mut(id) {
            replies.acknowledge(call, count);
        } else if let Some(redriven) = &mut self.redriven {
            redriven.acknowledge(id, count, &mut self.lanes, self.selector.pacer.as_deref_mut());
        }
    }

    fn keep(&mut self, id: CallId, count: u32) {
        let (mut replies, calls) = self.replies();
        if let Some(call) = calls.get_mut(id) {
            let returned = u32::try_from(call.messages()).unwrap_or(u32::MAX).saturating_sub(count);
            let end = call.parts.last().map_or(0, |(_, end)| *end);
            replies.keep(call, count);
            self.selector.given_back =
                Some((end, returned)).filter(|_| returned > 0 && self.policy.ordering != Ordering::Partition);
        } else if let Some(redriven) = &mut self.redriven {
            redriven.keep(id, count);
        }
    }

    /// Applies an event to the lanes in memory. The others follow when they are loaded.
    fn wake(&mut self, cause: Cause) {
        let ids: Vec<LaneId> = if cause == Cause::Resume {
            self.lanes.iter().filter(|(_, lane)| lane.setback.is_some()).map(|(id, _)| id).collect()
        } else {
            let classes = Classes::woken_by(cause).and(self.lanes.index().classes());
            classes.iter().flat_map(|class| self.lanes.index().filed(class, 0)).map(|(_, id)| id).collect()
        };
        let now = self.lanes.rules.now;
        for id in ids {
            self.lanes.update(id, |lane| wake(lane, cause, &mut self.selector.retry, self.poison, now));
        }
        self.record.iter_mut().for_each(|record| record.note(cause));
    }

    fn reconfigure(&mut self, options: &SubscriptionOptions) {
        if options.ordering != self.policy.ordering {
            self.rescan = self.rescan.max(Some(Rescan::Regroup));
        }
        self.policy = Policy::new(options);
        self.poison = Poison::new(options, self.poison.can_dead_letter);
        self.selector.retry.reconfigure(options);
        self.wake(Cause::NewOptions);
    }

    /// Brings everything that is derived from the lanes up to date.
    pub(super) fn settle(&mut self) {
        if self.opening.is_some() {
            return;
        }
        // A lane that waits for a lookup has no place among the others yet.
        let is_resolved = self.rescan == Some(Rescan::Restart) || self.lanes.index().needing_lookups().next().is_none();
        if self.calls.count() == 0
            && is_resolved
            && let Some(rescan) = self.rescan.take()
        {
            self.apply(rescan);
        }
        let unfinished = self.view().unfinished();
        if self.rescan != Some(Rescan::Restart) && self.record.as_ref().is_none_or(|record| record.knows_oldest(&self.lanes)) {
            self.floor.advance(&mut self.lanes, &self.cursor, unfinished);
        }
        let passed = if self.lanes.touched.offset == self.cursor.offset { self.cursor.mark() } else { self.floor.mark };
        if passed.after > self.lanes.touched.after {
            self.lanes.touched = passed;
        }
        if unfinished == 0 {
            self.selector.retry.reset();
        }
    }

    fn apply(&mut self, rescan: Rescan) {
        if rescan == Rescan::Restart {
            return self.restart(self.floor.checkpoint);
        }
        self.redriven.iter_mut().for_each(|redriven| redriven.detach(&mut self.lanes));
        let end: Mark = self.lanes.touched.max(self.record.as_ref().map(|record| record.end).unwrap_or_default());
        self.lanes.adjust_where(|lane| lane.backlog.end() > end.next(), |lane| lane.backlog.truncate(end.next()));
        self.cursor.rewind(end);
        self.lanes.rules.expired_below = self.lanes.rules.expired_below.min(end.next());
        self.bodies = Bodies::default();
        if std::mem::replace(&mut self.filter.fingerprint, self.filter.next) != self.filter.next {
            self.filter.since = end.offset;
        }
        self.record.iter_mut().for_each(|record| record.is_head_outdated = true);
        if rescan == Rescan::Regroup {
            self.lanes.rules.ordering = self.policy.ordering;
            self.lanes.rules.naming.generation += 1;
            self.lanes.adjust_where(|_| true, |_| ());
            self.record.iter_mut().for_each(|record| record.find_former());
        }
    }

    fn restart(&mut self, to: Checkpoint) {
        self.redriven.iter_mut().for_each(|redriven| redriven.detach(&mut self.lanes));
        self.floor = Floor::new(to);
        let rules = Rules { ordering: self.policy.ordering, finished_below: 0, expired_below: 0, ..self.lanes.rules };
        self.lanes = Lanes::new(rules, self.floor.mark);
        self.cursor = Cursor::new(Position { id: to.id, number: to.number }, 0, None);
        self.filter = Filter { fingerprint: self.filter.next, since: 0, ..self.filter };
        self.bodies = Bodies::default();
        self.calls.untrack_all();
        self.record = None;
        self.opening = None;
        self.earlier_end = 0;
        self.rescan = None;
        self.selector.given_back = None;
        self.selector.retry.reset();
    }
}

pub(super) fn wake(lane: &mut Lane, cause: Cause, retry: &mut RetryState, poison: Poison, now: Instant) {
    let first = lane.first();
    let Some(setback) = &mut lane.setback else { return };
    match cause {
        Cause::Resume => setback.resume(first),
        Cause::NewOptions => setback.reconfigure(|failures| retry.delay(failures), poison.blocks(), now),
        Cause::NewEndpoint | Cause::Reroute | Cause::Recovery => setback.wake(cause),
    }
}
