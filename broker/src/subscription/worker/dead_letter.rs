//! The task that stores one dead letter. It uses no connection, so an unavailable dead-letter queue delays only the messages that are
//! ordered after this one.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use tokio::time::{Instant, sleep, timeout};

use super::SubscriptionWorker;
use super::state::WorkerState;
use crate::partition::{MessageScanner, TopicFilter};
use crate::subscription::call_log::What;
use crate::subscription::delivery::{Event, MessageState};
use crate::subscription::letter::DeadLetter;

const MIN_BACKOFF: Duration = Duration::from_millis(100);
/// A write that takes longer returns its share of the budget, which other subscriptions may be waiting for.
const SLOW_WRITE: Duration = Duration::from_millis(200);

pub(super) fn spawn(worker: &Arc<SubscriptionWorker>, id: MessageId, attempts: u32, error: String) {
    worker.shared.scope.spawn(run(Arc::clone(worker), id, attempts, error));
}

async fn run(worker: Arc<SubscriptionWorker>, id: MessageId, attempts: u32, error: String) {
    let (shared, partition) = (&worker.shared, worker.partition);
    let _slot = shared.dead_letter_writes.acquire().await;
    let is_stored = loop {
        if shared.scope.stop.is_cancelled() || !is_pending(&worker.state.lock(), id) {
            return;
        }
        match write(&worker, id, attempts, &error).await {
            Ok(is_stored) => break is_stored,
            Err(reason) => shared.note_error(&format!("cannot store a dead letter, so its partition waits: {reason}")),
        }
        shared.scope.stop.run_until_cancelled(sleep(shared.options.retry_min.max(MIN_BACKOFF))).await;
    };
    worker.update(|state| {
        if !is_pending(state, id) {
            return;
        }
        if is_stored {
            shared.counters.dead_lettered.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(queue = shared.queue, subscriber = shared.name, partition, %id, attempts, "dead-lettered: {error}");
            worker.note(What::Buried { id });
        } else {
            shared.count_missing(partition, id.predecessor(), 1, 0);
            worker.note(What::Missed { from: id, to: id.successor() });
        }
        state.handle(Event::DeadLettered(id));
    });
}

/// False after a seek, or once another worker has taken over.
fn is_pending(state: &WorkerState, id: MessageId) -> bool {
    let obstacle = state.delivery.obstacle_for(id, Instant::now());
    !state.is_closed && obstacle.is_some_and(|obstacle| obstacle.id == id && obstacle.state == MessageState::DeadLettering)
}

/// Returns false if the message has expired in the meantime.
async fn write(worker: &SubscriptionWorker, id: MessageId, attempts: u32, error: &str) -> Result<bool, String> {
    let (shared, partition) = (&worker.shared, worker.partition);
    let mut memory = shared.budget.reserve(0).await;
    let mut scanner = MessageScanner::new(Arc::clone(&worker.store), partition, TopicFilter::default(), id, id.successor());
    let found = scanner.fill_cold(1, 1).await.and_then(|_| scanner.take(1, usize::MAX));
    let Some(message) = found.map_err(|error| error.to_string())?.pop() else { return Ok(false) };
    memory.shrink_to(message.bytes.len());
    let (queue, subscriber, error) = (shared.queue.clone(), shared.name.clone(), error.to_owned());
    let mut keep = shared.letters.keep(DeadLetter { queue, subscriber, partition, message, attempts, error });
    let quick = timeout(SLOW_WRITE, &mut keep).await;
    drop(memory);
    match quick {
        Ok(result) => result?,
        Err(_) => keep.await?,
    }
    Ok(true)
}
