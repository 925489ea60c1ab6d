//! The worker of one subscription in one partition: it connects the [`Delivery`] state machine to the store, the endpoints, timers
//! and the checkpoint updater. Every change goes through [`SubscriptionWorker::update`].

mod dead_letter;
mod reader;
mod state;

use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::Checkpoint;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::store::QueueStore;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};

pub(super) use self::reader::BatchReader;
use self::state::{Turn, WorkerState};
use super::batch::Batch;
use super::call_log::{Call, Mover, What};
use super::checkpoint::{CheckpointState, Commit};
use super::delivery::{Delivery, Effect, Event, MessageState, Obstacle, Reply};
use super::outcome::{Outcome, Redelivered, Unaccepted};
use super::shared::SubscriptionShared;
use super::standing::{InFlightCall, Standing};
use crate::partition::{MissingCounts, Wake};

/// How long a redelivery may wait for a connection, in addition to the call timeout.
const REDELIVERY_WAIT: Duration = Duration::from_secs(10);

/// A worker has no task of its own. When it has caught up, it is only an entry in the partition's `CommitWaiters`.
#[derive(Debug)]
pub struct SubscriptionWorker {
    partition: i16,
    shared: Arc<SubscriptionShared>,
    store: Arc<dyn QueueStore>,
    state: Mutex<WorkerState>,
    /// Held while the checkpoint is being written.
    pub(super) writing: tokio::sync::Mutex<()>,
}

impl Wake for SubscriptionWorker {
    fn on_commit(self: Arc<Self>) {
        let mut state = self.state.lock();
        if !std::mem::replace(&mut state.has_unread, true) {
            let linger = self.shared.options.linger;
            state.linger_until = (!linger.is_zero()).then(|| Instant::now() + linger);
        } else if state.turn != Turn::Parked {
            return;
        }
        self.schedule(state);
    }
}

impl SubscriptionWorker {
    pub(super) fn new(
        shared: Arc<SubscriptionShared>,
        store: Arc<dyn QueueStore>,
        partition: i16,
        checkpoint: Checkpoint,
    ) -> Self {
        let delivery = Delivery::new(&shared.options, shared.letters.takes(&shared.queue), checkpoint, fastrand::u64(..));
        let state = Mutex::new(WorkerState::new(delivery, checkpoint, shared.filter()));
        Self { partition, shared, store, state, writing: tokio::sync::Mutex::default() }
    }

    #[must_use]
    pub const fn partition(&self) -> i16 {
        self.partition
    }

    #[must_use]
    pub const fn shared(&self) -> &Arc<SubscriptionShared> {
        &self.shared
    }

    // Scheduling.

    /// Applies a change, then does whatever the new state calls for. Since that depends on the state alone, no wakeup can be lost.
    fn update<T>(self: &Arc<Self>, change: impl FnOnce(&mut WorkerState) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        let progress = state.delivery.checkpoint();
        if state.checkpoint.advance(progress) {
            self.shared.checkpoints.enqueue(Arc::clone(self));
        }
        self.schedule(state);
        result
    }

    fn schedule(self: &Arc<Self>, mut state: MutexGuard<'_, WorkerState>) {
        let (mut endpoint, mut deadline) = (None, None);
        if matches!(state.turn, Turn::Idle | Turn::Parked) && !state.is_closed {
            let now = Instant::now();
            if state.has_work(now) {
                endpoint = self.shared.enqueue(self);
                state.turn = if endpoint.is_some() { Turn::Queued } else { Turn::Parked };
            } else {
                deadline = state.arm_timer(now);
                state.turn = Turn::Idle;
            }
        }
        state.account_memory(&self.shared.cache);
        drop(state);
        if let Some(endpoint) = endpoint {
            endpoint.dispatch();
        }
        if let Some(deadline) = deadline {
            let (worker, stop) = (Arc::downgrade(self), self.shared.scope.stop.clone());
            self.shared.scope.spawn(async move {
                if let Some(worker) = stop.run_until_cancelled(sleep_until(deadline)).await.and_then(|()| worker.upgrade()) {
                    worker.update(|state| state.timer.take_if(|armed| *armed == deadline));
                }
            });
        }
    }

    /// Checks for work. Needed when calls become possible again.
    pub fn wake(self: &Arc<Self>) {
        let last = self.store.committed(self.partition).map_or(Some(MessageId::MAX), |committed| committed.last);
        self.update(|state| state.has_unread |= last > Some(state.delivery.read_position().id));
    }

    /// Must be called by whoever takes the worker from an endpoint's queue.
    pub(super) fn end_turn(self: &Arc<Self>) {
        self.update(|state| state.turn = Turn::Idle);
    }

    /// Passes on an event that has no effect to carry out.
    pub(super) fn notify(self: &Arc<Self>, event: Event<'_>) {
        self.update(|state| state.handle(event));
    }

    /// Reads again from the checkpoint, with the subscription's current topics.
    pub(super) fn rescan(self: &Arc<Self>) {
        self.update(|state| {
            state.filter = self.shared.filter();
            state.handle(Event::Rescan)
        });
    }

    /// Starts no more calls.
    pub(super) fn close(self: &Arc<Self>) {
        self.update(|state| (state.is_closed, state.redelivery) = (true, None));
    }

    /// Takes over the pending messages of a closed worker that had other options and has no call in flight.
    pub(super) fn inherit(self: &Arc<Self>, former: &Self) {
        self.update(|state| {
            let mut old = former.state.lock();
            std::mem::swap(&mut state.delivery, &mut old.delivery);
            state.checkpoint = old.checkpoint.hand_over();
            (state.reported_to, state.filter) = (old.reported_to, old.filter.clone());
            state.handle(Event::Reconfigured(&self.shared.options));
            if self.shared.options.ordering != former.shared.options.ordering || state.filter != self.shared.filter() {
                state.filter = self.shared.filter();
                state.handle(Event::Rescan);
            }
            for letter in state.delivery.obstacles(Instant::now()).filter(|o| o.state == MessageState::DeadLettering) {
                let error = self.shared.last_error().map(|error| error.text).unwrap_or_default();
                dead_letter::spawn(self, letter.id, letter.attempts, error);
            }
        });
    }

    // Calls.

    /// Finishes the first `count` messages of a call that then failed, so that its outcome applies only to the rest.
    pub(super) fn acknowledge(self: &Arc<Self>, batch: &mut Batch, count: u32) {
        let (call, ids) = (batch.call, batch.free_bodies());
        let Some(&[last, next]) = ids.get((count as usize).saturating_sub(1)..=count as usize) else { return };
        self.shared.succeeded(count);
        self.update(|state| {
            if let Some((_, rest)) = state.calls.iter_mut().find(|(id, _)| *id == call) {
                self.note(What::Call(Call::ended(InFlightCall { last, ..rest.clone() }, &Outcome::Consumed(count), true, ids)));
                (rest.first, rest.attempts) = (next, 0);
            }
            state.handle(Event::Acknowledged { call, count, ids })
        });
        batch.skip(count);
    }

    /// Applies the outcome of a call.
    pub(super) fn complete(self: &Arc<Self>, mut batch: Batch, outcome: &Outcome, is_attempt: bool) {
        let (shared, call, requester) = (&self.shared, batch.call, batch.requester.take());
        let reply = outcome.reply(batch.messages, is_attempt, shared.is_failing());
        let ids = if reply == Reply::All { &[] } else { batch.free_bodies() };
        match (outcome, outcome.error()) {
            _ if requester.is_some() => {}
            (Outcome::Consumed(messages), _) => shared.succeeded(*messages),
            (_, Some(error)) => shared.note_error(error),
            (_, None) => {}
        }
        let error = outcome.error().unwrap_or_default();
        self.update(|state| {
            if let Some(ended) = state.end_call(call) {
                self.note(What::Call(Call::ended(ended, outcome, is_attempt, ids)));
            }
            match state.handle(Event::Completed { call, reply, ids }) {
                Some(Effect::DeadLetter { id, attempts, was_rejected }) if was_rejected || shared.admit_dead_letter() => {
                    dead_letter::spawn(self, id, attempts, error.to_owned());
                }
                Some(Effect::DeadLetter { id, .. }) => _ = state.handle(Event::DeadLetterDenied(id)),
                Some(Effect::Blocked(id)) => {
                    shared.note_error(&format!("partition {} is blocked by message {id}: {error}", self.partition))
                }
                Some(Effect::Lost(_)) | None => {}
            }
        });
        if let Some(requester) = requester {
            // The requester may have timed out.
            let _ = requester.send(outcome.redelivered());
        }
    }

    /// Takes back a batch that was not sent, perhaps because of a rate limit.
    pub(super) fn cancel(self: &Arc<Self>, mut batch: Batch, rate_limit: Option<Duration>) {
        self.update(|state| {
            state.end_call(batch.call);
            state.handle(Event::Completed { call: batch.call, reply: Reply::Inconclusive, ids: &[] });
            (state.turn, state.rate_limited_until) = (Turn::Queued, rate_limit.map(|wait| Instant::now() + wait));
            if let Some(redelivery) = batch.slices().first().cloned().zip(batch.requester.take()) {
                state.redelivery.get_or_insert(Box::new(redelivery));
            }
        });
    }

    /// Sends as many of these dead letters as fit in one call, ahead of other messages. The checkpoint is not affected.
    pub async fn redeliver(self: &Arc<Self>, slice: StoredSlice) -> Redelivered {
        let untried = |reason: &str| Err(Unaccepted::Untried(reason.to_owned()));
        if let Some(reason) = self.shared.why_no_calls(self.partition) {
            return untried(&reason);
        }
        let (requester, reply) = oneshot::channel();
        if self.update(|state| state.redelivery.is_some() || state.redelivery.replace(Box::new((slice, requester))).is_some()) {
            return untried("another redelivery is in progress");
        }
        let Ok(result) = timeout(self.shared.options.call_timeout + REDELIVERY_WAIT, reply).await else {
            self.update(|state| state.redelivery = None);
            return untried("the subscriber does not answer");
        };
        result.unwrap_or_else(|_| untried("the subscription was stopped"))
    }

    // The checkpoint.

    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        self.checkpoint_state().current()
    }

    pub(super) fn checkpoint_state(&self) -> MappedMutexGuard<'_, CheckpointState> {
        MutexGuard::map(self.state.lock(), |state| &mut state.checkpoint)
    }

    /// Moves the checkpoint forward or back, by command.
    pub fn seek(self: &Arc<Self>, to: Checkpoint) {
        self.update(|state| {
            self.shared.lowers(self.partition, to.id);
            self.move_to(state, to, Mover::Seek);
        });
    }

    /// Continues from a checkpoint that someone else has stored.
    pub fn moved(self: &Arc<Self>, node: Checkpoint) {
        self.update(|state| {
            self.shared.stored(self.partition, node.id);
            self.move_to(state, node, Mover::Hand);
        });
    }

    /// Reports the content of the checkpoint's node. Returns true if someone else wrote it, in which case delivery continues there.
    pub fn seen(self: &Arc<Self>, node: Checkpoint) -> bool {
        let is_foreign = self.checkpoint_state().observe(node, |id| self.shared.stored(self.partition, id));
        if is_foreign {
            let (queue, subscriber, partition) = (&self.shared.queue, &self.shared.name, self.partition);
            tracing::info!(queue, subscriber, partition, "the checkpoint was moved to {} by hand", node.id);
            self.moved(node);
        }
        is_foreign
    }

    /// Advances the checkpoint for a pulling consumer. It never moves back.
    pub fn commit(self: &Arc<Self>, id: MessageId) -> Commit {
        self.update(|state| {
            if id > state.checkpoint.current().id {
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
        self.renumber(Checkpoint::at(commit.id), number);
    }

    /// Counts the expired messages that a fetch found after `from`, once however often the fetch is repeated.
    pub fn count_unread(self: &Arc<Self>, from: Checkpoint, missing: MissingCounts) {
        if self.renumber(from, missing.expired_to) {
            self.shared.count_missing(self.partition, from.id, missing.expired, 0);
        }
    }

    fn renumber(self: &Arc<Self>, expected: Checkpoint, number: Option<u64>) -> bool {
        self.update(|state| {
            let current = state.checkpoint.current();
            let applies = number.is_some() && (current.id, current.number) == (expected.id, expected.number);
            if applies {
                state.handle(Event::Renumbered(number));
            }
            applies
        })
    }

    fn move_to(&self, state: &mut WorkerState, to: Checkpoint, by: Mover) {
        let from = state.checkpoint.current().id;
        if from != to.id {
            self.note(What::Moved { by, from, to: to.id });
        }
        state.checkpoint.move_to(to, by == Mover::Hand);
        state.reported_to = MessageId::MIN;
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

    pub(super) fn obstacles(&self) -> Vec<Obstacle> {
        self.state.lock().delivery.obstacles(Instant::now()).collect()
    }

    pub(super) fn is_retrying(&self) -> bool {
        let state = self.state.lock();
        state.suspended_until.is_some()
            || state.checkpoint.current().attempts > 0
            || state.delivery.obstacles(Instant::now()).next().is_some()
    }

    #[must_use]
    pub fn standing(&self, id: MessageId) -> Standing {
        let (state, now) = (self.state.lock(), Instant::now());
        Standing {
            is_finished: state.delivery.is_finished(id),
            began: state.checkpoint.current().began,
            obstacle: state.delivery.obstacle_for(id, now),
            span_is_full: state.delivery.span_left() == 0 && id > state.delivery.read_position().id,
            calls_are_full: !state.delivery.can_call(),
            pace: state.rate_limited_until.filter(|until| *until > now).map(|until| until - now),
            is_lingering: state.has_unread && !state.can_read(now),
            calls: state.calls.iter().map(|(_, call)| call.clone()).collect(),
        }
    }

    /// Whether the worker was idle despite having work at both this check and the previous one. `last` is the partition's newest id.
    pub fn rests_on_work(&self, last: Option<MessageId>) -> bool {
        let mut state = self.state.lock();
        let is_stalled = matches!(state.turn, Turn::Idle | Turn::Parked)
            && state.timer.is_none()
            && state.delivery.has_work(last > Some(state.delivery.read_position().id), Instant::now())
            && self.shared.why_no_calls(self.partition).is_none();
        std::mem::replace(&mut state.was_stalled, is_stalled) && is_stalled
    }

    fn note(&self, what: What) {
        self.shared.calls.note(Some(self.partition), what);
    }
}
