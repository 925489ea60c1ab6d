//! The mutable part of a worker, and the rule that schedules it.

use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::{Checkpoint, Progress};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::blockage::Causes;
use super::hold::Hold;
use super::letters::Letters;
use super::pulls::Pulls;
use super::reading::Reading;
use super::timers::Timers;
use crate::partition::TopicFilter;
use crate::subscription::checkpoint::{CheckpointState, Urgency};
use crate::subscription::delivery::{CallId, Capacity, Delivery, Effect, Event, Obstacle, Request};
use crate::subscription::endpoint::Batch;
use crate::subscription::flow::{CacheAccount, Lookahead, TransitPermit};
use crate::subscription::outcome::Redelivered;
use crate::subscription::report::InFlightCall;
use crate::time::Moment;

/// How often a worker that is stuck for lack of memory checks whether others have freed some.
const MEMORY_CHECK: Duration = Duration::from_secs(5);

/// Access to a worker's state.
pub(super) trait Update {
    fn update<T>(&self, change: impl FnOnce(&mut WorkerState) -> T) -> T;
}

/// A snapshot of a worker, for `status`.
#[derive(Debug)]
pub struct Summary {
    pub obstacles: Vec<Obstacle>,
    pub is_retrying: bool,
    /// There are unread messages, but too many earlier ones are unfinished.
    pub is_full: bool,
    /// The limit that it has reached is `--max-span`.
    pub is_span_full: bool,
    /// A pull consumer has fetched or committed recently.
    pub is_pulled: bool,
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
    pub(super) causes: Causes,
    pub(super) pulls: Option<Box<Pulls>>,
    pub(super) calls: Vec<(CallId, InFlightCall)>,
    pub(super) redelivery: Option<Box<(StoredSlice, oneshot::Sender<Redelivered>)>>,
    pub(super) is_closed: bool,
    /// Set if the watchdog found the worker stalled.
    pub(super) was_stalled: bool,
    pub(super) lookahead: Lookahead,
    cached_bytes: usize,
}

impl WorkerState {
    pub(super) fn new(
        delivery: Delivery,
        checkpoint: Checkpoint,
        filter: TopicFilter,
        dead_in_a_row: u32,
        lookahead: Lookahead,
        hold: Hold,
    ) -> Self {
        Self {
            checkpoint: CheckpointState::new(checkpoint, (delivery.view().finished(), dead_in_a_row)),
            delivery,
            urgency: Urgency::Prompt,
            turn: Turn::Idle,
            reading: Reading::new(filter),
            timers: Timers::new(Instant::now()),
            letters: Letters { in_a_row: (dead_in_a_row > 0).then_some(dead_in_a_row), ..Letters::default() },
            hold,
            causes: Causes::default(),
            pulls: None,
            calls: Vec::new(),
            redelivery: None,
            is_closed: false,
            was_stalled: false,
            lookahead,
            cached_bytes: 0,
        }
    }

    pub(super) fn handle(&mut self, event: Event<'_>) -> Option<Effect> {
        self.reading.observe(&event);
        self.delivery.handle(event, Instant::now())
    }

    pub(super) fn delay_letters(&mut self) {
        self.letters.are_delayed = true;
        self.handle(Event::DeadLettersDelayed);
    }

    /// Messages of a new topic may lie among the finished ones, so a new filter repeats those.
    pub(super) fn rescan(&mut self, filter: TopicFilter) {
        let repeats_finished = std::mem::replace(&mut self.reading.filter, filter) != self.reading.filter;
        self.checkpoint.hurry();
        self.handle(Event::Rescan { repeats_finished });
    }

    /// Returns an urgency if the caller has to queue the worker for a checkpoint write.
    pub(super) fn record_progress(&mut self) -> Option<Urgency> {
        let view = self.delivery.view();
        self.letters.skip.take_if(|skip| view.is_finished(skip.0, Some(0)));
        if self.hold.record(!self.calls.is_empty()) {
            self.checkpoint.touch();
        }
        let urgency = std::mem::replace(&mut self.urgency, Urgency::Prompt);
        self.checkpoint.advance(self.delivery.checkpoint(), (view.finished(), self.letters.in_a_row.unwrap_or(0)), urgency)
    }

    pub(super) fn progress(&self) -> Progress {
        let mut progress = self.delivery.progress();
        (progress.topics, progress.dead_in_a_row) = (self.reading.filter.fingerprint(), self.letters.in_a_row.unwrap_or(0));
        progress.has_workers = self.hold.is_stored();
        progress
    }

    pub(super) fn summary(&self, now: Instant) -> Summary {
        let obstacles: Vec<Obstacle> = self.delivery.view().obstacles(now).collect();
        let has_failures = obstacles.iter().any(|obstacle| !self.delivery.view().is_deferred_key(obstacle.id));
        Summary {
            is_retrying: self.timers.suspended_until.is_some() || self.checkpoint.current().attempts > 0 || has_failures,
            is_full: self.reading.has_unread && self.delivery.room() == 0,
            is_span_full: self.delivery.view().is_span_full(),
            is_pulled: self.pulls.as_ref().is_some_and(|pulls| pulls.is_active()),
            obstacles,
        }
    }

    pub(super) fn can_read(&self, now: Instant) -> bool {
        self.reading.has_unread && self.timers.linger_until.is_none_or(|until| until <= now)
    }

    pub(super) fn has_work(&self, now: Instant) -> bool {
        if self.hold.is_active(now) {
            return false;
        } else if self.redeliverable() > 0 {
            return true;
        }
        self.timers.suspended_until.is_none_or(|until| until <= now) && self.delivery.has_work(self.can_read(now), now)
    }

    /// Returns a deadline for which the caller has to start a timer.
    pub(super) fn arm_timer(&mut self, expiry: Option<Instant>, now: Instant) -> Option<Instant> {
        let is_stuck = self.reading.has_unread && self.calls.is_empty() && self.delivery.view().is_short_of_memory();
        let memory = is_stuck.then(|| now + MEMORY_CHECK);
        self.timers.arm(&[expiry, memory, self.hold.until(), self.delivery.next_deadline(now)], now)
    }

    /// Counts the runs, and limits further reads to what the budget allows now.
    pub(super) fn account_runs(&mut self, now: Instant) {
        self.lookahead.set_runs(self.delivery.view().allocated_runs());
        self.delivery.limit_runs(self.lookahead.max_runs(), now);
    }

    /// Keeps message bodies only while the worker is making progress and the budget has room for them.
    pub(super) fn account_memory(&mut self, cache: &CacheAccount, now: Instant) {
        // During a turn or an adoption, the reader's permit covers what is read.
        if self.turn == Turn::Running || self.hold.adoptions > 0 {
            return;
        }
        let bytes = self.delivery.loaded_bytes() + self.reading.buffered_bytes();
        let is_active = self.turn == Turn::Queued || !self.calls.is_empty() || self.delivery.view().keeps_bodies(now);
        if !((bytes == 0 || is_active) && cache.resize(&mut self.cached_bytes, bytes)) {
            self.handle(Event::Evict);
            cache.resize(&mut self.cached_bytes, 0);
        }
    }

    pub(super) fn is_redelivering(&self, id: MessageId) -> bool {
        self.calls.iter().any(|(_, call)| call.is_redelivery && call.carries(id))
    }

    /// How many of the letters that a redrive has asked for can be sent now.
    pub(super) fn redeliverable(&self) -> u32 {
        self.redelivery.as_ref().map_or(0, |waiting| self.delivery.redeliverable(&waiting.0))
    }

    pub(super) fn start_redelivery(
        &mut self,
        capacity: Capacity,
        endpoint: Arc<str>,
        mut memory: TransitPermit,
    ) -> Option<Batch> {
        // The redrive accounts for its letters, so their write is never abandoned for the sake of others.
        memory.shrink_to(0);
        let messages = self.redeliverable().min(capacity.messages);
        let (slice, requester) = *self.redelivery.take()?;
        let (slice, _) = slice.split_front(messages, capacity.bytes).ok()?;
        let mut ids: Vec<MessageId> = slice.messages().flatten().map(|message| message.id).collect();
        ids.sort_unstable();
        let mut request = self.delivery.start_redelivery(slice);
        // Dead letters are not adjacent, and the call carries none of the messages between them.
        let between = ids.iter().zip(ids.iter().skip(1)).map(|(a, b)| a.successor()..=b.predecessor());
        request.gaps = between.filter(|gap| !gap.is_empty()).collect();
        let batch = self.start_call(request, endpoint, memory, Some(requester))?;
        // With key ordering or none, they can also be out of order.
        if let (Some((_, call)), Some(first), Some(last)) = (self.calls.last_mut(), ids.first(), ids.last()) {
            (call.first, call.last) = (*first, *last);
        }
        Some(batch)
    }

    pub(super) fn start_call(
        &mut self,
        mut request: Request,
        endpoint: Arc<str>,
        memory: TransitPermit,
        requester: Option<oneshot::Sender<Redelivered>>,
    ) -> Option<Batch> {
        let (first, last, gaps) = (request.slices.first()?.first, request.slices.last()?.last, std::mem::take(&mut request.gaps));
        let (is_redelivery, began) = (requester.is_some(), Moment::now());
        let batch = Batch::new(request, memory, requester);
        let Batch { call, messages, attempts, .. } = batch;
        self.calls.push((call, InFlightCall { first, last, gaps, messages, endpoint, began, attempts, is_redelivery }));
        Some(batch)
    }

    pub(super) fn start_adopted(&mut self, request: Request, ids: &[MessageId], endpoint: Arc<str>) -> Batch {
        let batch = Batch::adopted(&request, ids);
        let Batch { call, first, messages, attempts, .. } = batch;
        let (last, gaps, began) = (ids.last().copied().unwrap_or(first), request.gaps, Moment::now());
        self.calls.push((call, InFlightCall { first, last, gaps, messages, endpoint, began, attempts, is_redelivery: false }));
        batch
    }

    pub(super) fn end_call(&mut self, call: CallId) -> Option<InFlightCall> {
        let index = self.calls.iter().position(|(id, _)| *id == call)?;
        Some(self.calls.swap_remove(index).1)
    }
}
