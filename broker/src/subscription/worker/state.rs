//! The mutable part of a worker, and the rule that schedules it.

use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::{Checkpoint, Progress};
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::hold::Hold;
use super::keeper::Keeping;
use super::letters::Letters;
use super::pulls::Pulls;
use super::reading::Reading;
use super::timers::Timers;
use crate::partition::TopicFilter;
use crate::subscription::checkpoint::{CheckpointState, Urgency};
use crate::subscription::endpoint::Batch;
use crate::subscription::flow::{CacheAccount, Lookahead, TransitPermit};
use crate::subscription::report::{InFlightCall, Standing};
use crate::time::Moment;
use hqueue_delivery::{Blockage, CallId, Delivery, Event, KeyStanding, Obstacle, Request};

/// How often a worker that is stuck for lack of memory checks whether others have freed some.
const MEMORY_CHECK: Duration = Duration::from_secs(5);
/// `status` lists this many blocked keys.
const MAX_OBSTACLES: usize = 100;
/// It lists this many keys for each reason to be held back.
const LISTED_KEYS: usize = 20;

/// Access to a worker's state.
pub(super) trait Update {
    fn update<T>(&self, change: impl FnOnce(&mut WorkerState) -> T) -> T;
}

/// A snapshot of a worker, for `status`.
#[derive(Debug, Default)]
pub struct Summary {
    /// The oldest obstacle, and the oldest of those that have failed.
    pub obstacles: Vec<Obstacle>,
    /// A message that will expire before its wait ends.
    pub outlasting: Option<Obstacle>,
    pub is_retrying: bool,
    pub blockage: Option<Blockage>,
    /// The messages in calls.
    pub in_flight: u64,
    /// There are unread messages beyond `--max-span`.
    pub is_span_full: bool,
    /// Why the record of waiting messages cannot be read or written.
    pub record_failure: Option<String>,
    /// There are unread messages, and no memory for them until the record is written.
    pub is_memory_full: bool,
    /// A pull consumer has fetched or committed recently.
    pub is_pulled: bool,
    /// The keys with the largest backlogs. Empty unless they were asked for, since that visits every lane in memory.
    pub keys: Vec<KeyStanding>,
}

/// A worker is in at most one endpoint's queue, and at most one sender reads from it at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// Nothing can be sent until the next event.
    Idle,
    /// It has work, but is suspended or has no endpoint.
    Parked,
    Queued,
    /// A sender is taking a batch.
    Running,
}

#[derive(Debug)]
pub(super) struct WorkerState {
    pub(super) delivery: Delivery,
    pub(super) checkpoint: CheckpointState,
    /// Of the change that is being made. It is reset when the change is recorded.
    pub(super) urgency: Urgency,
    pub(super) turn: Turn,
    pub(super) reading: Reading,
    pub(super) timers: Timers,
    pub(super) hold: Hold,
    pub(super) letters: Letters,
    pub(super) keeping: Keeping,
    pub(super) pulls: Option<Box<Pulls>>,
    pub(super) calls: Vec<(CallId, InFlightCall)>,
    pub(super) is_closed: bool,
    /// Set if the watchdog found the worker stalled.
    pub(super) was_stalled: bool,
    pub(super) lookahead: Lookahead,
    cached_bytes: usize,
}

impl WorkerState {
    pub(super) fn new(delivery: Delivery, checkpoint: Checkpoint, filter: TopicFilter, lookahead: Lookahead, hold: Hold) -> Self {
        Self {
            checkpoint: CheckpointState::new(checkpoint, delivery.view().token()),
            delivery,
            urgency: Urgency::Prompt,
            turn: Turn::Idle,
            reading: Reading::new(filter),
            timers: Timers::new(Instant::now()),
            letters: Letters::default(),
            hold,
            keeping: Keeping::default(),
            pulls: None,
            calls: Vec::new(),
            is_closed: false,
            was_stalled: false,
            lookahead,
            cached_bytes: 0,
        }
    }

    pub(super) fn handle(&mut self, event: Event<'_>) {
        self.reading.observe(&event);
        self.delivery.handle(event, Instant::now());
    }

    /// Whether a new state at the same checkpoint would behave like this one.
    pub(super) fn can_rest(&self) -> bool {
        let stored = self.checkpoint.current();
        self.reading.filter.is_selective()
            && self.turn == Turn::Idle
            && self.calls.is_empty()
            && self.pulls.is_none()
            && !self.was_stalled
            && self.cached_bytes == 0
            && self.reading.is_idle()
            && self.timers.armed.is_none()
            && self.timers.suspended_until.is_none()
            && self.hold.is_empty()
            && self.keeping.is_idle()
            && !self.letters.is_storing
            && self.letters.skip.is_none()
            && self.delivery.view().is_only_checkpoint(Instant::now())
            && Checkpoint { began: stored.began, version: stored.version, ..self.delivery.view().checkpoint() } == stored
    }

    pub(super) fn delay_letters(&mut self) {
        self.letters.are_delayed = true;
        self.handle(Event::DeadLettersDelayed);
    }

    /// Applies a filter to the messages that are not finished. `may_be_gone`: some of them may no longer be stored.
    pub(super) fn rescan(&mut self, filter: TopicFilter, may_be_gone: bool) {
        let event =
            Event::Rescan { filter: filter.fingerprint(), may_exclude: may_be_gone || !filter.includes(&self.reading.filter) };
        self.reading.filter = filter;
        self.checkpoint.hurry();
        self.handle(event);
    }

    /// Returns an urgency if the caller has to queue the worker for a checkpoint write.
    pub(super) fn record_progress(&mut self) -> Option<Urgency> {
        let view = self.delivery.view();
        self.letters.skip.take_if(|skip| !view.is_head(skip.0));
        if self.hold.record(!self.calls.is_empty()) {
            self.checkpoint.touch();
        }
        let urgency = std::mem::replace(&mut self.urgency, Urgency::Prompt);
        self.checkpoint.advance(view.checkpoint(), view.token(), urgency)
    }

    pub(super) fn progress(&self) -> Progress {
        let mut progress = self.delivery.view().progress();
        progress.has_workers = self.hold.is_stored();
        progress.jobs = self.hold.jobs();
        progress
    }

    pub(super) fn summary(&self, lists_keys: bool, time_left: impl Fn(MessageId) -> Duration, now: Instant) -> Summary {
        let view = self.delivery.view();
        let has_unread = self.reading.has_unread || self.reading.is_reading;
        Summary {
            obstacles: self.delivery.waiting().obstacles(now).take(MAX_OBSTACLES).collect(),
            outlasting: self.delivery.waiting().outlasting(time_left, now),
            is_retrying: self.timers.suspended_until.is_some()
                || self.checkpoint.current().attempts > 0
                || self.delivery.waiting().has_failures(now),
            blockage: self.delivery.waiting().blockage(),
            in_flight: self.calls.iter().map(|(_, call)| u64::from(call.messages)).sum(),
            is_span_full: self.reading.has_unread && view.is_span_full(),
            record_failure: self.keeping.failure().map(str::to_owned),
            is_memory_full: self.reading.has_unread && view.is_cramped(),
            is_pulled: self.pulls.as_ref().is_some_and(|pulls| pulls.is_active()),
            keys: if lists_keys { self.delivery.waiting().keys(LISTED_KEYS, has_unread, now) } else { Vec::new() },
        }
    }

    /// `is_loaded`: the lanes of the message and its key are in memory if they exist.
    pub(super) fn standing(&self, id: MessageId, key: Option<&[u8]>, is_loaded: bool, now: Instant) -> Standing {
        let view = self.delivery.view();
        let paced_until = self.timers.rate_limited_until.max(key.and_then(|key| self.delivery.waiting().paced_until(key, now)));
        Standing {
            is_finished: view.is_finished(id, key, is_loaded),
            is_after_checkpoint: id > view.checkpoint().id,
            began: self.checkpoint.current().began,
            place_in_lane: self.delivery.waiting().place_in_lane(id, key),
            obstacle: self.delivery.waiting().obstacle_for(id, key, now),
            span_is_full: view.is_span_full() && id > view.read_position().id,
            calls_are_full: !view.can_call(),
            pace: paced_until.filter(|until| *until > now).map(|until| until - now),
            is_lingering: self.reading.has_unread && self.is_lingering(now),
            calls: self.calls.iter().map(|(_, call)| call.clone()).collect(),
        }
    }

    fn is_lingering(&self, now: Instant) -> bool {
        self.timers.linger_until.is_some_and(|until| until > now)
    }

    pub(super) fn can_read(&self, now: Instant) -> bool {
        self.reading.has_unread && !self.reading.is_reading && !self.is_lingering(now)
    }

    pub(super) fn has_work(&mut self, now: Instant) -> bool {
        let can_read = self.can_read(now);
        self.delivery.has_work(can_read, now)
            && !self.hold.is_active(now)
            && self.timers.suspended_until.is_none_or(|until| until <= now)
    }

    /// Returns a deadline for which the caller has to start a timer.
    pub(super) fn arm_timer(&mut self, expiry: Option<Instant>, now: Instant) -> Option<Instant> {
        let view = self.delivery.view();
        let is_stuck = self.reading.has_unread && self.calls.is_empty() && view.is_cramped();
        let memory = is_stuck.then(|| now + MEMORY_CHECK);
        self.timers.arm(&[expiry, memory, self.hold.until(), view.next_deadline()], now)
    }

    /// Counts the memory of the unfinished messages, and limits it to what the budget allows now.
    pub(super) fn account_lanes(&mut self) {
        self.lookahead.set_bytes(self.delivery.view().memory());
        self.delivery.limit_memory(self.lookahead.max_bytes());
    }

    /// Keeps message bodies only while the worker is making progress and the budget has room for them.
    pub(super) fn account_memory(&mut self, cache: &CacheAccount, now: Instant) {
        // During a turn, a read or an adoption, the reader's permit covers what is read.
        if self.turn == Turn::Running || self.reading.is_reading || self.hold.adoptions > 0 {
            return;
        }
        let bytes = self.delivery.view().body_bytes() + self.reading.buffered_bytes();
        let is_active = self.turn == Turn::Queued || !self.calls.is_empty() || self.delivery.view().keeps_bodies(now);
        if !((bytes == 0 || is_active) && cache.resize(&mut self.cached_bytes, bytes)) {
            self.handle(Event::Evict);
            cache.resize(&mut self.cached_bytes, 0);
        }
    }

    pub(super) fn start_call(&mut self, mut request: Request, endpoint: Arc<str>, memory: TransitPermit) -> Option<Batch> {
        let first = request.slices.first()?.first;
        let last = request.slices.last()?.last;
        let gaps = std::mem::take(&mut request.gaps);
        let began = Moment::now();
        let batch = Batch::new(request, memory);
        let Batch { call, messages, attempts, is_redelivery, .. } = batch;
        self.calls.push((call, InFlightCall { first, last, gaps, messages, endpoint, began, attempts, is_redelivery }));
        Some(batch)
    }

    pub(super) fn start_adopted(&mut self, request: Request, ids: &[MessageId], endpoint: Arc<str>, began: Moment) -> Batch {
        let batch = Batch::adopted(&request, ids);
        let Batch { call, first, messages, attempts, .. } = batch;
        let last = ids.last().copied().unwrap_or(first);
        let gaps = request.gaps;
        self.calls.push((call, InFlightCall { first, last, gaps, messages, endpoint, began, attempts, is_redelivery: false }));
        batch
    }

    pub(super) fn end_call(&mut self, call: CallId) -> Option<InFlightCall> {
        let index = self.calls.iter().position(|(id, _)| *id == call)?;
        Some(self.calls.swap_remove(index).1)
    }
}
