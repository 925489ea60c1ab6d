//! The worker of one subscription in one partition. Every change goes through its [`Update::update`].

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hqueue_metadata::{Checkpoint, Ordering, Progress, paths};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::blockage::Blockage;
use super::context::WorkerContext;
use super::hold::Hold;
use super::state::{Summary, Turn, Update, WorkerState};
use super::{dead_letter, expiry};
use crate::partition::{MissingCounts, Tally, TopicFilter, Unwanted, Wake};
use crate::subscription::checkpoint::{CheckpointState, Checkpointed, Commit, Write};
use crate::subscription::delivery::{Delivery, Event, KeyStanding, key_of};
use crate::subscription::flow::Lookahead;
use crate::subscription::outcome::{Redelivered, Unaccepted};
use crate::subscription::report::{Mover, Standing, What};

/// How long a redelivery may wait for a connection, in addition to the call timeout.
const REDELIVERY_WAIT: Duration = Duration::from_secs(10);
/// How long a redrive waits before it is told to ask again about a letter that is still running.
const REDELIVERY_POLL: Duration = Duration::from_secs(1);
const SKIP_WAIT: Duration = Duration::from_secs(8);

/// Why [`SubscriptionWorker::skip`] did not dead-letter a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unskippable {
    NothingBlocks,
    /// This message blocks the partition, and not the expected one.
    Other(MessageId),
    /// The subscriber reads a dead-letter queue.
    NoDeadLetterQueue,
    NotStored(String),
}

/// A count of the backlog, with the start, first running number and filter fingerprint for which it is valid.
type KeyedTally = ((MessageId, u64, u64), Tally);

/// A worker has no task of its own. When it has caught up, it is only an entry in the partition's `CommitWaiters`.
#[derive(Debug)]
pub struct SubscriptionWorker {
    partition: i16,
    pub(super) context: Arc<WorkerContext>,
    pub(super) state: Mutex<WorkerState>,
    writing: tokio::sync::Mutex<()>,
    pub(super) tally: Mutex<Option<Box<KeyedTally>>>,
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
            let linger = self.context.options().linger;
            state.timers.linger_until = (!linger.is_zero()).then(|| Instant::now() + linger);
        } else if state.turn != Turn::Parked {
            return;
        }
        self.schedule(state);
    }
}

impl Update for Arc<SubscriptionWorker> {
    /// Applies a change, then does whatever the new state calls for. Since that depends on the state alone, no wakeup can be lost.
    fn update<T>(&self, change: impl FnOnce(&mut WorkerState) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        if state.letters.in_a_row.is_some() && !state.is_closed {
            let view = state.delivery.view();
            state.letters.in_a_row =
                self.context.group().with_ledger(|ledger| ledger.prune(self.partition, |id| !view.is_pending(id)));
        }
        if let Some(urgency) = state.record_progress() {
            self.context.checkpoints.enqueue(Arc::clone(self) as _, urgency);
        }
        if !state.delivery.letters().is_empty() && !state.is_closed && !std::mem::replace(&mut state.letters.is_storing, true) {
            self.context.scope.spawn(dead_letter::store_all(Arc::clone(&self.context), self.partition, Arc::clone(self)));
        }
        self.schedule(state);
        result
    }
}

impl Checkpointed for SubscriptionWorker {
    fn checkpoint_state(&self) -> MappedMutexGuard<'_, CheckpointState> {
        MutexGuard::map(self.state.lock(), |state| &mut state.checkpoint)
    }

    fn write_lock(&self) -> &tokio::sync::Mutex<()> {
        &self.writing
    }

    fn begin_write(&self) -> Option<Write> {
        let WorkerContext { gate, reporter, .. } = &*self.context;
        let mut state = self.state.lock();
        let (is_owned, is_final) =
            (gate.ownership.owned(self.partition).is_some(), state.is_closed || gate.is_leaving(self.partition));
        if is_final {
            state.checkpoint.complete();
        }
        let checkpoint = state.checkpoint.begin_write(is_owned)?;
        let path = paths::checkpoint(&reporter.queue, self.partition, &reporter.name);
        Some(Write { path, checkpoint, progress: state.progress(), is_owned, is_final })
    }

    fn seen(self: Arc<Self>, node: Checkpoint) -> bool {
        let is_foreign = self.checkpoint_state().observe(node, |id| self.context.stored(self.partition, id));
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
    }
}

impl SubscriptionWorker {
    pub fn new(context: Arc<WorkerContext>, partition: i16, checkpoint: Checkpoint, mut progress: Progress) -> Self {
        let (filter, dead_in_a_row) = (context.filter(), progress.dead_in_a_row);
        let has_unfinished = context.store.committed(partition).map_or(true, |committed| committed.last > Some(checkpoint.id));
        let hold = Hold::new(progress.has_workers, has_unfinished);
        if progress.topics != filter.fingerprint() {
            progress = Progress::default();
        }
        let mut delivery =
            Delivery::new(&context.delivery_options(), context.can_dead_letter(), checkpoint, progress, fastrand::u64(..));
        delivery.limit_keys(context.options().key_interval());
        let lookahead = Lookahead::new(Arc::clone(&context.lookahead));
        let state = Mutex::new(WorkerState::new(delivery, checkpoint, filter, dead_in_a_row, lookahead, hold));
        Self { partition, context, state, writing: tokio::sync::Mutex::default(), tally: Mutex::default() }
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

    fn schedule(self: &Arc<Self>, mut state: MutexGuard<'_, WorkerState>) {
        let (mut endpoint, mut deadline, now) = (None, None, Instant::now());
        state.account_runs(now);
        state.hold.begin_if(|| !self.context.gate.is_leaving(self.partition));
        if matches!(state.turn, Turn::Idle | Turn::Parked) && !state.is_closed {
            if state.has_work(now) {
                if state.calls.is_empty() && state.delivery.oldest().is_none() {
                    // Idle time earns no extra reads.
                    state.timers.polled = now;
                }
                endpoint = self.context.dispatcher.enqueue(Arc::clone(self) as _);
                state.turn = if endpoint.is_some() { Turn::Queued } else { Turn::Parked };
            } else {
                let expiry = expiry::deadline(&self.context, &state, now);
                deadline = state.arm_timer(expiry, now);
                state.turn = Turn::Idle;
            }
        }
        state.account_memory(&self.context.cache, now);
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
        let last = self.context.store.committed(self.partition).map_or(Some(MessageId::MAX), |committed| committed.last);
        self.update(|state| state.reading.has_unread |= last > Some(state.delivery.read_position().id));
    }

    /// Passes on an event that has no effect to carry out.
    pub fn handle(self: &Arc<Self>, event: Event<'_>) {
        self.update(|state| state.handle(event));
    }

    /// Reads again from the checkpoint, with the subscription's current topics.
    pub fn rescan(self: &Arc<Self>) {
        self.update(|state| state.rescan(self.context.filter()));
    }

    /// Starts no more calls.
    pub fn close(self: &Arc<Self>) {
        self.update(|state| {
            (state.is_closed, state.redelivery, state.letters.skip) = (true, None, None);
            state.checkpoint.complete();
        });
    }

    /// Applies the subscription's current options. A new ordering waits for this partition's calls in flight.
    pub fn reconfigure(self: &Arc<Self>, former: Ordering) {
        let options = self.context.delivery_options();
        self.update(|state| {
            if options.ordering != former {
                state.rescan(self.context.filter());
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
        expiry::drop_expired(&self.context, self.partition, self).await;
    }

    // Commands.

    /// Dead-letters the oldest message that has failed or was deferred. An `expected` message must be that one, or be blocked.
    pub async fn skip(self: &Arc<Self>, expected: Option<MessageId>) -> Result<MessageId, Unskippable> {
        let (requester, reply) = oneshot::channel();
        let id = self.update(|state| {
            let id = state.delivery.skippable(expected).filter(|_| !state.is_closed).ok_or(Unskippable::NothingBlocks)?;
            if !self.context.can_dead_letter() {
                return Err(Unskippable::NoDeadLetterQueue);
            } else if expected.is_some_and(|expected| expected != id) {
                return Err(Unskippable::Other(id));
            }
            state.delivery.skip(id);
            state.letters.skip = Some(Box::new((id, requester)));
            Ok(id)
        })?;
        let reason = match timeout(SKIP_WAIT, reply).await {
            Ok(Ok(result)) => return result.map(|()| id).map_err(Unskippable::NotStored),
            Ok(Err(_)) if self.standing(id, None).is_finished => return Err(Unskippable::NothingBlocks),
            Ok(Err(_)) => "another command or a handover came in between",
            Err(_) if self.in_flight() > 0 => "it is in a call, and is dead-lettered unless that call consumes it",
            Err(_) => "the dead-letter queue is slow; the broker keeps trying",
        };
        Err(Unskippable::NotStored(reason.to_owned()))
    }

    /// Sends as many of these dead letters as fit in one call, ahead of other messages. The checkpoint is not affected.
    ///
    /// Returns 0 if the call is still running. The caller then repeats the request.
    pub async fn redeliver(self: &Arc<Self>, slice: StoredSlice) -> Redelivered {
        let untried = |reason: &str| Err(Unaccepted::Untried(reason.to_owned()));
        let first = slice.first;
        let is_running = || self.state.lock().is_redelivering(first);
        if is_running() {
            sleep(REDELIVERY_POLL).await;
            return Ok(0);
        }
        if let Some(result) = self.state.lock().letters.late.take(&slice) {
            return result;
        }
        if let Some(reason) = self.context.why_no_calls(self.partition) {
            return untried(&reason);
        }
        let (requester, mut reply) = oneshot::channel();
        if self.update(|state| state.redelivery.is_some() || state.redelivery.replace(Box::new((slice, requester))).is_some()) {
            return untried("another redelivery is in progress");
        }
        let deadline = Instant::now() + self.context.options().call_timeout + REDELIVERY_WAIT;
        loop {
            if let Ok(result) = timeout(REDELIVERY_WAIT, &mut reply).await {
                return result.unwrap_or_else(|_| untried("the subscription was stopped"));
            } else if is_running() {
                reply.close();
                return reply.try_recv().unwrap_or(Ok(0));
            } else if Instant::now() >= deadline {
                self.update(|state| state.redelivery = None);
                return untried("the subscriber does not answer, or is busy with other messages");
            }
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
    }

    /// Advances the checkpoint for a pulling consumer. It never moves back.
    pub fn commit(self: &Arc<Self>, id: MessageId) -> Commit {
        self.update(|state| {
            if id > state.checkpoint.current().id {
                let delivered = state.pulls.get_or_insert_default().committed(id);
                self.context.reporter.counters.delivered.fetch_add(delivered, Relaxed);
                self.move_to(state, Checkpoint::at(id), Mover::Commit);
            }
            state.checkpoint.commit(id)
        })
    }

    #[must_use]
    pub fn is_stored(&self, commit: Commit) -> bool {
        self.checkpoint_state().is_stored(commit)
    }

    /// Supplies the running number of the message after a commit.
    pub fn note_number(self: &Arc<Self>, commit: Commit, number: Option<u64>) {
        self.renumber(Checkpoint::at(commit.id), number, 0);
    }

    /// Notes the result of a fetch, whose messages count as delivered once they are committed.
    pub fn note_fetch(&self, slices: &[StoredSlice]) {
        let state = &mut *self.state.lock();
        state.pulls.get_or_insert_default().fetched(state.checkpoint.current().id, slices);
    }

    /// Counts the expired messages that a fetch found after `from`, once however often the fetch is repeated.
    pub fn count_unread(self: &Arc<Self>, from: Checkpoint, missing: MissingCounts) {
        self.renumber(from, missing.expired_to, missing.expired);
    }

    fn renumber(self: &Arc<Self>, expected: Checkpoint, number: Option<u64>, expired: u64) {
        self.update(|state| {
            let current = state.checkpoint.current();
            if number.is_some() && (current.id, current.number) == (expected.id, expected.number) {
                state.handle(Event::Renumbered(number));
                state.count_missing(&self.context, self.partition, expected.id, expired, 0);
            }
        });
    }

    fn move_to(&self, state: &mut WorkerState, to: Checkpoint, by: Mover) {
        let from = state.checkpoint.current().id;
        if from != to.id {
            self.context.note(self.partition, What::Moved { by, from, to: to.id });
        }
        state.checkpoint.move_to(to, by == Mover::Hand);
        state.pulls.iter_mut().filter(|_| by != Mover::Commit).for_each(|pulls| pulls.clear());
        state.reading.reported_to = MessageId::MIN;
        self.context.group().end_streak();
        state.letters.late = Default::default();
        state.handle(Event::Seek(to));
    }

    // Status.

    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    #[must_use]
    pub fn in_flight(&self) -> u64 {
        self.state.lock().calls.iter().map(|(_, call)| u64::from(call.messages)).sum()
    }

    /// A new ordering or filter waits for the calls in flight.
    pub fn awaits_rescan(&self) -> bool {
        self.state.lock().delivery.awaits_rescan()
    }

    pub fn keys(&self) -> Vec<KeyStanding> {
        let state = self.state.lock();
        state.delivery.view().keys(state.reading.has_unread || state.turn == Turn::Running, Instant::now())
    }

    pub fn blockage(&self) -> Option<Blockage> {
        let state = self.state.lock();
        state.causes.blockage(state.delivery.view().obstacles(Instant::now()))
    }

    pub fn summary(&self) -> Summary {
        self.state.lock().summary(Instant::now())
    }

    #[must_use]
    pub fn standing(&self, id: MessageId, message: Option<&StoredMessage<'_>>) -> Standing {
        let (state, now, key) = (self.state.lock(), Instant::now(), message.map(key_of));
        let paced_until = state.timers.rate_limited_until.max(key.and_then(|key| state.delivery.view().paced_until(key, now)));
        Standing {
            is_finished: state.delivery.view().is_finished(id, key),
            began: state.checkpoint.current().began,
            obstacle: state.delivery.view().obstacle_for(id, key, now),
            span_is_full: self.context.options().ordering != Ordering::Partition
                && state.delivery.room() == 0
                && id > state.delivery.read_position().id,
            calls_are_full: !state.delivery.can_call(),
            pace: paced_until.filter(|until| *until > now).map(|until| until - now),
            is_lingering: state.reading.has_unread && !state.can_read(now),
            calls: state.calls.iter().map(|(_, call)| call.clone()).collect(),
        }
    }

    /// Whether the worker was idle despite having work at both this check and the previous one. `last` is the partition's newest id.
    pub fn rests_on_work(&self, last: Option<MessageId>) -> bool {
        let mut state = self.state.lock();
        let is_stalled = matches!(state.turn, Turn::Idle | Turn::Parked)
            && state.timers.armed.is_none()
            && state.delivery.has_work(last > Some(state.delivery.read_position().id), Instant::now())
            && self.context.why_no_calls(self.partition).is_none();
        std::mem::replace(&mut state.was_stalled, is_stalled) && is_stalled
    }
}
