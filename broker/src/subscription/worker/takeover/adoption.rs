//! Starts a call for a job that a worker is already running.

use std::sync::Arc;

use hqueue_delivery::{Request, TopicId, TopicRuns, Unadopted};
use hqueue_protocol::id::MessageId;

use super::claims::claim_job;
use crate::partition::{Found, look_up};
use crate::subscription::endpoint::Batch;
use crate::subscription::report::CallTally;
use crate::subscription::transport::NamedJob;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;
use crate::time::Moment;

/// A worker's jobs are adopted in turn, so only this many messages of a call are read for their topics.
const MAX_TOPIC_READS: usize = 32;

pub async fn adopt(
    worker: &Arc<SubscriptionWorker>,
    job: &NamedJob,
    endpoint: Arc<str>,
    began: Moment,
) -> Result<Batch, Unadopted> {
    let ids = &*job.ids;
    let topics = topics_of(worker, ids).await;
    let start = |state: &mut WorkerState, request: Request| {
        state.takeover.adopted_tasks.extend(topics.first().map(|topic| (request.call, TopicId::of(topic))));
        state.start_adopted(request, ids, endpoint, began)
    };
    let mut batch = claim_job(worker, job, start).await?;
    let mut runs = TopicRuns::default();
    for (id, topic) in ids.iter().zip(&topics) {
        batch.note_topic(*id, topic);
        runs.push(worker.context.reporter.tasks.admit(topic));
    }
    // No task has the empty topic, so these are counted with the rest.
    for _ in topics.len()..ids.len() {
        runs.push(TopicId::of(b""));
    }
    batch.tally = CallTally::new(runs);
    Ok(batch)
}

/// The topics of the first messages. The list of attempts needs one if the job fails, and the figures by task need all.
async fn topics_of(worker: &SubscriptionWorker, ids: &[MessageId]) -> Vec<Vec<u8>> {
    let wanted = if worker.context.reporter.tasks.is_enabled() { MAX_TOPIC_READS } else { 1 };
    let _one_at_a_time = worker.context.adopting.lock().await;
    let mut topics = Vec::new();
    for id in ids.iter().take(wanted) {
        let Ok(Found::Stored(slice)) = look_up(&*worker.context.store, worker.partition(), *id).await else { break };
        topics.extend(slice.messages().flatten().next().map(|message| message.topic.to_vec()));
    }
    topics
}
