//! The calls of the task layer to its queue. It connects, and creates the queue, on first use.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::OnceCell;

use super::environment;
use super::put::JobPut;
use super::retry::Retry;
use crate::{DelayedPut, Error, ErrorCode, HQueue, Published, Queue, QueueSpec};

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
}

impl Connection {
    pub(super) fn new(name: String, client: Option<HQueue>) -> Self {
        let spec = QueueSpec { name, partitions: DEFAULT_PARTITIONS, ttl_seconds: DEFAULT_TTL_SECONDS, ..QueueSpec::default() };
        Self { spec, retry_for: DEFAULT_RETRY, client: Arc::new(OnceCell::new_with(client)) }
    }

    pub(super) async fn client(&self) -> Result<&HQueue, Error> {
        self.client.get_or_try_init(|| Box::pin(environment::connect())).await
    }

    pub(super) async fn queue(&self) -> Result<Queue, Error> {
        self.client().await?.queue(&self.spec.name)
    }

    pub(super) async fn ensure_queue(&self) -> Result<(), Error> {
        match Box::pin(self.client().await?.admin().ensure_queue(&self.spec)).await {
            Err(Error::Refused { code: code @ ErrorCode::Forbidden, message }) => {
                Err(Error::Refused { code, message: format!("cannot find or create queue {}: {message}", self.spec.name) })
            }
            ensured => ensured.map(drop),
        }
    }

    pub(super) async fn enqueue(&self, put: &JobPut) -> Result<Published, Error> {
        Retry::new(self.retry_for).run(|| put.repeatable_for(), || self.try_enqueue(put)).await
    }

    async fn try_enqueue(&self, put: &JobPut) -> Result<Published, Error> {
        let queue = self.queue().await.map_err(not_sent)?;
        match put.send(&queue).await {
            Err(error) if error.code() == Some(ErrorCode::NotFound) => {
                self.ensure_queue().await.map_err(not_sent)?;
                put.send(&queue).await
            }
            sent => sent,
        }
    }

    /// Looks the job up first, because a repeated cancel finds nothing if the try whose reply was lost has succeeded.
    pub(super) async fn cancel(&self, name: &str, key: &str) -> Result<bool, Error> {
        let key = Some(key.as_bytes());
        let mut retry = Retry::new(self.retry_for);
        let find = || async {
            match self.queue().await?.find_named(name, key).await {
                Err(error) if error.code() == Some(ErrorCode::NotFound) => Ok(None),
                found => found,
            }
        };
        let Some(pending) = retry.run(|| Duration::MAX, find).await? else { return Ok(false) };
        let cancelled = retry.run(|| Duration::MAX, || async { self.queue().await?.cancel_named(name, key).await }).await?;
        match retry.uncertain {
            Some(error) if !cancelled && may_have_ended(&pending) => Err(error),
            Some(_) => Ok(true),
            None => Ok(cancelled),
        }
    }
}

/// An outage during the steps before the put cannot have stored the job.
fn not_sent(error: Error) -> Error {
    if error.is_retryable() && error.may_have_been_carried_out() { Error::NotSent(error.to_string()) } else { error }
}

/// Whether the put can have been released by now. A schedule stays pending.
fn may_have_ended(put: &DelayedPut) -> bool {
    let due = SystemTime::UNIX_EPOCH + Duration::from_millis(put.deliver_at_ms.unsigned_abs());
    put.cron.is_none() && put.every.is_none() && due <= SystemTime::now()
}
