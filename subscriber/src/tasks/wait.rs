//! Waits for the end of a job.

use hqueue_protocol::rpc::{AwaitJob, AwaitJobArgs};
use parking_lot::Mutex;

use super::Tasks;
use super::retry::{Attempt, Retry};
use crate::{Admin, Error, JobStatus};

/// The broker's limit for one call.
const WAIT_MS: i32 = 20_000;
/// Enough for the waits that begin while others end. Further connections are closed.
const MAX_IDLE: usize = 16;

/// The idle connections for waits. Another call on its connection would end a wait early, so each has its own.
#[derive(Debug, Default)]
pub(super) struct Waiters(Mutex<Vec<Admin>>);

impl Tasks {
    /// Returns the job's [status](Self::status) once it is no longer scheduled, queued, running or retrying.
    ///
    /// To limit the wait, use [`tokio::time::timeout`]. A recording runs no job, so there it fails unless the job has ended.
    pub async fn wait(&self, job_id: &str) -> Result<JobStatus, Error> {
        if let Some(recording) = &self.recording {
            let endless = || Error::Invalid(format!("job {job_id} is being recorded, and never runs"));
            return Some(recording.status(job_id)).filter(|status| status.state.has_ended()).ok_or_else(endless);
        }
        let (queue_name, subscriber) = self.names();
        let args = AwaitJobArgs { queue_name, job_id: job_id.to_owned(), subscriber, wait_ms: WAIT_MS };
        loop {
            let status = Box::pin(self.wait_once(&args)).await?;
            if status.state.has_ended() {
                return Ok(status);
            }
        }
    }

    /// The time for retries counts from the first failure, because the call before it may have waited for long.
    async fn wait_once(&self, args: &AwaitJobArgs) -> Result<JobStatus, Error> {
        match self.poll(args).await {
            Err(error) if error.is_retryable() => {
                let args = &AwaitJobArgs { wait_ms: 0, ..args.clone() };
                Retry::new(self.connection.retry_for).run(|attempt: Attempt| attempt.prepare(self.poll(args))).await
            }
            result => result,
        }
    }

    async fn poll(&self, args: &AwaitJobArgs) -> Result<JobStatus, Error> {
        let client = self.connection.client().await?;
        let Waiters(idle) = &*self.connection.waiters;
        let admin = idle.lock().pop().unwrap_or_else(|| Admin::new(client.new_client()));
        let status = admin.call::<AwaitJob>(args).await.map_err(Error::without_effect)?;
        let mut idle = idle.lock();
        if idle.len() < MAX_IDLE {
            idle.push(admin);
        }
        Ok(status.into())
    }
}
