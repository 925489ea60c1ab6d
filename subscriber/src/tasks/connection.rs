//! The calls of the task layer to its queue. It connects, and declares the queue, on first use.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use hqueue_protocol::rpc::Method;
use tokio::sync::OnceCell;

use super::put::JobPut;
use super::retry::{Attempt, Retry};
use super::send::Feeders;
use super::wait::Waiters;
use super::{SUBSCRIBER, environment};
use crate::put::Waiter;
use crate::{Admin, DelayedPut, Error, ErrorCode, HQueue, JobStatus, Published, Queue, QueueSpec};

const DEFAULT_PARTITIONS: i32 = 4;
/// Longer than a restart or a failover takes.
const DEFAULT_RETRY: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(super) struct Connection {
    pub(super) spec: QueueSpec,
    pub(super) retry_for: Duration,
    client: Arc<OnceCell<HQueue>>,
    queue: Arc<OnceCell<Queue>>,
    feeders: Arc<Feeders>,
    pub(super) waiters: Arc<Waiters>,
}

impl Connection {
    pub(super) fn new(name: String, client: Option<HQueue>) -> Self {
        let spec = QueueSpec { name, partitions: DEFAULT_PARTITIONS, for_jobs: true, ..QueueSpec::default() };
        Self {
            spec,
            retry_for: DEFAULT_RETRY,
            client: Arc::new(OnceCell::new_with(client)),
            queue: Arc::default(),
            feeders: Arc::default(),
            waiters: Arc::default(),
        }
    }

    /// A feeder declares the queue, so connections with different settings for it cannot share one.
    pub(super) fn without_feeders(&self) -> Self {
        Self { feeders: Arc::default(), ..self.clone() }
    }

    pub(super) async fn client(&self) -> Result<&HQueue, Error> {
        self.client.get_or_try_init(|| Box::pin(environment::connect())).await
    }

    pub(super) async fn queue(&self) -> Result<&Queue, Error> {
        let open = || async {
            let hqueue = self.client().await?;
            // A put that waits for one partition must not hold up the replies for the others.
            hqueue.client().reorder_replies();
            hqueue.queue(&self.spec.name)
        };
        self.queue.get_or_try_init(|| Box::pin(open())).await
    }

    pub(super) async fn declare_queue(&self) -> Result<(), Error> {
        match Box::pin(self.client().await?.admin().declare_queue(&self.spec)).await {
            Err(Error::Refused { code: code @ ErrorCode::Forbidden, message }) => {
                Err(Error::Refused { code, message: format!("cannot find or create queue {}: {message}", self.spec.name) })
            }
            declared => declared,
        }
    }

    /// Returns an outcome for each job.
    pub(super) async fn enqueue(&self, puts: &[JobPut]) -> Vec<Result<Published, Error>> {
        let waiter = Waiter::new(puts.len(), self.retry_for);
        self.feeders.submit(self, puts.iter().enumerate().map(|(index, put)| put.to_job(waiter.ticket(index))).collect());
        waiter.outcomes().await
    }

    /// Connects before the call, so that running out of time here leaves no doubt about its effect.
    pub(super) async fn admin(&self, attempt: Attempt) -> Result<Admin, Error> {
        let client = attempt.prepare(self.queue()).await?.hqueue.lookups().with_patience(attempt.patience);
        attempt.prepare(async { Ok(client.local_address().await?) }).await?;
        Ok(Admin::new(client))
    }

    pub(super) async fn status(&self, job_id: &str) -> Result<JobStatus, Error> {
        let ask = |attempt: Attempt| async move {
            attempt.prepare(self.admin(attempt).await?.call_job_status(&self.spec.name, job_id, Some(SUBSCRIBER))).await
        };
        Retry::new(self.retry_for).run(ask).await.map(JobStatus::from)
    }

    /// Repeats a call that changes nothing.
    pub(super) async fn read<M: Method>(&self, args: &M::Args) -> Result<M::Success, Error> {
        let ask = |attempt: Attempt| async move { attempt.prepare(self.admin(attempt).await?.call::<M>(args)).await };
        Retry::new(self.retry_for).run(ask).await
    }

    /// Repeats a call that sets a state.
    pub(super) async fn set<M: Method>(&self, args: &M::Args) -> Result<M::Success, Error> {
        let set = |attempt: Attempt| async move { attempt.call(self.admin(attempt).await?.call::<M>(args)).await };
        Retry::new(self.retry_for).run(set).await
    }

    pub(super) async fn cancel_job(&self, job_id: &str) -> Result<bool, Error> {
        let cancel = |attempt: Attempt| async move {
            attempt.call(self.admin(attempt).await?.cancel_job(&self.spec.name, job_id, SUBSCRIBER)).await
        };
        Retry::new(self.retry_for).run(cancel).await
    }

    /// Looks the job up first, because a repeated cancel finds nothing if the try whose reply was lost has succeeded.
    pub(super) async fn cancel(&self, name: &str, key: &str) -> Result<bool, Error> {
        let key = Some(key.as_bytes());
        let mut retry = Retry::new(self.retry_for);
        let find = |attempt: Attempt| async move {
            match attempt.prepare(self.admin(attempt).await?.find_named(&self.spec.name, name, key)).await {
                Err(error) if error.code() == Some(ErrorCode::NotFound) => Ok(None),
                found => found,
            }
        };
        let cancel = |attempt: Attempt| async move {
            match attempt.call(self.admin(attempt).await?.cancel_named(&self.spec.name, name, key)).await {
                Err(error) if error.code() == Some(ErrorCode::NotFound) => Ok(false),
                cancelled => cancelled,
            }
        };
        let pending = retry.run(find).await?;
        // The call is made even if nothing is pending, because the broker may refuse the name.
        let cancelled = retry.run(cancel).await?;
        let Some(pending) = pending else { return Ok(cancelled) };
        match retry.uncertain {
            Some(error) if !cancelled && may_have_ended(&pending) => Err(error),
            Some(_) => Ok(true),
            None => Ok(cancelled),
        }
    }
}

/// Whether the put can have been released by now. A schedule stays pending.
fn may_have_ended(put: &DelayedPut) -> bool {
    let due = SystemTime::UNIX_EPOCH + Duration::from_millis(put.deliver_at_ms.unsigned_abs());
    put.cron.is_none() && put.every.is_none() && due <= SystemTime::now()
}
