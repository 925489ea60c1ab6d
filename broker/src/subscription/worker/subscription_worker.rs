//! The worker of one subscription in one partition. It passes events to the state machine, and starts the tasks that carry out its actions.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_delivery::{Event, HoldEvent, Parallelism, Report, Token};
use hqueue_metadata::{Checkpoint, Ordering, Progress};
use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::backlog::store_counts::LastTally;
use super::cell::{StateCell, StateGuard};
use super::commands::stopped_ids;
use super::commands::{CommandSignal, sweeper};
use super::context::WorkerContext;
use super::dead_letters::{RemovalLock, removal, writer};
use super::expiry::{log_start, truncation};
use super::progress::{self, ProgressLocks, keeper, record_loss};
use super::read::filter_change::{self, FilterChanges};
use super::read::selection::StoredSelection;
use super::state::WorkerState;
use crate::partition::{Guide, TopicFilter};

/// A worker has no task of its own. When it has caught up, it is only an entry in the partition's `CommitWaiters`.
#[derive(Debug)]
pub struct SubscriptionWorker {
    partition: i16,
    pub(super) context: Arc<WorkerContext>,
    pub(super) state: StateCell,
    pub(super) progress_locks: ProgressLocks,
    pub(super) removal_lock: RemovalLock,
    pub(super) command_signal: CommandSignal,
    pub(super) tally: LastTally,
    pub(super) selection: StoredSelection,
    /// No other lock is taken under this one.
    pub(super) filter_changes: Mutex<FilterChanges>,
    /// Wakes those who wait in [`until`](Self::until).
    changed: Notify,
    /// Set if there are any, so that other changes cost no notification. The lock of the state orders its accesses.
    is_watched: AtomicBool,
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
        let selection = StoredSelection::new(progress.selected.take());
        let state = StateCell::new(Arc::clone(&context), partition, checkpoint, progress, last, last_resume);
        Self {
            partition,
            context,
            state,
            progress_locks: ProgressLocks::default(),
            removal_lock: RemovalLock::default(),
            command_signal: CommandSignal::default(),
            tally: LastTally::default(),
            selection,
            filter_changes,
            changed: Notify::new(),
            is_watched: AtomicBool::new(false),
        }
    }

    pub fn filter_changes(&self) -> FilterChanges {
        *self.filter_changes.lock()
    }

    /// Loads the record of waiting messages, if there is one. That otherwise happens in the background.
    pub async fn open(self: &Arc<Self>) {
        if self.token().is_some() || self.checkpoint().attempts > 0 {
            let (reporter, partition) = (Arc::clone(&self.context.reporter), self.partition);
            self.context.scope.spawn_until_stop(async move { reporter.calls.recall(partition).await });
        }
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
        self.lock().expiry.review_give_up();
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
        Guide::new(self.context.waiters.clone(), self.partition, self).remembering(self.selection.get())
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
        stopped_ids::schedule(self, &mut state);
        self.schedule(state);
        result
    }

    /// Like [`update`](Self::update), for a change that a crash may lose and that must cause no write. The next update stores it.
    pub(super) fn update_unstored<T>(self: &Arc<Self>, change: impl FnOnce(&mut WorkerState) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        progress::advance_unstored(&mut state);
        self.schedule(state);
        result
    }

    /// Waits until the state meets a condition, which is checked after each update. This is cancel safe.
    pub(super) async fn until(&self, is_met: impl Fn(&WorkerState) -> bool) {
        loop {
            let changed = self.changed.notified();
            {
                let state = self.lock();
                if is_met(&state) {
                    return;
                }
                self.is_watched.store(true, Relaxed);
            }
            changed.await;
        }
    }

    /// Wakes those who wait in [`until`](Self::until). It requires the lock of the state.
    #[inline]
    pub(super) fn note_change(&self) {
        if self.is_watched.load(Relaxed) {
            self.is_watched.store(false, Relaxed);
            self.changed.notify_waiters();
        }
    }

    /// Asks for a write of the checkpoint if it has changed.
    pub(super) fn queue_checkpoint(self: &Arc<Self>, state: &mut WorkerState) {
        if let Some(urgency) = state.record_progress() {
            self.context.checkpoints.enqueue(Arc::clone(self) as _, urgency);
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
            if last > Some(state.delivery.report().read_position.id) {
                state.reading.note_unread();
            }
            state.expiry.review_give_up();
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
            filter_change::rescan(state, self.context.filter(), true);
        });
    }

    /// Starts no more calls.
    pub fn close(self: &Arc<Self>) {
        if let Some(mut resting) = self.state.resting() {
            resting.is_closed = true;
            drop(resting);
            return progress::store_deferred(self);
        }
        self.update(WorkerState::close);
    }

    /// Applies the subscription's current options. A new ordering waits for this partition's calls in flight.
    pub fn reconfigure(self: &Arc<Self>, former: Ordering, former_parallelism: Parallelism) {
        let parallelism = self.context.parallelism();
        let options = self.context.options();
        self.update(|state| {
            if options.ordering != former || parallelism.regroups(former_parallelism) {
                state.reading.restart();
            }
            state.scheduling.set_rate_limit(None);
            state.expiry.review_give_up();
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

    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        self.state.checkpoint().current()
    }

    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.state.lock().is_closed()
    }

    /// Whether finished messages would be repeated if the rows of its record were deleted.
    pub fn depends_on_table(&self) -> bool {
        self.lock().depends_on_table()
    }
}
