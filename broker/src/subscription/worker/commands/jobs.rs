//! What a partition's consumers are running, and what waits for them.

use std::sync::Arc;

use hqueue_delivery::{MessageState, Obstacle, Rows};
use tokio::time::Instant;

use crate::subscription::report::{InFlightCall, Job, Jobs, Stage};
use crate::subscription::worker::progress::keeper::Keeper;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;
use crate::time::Moment;

/// The longest list, and one more.
const MAX_LOADED: usize = 1001;

/// Every call, and at least the `limit` messages that are due next for another attempt. The jobs are not sorted.
pub async fn list_jobs(worker: &Arc<SubscriptionWorker>, limit: usize) -> Jobs {
    if worker.is_resting() {
        return Jobs::default();
    }
    // One more tells whether the list is complete.
    let count = limit + 1;
    let mut keeper = Keeper::new(worker).await;
    // `status` reports a record that cannot be read.
    Box::pin(keeper.load(Rows::Due(count.min(MAX_LOADED)))).await;
    let state = worker.lock();
    let now = Moment::now();
    let (obstacles, has_more_waiting) = state.delivery.details().due_next(count, Instant::now());
    Jobs {
        running: state.calls().values().map(|call| running_job(worker.partition(), call, now)).collect(),
        waiting: obstacles
            .into_iter()
            .map(|(obstacle, messages)| waiting_job(worker.partition(), obstacle, messages, now))
            .collect(),
        has_more_running: false,
        has_more_waiting,
    }
}

fn running_job(partition: i16, call: &InFlightCall, now: Moment) -> Job {
    let stage = Stage::Running { worker: call.endpoint.to_string(), age_ms: now.0.saturating_sub(call.began.0).max(0) };
    Job::new(partition, call.first, call.attempts.saturating_add(1), call.messages.into(), stage)
}

pub(super) fn waiting_job(partition: i16, obstacle: Obstacle, messages: u64, now: Moment) -> Job {
    let due_ms = now.0.saturating_add(obstacle.wait.unwrap_or_default().as_millis().try_into().unwrap_or(i64::MAX));
    let stage = match obstacle.state {
        MessageState::Blocked => Stage::Blocked,
        _ if obstacle.is_deferred => Stage::Deferred { due_ms },
        _ => Stage::Retrying { due_ms },
    };
    let job = Job::new(partition, obstacle.id, obstacle.attempts.saturating_add(1), messages, stage);
    Job { error: obstacle.cause.map(String::from), ..job }
}
