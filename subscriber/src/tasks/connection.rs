//! The calls of the task layer to its queue. It connects, and creates the queue, on first use.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use hqueue_protocol::client::RpcClient;
use tokio::sync::OnceCell;

use super::put::{JobPut, Way};
use super::retry::{Attempt, Retry};
use super::send::{Shared, numbered, tagged};
use super::{SUBSCRIBER, environment};
use crate::{Admin, CreateOptions, DelayedPut, Error, ErrorCode, HQueue, JobStatus, Published, Queue, QueueSpec};

const DEFAULT_PARTITIONS: i32 = 4;
/// Jobs survive an outage of the workers over a long weekend.
const DEFAULT_TTL_SECONDS: i64 = 7 * 86_400;
/// Longer than a restart or a failover takes.
const DEFAULT_RETRY: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(super) struct Connection {
    pub(super) spec: QueueSpec,
    pub(super) retry_for: Duration,
    client: Arc<OnceCell<HQueue>>,
    queue: Arc<OnceCell<Queue>>,
    pub(super) shared: Arc<Shared>,
}

impl Connection {
    pub(super) fn new(name: String, client: Option<HQueue>) -> Self {
        let spec = QueueSpec { name, partitions: DEFAULT_PARTITIONS, ttl_seconds: DEFAULT_TTL_SECONDS, ..QueueSpec::default() };
        Self {
            spec,
            retry_for: DEFAULT_RETRY,
            client: Arc::new(OnceCell::new_with(client)),
            queue: Arc::default(),
            shared: Arc::default(),
        }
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

    pub(super) async fn ensure_queue(&self) -> Result<(), Error> {
        let options = CreateOptions { for_jobs: true, ..CreateOptions::default() };
        match Box::pin(self.client().await?.admin().ensure_queue_with(&self.spec, &options)).await {
            Err(Error::Refused { code: code @ ErrorCode::Forbidden, message }) => {
                Err(Error::Refused { code, message: format!("cannot find or create queue {}: {message}", self.spec.name) })
            }
            ensured => ensured.map(drop),
        }
    }

    pub(super) async fn enqueue(&self, put: &JobPut) -> Result<Published, Error> {
        match put.way() {
            Way::Numbered => numbered::store_one(self, put).await,
            Way::Tagged => tagged::store_one(self, put).await,
            Way::Named => self.store_named(put).await,
        }
    }

    async fn store_named(&self, put: &JobPut) -> Result<Published, Error> {
        let mut retry = Retry::new(self.retry_for);
        loop {
            match self.try_named(put, retry.begin(put.repeatable_for())).await {
                Ok(published) => return Ok(published),
                Err(error) => retry.after(error).await?,
            }
        }
    }

    async fn try_named(&self, put: &JobPut, attempt: Attempt) -> Result<Published, Error> {
        let client = self.connect(attempt).await?;
        let send = || attempt.call(put.send_with(&client, &self.spec.name, None));
        match send().await {
            Err(error) if error.code() == Some(ErrorCode::NotFound) => {
                attempt.prepare(self.ensure_queue()).await?;
                send().await
            }
            sent => sent,
        }
    }

    async fn connect(&self, attempt: Attempt) -> Result<RpcClient, Error> {
        attempt.connect(attempt.prepare(self.queue()).await?).await
    }

    pub(super) async fn status(&self, job_id: &str) -> Result<JobStatus, Error> {
        let ask = |attempt: Attempt| async move {
            let admin = Admin::new(self.connect(attempt).await?);
            attempt.prepare(admin.call_job_status(&self.spec.name, job_id, Some(SUBSCRIBER))).await
        };
        Retry::new(self.retry_for).run(ask).await.map(JobStatus::from)
    }

    /// Looks the job up first, because a repeated cancel finds nothing if the try whose reply was lost has succeeded.
    pub(super) async fn cancel(&self, name: &str, key: &str) -> Result<bool, Error> {
        let key = Some(key.as_bytes());
        let mut retry = Retry::new(self.retry_for);
        let find = |attempt: Attempt| async move {
            let admin = Admin::new(self.connect(attempt).await?);
            match attempt.prepare(admin.find_named(&self.spec.name, name, key)).await {
                Err(error) if error.code() == Some(ErrorCode::NotFound) => Ok(None),
                found => found,
            }
        };
        let cancel = |attempt: Attempt| async move {
            let admin = Admin::new(self.connect(attempt).await?);
            attempt.call(admin.cancel_named(&self.spec.name, name, key)).await
        };
        let Some(pending) = retry.run(find).await? else { return Ok(false) };
        let cancelled = retry.run(cancel).await?;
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
