//! Answers what has become of a job, by its id.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::TJobStatus;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::{JobId, rpc};
use hqueue_storage::delayed::Handle;
use tokio::time::sleep;

use super::explain_delayed::DelayedExplainer;
use super::messages::MessageAdmin;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::explain::{JobOutcome, Release};
use crate::peer::Access;
use crate::refusal::Refusal;
use crate::subscription::{Subscription, TASK_SUBSCRIBER};
use crate::time::Moment;

/// Subscribers start within moments of their partition, so a short wait spares most callers an error.
const START_WAIT: Duration = Duration::from_secs(2);
/// A caller who reads `dead` expects to find the letter, which usually takes one sync.
const LETTER_WAITS: [Duration; 5] = [Duration::from_millis(50); 5];

#[derive(Debug)]
pub struct JobStatuses {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    messages: Arc<MessageAdmin>,
    delayed: Arc<DelayedExplainer>,
}

impl JobStatuses {
    pub const fn new(
        broker: Arc<Context>,
        records: Arc<SubscriberRecords>,
        messages: Arc<MessageAdmin>,
        delayed: Arc<DelayedExplainer>,
    ) -> Self {
        Self { broker, records, messages, delayed }
    }

    pub async fn get(&self, context: RequestContext, args: rpc::GetJobStatusArgs) -> Result<TJobStatus, Refusal> {
        let job: JobId = args.job_id.parse().map_err(Refusal::invalid)?;
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let partition = job.partition();
        if let Some(owner) = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await? {
            return Ok(owner.call::<rpc::GetJobStatus>(&args).await?);
        }
        let subscriber = String::from_utf8_lossy(&args.subscriber);
        let subscriber = Some(&*subscriber).filter(|name| !name.is_empty());
        let (outcome, _) = self.look_up(&queue, &job, subscriber).await?;
        Ok(outcome.into_wire(job.to_string()))
    }

    /// Whether the queue has a trace of a job with this id. A hash or a date can have the form of one.
    pub async fn is_job_id(&self, context: RequestContext, queue_name: Vec<u8>, text: &str) -> Result<bool, Refusal> {
        let Ok(job) = text.parse::<JobId>() else { return Ok(false) };
        if job.partition() >= self.broker.registry.find(&queue_name).await?.partitions() {
            return Ok(false);
        }
        let status =
            self.get(context, rpc::GetJobStatusArgs { queue_name, job_id: text.to_owned(), subscriber: Vec::new() }).await?;
        Ok(!matches!(status.reason.as_deref(), Some("not_found" | "gone")))
    }

    /// The outcome of a job in one of this broker's partitions, and the id of its message once it has one.
    pub async fn look_up(
        &self,
        queue: &Queue,
        job: &JobId,
        subscriber: Option<&str>,
    ) -> Result<(JobOutcome, Option<MessageId>), Refusal> {
        let id = match job {
            JobId::Stored { id, .. } => *id,
            JobId::Delayed { handle, index, .. } => {
                let handle: Handle = handle.parse().map_err(Refusal::invalid)?;
                let release = self.delayed.locate(queue, handle, *index).await?;
                let Release::Stored(id) = release else {
                    let mut outcome = JobOutcome::of_release(&release);
                    outcome.due = matches!(release, Release::Pending { .. }).then_some(Moment(handle.due_ms()));
                    return Ok((outcome, None));
                };
                id
            }
        };
        let outcome = self.of_message(queue, job.partition(), id, subscriber).await?;
        match &outcome.unavailable {
            Some(why) => Err(Refusal::offline(format!("the state of job {job} is not available at the moment: {why}"))),
            None => Ok((outcome, Some(id))),
        }
    }

    async fn of_message(
        &self,
        queue: &Queue,
        partition: i16,
        id: MessageId,
        subscriber: Option<&str>,
    ) -> Result<JobOutcome, Refusal> {
        let has_worker = || subscriber.is_some_and(|name| queue.worker(name, partition).is_some());
        self.broker.registry.wait_until(START_WAIT, || has_worker() || queue.has_started_subscribers(partition)).await;
        let explainer = self.messages.explainer();
        // The first worker's subscriber appears partition by partition, and its record comes last.
        let is_new = |name: &str, found: Arc<Subscription>| name == TASK_SUBSCRIBER && !found.is_record_stored() && !has_worker();
        if let Some(name) = subscriber.filter(|name| queue.subscription(name).map_or(true, |found| is_new(name, found))) {
            let mut record = self.records.find(queue, name).await?;
            if name == TASK_SUBSCRIBER && record.as_ref().is_some_and(|record| !record.reads(partition)) {
                record = self.records.stored(queue, name).await?;
            }
            match record {
                // The first worker creates this subscriber, and gets the earlier jobs. Any other may have been deleted or mistyped.
                None if name == TASK_SUBSCRIBER => return explainer.outcome_without_subscriber(queue, partition, id).await,
                None => return Err(Refusal::no_subscriber(queue.name.as_str(), name)),
                Some(record) if record.reads(partition) => {
                    return Err(Refusal::offline(format!("subscriber {name} is starting")));
                }
                Some(_) => {}
            }
        }
        let mut waits = LETTER_WAITS.into_iter();
        loop {
            let outcome = explainer.outcome(queue, partition, id, subscriber).await?;
            match waits.next() {
                Some(wait) if outcome.awaits_letter => sleep(wait).await,
                _ => return Ok(outcome),
            }
        }
    }
}
