//! Decides after each change what a worker waits for: a sender, a time or the next event.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Need, Wanted};
use hqueue_protocol::id::MessageId;
use tokio::time::{Instant, sleep_until};

use super::cell::StateGuard;
use super::expiry::{give_up, log_start};
use super::progress::keeper;
use super::read::ahead;
use super::state::WorkerState;
use super::subscription_worker::SubscriptionWorker;
use super::takeover::recovery;

/// How often a worker that is stuck for lack of memory checks whether others have freed some.
const MEMORY_CHECK: Duration = Duration::from_secs(5);

/// A worker is in at most one endpoint's queue, and at most one sender reads from it at a time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum QueueState {
    /// Nothing can be sent until the next event.
    #[default]
    Idle,
    /// It has work, but is suspended or has no endpoint.
    Parked,
    Queued,
    /// A sender is taking a batch.
    InTurn,
}

#[derive(Debug, Default)]
pub(super) struct Scheduling {
    queue_state: QueueState,
    /// The endpoints that it had work for when it was last queued.
    queued_for: Wanted,
    /// The subscription's shares have its bid, which has to follow every change.
    has_bid: bool,
    /// The deadline of the earliest running timer.
    armed: Option<Instant>,
    rate_limited_until: Option<Instant>,
    /// Set if the watchdog found the worker stalled.
    was_stalled: bool,
}

impl Scheduling {
    pub(super) fn can_rest(&self) -> bool {
        self.is_idle() && !self.has_bid && !self.was_stalled && self.armed.is_none()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue_state == QueueState::Idle
    }

    pub(super) fn is_parked(&self) -> bool {
        self.queue_state == QueueState::Parked
    }

    pub(super) fn is_queued(&self) -> bool {
        self.queue_state == QueueState::Queued
    }

    pub(super) fn is_in_turn(&self) -> bool {
        self.queue_state == QueueState::InTurn
    }

    pub(super) const fn rate_limited_until(&self) -> Option<Instant> {
        self.rate_limited_until
    }

    pub(super) const fn begin_turn(&mut self) {
        self.queue_state = QueueState::InTurn;
    }

    /// The sender has given its batch back, and keeps the worker for another try.
    pub(super) const fn repeat_turn(&mut self) {
        self.queue_state = QueueState::Queued;
    }

    pub(super) const fn end_turn(&mut self) {
        self.queue_state = QueueState::Idle;
    }

    pub(super) const fn note_bid(&mut self) {
        self.has_bid = true;
    }

    pub(super) const fn set_rate_limit(&mut self, until: Option<Instant>) {
        self.rate_limited_until = until;
    }

    /// Whether no sender has the worker, or is going to take it.
    fn is_unqueued(&self) -> bool {
        self.is_idle() || self.is_parked()
    }

    /// Whether it is queued for only some workers, and so has to watch for work that the others could take.
    fn awaits_some_workers(&self) -> bool {
        self.is_queued() && self.queued_for != Wanted::Any
    }
}

impl SubscriptionWorker {
    /// Queues the worker, and starts the timer and the tasks that its state calls for.
    pub(super) fn schedule(self: &Arc<Self>, mut state: StateGuard<'_>) {
        let mut endpoint = None;
        let mut deadline = None;
        let now = Instant::now();
        state.tick(now);
        recovery::schedule(self, &mut state);
        if state.scheduling.awaits_some_workers()
            && work(&state, now).as_ref() != Some(&state.scheduling.queued_for)
            && self.context.group().withdraw(&(Arc::clone(self) as _))
        {
            state.scheduling.queue_state = QueueState::Idle;
        }
        if state.scheduling.is_queued() {
            self.post_bid(&mut state, now);
        }
        if state.scheduling.is_unqueued() && !state.is_closed() {
            state.scheduling.queue_state = QueueState::Idle;
            if let Some(wanted) = work(&state, now) {
                self.post_bid(&mut state, now);
                endpoint = self.context.dispatcher.enqueue(Arc::clone(self) as _, &wanted);
                state.scheduling.queue_state = if endpoint.is_some() { QueueState::Queued } else { QueueState::Parked };
                state.scheduling.queued_for = wanted;
            }
        }
        if state.scheduling.is_unqueued() {
            self.withdraw_bid(&mut state);
        }
        if (state.scheduling.is_idle() || state.scheduling.awaits_some_workers()) && !state.is_closed() {
            let expiry = log_start::deadline(&self.context, &state, now);
            deadline = arm_for_work(&mut state, expiry, now);
        } else if state.scheduling.is_queued() && state.scheduling.has_bid {
            // The end of a wait can add an offer.
            deadline = arm_for_work(&mut state, None, now);
        }
        if let check @ Some(_) = give_up::schedule(self, &mut state, now) {
            deadline = arm(&mut state, &[check], now).or(deadline);
        }
        state.account_memory(&self.context.cache, now);
        keeper::schedule(self, &mut state, now);
        ahead::schedule(self, &mut state, endpoint.is_some(), now);
        self.note_change();
        drop(state);
        if let Some(endpoint) = endpoint {
            self.context.dispatcher.dispatch(&endpoint);
        }
        if let Some(deadline) = deadline {
            self.start_timer(deadline);
        }
    }

    /// Whether the worker was idle despite having work at both this check and the previous one. `last` is the partition's newest id.
    pub fn is_stalled(&self, last: Option<MessageId>) -> bool {
        if self.is_resting() && last <= Some(self.checkpoint().id) {
            return false;
        }
        let mut state = self.lock();
        state.tick(Instant::now());
        let can_read = last > Some(state.delivery.report().read_position.id) && !state.reading.is_reading();
        let is_stalled = state.scheduling.is_unqueued()
            && state.scheduling.armed.is_none()
            && state.delivery.needs(Need::Call { can_read })
            && self.context.may_call(self.partition());
        std::mem::replace(&mut state.scheduling.was_stalled, is_stalled) && is_stalled
    }

    fn start_timer(self: &Arc<Self>, deadline: Instant) {
        let worker = Arc::downgrade(self);
        let stop = self.context.scope.stop.clone();
        self.context.scope.spawn(async move {
            if let Some(worker) = stop.run_until_cancelled(sleep_until(deadline)).await.and_then(|()| worker.upgrade()) {
                if log_start::is_check_due(&mut worker.lock()) {
                    Box::pin(log_start::follow(&worker, false)).await;
                }
                worker.update(|state| state.scheduling.armed.take_if(|armed| *armed == deadline));
            }
        });
    }

    fn post_bid(&self, state: &mut WorkerState, now: Instant) {
        let is_closed = state.is_closed();
        match state.delivery.bid(state.reading.can_read(now)).filter(|_| !is_closed) {
            Some(bid) => {
                state.scheduling.has_bid = true;
                self.context.group().shares.post(self.partition(), bid);
            }
            None => self.withdraw_bid(state),
        }
    }

    fn withdraw_bid(&self, state: &mut WorkerState) {
        if std::mem::take(&mut state.scheduling.has_bid) {
            self.context.group().shares.withdraw(self.partition());
        }
    }
}

/// The endpoints that the worker has work for, if there are any.
fn work(state: &WorkerState, now: Instant) -> Option<Wanted> {
    if state.reading.is_suspended(now) { None } else { state.delivery.wanted(state.reading.can_read(now)) }
}

/// Like [`arm`], for the times at which there may be something to send.
fn arm_for_work(state: &mut WorkerState, expiry: Option<Instant>, now: Instant) -> Option<Instant> {
    let is_stuck = state.reading.has_unread() && state.calls().is_empty() && state.delivery.details().is_cramped();
    let memory = is_stuck.then(|| now + MEMORY_CHECK);
    let retry = state.delivery.next_deadline();
    arm(state, &[expiry, memory, retry], now)
}

/// Returns the earliest of these deadlines and those of reading, if the caller has to start a timer for it.
fn arm(state: &mut WorkerState, deadlines: &[Option<Instant>], now: Instant) -> Option<Instant> {
    let next = state.reading.deadlines().iter().chain(deadlines).flatten().copied().filter(|at| *at > now).min()?;
    let armed = &mut state.scheduling.armed;
    armed.is_none_or(|armed| next < armed).then(|| *armed.insert(next))
}
