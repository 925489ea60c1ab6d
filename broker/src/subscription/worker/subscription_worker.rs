//! The worker of one subscription in one partition. It passes events to the state machine, and starts the tasks that carry out its actions.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_delivery::{Census, Event, HoldEvent, Need, Parallelism, Report, Token, TopicId};
use hqueue_metadata::{Checkpoint, Discards, Ordering, Progress, Selection};
use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::account::Circumstances;
use super::cell::{StateCell, StateGuard};
use super::commands::sweeper;
use super::context::WorkerContext;
use super::dead_letters::{removal, writer};
use super::expiry::{give_up, log_start, truncation};
use super::progress::{keeper, record_loss};
use super::read::ahead;
use super::read::filter_changes::FilterChanges;
use super::state::{Summary, Turn, WorkerState};
use super::takeover::recovery;
use crate::partition::{Guide, Tally, TopicFilter};
use crate::subscription::records::RecordHandle;
use crate::subscription::report::{Mover, What};
use crate::time::Moment;

/// A count of the backlog, with the start, first running number and filter fingerprint for which it is valid.
type KeyedTally = ((MessageId, u64, u64), Tally);

/// Why a partition cannot keep its waiting messages in a replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreplayable {
    /// Its record has not been read yet.
    NotYet,
    Damaged,
}

/// A worker has no task of its own. When it has caught up, it is only an entry in the partition's `CommitWaiters`.
#[derive(Debug)]
pub struct SubscriptionWorker {
    partition: i16,
    pub(super) context: Arc<WorkerContext>,
    pub(super) state: StateCell,
    pub(super) writing: tokio::sync::Mutex<()>,
    pub(super) tally: Mutex<Option<Box<KeyedTally>>>,
    /// No other lock is taken under this one.
    pub(super) selection: Mutex<Option<Arc<Selection>>>,
    /// No other lock is taken under this one.
    pub(super) filter_changes: Mutex<FilterChanges>,
    pub(super) waits: Waits,
}

/// What a worker's tasks wait for.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// Locked while the record is read or written.
    pub(super) record: tokio::sync::Mutex<Option<Box<RecordHandle>>>,
    /// Locked while dead letters are removed. The letter of a later failure waits for that, or it could be removed too.
    pub(super) removing: tokio::sync::Mutex<()>,
    /// Wakes the task that keeps the record.
    pub(super) has_upkeep: Notify,
    /// Wakes the commands that wait for redriven messages or for dead letters.
    pub(super) has_results: Notify,
    /// Wakes those who wait in [`SubscriptionWorker::until`].
    changed: Notify,
    /// Set if there are any, so that other changes cost no notification. The lock of the state orders its accesses.
    is_watched: AtomicBool,
}

impl Waits {
    #[inline]
    pub(super) fn note_change(&self) {
        if self.is_watched.load(Relaxed) {
            self.is_watched.store(false, Relaxed);
            self.changed.notify_waiters();
        }
    }
}

impl SubscriptionWorker {
    /// `last_resume` is the time of the latest `resume`, which the record may have missed.
    pub fn new(
        context: Arc<WorkerContext>,
        partition: i16,
        checkpoint: Checkpoint,
        mut progress: Progress,
        last_resume: i64,
    ) -> Self {
        let last = context.store.committed(partition).ok().map(|committed| committed.last);
        let filter_changes = Mutex::new(FilterChanges::new(last.unwrap_or(Some(MessageId::MAX))));
        // If the store cannot say, the partition is held as usual.
        let last = last.unwrap_or(Some(checkpoint.id.successor()));
        let last = last.filter(|last| *last > checkpoint.id);
        if progress.has_void_record && last.is_some() {
            record_loss::log_restart(&context, partition, "the checkpoint was edited or restored");
        }
        let selection = Mutex::new(progress.selected.take().map(Arc::new));
        let state = StateCell::new(Arc::clone(&context), partition, checkpoint, progress, last, last_resume);
        Self {
            partition,
            context,
            state,
            writing: tokio::sync::Mutex::default(),
            tally: Mutex::default(),
            selection,
            filter_changes,
            waits: Waits::default(),
        }
    }

    pub fn filter_changes(&self) -> FilterChanges {
        *self.filter_changes.lock()
    }

    /// Loads the record of waiting messages, if there is one. That otherwise happens in the background.
    pub async fn open(self: &Arc<Self>) {
        if self.token().is_none() {
            return truncation::report_missed(self);
        }
        keeper::open(self).await;
        truncation::report_missed(self);
        // A crash may have come before the record could follow a truncation.
        if self.token().is_some() && self.context.store.truncated_below(self.partition) > 0 {
            Box::pin(log_start::follow(self, true)).await;
        }
        if let Some(blockage) = self.summary(false).blockage {
            self.context.report_blocked(self.partition, blockage.id, &blockage.cause);
        }
    }

    pub fn report(&self) -> Report {
        self.state.lock().delivery.report()
    }

    /// The token of the record of waiting messages.
    pub fn token(&self) -> Option<Token> {
        if self.is_resting() { None } else { self.report().token }
    }

    /// Whether it has finished everything that it was woken for, and holds nothing but its checkpoint.
    pub fn is_resting(&self) -> bool {
        self.state.resting().is_some()
    }

    /// Whether a survey is finding its messages, as after a start. Only those that it has read are known until then.
    pub fn awaits_survey(&self) -> bool {
        self.context.waiters.upgrade().is_some_and(|waiters| waiters.is_surveyed(self.partition, self))
    }

    /// Moves past recent commits that did not wake it.
    pub fn catch_up(&self) {
        if let Some(waiters) = self.context.waiters.upgrade() {
            waiters.catch_up(self.partition, self);
        }
    }

    /// The watchdog's visit.
    pub async fn maintain(self: &Arc<Self>) {
        if self.is_resting() {
            return;
        }
        self.lock().handle(Event::Review { wall_ms: self.context.store.now().latest_ms });
        self.lock().timers.review_give_up();
        log_start::follow(self, false).await;
    }

    #[must_use]
    pub const fn partition(&self) -> i16 {
        self.partition
    }

    #[must_use]
    pub fn filter(&self) -> TopicFilter {
        self.context.filter()
    }

    /// Lets a scanner skip what the subscriber does not want.
    pub(super) fn guide(&self) -> Guide {
        Guide::new(self.context.waiters.clone(), self.partition, self).remembering(self.selection.lock().clone())
    }

    /// Locks the state, to read it or to take work from it.
    pub(super) fn lock(&self) -> StateGuard<'_> {
        self.state.lock()
    }

    /// Applies a change, then starts whatever the new state calls for. Since that depends on the state alone, no wakeup can be lost.
    pub(super) fn update<T>(self: &Arc<Self>, change: impl FnOnce(&mut WorkerState) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        self.queue_checkpoint(&mut state);
        writer::schedule(self, &mut state);
        removal::schedule(self, &mut state);
        sweeper::schedule(self, &mut state);
        self.schedule(state);
        result
    }

    /// Waits until the state meets a condition, which is checked after each update. This is cancel safe.
    pub(super) async fn until(&self, is_met: impl Fn(&WorkerState) -> bool) {
        loop {
            let changed = self.waits.changed.notified();
            {
                let state = self.lock();
                if is_met(&state) {
                    return;
                }
                self.waits.is_watched.store(true, Relaxed);
            }
            changed.await;
        }
    }

    // Scheduling.

    /// Asks for a write of the checkpoint if it has changed.
    pub(super) fn queue_checkpoint(self: &Arc<Self>, state: &mut WorkerState) {
        if let Some(urgency) = state.record_progress() {
            self.context.checkpoints.enqueue(Arc::clone(self) as _, urgency);
        }
    }

    pub(super) fn schedule(self: &Arc<Self>, mut state: StateGuard<'_>) {
        let mut endpoint = None;
        let mut deadline = None;
        let now = Instant::now();
        state.tick(now);
        recovery::schedule(self, &mut state);
        if state.awaits_some_workers()
            && state.work(now).as_ref() != Some(&state.queued_for)
            && self.context.group().withdraw(&(Arc::clone(self) as _))
        {
            state.turn = Turn::Idle;
        }
        if state.turn == Turn::Queued {
            self.post_bid(&mut state, now);
        }
        if matches!(state.turn, Turn::Idle | Turn::Parked) && !state.is_closed {
            state.turn = Turn::Idle;
            if let Some(wanted) = state.work(now) {
                self.post_bid(&mut state, now);
                endpoint = self.context.dispatcher.enqueue(Arc::clone(self) as _, &wanted);
                state.turn = if endpoint.is_some() { Turn::Queued } else { Turn::Parked };
                state.queued_for = wanted;
            }
        }
        if matches!(state.turn, Turn::Idle | Turn::Parked) {
            self.withdraw_bid(&mut state);
        }
        if (state.turn == Turn::Idle || state.awaits_some_workers()) && !state.is_closed {
            let expiry = log_start::deadline(&self.context, &state, now);
            deadline = state.arm_timer(expiry, now);
        } else if state.turn == Turn::Queued && state.has_bid {
            // The end of a wait can add an offer.
            deadline = state.arm_timer(None, now);
        }
        if let check @ Some(_) = give_up::schedule(self, &mut state, now) {
            deadline = state.timers.arm(&[check], now).or(deadline);
        }
        state.account_memory(&self.context.cache, now);
        keeper::schedule(self, &mut state, now);
        ahead::schedule(self, &mut state, endpoint.is_some(), now);
        self.waits.note_change();
        drop(state);
        if let Some(endpoint) = endpoint {
            self.context.dispatcher.dispatch(&endpoint);
        }
        if let Some(deadline) = deadline {
            let worker = Arc::downgrade(self);
            let stop = self.context.scope.stop.clone();
            self.context.scope.spawn(async move {
                if let Some(worker) = stop.run_until_cancelled(sleep_until(deadline)).await.and_then(|()| worker.upgrade()) {
                    if log_start::is_check_due(&mut worker.lock()) {
                        Box::pin(log_start::follow(&worker, false)).await;
                    }
                    worker.update(|state| state.timers.armed.take_if(|armed| *armed == deadline));
                }
            });
        }
    }

    fn post_bid(&self, state: &mut WorkerState, now: Instant) {
        match state.delivery.bid(state.can_read(now)).filter(|_| !state.is_closed) {
            Some(bid) => {
                state.has_bid = true;
                self.context.group().shares.post(self.partition, bid);
            }
            None => self.withdraw_bid(state),
        }
    }

    fn withdraw_bid(&self, state: &mut WorkerState) {
        if std::mem::take(&mut state.has_bid) {
            self.context.group().shares.withdraw(self.partition);
        }
    }

    /// Checks for work. Needed when calls become possible again.
    pub fn wake(self: &Arc<Self>) {
        if self.context.waiters.upgrade().is_some_and(|waiters| waiters.is_held(self.partition, &**self)) {
            return;
        }
        self.catch_up();
        let last = self.context.store.committed(self.partition).map_or(Some(MessageId::MAX), |committed| committed.last);
        self.update(|state| {
            state.reading.has_unread |= last > Some(state.delivery.report().read_position.id);
            state.timers.review_give_up();
        });
    }

    /// Passes on an event that has no effect to carry out.
    pub fn handle(self: &Arc<Self>, event: Event<'_>) {
        self.update(|state| state.handle(event));
    }

    /// Drops what was read before the queue was truncated.
    pub fn truncated(self: &Arc<Self>) {
        truncation::report(self);
        self.update(|state| {
            state.handle(Event::Renumbered(None));
            state.rescan(self.context.filter(), true);
        });
    }

    /// Starts no more calls.
    pub fn close(self: &Arc<Self>) {
        if let Some(mut resting) = self.state.resting() {
            resting.is_closed = true;
            return;
        }
        self.update(|state| {
            state.is_closed = true;
            state.letters.skip = None;
        });
    }

    /// Applies the subscription's current options. A new ordering waits for this partition's calls in flight.
    pub fn reconfigure(self: &Arc<Self>, former: Ordering, former_parallelism: Parallelism) {
        let parallelism = self.context.parallelism();
        let options = self.context.delivery_options();
        self.update(|state| {
            if options.ordering != former || parallelism.regroups(former_parallelism) {
                state.reading.restart();
            }
            state.timers.rate_limited_until = None;
            state.timers.review_give_up();
            state.handle(Event::GiveUp(MessageId::MIN));
            state.handle(Event::Reconfigured(&options, parallelism));
            state.handle(Event::KeyInterval(self.context.options().key_interval()));
        });
    }

    /// Applies the subscription's current paused topics and tasks. A resting worker gets them when it wakes.
    pub fn follow_roster(self: &Arc<Self>) {
        if !self.is_resting() {
            self.update(|state| state.handle(Event::Roster(self.context.roster.lock().clone())));
        }
    }

    /// While a consumer is a worker, the checkpoint tells the next owner to wait for running jobs.
    pub fn set_has_workers(self: &Arc<Self>, has_workers: bool) {
        if has_workers || !self.is_resting() {
            self.handle(Event::Hold(HoldEvent::HasWorkers(has_workers)));
        }
    }

    // The checkpoint.

    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        self.state.checkpoint().current()
    }

    /// Moves the checkpoint forward or back, by command. Skipping messages takes a `SeekPlan`, which counts all of them.
    pub fn seek(self: &Arc<Self>, to: Checkpoint) {
        self.update(|state| {
            self.move_to(state, to, Mover::Seek, None);
        });
        self.context.group().on_moved();
    }

    /// Delivers everything after this position again, and leaves the earlier messages as they are.
    pub fn replay(self: &Arc<Self>, to: Checkpoint) -> Result<(), Unreplayable> {
        self.update(|state| {
            if to.id <= state.checkpoint.current().id {
                self.move_to(state, to, Mover::Seek, None);
            } else if state.is_stopped() {
                return Err(Unreplayable::Damaged);
            } else if !state.delivery.report().phase.uses_record() {
                return Err(Unreplayable::NotYet);
            } else {
                give_up::note_replay(&self.context, state, to.id);
                state.report_uncounted();
                state.handle(Event::Replay(to));
            }
            Ok(())
        })?;
        self.context.group().on_moved();
        Ok(())
    }

    /// Whether the record has followed the latest replay. The checkpoint has to be stored as well.
    pub fn is_replay_stored(&self) -> bool {
        self.lock().delivery.details().is_replay_stored()
    }

    pub(super) fn move_to(&self, state: &mut WorkerState, to: Checkpoint, by: Mover, census: Option<&Census>) {
        if by == Mover::Seek {
            self.context.lowers(self.partition, to.id);
        }
        state.report_uncounted();
        let from = state.checkpoint.current().id;
        if from != to.id {
            self.context.note(self.partition, What::Moved { by, from, to: to.id });
        }
        if by == Mover::Commit && state.delivery.commit(to.id) {
            state.reading.restart();
            state.checkpoint.move_to(to, false);
            return;
        }
        let report = state.delivery.report();
        if by != Mover::Seek && report.stored_token.is_some() && report.finished > 0 && to.id < report.read_position.id {
            let reason = if by == Mover::Hand { "the checkpoint was edited" } else { "a pull consumer has committed" };
            record_loss::log_restart(&self.context, self.partition, reason);
        }
        state.checkpoint.move_to(to, by == Mover::Hand);
        if by != Mover::Commit {
            if let Some(pulls) = &mut state.pulls {
                pulls.clear();
            }
            if to.id < state.delivery.details().passed() || state.is_stopped() {
                give_up::note_replay(&self.context, state, to.id);
            }
        }
        state.handle_with(Event::Seek(to, census), Circumstances::Move(by));
        if by != Mover::Commit {
            state.note_interrupted(to.id);
        }
    }

    // Status.

    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// The messages that have left unfinished since the subscriber was added.
    pub fn discards(&self) -> Discards {
        if self.is_resting() { self.state.checkpoint().past().discards } else { self.lock().discards() }
    }

    /// The task and the start of the job that each call is running, if that task is known.
    pub fn running_jobs(&self) -> Vec<(TopicId, Moment)> {
        if self.is_resting() {
            return Vec::new();
        }
        let state = self.lock();
        let task_of = |id| state.delivery.details().task_of(id).or_else(|| state.adopted_tasks.get(&id).copied());
        state.calls.entries().filter_map(|(id, call)| Some((task_of(id)?, call.began))).collect()
    }

    /// How many waits a `resume` would end.
    pub fn waits_to_end(&self) -> u64 {
        if self.is_resting() { 0 } else { self.lock().delivery.details().waits() }
    }

    /// Whether finished messages would be repeated if the rows of its record were deleted.
    pub fn depends_on_table(&self) -> bool {
        self.lock().depends_on_table()
    }

    pub fn summary(&self, lists_keys: bool) -> Summary {
        if self.is_resting() {
            return Summary { discards: self.discards(), ..Summary::default() };
        }
        self.state.lock().summary(lists_keys, |id| self.context.retention.time_left(id), Instant::now())
    }

    /// The delivery status of a message, as far as memory knows it.
    #[cfg(test)]
    pub fn standing(&self, id: MessageId) -> crate::subscription::report::Standing {
        self.state.lock().standing(id, None, false, Instant::now())
    }

    /// Whether the worker was idle despite having work at both this check and the previous one. `last` is the partition's newest id.
    pub fn is_stalled(&self, last: Option<MessageId>) -> bool {
        if self.is_resting() && last <= Some(self.checkpoint().id) {
            return false;
        }
        let mut state = self.state.lock();
        state.tick(Instant::now());
        let can_read = last > Some(state.delivery.report().read_position.id) && !state.reading.is_reading;
        let is_stalled = matches!(state.turn, Turn::Idle | Turn::Parked)
            && state.timers.armed.is_none()
            && state.delivery.needs(Need::Call { can_read })
            && self.context.may_call(self.partition);
        std::mem::replace(&mut state.was_stalled, is_stalled) && is_stalled
    }
}
