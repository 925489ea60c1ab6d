//! What a partition's consumers are running, and what waits for them.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::StoreError;
use tokio::time::Instant;

use super::keeper::Keeper;
use super::subscription_worker::SubscriptionWorker;
use crate::partition::MessageScanner;
use crate::subscription::report::{InFlightCall, Job, Jobs, Stage};
use crate::time::Moment;
use hqueue_delivery::{MessageState, Obstacle};

#[derive(Debug)]
pub struct PartitionJobs<'a>(pub(super) &'a Arc<SubscriptionWorker>);

impl PartitionJobs<'_> {
    /// Every call, and at least the `limit` messages that are due next for another attempt. The jobs are not sorted.
    pub async fn list(&self, limit: usize) -> Jobs {
        let worker = self.0;
        if worker.is_resting() {
            return Jobs::default();
        }
        // One more tells whether the list is complete.
        let count = limit + 1;
        let mut keeper = Keeper::new(worker).await;
        // `status` reports a record that cannot be read.
        Box::pin(keeper.load_due(count)).await;
        let state = worker.state.lock();
        let waiting = state.delivery.waiting();
        let now = Moment::now();
        let obstacles = waiting.due_next(count, Instant::now());
        Jobs {
            running: state.calls.iter().map(|(_, call)| running_job(worker.partition(), call, now)).collect(),
            waiting: obstacles.map(|(obstacle, messages)| waiting_job(worker.partition(), obstacle, messages, now)).collect(),
            has_more_running: false,
            has_more_waiting: waiting.has_absent_obstacles(),
        }
    }

    /// The message whose age is the lag in seconds, given the oldest unfinished one and the number of all unfinished ones.
    ///
    /// A worker may take hours for a job without being behind, so a job in its first attempt does not count.
    pub async fn oldest_waiting(&self, oldest: Option<MessageId>, lag: u64) -> Result<Option<MessageId>, StoreError> {
        let worker = self.0;
        if oldest.is_none() || worker.is_resting() {
            return Ok(oldest);
        }
        let unread_from = {
            let state = worker.state.lock();
            if !state.hold.has_running_jobs() {
                return Ok(oldest);
            }
            let view = state.delivery.view();
            match state.delivery.waiting().oldest_not_running() {
                Some(id) => return Ok(oldest.max(Some(id))),
                None if lag <= view.unfinished() => return Ok(None),
                None => view.read_position().id.successor(),
            }
        };
        let store = Arc::clone(&worker.context.store);
        let mut scanner = MessageScanner::new(store, worker.partition(), worker.filter(), unread_from, MessageId::MAX);
        scanner.fill_cold(1, 1).await?;
        Ok(scanner.take(1, usize::MAX)?.first().map(|slice| slice.first))
    }
}

fn running_job(partition: i16, call: &InFlightCall, now: Moment) -> Job {
    let stage = Stage::Running { worker: call.endpoint.to_string(), age_ms: now.0.saturating_sub(call.began.0).max(0) };
    Job::new(partition, call.first, call.attempts.saturating_add(1), call.messages.into(), stage)
}

fn waiting_job(partition: i16, obstacle: Obstacle, messages: u64, now: Moment) -> Job {
    let due_ms = now.0.saturating_add(obstacle.wait.unwrap_or_default().as_millis().try_into().unwrap_or(i64::MAX));
    let stage = match obstacle.state {
        MessageState::Blocked => Stage::Blocked,
        _ if obstacle.is_deferred => Stage::Deferred { due_ms },
        _ => Stage::Retrying { due_ms },
    };
    let job = Job::new(partition, obstacle.id, obstacle.attempts.saturating_add(1), messages, stage);
    Job { error: obstacle.cause.map(String::from), ..job }
}
