//! Counts, retries and pauses jobs.

use hqueue_protocol::generated::TJobCounts;
use hqueue_protocol::rpc;

use super::retry::{Attempt, Retry};
use super::{SUBSCRIBER, Tasks};
use crate::Error;

/// How many jobs are in each [state](crate::JobState).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobCounts {
    /// `None` for a single task, because scheduled jobs are not counted by task.
    pub scheduled: Option<u64>,
    pub queued: u64,
    pub running: u64,
    pub retrying: u64,
    pub dead: u64,
    /// All tasks are paused, or the one that was asked for.
    pub is_paused: bool,
}

impl From<TJobCounts> for JobCounts {
    fn from(counts: TJobCounts) -> Self {
        let read = |count: Option<i64>| count.map(i64::unsigned_abs);
        let [queued, running, retrying, dead] =
            [counts.queued, counts.running, counts.retrying, counts.dead].map(|count| read(count).unwrap_or_default());
        Self { scheduled: read(counts.scheduled), queued, running, retrying, dead, is_paused: counts.is_paused == Some(true) }
    }
}

impl Tasks {
    /// Counts the jobs of one task, or of all. It needs the `monitor` grant, and fails if a partition stays offline.
    pub async fn counts(&self, task: Option<&str>) -> Result<JobCounts, Error> {
        check_task(task)?;
        if let Some(recording) = &self.recording {
            return Ok(recording.counts(task));
        }
        let (queue_name, subscriber) = self.names();
        let args = rpc::CountJobsArgs { queue_name, subscriber, task: task.unwrap_or_default().into() };
        Box::pin(self.connection.read::<rpc::CountJobs>(&args)).await.map(JobCounts::from)
    }

    /// Gives a dead job new attempts, or runs a scheduled or retrying one now. It needs the `operate` grant.
    ///
    /// Returns false if the job has succeeded, was skipped or is unknown. The call is not repeated once it may have taken effect.
    pub async fn retry_job(&self, job_id: &str) -> Result<bool, Error> {
        if let Some(recording) = &self.recording {
            return Ok(!recording.status(job_id).state.has_ended());
        }
        let (queue_name, subscriber) = self.names();
        let args = &rpc::RetryJobArgs { queue_name, job_id: job_id.to_owned(), subscriber };
        let call = |attempt: Attempt| async move {
            attempt.call(self.connection.admin(attempt).await?.call::<rpc::RetryJob>(args)).await
        };
        let change = Box::pin(Retry::until_uncertain(self.connection.retry_for).run(call)).await?;
        Ok(change.applied == Some(true))
    }

    /// Stops starting the jobs of one task, or of all. Running jobs finish. It needs the `operate` grant.
    pub async fn pause(&self, task: Option<&str>) -> Result<(), Error> {
        self.set_paused(task, true).await
    }

    /// Ends that pause. Tasks that were paused singly stay paused when the pause of all ends.
    pub async fn unpause(&self, task: Option<&str>) -> Result<(), Error> {
        self.set_paused(task, false).await
    }

    async fn set_paused(&self, task: Option<&str>, is_paused: bool) -> Result<(), Error> {
        check_task(task)?;
        if let Some(recording) = &self.recording {
            recording.set_paused(task, is_paused);
            return Ok(());
        }
        let connection = &self.connection;
        let (queue_name, subscriber) = self.names();
        let call = async {
            match (task.map(|task| vec![task.into()]), is_paused) {
                (Some(topics), true) => {
                    connection.set::<rpc::PauseTopics>(&rpc::PauseTopicsArgs { queue_name, subscriber, topics }).await
                }
                (Some(topics), false) => {
                    connection.set::<rpc::UnpauseTopics>(&rpc::UnpauseTopicsArgs { queue_name, subscriber, topics }).await
                }
                (None, true) => {
                    connection.set::<rpc::PauseSubscriber>(&rpc::PauseSubscriberArgs { queue_name, subscriber }).await
                }
                (None, false) => {
                    connection.set::<rpc::UnpauseSubscriber>(&rpc::UnpauseSubscriberArgs { queue_name, subscriber }).await
                }
            }
        };
        Box::pin(call).await
    }

    /// The names of the queue and of its workers' subscriber.
    pub(super) fn names(&self) -> (Vec<u8>, Vec<u8>) {
        (self.queue_name().into(), SUBSCRIBER.into())
    }
}

/// An unset variable must not select every task.
fn check_task(task: Option<&str>) -> Result<(), Error> {
    if task == Some("") { Err(Error::Invalid("the task's name is empty; pass None for all tasks".to_owned())) } else { Ok(()) }
}
