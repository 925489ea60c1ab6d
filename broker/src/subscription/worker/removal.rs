//! The task that removes redriven letters once they are accepted, whether or not their command is still running.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Action, Demand, Event, Need};
use tokio::time::{sleep, timeout};

use super::host::Host;
use super::state::WorkerState;
use crate::subscription::report::Reporter;

/// A running command removes the letters of all partitions with one sync, so it gets this long to do that first.
const COMMAND_LEAD: Duration = Duration::from_millis(100);
/// The dead-letter queue is usually back within seconds, after a handover.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A shutdown or handover has 8 s in all, and the checkpoint still has to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts the task if the state calls for it.
pub(super) fn schedule(worker: &Arc<impl Host>, state: &mut WorkerState) {
    if state.delivery.needs(Need::Removals) && !state.letters.is_removing {
        state.letters.is_removing = true;
        worker.context().scope.spawn_until_stop(run(Arc::clone(worker)));
    }
}

/// Removes the letters at once, because the partition is about to stop or move.
pub(super) async fn flush(worker: &Arc<impl Host>) {
    if worker.lock().delivery.needs(Need::Removals) {
        // A letter that stays runs again in the next redrive, as it would after a crash.
        let _ = timeout(FLUSH_TIMEOUT, Box::pin(remove(worker, Duration::ZERO))).await;
    }
}

/// It goes on after the partition has moved, since the next owner does not know these letters.
async fn run(worker: Arc<impl Host>) {
    let mut is_reported = false;
    while let Err(reason) = remove(&worker, COMMAND_LEAD).await {
        if !is_reported {
            let Reporter { queue, name: subscriber, .. } = &*worker.context().reporter;
            tracing::info!(queue, subscriber, "cannot remove accepted dead letters yet: {reason}");
            is_reported = true;
        }
        sleep(RETRY_DELAY).await;
    }
    worker.update(|state| state.letters.is_removing = false);
}

async fn remove(worker: &Arc<impl Host>, delay: Duration) -> Result<(), String> {
    let action = worker.lock().poll(Demand::Removals);
    let Some(Action::RemoveLetters(ids)) = action else { return Ok(()) };
    sleep(delay).await;
    let context = worker.context();
    context.letters.remove(&context.reporter.queue, &context.reporter.name, worker.partition(), &ids).await?;
    worker.update(|state| state.handle(Event::LettersRemoved(&ids)));
    Ok(())
}
