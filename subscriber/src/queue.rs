//! A queue, to put to and to read from.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key;
use hqueue_protocol::names::QueueName;
use hqueue_protocol::rpc::{Method, Publish, PublishNamed};
use parking_lot::Mutex;

use crate::admin::{DelayedExplanation, DelayedPut, Explanation, JobStatus};
use crate::error::{Error, ErrorCode};
use crate::hqueue::HQueue;
use crate::put::{NewMessage, Placed, PlacedBatch, PublishOptions, Published, PutArgs, Target, read_published, read_put_result};
use crate::scan::{CombinedPartitionScanner, PartitionScanner, QueueScanner, Scan};

const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const PARTITIONS_MAX_AGE: Duration = Duration::from_secs(1);
/// How long `lag` waits for a partition. A broker restarts or hands its partitions over in less.
const LAG_TIMEOUT: Duration = Duration::from_secs(10);
/// Each attempt asks every broker of the cluster, so there are only a few per second.
const LAG_INTERVAL: Duration = Duration::from_millis(250);

/// A handle to a queue. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Queue {
    pub(crate) hqueue: HQueue,
    name: Arc<str>,
    /// The count, and when it was read.
    partitions: Arc<Mutex<Option<(u16, Instant)>>>,
    refreshing: Arc<tokio::sync::Mutex<()>>,
}

impl HQueue {
    /// Returns a handle to a queue, without checking that the queue exists.
    pub fn queue(&self, name: &str) -> Result<Queue, Error> {
        let name = QueueName::parse(name).map_err(|error| Error::Invalid(error.to_string()))?;
        Ok(Queue::new(self.clone(), name))
    }
}

impl Queue {
    pub(crate) fn new(hqueue: HQueue, name: QueueName) -> Self {
        hqueue.note_queue(name.as_str());
        Self { hqueue, name: name.as_str().into(), partitions: Arc::default(), refreshing: Arc::default() }
    }

    /// The queue's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The number of partitions. It is cached for a second, and for as long as no broker can be reached.
    pub async fn partitions(&self) -> Result<u16, Error> {
        match self.fresh_partitions() {
            Some(count) => Ok(count),
            None => Box::pin(self.refresh_partitions()).await,
        }
    }

    fn fresh_partitions(&self) -> Option<u16> {
        self.known_partitions().filter(|(_, read)| read.elapsed() < PARTITIONS_MAX_AGE).map(|(count, _)| count)
    }

    fn refresh_partitions(&self) -> BoxFuture<'_, Result<u16, Error>> {
        Box::pin(async move {
            let Some((cached, _)) = self.known_partitions() else { return self.read_partitions().await };
            let _one_at_a_time = self.refreshing.lock().await;
            if let Some(count) = self.fresh_partitions() {
                return Ok(count);
            }
            // Unlike a description, the locations cost the broker no call to HBase.
            let count = match tokio::time::timeout(REFRESH_TIMEOUT, self.hqueue.admin().locations(self.name())).await {
                Ok(Ok(owners)) => u16::try_from(owners.len()).unwrap_or(cached),
                Ok(Err(error)) if !error.is_retryable() => return Err(error),
                _ => cached,
            };
            self.set_partitions(count);
            Ok(count)
        })
    }

    async fn read_partitions(&self) -> Result<u16, Error> {
        let count = self.hqueue.admin().describe_queue(self.name()).await?.partitions;
        let invalid = |_| Error::Protocol(format!("the broker says that the queue has {count} partitions"));
        u16::try_from(count).map_err(invalid).inspect(|count| self.set_partitions(*count))
    }

    pub(crate) fn known_partitions(&self) -> Option<(u16, Instant)> {
        *self.partitions.lock()
    }

    pub(crate) fn set_partitions(&self, count: u16) {
        *self.partitions.lock() = Some((count, Instant::now()));
    }

    /// The partition of a key: [`partition_of_key`](crate::partition_of_key).
    pub async fn partition_of_key(&self, key: &[u8]) -> Result<i16, Error> {
        Ok(key::partition_of_key(key, self.partitions().await?))
    }

    /// Puts a message into a random partition. It is durable when this returns.
    pub async fn put(&self, topic: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<Placed, Error> {
        self.put_one(Target::Any, &NewMessage::new(topic, value)).await
    }

    /// Puts a message into a partition.
    pub async fn put_to(&self, partition: i16, topic: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<Placed, Error> {
        self.put_one(Target::Partition(partition), &NewMessage::new(topic, value)).await
    }

    /// Puts a message into the partition that `key` selects, so messages with the same key stay in order.
    pub async fn put_keyed(
        &self,
        key: impl Into<Bytes>,
        topic: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Placed, Error> {
        self.put_one(Target::Key(key.into()), &NewMessage::new(topic, value)).await
    }

    /// Like [`put_all`](Self::put_all), into one random partition.
    pub async fn put_batch(&self, messages: &[NewMessage]) -> Result<PlacedBatch, Error> {
        self.put_all(Target::Any, messages).await
    }

    /// Like [`put_all`](Self::put_all), into the given partition.
    pub async fn put_batch_to(&self, partition: i16, messages: &[NewMessage]) -> Result<PlacedBatch, Error> {
        self.put_all(Target::Partition(partition), messages).await
    }

    /// Puts up to 16 MiB of messages, in order, into the partition that `target` selects.
    ///
    /// With the log store, the batch is atomic. With HBase, a put that fails may have stored some of the messages.
    pub async fn put_all(&self, target: Target, messages: &[NewMessage]) -> Result<PlacedBatch, Error> {
        let partition = match target {
            Target::Any => crate::put::ANY_PARTITION,
            Target::Partition(partition) => self.check_target(partition)?,
            Target::Key(ref key) => self.partition_of_key(key).await?,
        };
        let key = if let Target::Key(key) = &target { Some(key) } else { None };
        let args = self.encode(messages, key, 0)?.as_put(partition);
        read_put_result(&self.hqueue.client().call_encoded(PutArgs::METHOD, args).await?, messages.len())
    }

    /// Like [`put_all`](Self::put_all), with an idempotency key, a delay, a name or a schedule. With [`Target::Any`], the
    /// idempotency key or the name selects the partition. With an idempotency key, the request is safe to repeat after any error,
    /// and this repeats it if the connection goes silent. Any other request is sent once.
    pub async fn publish(&self, target: Target, messages: &[NewMessage], options: &PublishOptions) -> Result<Published, Error> {
        let mut options = options.0.clone();
        let (partition, header) = match target {
            Target::Any => (None, None),
            Target::Partition(partition) => (Some(self.check_target(partition)?), None),
            // On the wire an empty key means none.
            Target::Key(key) if key.is_empty() && options.naming.is_some() => (None, None),
            Target::Key(key) if key.is_empty() => (Some(self.partition_of_key(&key).await?), Some(key)),
            Target::Key(key) => {
                options.key = Some(key.into());
                (None, None)
            }
        };
        options.check(partition).map_err(Error::Invalid)?;
        let args = self.encode(messages, header.as_ref(), PutArgs::extra_for(&options))?.as_publish(partition, &options);
        let client = self.hqueue.client();
        let client = if options.idempotency_key.is_some() { &client.repeating() } else { client };
        let method = if options.naming.is_some() { PublishNamed::NAME } else { Publish::NAME };
        read_published(&client.call_encoded(method, args).await?, messages.len())
    }

    /// Cancels a delayed put by its handle, and returns whether it was still pending.
    pub async fn cancel(&self, handle: &str) -> Result<bool, Error> {
        let admin = self.hqueue.admin();
        match admin.cancel_delayed(self.name(), handle).await {
            // A missing queue has the same code, and stays an error.
            Err(error) if error.code() == Some(ErrorCode::NotFound) => admin.locations(self.name()).await.map(|_| false),
            cancelled => cancelled.map(|()| true),
        }
    }

    /// Cancels the put or the schedule that has this name and key, and returns whether one was pending.
    pub async fn cancel_named(&self, name: &str, key: Option<&[u8]>) -> Result<bool, Error> {
        self.hqueue.admin().cancel_named(self.name(), name, key).await
    }

    /// The pending put or schedule that has this name and key.
    pub async fn find_named(&self, name: &str, key: Option<&[u8]>) -> Result<Option<DelayedPut>, Error> {
        self.hqueue.admin().find_named(self.name(), name, key).await
    }

    /// Reports what has become of a message, by its [job id](Published::job_id). The `produce` grant is enough.
    ///
    /// Without a subscriber, it reports on the one that is furthest from finishing the message, among those that want it. While the
    /// partition is offline, the error is retryable.
    pub async fn status(&self, job_id: &str, subscriber: Option<&str>) -> Result<JobStatus, Error> {
        self.hqueue.admin().call_job_status(self.name(), job_id, subscriber).await.map(JobStatus::from)
    }

    /// Reports what has happened to a message, for each subscriber.
    pub async fn explain(&self, partition: i16, id: MessageId) -> Result<Explanation, Error> {
        self.hqueue.admin().explain_message(self.name(), partition, id, None).await
    }

    /// Like [`explain`](Self::explain), for the [handle](Published::handle) of a delayed put.
    pub async fn explain_delayed(&self, handle: &str) -> Result<DelayedExplanation, Error> {
        self.hqueue.admin().explain_delayed(self.name(), handle, None).await
    }

    pub(crate) fn encode(&self, messages: &[NewMessage], key: Option<&Bytes>, extra: usize) -> Result<PutArgs, Error> {
        let mut args = PutArgs::new(Arc::clone(&self.name), extra, messages.iter().map(PutArgs::message_len).sum());
        messages.iter().try_for_each(|message| match key {
            Some(key) => args.push(&message.clone().with_key(key.clone())),
            None => args.push(message),
        })?;
        Ok(args)
    }

    async fn put_one(&self, target: Target, message: &NewMessage) -> Result<Placed, Error> {
        let placed = self.put_all(target, std::slice::from_ref(message)).await?;
        let id = placed.ids.first().copied().ok_or_else(|| Error::bad_reply(PutArgs::METHOD, "no id"))?;
        Ok(Placed { partition: placed.partition, id })
    }

    /// On the wire a negative one means any.
    pub(crate) fn check_target(&self, partition: i16) -> Result<i16, Error> {
        if partition >= 0 {
            return Ok(partition);
        }
        Err(Error::Invalid(format!("queue {} has no partition {partition}: partitions are numbered from 0", self.name())))
    }

    /// Reads one partition.
    #[must_use]
    pub fn partition_scanner(&self, partition: i16, scan: Scan) -> PartitionScanner {
        PartitionScanner::new(self.hqueue.reader().clone(), self.name(), partition, scan)
    }

    /// Reads all partitions, one after the other.
    pub async fn queue_scanner(&self, scan: Scan) -> Result<QueueScanner, Error> {
        let partitions = i16::try_from(self.hqueue.admin().locations(self.name()).await?.len()).unwrap_or(i16::MAX);
        Ok(QueueScanner::new(self.combined_partition_scanner((0..partitions).map(|p| (p, scan.clone())).collect())))
    }

    /// Reads the given partitions in ascending order, each with its own [`Scan`].
    #[must_use]
    pub fn combined_partition_scanner(&self, scans: BTreeMap<i16, Scan>) -> CombinedPartitionScanner {
        CombinedPartitionScanner::new(self.hqueue.reader().clone(), self.name(), scans)
    }

    /// The number of messages that a subscriber has yet to consume. [`Admin::list_subscribers`](crate::Admin::list_subscribers) has
    /// the details, including whether the number is exact.
    ///
    /// If a partition is offline or still opening, this waits for up to 10 seconds, and then returns the number for the other partitions.
    /// If that is 0, which would look like a finished backlog, it fails with [`ErrorCode::Offline`] instead.
    pub async fn lag(&self, subscriber: &str) -> Result<u64, Error> {
        let name = self.name();
        let deadline = tokio::time::Instant::now() + LAG_TIMEOUT;
        loop {
            let status = self.hqueue.admin().existing_subscriber(name, subscriber).await?;
            let messages = u64::try_from(status.lag_messages.unwrap_or_default()).unwrap_or_default();
            let is_partial = status.lag_partial == Some(true);
            let is_late = tokio::time::Instant::now() >= deadline;
            if !is_partial || (is_late && messages > 0) {
                return Ok(messages);
            }
            if is_late {
                let message = format!(
                    "the lag of subscriber {subscriber:?} is unknown, because a partition of queue {name} is offline or unreadable"
                );
                return Err(Error::Refused { code: ErrorCode::Offline, message });
            }
            tokio::time::sleep(LAG_INTERVAL).await;
        }
    }
}
