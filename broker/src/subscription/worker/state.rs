//! The mutable part of a worker, and the rule that schedules it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{
    Action, Blockage, CallId, CallTable, Delivery, Demand, Ending, Event, How, KeyStanding, Losses, Obstacle, Phase, Request,
    Stale, TopicId, Wanted,
};
use hqueue_metadata::{Checkpoint, Discards, Progress};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use tokio::time::Instant;

use super::account::{Account, Circumstances};
use super::backlog::task_counts::TaskCounts;
use super::backlog::uncounted::Uncounted;
use super::dead_letters::Letters;
use super::progress::pulls::Pulls;
use super::progress::{Keeping, RecordDamage};
use super::read::Reading;
use super::takeover::call_results::{CallResults, Outlasting};
use super::timers::{GiveUpCheck, Timers};
use crate::partition::TopicFilter;
use crate::subscription::checkpoint::{CheckpointState, Urgency};
use crate::subscription::endpoint::Batch;
use crate::subscription::flow::{CacheAccount, Lookahead, TransitPermit};
use crate::subscription::report::{Doubt, InFlightCall, Standing};
use crate::time::Moment;

/// How often a worker that is stuck for lack of memory checks whether others have freed some.
const MEMORY_CHECK: Duration = Duration::from_secs(5);
/// `status` lists this many keys for each reason to be held back.
const LISTED_KEYS: usize = 20;

/// A snapshot of a worker, for `status`.
#[derive(Debug, Default)]
pub struct Summary {
    /// The oldest obstacle, and the oldest of those that have failed.
    pub obstacles: Vec<Obstacle>,
    /// A message that will expire before its wait ends.
    pub outlasting: Option<Obstacle>,
    pub is_retrying: bool,
    /// A read of the store has failed.
    pub is_suspended: bool,
    pub blockage: Option<Blockage>,
    /// The messages in calls.
    pub in_flight: u64,
    /// There are unread messages beyond `--max-span`.
    pub is_span_full: bool,
    /// Why the record of waiting messages cannot be read or written.
    pub record_failure: Option<String>,
    /// Set while a damaged record stops the partition.
    pub damage: Option<RecordDamage>,
    pub discards: Discards,
    /// Topics whose jobs wait because no worker has them.
    pub unknown_tasks: Vec<Box<[u8]>>,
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
    /// The endpoints that it had work for when it was last queued.
    pub(super) queued_for: Wanted,
    /// The subscription's shares have its bid, which has to follow every change.
    pub(super) has_bid: bool,
    pub(super) reading: Reading,
    pub(super) timers: Timers,
    /// The task that ends the hold is running.
    pub(super) is_recovering: bool,
    /// Set while a move of the partition waits for that task.
    pub(super) move_deadline: Option<Instant>,
    /// The tasks of the adopted calls, whose messages the state machine has not seen.
    pub(super) adopted_tasks: BTreeMap<CallId, TopicId>,
    /// The revision of the hold for which a write of the checkpoint was last asked for.
    hold_revision: u64,
    /// Set while calls outlast a handover on this broker.
    pub(super) outlasting: Option<Box<Outlasting>>,
    pub(super) letters: Letters,
    pub(super) keeping: Keeping,
    /// Kept from a report until nothing is unfinished.
    pub(super) task_counts: Option<Box<TaskCounts>>,
    pub(super) pulls: Option<Box<Pulls>>,
    pub(super) calls: CallTable<InFlightCall>,
    pub(super) is_closed: bool,
    /// Set if the watchdog found the worker stalled.
    pub(super) was_stalled: bool,
    pub(super) lookahead: Lookahead,
    cached_bytes: usize,
    account: Account,
}

impl WorkerState {
    pub(super) fn new(
        delivery: Delivery,
        account: Account,
        checkpoint: Checkpoint,
        filter: TopicFilter,
        lookahead: Lookahead,
    ) -> Self {
        let mut letters = Letters::default();
        letters.sweeping.is_due = !delivery.details().skips().is_empty();
        Self {
            checkpoint: CheckpointState::new(checkpoint, delivery.report().stored_token),
            delivery,
            urgency: Urgency::Prompt,
            turn: Turn::Idle,
            queued_for: Wanted::Any,
            has_bid: false,
            reading: Reading::new(filter),
            timers: Timers::new(Instant::now()),
            letters,
            is_recovering: false,
            move_deadline: None,
            adopted_tasks: BTreeMap::new(),
            hold_revision: 0,
            outlasting: None,
            keeping: Keeping::default(),
            task_counts: None,
            pulls: None,
            calls: CallTable::default(),
            is_closed: false,
            was_stalled: false,
            lookahead,
            cached_bytes: 0,
            account,
        }
    }

    pub(super) fn handle(&mut self, event: Event<'_>) -> Losses {
        self.handle_with(event, Circumstances::None)
    }

    pub(super) fn handle_with(&mut self, event: Event<'_>, circumstances: Circumstances<'_, '_>) -> Losses {
        self.reading.observe(&event);
        self.count_event(&event);
        self.letters.cancellations.observe(&event);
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
            if (ending.how == How::Consumed || (ending.how == How::Repeated && is_ordinary))
                && let Some(replay) = self.checkpoint.past().replayed
            {
                self.letters.replayed.add(&ending.ids, replay);
            }
            self.count_ending(&ending, &circumstances);
            self.account.enter(ending, &mut circumstances, &mut self.checkpoint);
        }
    }

    #[inline]
    fn count_event(&mut self, event: &Event<'_>) {
        let Some(counts) = &mut self.task_counts else { return };
        match event {
            Event::Read(chunk) => counts.on_read(&chunk.slices, chunk.end.id),
            Event::Removed(start) => counts.forget_unread(start.unread.map_or(0, |unread| unread.messages)),
            Event::Seek(..) | Event::Replay(_) | Event::Rescan { .. } | Event::RecordLost => self.task_counts = None,
            _ => {}
        }
    }

    #[inline]
    fn count_ending(&mut self, ending: &Ending, circumstances: &Circumstances<'_, '_>) {
        let Some(counts) = &mut self.task_counts else { return };
        match (ending.how, circumstances) {
            _ if self.delivery.report().checkpoint.id >= counts.counted_to() && !self.reading.is_behind => {
                self.task_counts = None
            }
            (How::Stale(_, task), _) | (How::Dead, &Circumstances::Letter(_, task)) => counts.remove(task, ending.messages),
            (How::Consumed, Circumstances::Call(Some(report))) => {
                for (task, jobs) in report.tally.next_topics(u32::try_from(ending.messages).unwrap_or(u32::MAX)) {
                    counts.remove(task, jobs.into());
                }
            }
            _ => {}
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

    /// How many waiting and how many unread messages are known to have expired, and are not counted yet.
    pub(super) fn uncounted(&self) -> (u64, u64) {
        let Some(uncounted) = &self.account.uncounted else { return (0, 0) };
        uncounted.messages(&self.delivery.report(), self.checkpoint.past().discards.expired)
    }

    pub(super) fn note_uncounted(&mut self, change: impl FnOnce(&mut Uncounted)) {
        let before = self.discards();
        change(self.account.uncounted.get_or_insert_with(Uncounted::new));
        let total = self.discards().expired;
        if let Some(uncounted) = &mut self.account.uncounted {
            uncounted.total = total;
            uncounted.seen_at = if total > before.expired { Moment::now() } else { Moment(before.expired_at) };
        }
    }

    /// Has those messages counted. This must come before any change after which a read would not find them missing.
    pub(super) fn report_uncounted(&mut self) {
        if let Some(start) = self.account.uncounted.as_deref().map(Uncounted::log_start) {
            self.handle(Event::Removed(start));
            self.account.uncounted = None;
            self.account.log_losses(self.checkpoint.current().id);
        }
    }

    /// The stored counts of the messages that have left unfinished, together with the uncounted ones.
    pub(super) fn discards(&self) -> Discards {
        let mut discards = self.checkpoint.past().discards;
        let (waiting, unread) = self.uncounted();
        if let Some(uncounted) = self.account.uncounted.as_ref().filter(|_| waiting + unread > 0) {
            discards.expired = discards.expired.saturating_add(waiting + unread);
            discards.expired_at = discards.expired_at.max(uncounted.seen_at.0);
        }
        discards
    }

    /// Whether a new state at the same checkpoint would behave like this one.
    pub(super) fn can_rest(&self) -> bool {
        let stored = self.checkpoint.current();
        let hold = self.delivery.hold();
        self.reading.filter.is_selective()
            && self.turn == Turn::Idle
            && !self.has_bid
            && self.calls.is_empty()
            && self.pulls.is_none()
            && !self.was_stalled
            && self.cached_bytes == 0
            && self.reading.is_idle()
            && self.timers.armed.is_none()
            && self.timers.suspended_until.is_none()
            && self.timers.give_up != GiveUpCheck::Running
            && !(hold.may_have_jobs() || self.delivery.is_held() || self.is_recovering)
            && hold.revision() == self.hold_revision
            && self.keeping.is_idle()
            && !self.letters.is_storing
            && !self.letters.sweeping.is_running
            && !self.letters.is_removing
            && self.letters.skip.is_none()
            && self.account.is_logged()
            && self.uncounted() == (0, 0)
            && self.delivery.report().phase.reads()
            && self.delivery.details().is_only_checkpoint(Instant::now())
            && Checkpoint { began: stored.began, version: stored.version, ..self.delivery.report().checkpoint } == stored
    }

    pub(super) fn delay_letters(&mut self) {
        self.letters.are_delayed = true;
        self.handle(Event::DeadLettersDelayed);
    }

    /// Applies a filter to the messages that are not finished. `may_be_gone`: some of them may no longer be stored.
    pub(super) fn rescan(&mut self, filter: TopicFilter, may_be_gone: bool) {
        self.report_uncounted();
        let event =
            Event::Rescan { filter: filter.fingerprint(), may_exclude: may_be_gone || !filter.includes(&self.reading.filter) };
        self.reading.filter = filter;
        self.checkpoint.hurry();
        self.handle(event);
    }

    /// Returns an urgency if the caller has to queue the worker for a checkpoint write.
    pub(super) fn record_progress(&mut self) -> Option<Urgency> {
        let report = self.delivery.report();
        self.account.log_losses(self.checkpoint.current().id);
        if self.uncounted() == (0, 0) {
            self.account.uncounted = None;
        }
        self.letters.skip.take_if(|skip| self.delivery.details().state_of(skip.0).is_none());
        let revision = self.delivery.hold().revision();
        if std::mem::replace(&mut self.hold_revision, revision) != revision {
            self.checkpoint.touch();
        }
        let urgency = std::mem::replace(&mut self.urgency, Urgency::Prompt);
        self.checkpoint.advance(report.checkpoint, report.stored_token, urgency)
    }

    pub(super) fn progress(&self) -> Progress {
        let mut progress = self.delivery.progress();
        progress.discards = self.checkpoint.past().discards;
        progress.replayed = self.checkpoint.past().replayed;
        progress
    }

    pub(super) fn summary(&self, lists_keys: bool, time_left: impl Fn(MessageId) -> Duration, now: Instant) -> Summary {
        let report = self.delivery.report();
        let has_unread = self.reading.has_unread || self.reading.is_reading;
        let obstacles = self.delivery.details().obstacles(time_left, now);
        Summary {
            obstacles: obstacles.oldest,
            outlasting: obstacles.outlasting,
            is_retrying: self.timers.suspended_until.is_some()
                || self.checkpoint.current().attempts > 0
                || obstacles.has_failures,
            is_suspended: self.timers.suspended_until.is_some(),
            blockage: obstacles.blockage,
            in_flight: self.calls.values().map(|call| u64::from(call.messages)).sum(),
            is_span_full: self.reading.has_unread && report.is_span_full,
            record_failure: self.keeping.failure().map(str::to_owned),
            damage: if self.is_stopped() { self.keeping.damage.as_deref().cloned() } else { None },
            discards: self.discards(),
            unknown_tasks: self.delivery.details().unknown_tasks(),
            is_memory_full: self.reading.has_unread && self.delivery.details().is_cramped(),
            is_pulled: self.pulls.as_ref().is_some_and(|pulls| pulls.is_active()),
            keys: if lists_keys { self.delivery.details().keys(LISTED_KEYS, has_unread, now) } else { Vec::new() },
        }
    }

    /// `is_loaded`: the lanes of the message and its key are in memory if they exist.
    pub(super) fn standing(&self, id: MessageId, stored: Option<&StoredMessage<'_>>, is_loaded: bool, now: Instant) -> Standing {
        let report = self.delivery.report();
        let message = self.delivery.details().message(id, stored, is_loaded, now);
        // A key at its limit waits only for its own calls.
        let is_relevant = |call: &&InFlightCall| message.awaited_job.is_none_or(|job| call.carries(job) || call.carries(id));
        let paced_until = self.timers.rate_limited_until.max(message.paced_until);
        let is_unread = message.is_in_doubt || !report.phase.uses_record();
        let replayed = self.checkpoint.past().replayed.filter(|replayed| replayed.from <= id.timestamp);
        Standing {
            is_finished: message.is_finished,
            doubt: self.doubt_after_takeover(id).or(is_unread.then_some(Doubt::Record)),
            replayed: replayed.map(|replayed| Moment(replayed.at)),
            is_after_checkpoint: id > report.checkpoint.id,
            began: self.checkpoint.current().began,
            place_in_lane: message.place_in_lane,
            obstacle: message.obstacle,
            unserved: message.unserved,
            span_is_full: report.is_span_full && id > report.read_position.id,
            calls_are_full: !report.can_call || message.awaited_job.is_some(),
            pace: paced_until.filter(|until| *until > now).map(|until| until - now),
            is_lingering: self.reading.has_unread && self.is_lingering(now),
            awaits_former_calls: self.delivery.hold().awaits_former_calls(),
            calls: self.calls.values().filter(is_relevant).cloned().collect(),
        }
    }

    fn doubt_after_takeover(&self, id: MessageId) -> Option<Doubt> {
        /// If no worker has returned within the default `--worker-timeout`, none is likely to be running a job.
        const RETURN_TIME: Duration = Duration::from_secs(30);
        let hold = self.delivery.hold();
        let awaited_since = self.timers.released.unwrap_or(self.timers.created);
        let is_deserted = hold.is_due() && !hold.awaits_former_calls() && awaited_since.elapsed() >= RETURN_TIME;
        if is_deserted || !hold.may_hear_of(id) {
            return None;
        }
        Some(if hold.lists(id) { Doubt::Running } else { Doubt::Takeover })
    }

    /// Whether calls may be in flight of which this worker knows nothing.
    pub(super) const fn awaits_former_owner(&self) -> bool {
        self.delivery.hold().awaits_former_calls() && self.outlasting.is_none()
    }

    /// Whether a damaged record has stopped delivery.
    pub(super) fn is_stopped(&self) -> bool {
        matches!(self.delivery.report().phase, Phase::Stopped { .. })
    }

    /// Whether finished messages would be repeated if the rows of its record were deleted.
    pub(super) fn depends_on_table(&self) -> bool {
        !self.delivery.report().phase.uses_record() || !self.delivery.details().is_in_memory()
    }

    fn is_lingering(&self, now: Instant) -> bool {
        self.timers.linger_until.is_some_and(|until| until > now)
    }

    pub(super) fn can_read(&self, now: Instant) -> bool {
        self.reading.has_unread && !self.reading.is_reading && !self.is_lingering(now)
    }

    /// The endpoints that it has work for, if there are any.
    pub(super) fn work(&self, now: Instant) -> Option<Wanted> {
        let is_suspended = self.timers.suspended_until.is_some_and(|until| until > now);
        if is_suspended { None } else { self.delivery.wanted(self.can_read(now)) }
    }

    /// Whether it is queued for only some workers, and so has to watch for work that the others could take.
    pub(super) fn awaits_some_workers(&self) -> bool {
        self.turn == Turn::Queued && self.queued_for != Wanted::Any
    }

    /// Returns a deadline for which the caller has to start a timer.
    pub(super) fn arm_timer(&mut self, expiry: Option<Instant>, now: Instant) -> Option<Instant> {
        let is_stuck = self.reading.has_unread && self.calls.is_empty() && self.delivery.details().is_cramped();
        let memory = is_stuck.then(|| now + MEMORY_CHECK);
        self.timers.arm(&[expiry, memory, self.delivery.next_deadline()], now)
    }

    /// Ends the waits that are over, counts the memory of the lanes, and limits it to what the budget allows now.
    pub(super) fn tick(&mut self, now: Instant) {
        self.lookahead.set_bytes(self.delivery.report().memory + self.letters.replayed.bytes());
        self.delivery.handle(Event::Tick { memory: self.lookahead.max_bytes() }, now);
        self.enter_endings(Circumstances::None);
    }

    /// Keeps message bodies only while the worker is making progress and the budget has room for them.
    pub(super) fn account_memory(&mut self, cache: &CacheAccount, now: Instant) {
        // During a turn, a read or a claim, the reader's permit covers what is read.
        if self.turn == Turn::Running || self.reading.is_reading || self.delivery.has_claim() {
            return;
        }
        let bytes = self.delivery.report().body_bytes + self.reading.buffered_bytes();
        let is_active = self.turn == Turn::Queued || !self.calls.is_empty() || self.delivery.details().keeps_bodies(now);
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

    /// Where to note the result of a call, if the partition's next owner has to apply it.
    pub(super) fn results_for(&mut self, call: CallId) -> Option<&mut CallResults> {
        let own = self.outlasting.as_mut()?;
        let is_delivery = self.calls.get(call).is_some_and(|flight| !flight.is_redelivery);
        (is_delivery && call > self.delivery.report().obsolete_to).then_some(&mut own.results)
    }

    pub(super) fn end_call(&mut self, call: CallId) -> Option<InFlightCall> {
        let ended = self.calls.remove(call)?;
        self.adopted_tasks.remove(&call);
        if let Some(own) = &self.outlasting {
            own.call_ended.notify_one();
        }
        Some(ended)
    }
}
