//! The worker of one subscription in one partition. Every change goes through its [`Update::update`].

use std::sync::Arc;

use hqueue_coordination::BoxFuture;
use hqueue_metadata::{Checkpoint, Ordering, Progress, paths};
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::Committed;
use parking_lot::{MappedMutexGuard, Mutex};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::cell::{StateCell, StateGuard};
use super::commands::Commands;
use super::context::WorkerContext;
use super::hold::Hold;
use super::jobs::PartitionJobs;
use super::pull_cursor::PullCursor;
use super::state::{Summary, Turn, Update, WorkerState};
use super::{adoption, ahead, dead_letter, expiry, keeper};
use crate::partition::{Finished, Guide, Tally, TopicFilter, Unwanted, Wake};
use crate::subscription::checkpoint::{CheckpointState, Checkpointed, Write};
use crate::subscription::records::RecordHandle;
use crate::subscription::report::{Mover, What};
use hqueue_delivery::{Event, Token};

/// A count of the backlog, with the start, first running number and filter fingerprint for which it is valid.
type KeyedTally = ((MessageId, u64, u64), Tally);

/// A worker has no task of its own. When it has caught up, it is only an entry in the partition's `CommitWaiters`.
#[derive(Debug)]
pub struct SubscriptionWorker {
    partition: i16,
    pub(super) context: Arc<WorkerContext>,
    pub(super) state: StateCell,
    writing: tokio::sync::Mutex<()>,
    pub(super) tally: Mutex<Option<Box<KeyedTally>>>,
    /// Locked while the record is read or written.
    pub(super) record: tokio::sync::Mutex<Option<Box<RecordHandle>>>,
    /// Wakes the task that keeps the record.
    pub(super) has_upkeep: Notify,
    /// Wakes the commands that wait for redriven messages or for dead letters.
    pub(super) has_results: Notify,
}

impl Wake for SubscriptionWorker {
    fn on_unwanted(self: Arc<Self>, messages: Unwanted) {
        if !self.skip_unwanted(messages) {
            self.on_commit();
        }
    }

    fn on_commit(self: Arc<Self>) {
        let mut state = self.state.lock();
        if !std::mem::replace(&mut state.reading.has_unread, true) {
            state.note_wakeup();
            let linger = self.context.options().linger;
            state.timers.linger_until = (!linger.is_zero()).then(|| Instant::now() + linger);
        } else if state.turn != Turn::Parked {
            return;
        }
        self.schedule(state);
    }

    fn finished(&self) -> Finished {
        let checkpoint = self.checkpoint();
        Finished { id: checkpoint.id, next_number: checkpoint.number }
    }
}

impl Update for Arc<SubscriptionWorker> {
    /// Applies a change, then does whatever the new state calls for. Since that depends on the state alone, no wakeup can be lost.
    fn update<T>(&self, change: impl FnOnce(&mut WorkerState) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        state.count_expired_waiting(&self.context, self.partition);
        if let Some(urgency) = state.record_progress() {
            self.context.checkpoints.enqueue(Arc::clone(self) as _, urgency);
        }
        if state.delivery.view().has_letters() && !state.is_closed && !std::mem::replace(&mut state.letters.is_storing, true) {
            self.context.scope.spawn(dead_letter::store_all(Arc::clone(&self.context), self.partition, Arc::clone(self)));
        }
        self.schedule(state);
        result
    }
}

impl Checkpointed for SubscriptionWorker {
    fn checkpoint_state(&self) -> MappedMutexGuard<'_, CheckpointState> {
        self.state.checkpoint()
    }

    fn write_lock(&self) -> &tokio::sync::Mutex<()> {
        &self.writing
    }

    fn flush_record(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move { keeper::flush(&self).await })
    }

    fn begin_write(&self) -> Option<Write> {
        let WorkerContext { gate, reporter, .. } = &*self.context;
        let mut state = self.state.lock();
        let is_owned = gate.ownership.owned(self.partition).is_some();
        let checkpoint = state.checkpoint.begin_write(is_owned)?;
        let path = paths::checkpoint(&reporter.queue, self.partition, &reporter.name);
        let mut progress = state.progress();
        drop(state);
        // A count that changes after this asks for another write.
        progress.dead_in_a_row = self.context.group().dead_in_a_row(self.partition);
        Some(Write { path, checkpoint, progress, is_owned })
    }

    fn recognise(&self, node: Checkpoint, payload: &[u8]) {
        if self.token().is_some_and(|token| Progress::from_node(payload, node).record == Some(token)) {
            self.checkpoint_state().adopt(node);
        }
    }

    fn seen(self: Arc<Self>, node: Checkpoint) -> bool {
        let mut stored = None;
        let is_foreign = self.checkpoint_state().observe(node, |id| {
            self.context.stored(self.partition, id);
            stored = Some(id);
        });
        if let Some(id) = stored.filter(|_| self.token().is_some()) {
            self.update(|state| state.delivery.upkeep().on_checkpoint_stored(id));
        }
        if is_foreign {
            let (queue, subscriber, partition) = (&self.context.reporter.queue, &self.context.reporter.name, self.partition);
            tracing::info!(queue, subscriber, partition, "the checkpoint was moved to {} by hand", node.id);
            self.moved(node);
        }
        is_foreign
    }

    fn moved(self: Arc<Self>, node: Checkpoint) {
        self.update(|state| {
            self.context.stored(self.partition, node.id);
            self.move_to(state, node, Mover::Hand);
        });
        self.context.group().on_moved();
    }
}

impl SubscriptionWorker {
    pub fn new(context: Arc<WorkerContext>, partition: i16, checkpoint: Checkpoint, progress: Progress) -> Self {
        let has_unfinished = context.store.committed(partition).map_or(true, |committed| committed.last > Some(checkpoint.id));
        let hold = Hold::new(progress.has_workers, &progress.jobs, has_unfinished);
        let state = StateCell::new(Arc::clone(&context), checkpoint, progress, hold);
        Self {
            partition,
            context,
            state,
            writing: tokio::sync::Mutex::default(),
            tally: Mutex::default(),
            record: tokio::sync::Mutex::default(),
            has_upkeep: Notify::new(),
            has_results: Notify::new(),
        }
    }

    /// Loads the record of waiting messages, if there is one. That otherwise happens in the background.
    pub async fn open(self: &Arc<Self>) {
        keeper::open(self).await;
        // A crash may have come before the record could follow a truncation.
        if self.token().is_some() && self.context.store.truncated_below(self.partition) > 0 {
            Box::pin(expiry::drop_expired(&self.context, self.partition, self, true)).await;
        }
        self.summary().blockage.inspect(|blockage| self.report_blocked(blockage.id, &blockage.cause));
    }

    pub(super) fn report_blocked(&self, id: MessageId, cause: &str) {
        self.context.reporter.note_error(&format!("partition {} is blocked by message {id}: {cause}", self.partition));
    }

    /// The log can be older than the record, after a restore or a power failure with `--durability async`.
    pub(super) fn reconcile_with_log(&self, state: &mut WorkerState) {
        let store = &self.context.store;
        let end = state.delivery.view().read_position();
        // Errors mean that the partition is no longer ours.
        let is_older = |log: Committed| log.last < Some(end.id) || end.number.is_some_and(|number| number > log.next_number);
        if state.delivery.view().token().is_some() && store.committed(self.partition).is_ok_and(is_older) {
            state.handle(Event::Renumbered(None));
            state.rescan(self.context.filter(), true);
        }
        let _ = store.raise_ids(self.partition, end.id);
    }

    /// The token of the record of waiting messages.
    pub fn token(&self) -> Option<Token> {
        if self.is_resting() { None } else { self.state.lock().delivery.view().token() }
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
        self.context.waiters.upgrade().inspect(|waiters| waiters.catch_up(self.partition, self));
    }

    pub(super) fn guide(&self) -> Guide {
        Guide::new(self.context.waiters.clone(), self.partition, self)
    }

    /// Makes the record follow the wall clock and the read position.
    pub(super) fn refresh_record(&self) {
        if self.token().is_none() {
            return;
        }
        let mut state = self.state.lock();
        state.delivery.advance(Instant::now());
        state.delivery.upkeep().refresh(self.context.store.now().latest_ms);
    }

    /// The watchdog's visit.
    pub async fn maintain(self: &Arc<Self>) {
        if self.is_resting() {
            return;
        }
        self.refresh_record();
        self.state.lock().delivery.shrink();
        self.drop_expired().await;
    }

    pub const fn commands(self: &Arc<Self>) -> Commands<'_> {
        Commands(self)
    }

    pub const fn jobs(self: &Arc<Self>) -> PartitionJobs<'_> {
        PartitionJobs(self)
    }

    pub const fn pull_cursor(self: &Arc<Self>) -> PullCursor<'_> {
        PullCursor(self)
    }

    #[must_use]
    pub const fn partition(&self) -> i16 {
        self.partition
    }

    #[must_use]
    pub fn filter(&self) -> TopicFilter {
        self.context.filter()
    }

    // Scheduling.

    fn schedule(self: &Arc<Self>, mut state: StateGuard<'_>) {
        let (mut endpoint, mut deadline, now) = (None, None, Instant::now());
        state.delivery.advance(now);
        state.account_lanes();
        state.hold.begin_if(|| self.context.is_reachable(self.partition));
        if let Some(jobs) = state.hold.begin_search() {
            self.context.scope.spawn_until_stop(adoption::search(Arc::clone(self), jobs));
        }
        if matches!(state.turn, Turn::Idle | Turn::Parked) && !state.is_closed {
            if state.has_work(now) {
                endpoint = self.context.dispatcher.enqueue(Arc::clone(self) as _);
                state.turn = if endpoint.is_some() { Turn::Queued } else { Turn::Parked };
            } else {
                let expiry = expiry::deadline(&self.context, &state, now);
                deadline = state.arm_timer(expiry, now);
                state.turn = Turn::Idle;
            }
        }
        state.account_memory(&self.context.cache, now);
        keeper::schedule(self, &mut state, now);
        ahead::schedule(self, &mut state, endpoint.is_some(), now);
        drop(state);
        if let Some(endpoint) = endpoint {
            self.context.dispatcher.dispatch(&endpoint);
        }
        if let Some(deadline) = deadline {
            let (worker, stop) = (Arc::downgrade(self), self.context.scope.stop.clone());
            self.context.scope.spawn(async move {
                if let Some(worker) = stop.run_until_cancelled(sleep_until(deadline)).await.and_then(|()| worker.upgrade()) {
                    if expiry::is_check_due(&mut worker.state.lock()) {
                        Box::pin(worker.drop_expired()).await;
                    }
                    worker.update(|state| state.timers.armed.take_if(|armed| *armed == deadline));
                }
            });
        }
    }

    /// Checks for work. Needed when calls become possible again.
    pub fn wake(self: &Arc<Self>) {
        if self.context.waiters.upgrade().is_some_and(|waiters| waiters.is_held(self.partition, &**self)) {
            return;
        }
        self.catch_up();
        let last = self.context.store.committed(self.partition).map_or(Some(MessageId::MAX), |committed| committed.last);
        self.update(|state| state.reading.has_unread |= last > Some(state.delivery.view().read_position().id));
    }

    /// Passes on an event that has no effect to carry out.
    pub fn handle(self: &Arc<Self>, event: Event<'_>) {
        self.update(|state| state.handle(event));
    }

    /// Tells a new worker the time of the latest `resume`, which its record may have missed.
    pub fn note_resume(&self, time: i64) {
        self.state.lock().delivery.note_resume(time);
    }

    /// Carries out the `resume` of this time.
    pub fn resume(self: &Arc<Self>, time: i64) {
        self.update(|state| {
            state.delivery.note_resume(time);
            state.handle(Event::Resume);
        });
    }

    /// Applies the subscription's current filter. `is_truncated`: the queue's messages have been deleted.
    pub fn rescan(self: &Arc<Self>, is_truncated: bool) {
        self.update(|state| {
            if is_truncated {
                state.handle(Event::Renumbered(None));
            }
            state.rescan(self.context.filter(), is_truncated);
        });
    }

    /// Starts no more calls.
    pub fn close(self: &Arc<Self>) {
        self.update(|state| {
            state.is_closed = true;
            state.letters.skip = None;
        });
    }

    /// Applies the subscription's current options. A new ordering waits for this partition's calls in flight.
    pub fn reconfigure(self: &Arc<Self>, former: Ordering) {
        let options = self.context.delivery_options();
        self.update(|state| {
            if options.ordering != former {
                state.reading.restart();
            }
            state.timers.rate_limited_until = None;
            state.handle(Event::Reconfigured(&options));
            state.delivery.limit_keys(self.context.options().key_interval());
        });
    }

    /// While a consumer is a worker, the checkpoint tells the next owner to wait for running jobs.
    pub fn set_has_workers(self: &Arc<Self>, has_workers: bool) {
        self.update(|state| state.hold.has_workers = has_workers);
    }

    /// Finishes the pending messages that have expired.
    pub async fn drop_expired(self: &Arc<Self>) {
        expiry::drop_expired(&self.context, self.partition, self, false).await;
    }

    /// Finishes the pending messages that the store no longer has, given the oldest one that it has after the checkpoint.
    pub async fn drop_missing(self: &Arc<Self>, oldest_stored: Option<MessageId>) {
        let oldest = self.state.lock().delivery.view().oldest();
        if oldest.is_some_and(|oldest| oldest_stored.is_none_or(|stored| stored > oldest)) {
            expiry::drop_expired(&self.context, self.partition, self, true).await;
        }
    }

    // The checkpoint.

    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        self.checkpoint_state().current()
    }

    /// Moves the checkpoint forward or back, by command.
    pub fn seek(self: &Arc<Self>, to: Checkpoint) {
        self.update(|state| {
            self.context.lowers(self.partition, to.id);
            self.move_to(state, to, Mover::Seek);
        });
        self.context.group().on_moved();
    }

    pub(super) fn move_to(&self, state: &mut WorkerState, to: Checkpoint, by: Mover) {
        let from = state.checkpoint.current().id;
        if from != to.id {
            self.context.note(self.partition, What::Moved { by, from, to: to.id });
        }
        state.checkpoint.move_to(to, by == Mover::Hand);
        state.pulls.iter_mut().filter(|_| by != Mover::Commit).for_each(|pulls| pulls.clear());
        state.reading.reported_to = MessageId::MIN;
        state.handle(Event::Seek(to));
    }

    // Status.

    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// A new ordering or filter is being applied.
    pub fn is_changing(&self) -> bool {
        self.state.lock().delivery.view().is_changing()
    }

    pub fn summary(&self) -> Summary {
        self.snapshot(false)
    }

    /// The summary, with the keys if they are wanted.
    pub fn snapshot(&self, lists_keys: bool) -> Summary {
        if self.is_resting() {
            return Summary::default();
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
        let can_read = last > Some(state.delivery.view().read_position().id) && !state.reading.is_reading;
        let is_stalled = matches!(state.turn, Turn::Idle | Turn::Parked)
            && state.timers.armed.is_none()
            && state.delivery.has_work(can_read, Instant::now())
            && self.context.may_call(self.partition);
        std::mem::replace(&mut state.was_stalled, is_stalled) && is_stalled
    }
}
