//! The mutable part of a worker. Each folder owns one field of it, and all of them use `delivery` and `checkpoint`.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::{Poll, Waker};

use hqueue_delivery::{Action, CallId, CallTable, Delivery, Demand, Event, How, Losses, Phase, Request, Stale};
use hqueue_metadata::Checkpoint;
use hqueue_metadata::Replayed;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::account::{Circumstances, EndingRecorder};
use super::backlog::Counting;
use super::commands::CommandState;
use super::dead_letters::Letters;
use super::expiry::Expiry;
use super::job_wakers::{JobWakers, Obsolete};
use super::progress::{self, ProgressState};
use super::read::Reading;
use super::schedule::Scheduling;
use super::takeover::Takeover;
use crate::subscription::checkpoint::{CheckpointState, Urgency};
use crate::subscription::endpoint::Batch;
use crate::subscription::flow::{CacheAccount, Lookahead, TransitPermit};
use crate::subscription::letter::Resolution;
use crate::subscription::report::InFlightCall;
use crate::time::Moment;

#[derive(Debug)]
pub(super) struct WorkerState {
    pub(super) delivery: Delivery,
    pub(super) checkpoint: CheckpointState,
    pub(super) scheduling: Scheduling,
    pub(super) reading: Reading,
    pub(super) progress: ProgressState,
    pub(super) takeover: Takeover,
    pub(super) letters: Letters,
    pub(super) expiry: Expiry,
    pub(super) commands: CommandState,
    pub(super) counting: Counting,
    calls: CallTable<InFlightCall>,
    job_wakers: JobWakers,
    is_closed: bool,
    lookahead: Lookahead,
    cached_bytes: usize,
    account: EndingRecorder,
}

impl WorkerState {
    pub(super) fn new(
        delivery: Delivery,
        account: EndingRecorder,
        checkpoint: Checkpoint,
        reading: Reading,
        lookahead: Lookahead,
    ) -> Self {
        let now = Instant::now();
        Self {
            checkpoint: CheckpointState::new(checkpoint, delivery.report().stored_token),
            scheduling: Scheduling::default(),
            reading,
            progress: ProgressState::new(),
            takeover: Takeover::new(now),
            letters: Letters::default(),
            expiry: Expiry::new(now),
            commands: CommandState::new(&delivery),
            counting: Counting::default(),
            delivery,
            calls: CallTable::default(),
            job_wakers: JobWakers::default(),
            is_closed: false,
            lookahead,
            cached_bytes: 0,
            account,
        }
    }

    /// Whether a new state at the same checkpoint would behave like this one.
    pub(super) fn can_rest(&self) -> bool {
        self.reading.can_rest()
            && self.scheduling.can_rest()
            && self.progress.can_rest(&self.delivery)
            && self.takeover.can_rest(&self.delivery)
            && self.letters.can_rest()
            && self.expiry.can_rest()
            && self.commands.can_rest()
            && self.counting.can_rest()
            && self.account.is_logged()
            && self.holds_only_checkpoint()
    }

    fn holds_only_checkpoint(&self) -> bool {
        let stored = self.checkpoint.current();
        let report = self.delivery.report();
        let is_empty =
            self.calls.is_empty() && self.cached_bytes == 0 && self.delivery.details().is_only_checkpoint(Instant::now());
        is_empty
            && report.phase.reads()
            && Checkpoint { began: stored.began, version: stored.version, ..report.checkpoint } == stored
    }

    pub(super) const fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// No call starts after this.
    pub(super) const fn close(&mut self) {
        self.is_closed = true;
    }

    pub(super) const fn calls(&self) -> &CallTable<InFlightCall> {
        &self.calls
    }

    pub(super) fn call_mut(&mut self, call: CallId) -> Option<&mut InFlightCall> {
        self.calls.get_mut(call)
    }

    /// The memory for reading ahead follows how many messages the calls consume.
    pub(super) fn note_consumed(&mut self, messages: u32) {
        self.lookahead.on_call(messages);
    }

    /// Whether calls may be in flight of which this worker knows nothing.
    pub(super) const fn awaits_former_owner(&self) -> bool {
        self.takeover.awaits_former_owner(self.delivery.hold())
    }

    /// Ends a change. Returns an urgency if the caller has to queue the worker for a checkpoint write.
    pub(super) fn record_progress(&mut self) -> Option<Urgency> {
        self.account.log_losses();
        self.letters.review_skip(&self.delivery, self.is_closed);
        progress::advance_checkpoint(self)
    }

    pub(super) fn handle(&mut self, event: Event<'_>) -> Losses {
        self.handle_with(event, Circumstances::None)
    }

    pub(super) fn handle_with(&mut self, event: Event<'_>, circumstances: Circumstances<'_, '_>) -> Losses {
        self.reading.observe(&event);
        self.counting.observe(&event);
        self.commands.observe(&event);
        let losses = self.delivery.handle(event, Instant::now());
        #[cfg(test)]
        super::checks::sample(&self.delivery);
        self.enter_endings(circumstances);
        losses
    }

    pub(super) fn poll(&mut self, demand: Demand<'_>) -> Option<Action> {
        self.poll_at(demand, Instant::now())
    }

    #[inline]
    pub(super) fn poll_at(&mut self, demand: Demand<'_>, now: Instant) -> Option<Action> {
        let action = self.delivery.poll(demand, now);
        #[cfg(test)]
        super::checks::sample(&self.delivery);
        match &action {
            Some(Action::Applied(applied)) => self.enter_endings(Circumstances::Claim(applied)),
            _ => self.enter_endings(Circumstances::None),
        }
        action
    }

    #[inline]
    fn enter_endings(&mut self, mut circumstances: Circumstances<'_, '_>) {
        while let Some(ending) = self.delivery.next_ending() {
            // A further seek can come between a replayed call and its result.
            let is_ordinary = matches!(&circumstances, Circumstances::Call(Some(report)) if !report.call.is_redelivery);
            let is_cancelled = matches!(ending.how, How::Cancelled(_));
            let why = if is_cancelled { Resolution::Cancelled } else { Resolution::Accepted };
            let may_have_letter = is_cancelled || (ending.how == How::Consumed && !self.letters.has_none_inherited);
            if may_have_letter && ending.ids.first().is_some_and(|run| self.delivery.hold().may_have_run(*run.start())) {
                // A crash can come between a job's letter and the record of its end.
                self.letters.on_resolved(&ending.ids, Replayed::new(i64::MIN, i64::MAX), why);
            } else if (is_cancelled || ending.how == How::Consumed || (ending.how == How::Repeated && is_ordinary))
                && let Some(replay) = self.checkpoint.past().replayed
            {
                self.letters.on_resolved(&ending.ids, replay, why);
            }
            self.counting.on_ending(&ending, &circumstances, &self.delivery, &self.reading);
            self.account.enter(ending, &mut circumstances, &mut self.checkpoint);
        }
    }

    /// The jobs that their tasks' policies have skipped since the last call.
    pub(super) fn take_stale(&mut self) -> Vec<(RangeInclusive<MessageId>, Stale)> {
        std::mem::take(&mut self.account.stale)
    }

    /// Follows a seek to this id. The results of the calls that it has passed may never arrive.
    pub(super) fn note_interrupted(&self, to: MessageId) {
        for call in self.calls.values().filter(|call| !call.is_redelivery && call.first <= to) {
            self.account.enter_interrupted(call, to);
        }
        self.account.enter_interrupted_jobs(self.delivery.hold().awaited_messages().filter(|id| *id <= to));
    }

    /// Whether a damaged record has stopped delivery.
    pub(super) fn is_stopped(&self) -> bool {
        matches!(self.delivery.report().phase, Phase::Stopped { .. })
    }

    /// Whether finished messages would be repeated if the rows of its record were deleted.
    pub(super) fn depends_on_table(&self) -> bool {
        !self.delivery.report().phase.uses_record() || !self.delivery.details().is_in_memory()
    }

    /// Ends the waits that are over, counts the memory of the lanes, and limits it to what the budget allows now.
    pub(super) fn tick(&mut self, now: Instant) {
        self.lookahead.set_bytes(self.delivery.report().memory + self.letters.bytes());
        self.delivery.handle(Event::Tick { memory: self.lookahead.max_bytes() }, now);
        self.enter_endings(Circumstances::None);
    }

    /// Keeps message bodies only while the worker is making progress and the budget has room for them.
    pub(super) fn account_memory(&mut self, cache: &CacheAccount, now: Instant) {
        // During a turn, a read or a claim, the reader's permit covers what is read.
        if self.scheduling.is_in_turn() || self.reading.is_reading() || self.delivery.has_claim() {
            return;
        }
        let bytes = self.delivery.report().body_bytes + self.reading.buffered_bytes();
        let is_active = self.scheduling.is_queued() || !self.calls.is_empty() || self.delivery.details().keeps_bodies(now);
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
        request.may_have_run |= self.checkpoint.past().replayed.is_some_and(|replayed| first.timestamp <= replayed.at);
        let batch = Batch::new(request, memory);
        let Batch { call, messages, attempts, is_redelivery, .. } = batch;
        self.calls.insert(call, InFlightCall { first, last, gaps, messages, endpoint, began, attempts, is_redelivery });
        Some(batch)
    }

    pub(super) fn start_adopted(&mut self, request: Request, ids: &[MessageId], endpoint: Arc<str>, began: Moment) -> Batch {
        let batch = Batch::adopted(&request, ids);
        let Batch { call, first, messages, attempts, is_redelivery, .. } = batch;
        let last = ids.last().copied().unwrap_or(first);
        let gaps = request.gaps;
        self.calls.insert(call, InFlightCall { first, last, gaps, messages, endpoint, began, attempts, is_redelivery });
        batch
    }

    pub(super) fn end_call(&mut self, call: CallId) -> Option<InFlightCall> {
        self.job_wakers.remove(call);
        let ended = self.calls.remove(call)?;
        self.takeover.on_call_ended(call);
        Some(ended)
    }

    fn obsolete(&self) -> Obsolete {
        Obsolete { is_closed: self.is_closed, up_to: self.delivery.report().obsolete_to }
    }

    pub(super) fn is_obsolete(&self, batch: &Batch) -> bool {
        let Obsolete { is_closed, up_to } = self.obsolete();
        is_closed || (!batch.is_redelivery && batch.call <= up_to)
    }

    pub(super) fn poll_recalled(&mut self, batch: &Batch, waker: &Waker) -> Poll<()> {
        if self.is_obsolete(batch) || self.commands.interrupts(batch.call) {
            return Poll::Ready(());
        }
        self.job_wakers.insert(batch.call, waker, self.obsolete());
        Poll::Pending
    }

    /// Wakes those for whom [`poll_recalled`](Self::poll_recalled) may have become ready.
    #[inline]
    pub(super) fn wake_recalled(&mut self) {
        if !self.job_wakers.is_empty() {
            self.job_wakers.wake_all_if_changed(self.obsolete());
            self.commands.for_each_interrupted(|call| self.job_wakers.wake(call));
        }
    }
}
