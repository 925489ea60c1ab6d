//! The task that removes dead letters once a redrive or a replay has delivered their messages, even if the command has ended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Action, Demand, Event, Letter, Need};
use hqueue_protocol::id::MessageId;
use tokio::time::{sleep, timeout};

use super::replayed::{PAGE_IDS, ReplayedIds};
use crate::subscription::letter::Resolution;
use crate::subscription::report::Reporter;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// A running command removes the letters of all partitions with one sync, so it gets this long to do that first. The results of
/// a replay collect meanwhile.
const COMMAND_LEAD: Duration = Duration::from_millis(100);
/// The dead-letter queue is usually back within seconds, after a handover.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A shutdown or handover has 8 s in all, and the checkpoint still has to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts the task if the state calls for it.
pub fn schedule(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState) {
    if has_removals(state) && !state.letters.is_removing {
        state.letters.is_removing = true;
        worker.context.scope.spawn_until_stop(run(Arc::clone(worker)));
    }
}

fn has_removals(state: &WorkerState) -> bool {
    state.delivery.needs(Need::Removals) || !state.letters.accepted.is_empty() || !state.letters.cancelled.is_empty()
}

/// Keeps an earlier success from removing these letters, which are about to be stored.
pub(super) async fn spare(worker: &Arc<SubscriptionWorker>, letters: &[Letter]) {
    let _no_removal = worker.removal_lock.0.lock().await;
    let ids: Vec<_> = letters.iter().map(|letter| letter.id).collect();
    let mut state = worker.lock();
    state.letters.accepted.forget(&ids);
    state.letters.cancelled.forget(&ids);
    state.handle(Event::LettersRemoved(&ids));
}

/// Removes the letters at once, because the partition is about to stop or move.
pub async fn flush(worker: &Arc<SubscriptionWorker>) {
    if has_removals(&worker.lock()) {
        // A letter that stays runs again in the next redrive, as it would after a crash.
        let _ = timeout(FLUSH_TIMEOUT, Box::pin(remove(worker, Duration::ZERO))).await;
    }
}

/// It goes on after the partition has moved, since the next owner does not know the redriven letters.
async fn run(worker: Arc<SubscriptionWorker>) {
    let mut is_reported = false;
    while let Err(reason) = remove(&worker, COMMAND_LEAD).await {
        if !is_reported {
            let Reporter { queue, name: subscriber, .. } = &*worker.context.reporter;
            tracing::info!(queue, subscriber, "cannot remove accepted dead letters yet: {reason}");
            is_reported = true;
        }
        sleep(RETRY_DELAY).await;
    }
    worker.update(|state| state.letters.is_removing = false);
}

async fn remove(worker: &Arc<SubscriptionWorker>, delay: Duration) -> Result<(), String> {
    let due = BTreeSet::from_iter(accepted(worker));
    sleep(delay).await;
    remove_redriven(worker, &due).await?;
    for why in [Resolution::Cancelled, Resolution::Accepted] {
        while remove_replayed(worker, why).await? {}
    }
    Ok(())
}

/// The letters that a redrive has delivered, and that may still be stored.
fn accepted(worker: &SubscriptionWorker) -> Vec<MessageId> {
    match worker.lock().poll(Demand::Removals) {
        Some(Action::RemoveLetters(ids)) => ids,
        _ => Vec::new(),
    }
}

/// Removes these letters, unless their messages have failed again meanwhile.
async fn remove_redriven(worker: &Arc<SubscriptionWorker>, due: &BTreeSet<MessageId>) -> Result<(), String> {
    let _removing = worker.removal_lock.0.lock().await;
    let mut ids = accepted(worker);
    ids.retain(|id| due.contains(id));
    if !ids.is_empty() {
        request(worker, &ids, Resolution::Accepted).await?;
        worker.update(|state| state.handle(Event::LettersRemoved(&ids)));
    }
    Ok(())
}

/// Removes one page, and returns whether it was full.
async fn remove_replayed(worker: &Arc<SubscriptionWorker>, why: Resolution) -> Result<bool, String> {
    let _removing = worker.removal_lock.0.lock().await;
    // The next owner could replay these messages again, and store new letters.
    if worker.context.gate.ownership.owned(worker.partition()).is_none() || !worker.context.can_dead_letter() {
        *worker.lock().letters.resolved(why) = ReplayedIds::default();
    }
    let (ids, runs) = worker.lock().letters.resolved(why).page();
    if runs > 0 {
        let context = &worker.context;
        // After a restart, every message of a backlog comes here. Most subscribers can be spared that.
        if context.letters.may_have_any(&context.reporter.queue, &context.reporter.name).await {
            request(worker, &ids, why).await?;
        } else {
            worker.lock().letters.has_none_inherited = true;
        }
        worker.update(|state| {
            state.letters.resolved(why).remove_first(runs);
            // A retry would otherwise still run, and without its letter nobody could cancel it.
            let retried: Vec<_> = ids.iter().copied().filter(|id| state.delivery.details().is_offered_as_retry(*id)).collect();
            if !retried.is_empty() {
                state.handle(Event::RetriesWithdrawn { ids: &retried, interrupts: false });
            }
        });
        tokio::task::coop::consume_budget().await;
    }
    Ok(ids.len() >= PAGE_IDS)
}

async fn request(worker: &SubscriptionWorker, ids: &[MessageId], why: Resolution) -> Result<(), String> {
    let context = &worker.context;
    // Otherwise a crash could leave a history that ends with the dead letter.
    context.reporter.calls.store().await;
    context.letters.remove(&context.reporter.queue, &context.reporter.name, worker.partition(), ids, why).await
}
