//! A worker's turn with a sender: it completes its bid, asks whether the slot is due to it, and then builds a batch.

use std::sync::Arc;

use hqueue_delivery::{Action, Decision, Demand, Grant, Recipient};
use hqueue_metadata::Ordering;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::expiry::age_limit::is_doubted;
use super::expiry::log_start;
use super::expiry::stale::StaleJobs;
use super::read::reader::BatchReader;
use super::state::WorkerState;
use super::subscription_worker::SubscriptionWorker;
use crate::subscription::endpoint::{Batch, NoBatch, Slot};
use crate::subscription::flow::TransitPermit;

/// A turn passes over this many jobs that are stale or for other workers, which takes about a millisecond.
const MAX_STEPS: usize = 512;

/// A turn has at most one read, and one reload each for its bid and its batch.
#[derive(Debug, Default)]
struct Progress {
    has_read: bool,
    has_reloaded: bool,
    is_decided: bool,
    grant: Option<Grant>,
}

pub(super) async fn take_turn(worker: &Arc<SubscriptionWorker>, slot: Slot, memory: TransitPermit) -> Result<Batch, NoBatch> {
    if log_start::is_check_due(&mut worker.lock()) {
        Box::pin(log_start::follow(worker, false)).await;
    }
    let has_shares = worker.context.options().ordering == Ordering::Key;
    let mut progress = Progress { is_decided: !has_shares, ..Progress::default() };
    let mut stale = StaleJobs::new(&worker.context, worker.partition(), &slot.endpoint);
    for _ in 0..MAX_STEPS {
        let (action, epoch) = {
            let mut state = worker.lock();
            match progress.next_action(worker, &mut state, &slot)? {
                Action::Again => {
                    stale.add(state.take_stale());
                    continue;
                }
                Action::Send(request) => {
                    let counted = has_shares.then(|| worker.context.group().shares.count(request.share));
                    let covers_to = request.has_unique.then(|| newest_id(worker)).flatten();
                    let mut batch = state.start_call(request, Arc::clone(&slot.endpoint), memory).ok_or(NoBatch::Passed)?;
                    batch.counted = counted;
                    batch.covers_to = covers_to;
                    return Ok(batch);
                }
                Action::Reload(..) if progress.has_reloaded => return Err(NoBatch::Passed),
                action => (action, state.reading.epoch()),
            }
        };
        progress.has_read |= matches!(action, Action::Read(_));
        progress.has_reloaded |= matches!(action, Action::Reload(..));
        if !BatchReader::new(worker, slot.capacity).fetch(action, epoch).await {
            return Err(NoBatch::Passed);
        }
    }
    tokio::task::yield_now().await;
    Err(NoBatch::Passed)
}

impl Progress {
    fn next_action(&mut self, worker: &SubscriptionWorker, state: &mut WorkerState, slot: &Slot) -> Result<Action, NoBatch> {
        let context = &worker.context;
        let now = Instant::now();
        state.scheduling.begin_turn();
        state.reading.end_backoff();
        if state.is_closed() || !context.gate.is_open(worker.partition()) {
            return Err(NoBatch::Passed);
        }
        state.tick(now);
        let capacity = slot.capacity;
        let can_read = !self.has_read && state.reading.can_read(now);
        if !self.is_decided {
            match state.poll_at(Demand::Look { capacity, can_read }, now) {
                Some(Action::Reload(..)) if self.has_reloaded => {}
                Some(action) => return Ok(action),
                None => {}
            }
            self.grant = decide(worker, state, slot, now)?;
            self.is_decided = true;
            self.has_reloaded = false;
        }
        let tasks = slot.tasks.as_deref();
        let wall_ms = tasks.map(|_| context.store.now()).filter(|now| !is_doubted(now)).map(|now| now.earliest_ms);
        let recipient = Recipient { tasks, wall_ms, replayed: state.checkpoint.past().replayed, grant: self.grant };
        let action = state.poll_at(Demand::Call { capacity, can_read, recipient }, now);
        // Asking for a call can begin a hold, as when the first one has to wait for the epoch to be stored. The task keeps its turn.
        if action.is_none() && self.grant.is_some() && state.delivery.is_held() {
            context.group().shares.give_back(worker.partition());
        }
        action.ok_or(NoBatch::Passed)
    }
}

/// Celery acknowledges a job that has failed, so none of its jobs covers another.
fn newest_id(worker: &SubscriptionWorker) -> Option<MessageId> {
    let context = &worker.context;
    context.store.committed(worker.partition()).ok()?.last.filter(|_| !context.reporter.is_celery())
}

fn decide(worker: &SubscriptionWorker, state: &mut WorkerState, slot: &Slot, now: Instant) -> Result<Option<Grant>, NoBatch> {
    let Some(bid) = state.delivery.bid(false) else { return Ok(None) };
    state.scheduling.note_bid();
    match worker.context.group().shares.decide(worker.partition(), bid, slot.tasks.as_deref(), slot.free, now) {
        Decision::Call(grant) => Ok(grant),
        Decision::Await(other) => Err(NoBatch::Awaits(other)),
        _ => Err(NoBatch::Passed),
    }
}
