//! Gathers the puts of many tasks into batches.
//!
//! A message is sent at once while fewer than four calls are under way; what comes meanwhile goes together, for all partitions
//! of an owner. So a lone put
//! is as fast as one without a producer, and many share the cost of a request and of a sync.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::limits::PRODUCER_EXPIRY_MS;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time;
use tokio_util::task::AbortOnDropHandle;

use super::args::ANY_PARTITION;
use super::buffer::Buffer;
use super::outcome::PendingPut;
use super::sender::Sender;
use super::{NewMessage, Placed, Target};
use crate::error::Error;
use crate::queue::Queue;

/// A producer's batch and buffer limits, and its retry time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerOptions {
    /// Maximum messages in a batch. Default 1000; 1 to 100,000.
    pub batch_messages: u32,
    /// Maximum bytes in a batch, unless a single message is larger. Default 1 MiB; 1 KiB to 16 MiB.
    pub batch_bytes: usize,
    /// Maximum unacknowledged messages; further puts wait. Default 20,000; `batch_messages` or more.
    pub pending_messages: u32,
    /// Maximum unacknowledged bytes, including topics, headers and encoding overhead. Default 32 MiB; `batch_bytes` to 2 GiB. A
    /// larger message takes the whole allowance.
    pub pending_bytes: u32,
    /// How long a batch is retried, counted from its first message. Default 60 s; at most [`Producer::MAX_RETRY_FOR`]. With zero, each
    /// batch is sent once, as a plain put to the configured broker.
    pub retry_for: Duration,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            batch_messages: 1000,
            batch_bytes: 1 << 20,
            pending_messages: 20_000,
            pending_bytes: 32 << 20,
            retry_for: Producer::DEFAULT_RETRY_FOR,
        }
    }
}

impl ProducerOptions {
    /// Compares every option with its limits.
    fn check(&self) -> Result<(), Error> {
        let bad = |name: &str, value: usize, limits: &str| {
            Err(Error::Invalid(format!("the producer's {name} is {value}; expected {limits}")))
        };
        match self {
            Self { batch_messages: n, .. } if !(1..=100_000).contains(n) => bad("batch_messages", *n as usize, "1 to 100000"),
            Self { batch_bytes: n, .. } if !(1 << 10..=16 << 20).contains(n) => bad("batch_bytes", *n, "1024 to 16777216"),
            Self { pending_messages: n, batch_messages, .. } if n < batch_messages || *n as usize > Semaphore::MAX_PERMITS => {
                bad("pending_messages", *n as usize, &format!("{batch_messages} or more"))
            }
            Self { pending_bytes: n, batch_bytes, .. } if (*n as usize) < *batch_bytes || *n > 1 << 31 => {
                bad("pending_bytes", *n as usize, &format!("{batch_bytes} to 2147483648"))
            }
            Self { retry_for, .. } if *retry_for > Producer::MAX_RETRY_FOR => Err(Error::Invalid(format!(
                "the producer's retry_for is {retry_for:?}; expected at most {:?}",
                Producer::MAX_RETRY_FOR
            ))),
            _ => Ok(()),
        }
    }
}

/// Batches the puts of many tasks. Any number of tasks can call [`put`](Self::put) concurrently.
///
/// The messages that one task puts into a partition are stored in that order. While a broker restarts or a partition moves, batches
/// are retried without being duplicated or reordered. When a batch finally fails, every message in it gets the error, and later
/// batches are still sent, unless [`stop_on_failure`](Self::stop_on_failure) was called.
///
/// Failed messages are logged, and so are those that are pending when the last clone or the runtime is dropped. Call
/// [`close`](Self::close) or [`close_checked`](Self::close_checked) before the process exits.
///
/// `std::process::exit` runs no destructors, so it loses the pending messages without a log line.
#[derive(Clone, Debug)]
pub struct Producer {
    queue: Queue,
    buffer: Arc<Buffer>,
    sender: Arc<SenderTask>,
}

/// Ends with the last clone of its producer, or when that is closed.
#[derive(Debug)]
struct SenderTask {
    _end: EndOnDrop,
    task: AbortOnDropHandle<()>,
}

/// Ends the buffer with the given reason, so that no message is left without an outcome and a log line.
#[derive(Debug)]
struct EndOnDrop(Arc<Buffer>, &'static str);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end(&Error::Unknown(self.1.to_owned()));
    }
}

impl Queue {
    /// Creates a producer that batches the puts of many tasks, and retries each batch for [`ProducerOptions::retry_for`].
    pub fn producer(&self, options: ProducerOptions) -> Result<Producer, Error> {
        Producer::new(self.clone(), &options)
    }
}

impl Producer {
    /// The default of [`ProducerOptions::retry_for`].
    pub const DEFAULT_RETRY_FOR: Duration = Duration::from_secs(60);
    /// Half the time for which a broker recognizes a repeated batch.
    pub const MAX_RETRY_FOR: Duration = Duration::from_millis(PRODUCER_EXPIRY_MS.unsigned_abs() / 2);

    /// Belongs to the runtime in which it was created.
    fn new(queue: Queue, options: &ProducerOptions) -> Result<Self, Error> {
        options.check()?;
        let runtime =
            Handle::try_current().map_err(|_| Error::Invalid("a producer must be created inside a tokio runtime".to_owned()))?;
        let buffer = Arc::new(Buffer::new(&queue, options));
        let sender = Sender::new(Arc::clone(&buffer), &queue, options.retry_for);
        let end = EndOnDrop(Arc::clone(&buffer), "the producer's task or runtime ended before they were acknowledged");
        let task = AbortOnDropHandle::new(runtime.spawn(async move {
            tokio::select! {
                biased;
                () = sender.run() => {}
                _ = end.0.drops.keep_logging() => {}
            }
        }));
        let _end = EndOnDrop(Arc::clone(&buffer), "the producer was not closed, and ended before they were acknowledged");
        Ok(Self { queue, buffer, sender: Arc::new(SenderTask { _end, task }) })
    }

    /// Once a batch has finally failed, fails every put that has not been stored, so that no partition gets a message after a missing
    /// one. It applies to all clones, and cannot be undone.
    #[must_use]
    pub fn stop_on_failure(self) -> Self {
        self.buffer.stop_on_failure();
        self
    }

    /// Puts a message and returns when it is durable.
    pub async fn put(&self, target: Target, message: NewMessage) -> Result<Placed, Error> {
        self.enqueue(target, message).await?.placed().await
    }

    /// Enqueues a message without waiting for it to be durable. Waits only while the producer's buffer is full.
    ///
    /// Cancel-safe: if the future is dropped before it completes, the message is not enqueued.
    ///
    /// For the message's id or error, await [`PendingPut::placed`].
    pub async fn enqueue(&self, target: Target, message: NewMessage) -> Result<PendingPut, Error> {
        let (partition, message) = match target {
            Target::Any => match message.key() {
                Some(key) => (self.queue.partition_of_key(key).await?, message),
                None => (ANY_PARTITION, message),
            },
            Target::Partition(partition) => (self.queue.check_target(partition)?, message),
            Target::Key(key) => (self.queue.partition_of_key(&key).await?, message.with_key(key)),
        };
        self.buffer.push(partition, &message).await
    }

    /// Like [`enqueue`](Self::enqueue), but fails with [`Error::NotSent`] if the message is not accepted within `timeout`.
    pub async fn enqueue_timeout(&self, target: Target, message: NewMessage, timeout: Duration) -> Result<PendingPut, Error> {
        let timed_out = |_| Error::NotSent(format!("the producer could not accept the message within {timeout:?} (timeout)"));
        time::timeout(timeout, self.enqueue(target, message)).await.map_err(timed_out)?
    }

    /// Why a batch is being retried, if one is.
    #[must_use]
    pub fn retrying(&self) -> Option<Error> {
        self.buffer.retrying()
    }

    /// Waits until every pending put has succeeded or failed. New puts wait for the flush.
    ///
    /// It fails if a message has failed that the calling task enqueued since its own last flush, or if any message has failed that no
    /// flush has reported. That includes a failure that [`put`](Self::put) or a [`PendingPut`] has already returned. Futures that are
    /// joined within one task count as one caller.
    ///
    /// Cancel-safe: the next flush still reports the failures.
    pub async fn flush(&self) -> Result<(), Error> {
        let flushed = self.buffer.flush().await;
        self.buffer.check().and(flushed)
    }

    /// Like [`flush`](Self::flush), but after `timeout` it fails with [`Error::Unknown`], and the puts continue.
    pub async fn flush_checked(&self, timeout: Duration) -> Result<(), Error> {
        time::timeout(timeout, self.flush()).await.map_err(|_| self.timed_out("flush", timeout))?
    }

    /// Stops accepting messages, waits for the outcome of all pending puts, and reports failures like [`flush`](Self::flush).
    pub async fn close(&self) -> Result<(), Error> {
        let closed = self.buffer.close().await.inspect(|()| self.end(&Error::Closed));
        self.buffer.check().and(closed)
    }

    /// Like [`close`](Self::close), but after `timeout` it gives up on the pending puts, logs their number, and fails with
    /// [`Error::Unknown`].
    pub async fn close_checked(&self, timeout: Duration) -> Result<(), Error> {
        let closed = time::timeout(timeout, self.close()).await.map_err(|_| self.timed_out("close", timeout));
        closed.inspect_err(|error| self.end(error))?
    }

    fn timed_out(&self, action: &str, timeout: Duration) -> Error {
        let cause = self.retrying().map(|error| format!(": {error}")).unwrap_or_default();
        Error::Unknown(format!("the producer could not {action} within {timeout:?} (timeout){cause}"))
    }

    fn end(&self, reason: &Error) {
        self.buffer.end(reason);
        self.sender.task.abort();
    }
}
