//! The mutable part of a worker, and the rule that schedules it.

use std::sync::Arc;

use hqueue_metadata::Checkpoint;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::partition::TopicFilter;
use crate::subscription::batch::Batch;
use crate::subscription::budget::CacheAccount;
use crate::subscription::buffer::ScanBuffer;
use crate::subscription::checkpoint::CheckpointState;
use crate::subscription::delivery::{CallId, Capacity, Delivery, Effect, Event, Request};
use crate::subscription::outcome::Redelivered;
use crate::subscription::standing::InFlightCall;
use crate::time::Moment;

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
    pub(super) turn: Turn,
    pub(super) filter: TopicFilter,
    /// Created by the first read, and dropped to free memory or to read from elsewhere.
    pub(super) buffer: Option<Arc<ScanBuffer>>,
    /// Changes when the buffer is dropped, which invalidates a read in progress.
    pub(super) epoch: u64,
    pub(super) has_unread: bool,
    /// Missing messages below this id have been reported.
    pub(super) reported_to: MessageId,
    pub(super) calls: Vec<(CallId, InFlightCall)>,
    pub(super) redelivery: Option<Box<(StoredSlice, oneshot::Sender<Redelivered>)>>,
    pub(super) linger_until: Option<Instant>,
    /// Set by a store error.
    pub(super) suspended_until: Option<Instant>,
    pub(super) rate_limited_until: Option<Instant>,
    pub(super) timer: Option<Instant>,
    pub(super) is_closed: bool,
    /// Set if the watchdog found the worker stalled.
    pub(super) was_stalled: bool,
    cached_bytes: usize,
}

impl WorkerState {
    pub(super) fn new(delivery: Delivery, checkpoint: Checkpoint, filter: TopicFilter) -> Self {
        Self {
            delivery,
            checkpoint: CheckpointState::new(checkpoint),
            turn: Turn::Idle,
            filter,
            buffer: None,
            epoch: 0,
            has_unread: false,
            reported_to: MessageId::MIN,
            calls: Vec::new(),
            redelivery: None,
            linger_until: None,
            suspended_until: None,
            rate_limited_until: None,
            timer: None,
            is_closed: false,
            was_stalled: false,
            cached_bytes: 0,
        }
    }

    pub(super) fn handle(&mut self, event: Event<'_>) -> Option<Effect> {
        let drops_buffer = match event {
            Event::Seek(_) | Event::Rescan | Event::Renumbered(_) => true,
            Event::Evict => self.buffered_bytes() > 0,
            _ => false,
        };
        if drops_buffer {
            (self.buffer, self.has_unread) = (None, true);
            self.epoch += 1;
        }
        self.delivery.handle(event, Instant::now())
    }

    pub(super) fn can_read(&self, now: Instant) -> bool {
        self.has_unread && self.linger_until.is_none_or(|until| until <= now)
    }

    pub(super) fn has_work(&self, now: Instant) -> bool {
        if self.redelivery.is_some() {
            return self.delivery.can_redeliver();
        }
        self.suspended_until.is_none_or(|until| until <= now) && self.delivery.has_work(self.can_read(now), now)
    }

    /// Returns a deadline for which the caller has to start a timer.
    pub(super) fn arm_timer(&mut self, now: Instant) -> Option<Instant> {
        let deadlines = [self.linger_until, self.suspended_until, self.delivery.next_deadline(now)];
        let next = deadlines.into_iter().flatten().filter(|at| *at > now).min()?;
        self.timer.is_none_or(|armed| next < armed).then(|| *self.timer.insert(next))
    }

    /// Keeps message bodies only while the worker is making progress and the budget has room for them.
    pub(super) fn account_memory(&mut self, cache: &CacheAccount) {
        // During a turn, the sender's permit covers what is read.
        if self.turn == Turn::Running {
            return;
        }
        let bytes = self.delivery.loaded_bytes() + self.buffered_bytes();
        let is_active = self.turn == Turn::Queued || !self.calls.is_empty();
        if !((bytes == 0 || is_active) && cache.resize(&mut self.cached_bytes, bytes)) {
            self.handle(Event::Evict);
            cache.resize(&mut self.cached_bytes, 0);
        }
    }

    pub(super) fn start_redelivery(&mut self, capacity: Capacity, endpoint: &Arc<str>) -> Option<Batch> {
        let (slice, requester) = *self.redelivery.take_if(|_| self.delivery.can_redeliver())?;
        let (slice, _) = slice.split_front(capacity.messages, capacity.bytes).ok()?;
        let request = self.delivery.start_redelivery(slice);
        self.start_call(request, endpoint, Some(requester))
    }

    pub(super) fn start_call(
        &mut self,
        request: Request,
        endpoint: &Arc<str>,
        requester: Option<oneshot::Sender<Redelivered>>,
    ) -> Option<Batch> {
        let Request { call, slices, attempts, gaps } = request;
        let (first, last, is_redelivery) = (slices.first()?.first, slices.last()?.last, requester.is_some());
        let batch = Batch::new(call, slices, requester);
        let (messages, endpoint, began) = (batch.messages, Arc::clone(endpoint), Moment::now());
        self.calls.push((call, InFlightCall { first, last, gaps, messages, endpoint, began, attempts, is_redelivery }));
        Some(batch)
    }

    pub(super) fn end_call(&mut self, call: CallId) -> Option<InFlightCall> {
        let index = self.calls.iter().position(|(id, _)| *id == call)?;
        Some(self.calls.swap_remove(index).1)
    }

    fn buffered_bytes(&self) -> usize {
        self.buffer.as_ref().map_or(0, |buffer| buffer.bytes())
    }
}
