//! A consumer that sets the pace.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI16, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::TMessageID;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::names::SubscriberName;
use hqueue_protocol::position::Position;
use hqueue_protocol::rpc::{Commit, CommitArgs, CommitFetched, CommitFetchedArgs};
use tokio::time::Instant;

use super::Fetched;
use super::connections::Connections;
use super::request::{self, ANSWER, MAX_WAIT, Reply, Request};
use crate::admin::SubscriberSpec;
use crate::damage;
use crate::error::{Error, ErrorCode};
use crate::hqueue::HQueue;
use crate::queue::Queue;
use crate::subscriber::position_text;

/// So many partitions are asked at once.
pub(super) const AT_ONCE: usize = 16;

/// A consumer that fetches messages on demand. Cloning is cheap; clones share the position.
///
/// With a name, the broker stores the checkpoints, and any process with that name resumes from the last commit. Without a name, the
/// position is kept in memory until the last clone is dropped: `seek` sets it, and `commit` advances it.
///
/// Each fetch in flight has its own connection, so a long poll delays nothing else. Fetches are cancel-safe.
///
/// Every poll starts at the committed position, so it returns the same messages until you commit them. Consumers with the same name
/// do not share the work. A second call of this function prints only new orders:
///
#[cfg_attr(doc, doc = concat!("```no_run\n", include_str!("../../tests/sdk/manual/pull.rs"), "```"))]
#[derive(Clone, Debug)]
pub struct PullConsumer {
    hqueue: HQueue,
    queue: Queue,
    name: Option<SubscriberName>,
    topics: Vec<Bytes>,
    filter: Filter,
    connections: Arc<Connections>,
    /// Without a name: where each partition goes on.
    own: Arc<Mutex<BTreeMap<i16, MessageId>>>,
    /// Without a name: partitions from this number on were added after the last seek of all partitions.
    added_from: Arc<AtomicI16>,
    /// The committed position that each partition's last fetch started from. A lower one at the time of a commit reveals a seek.
    fetched_from: Arc<Mutex<BTreeMap<i16, MessageId>>>,
    damaged: Arc<AtomicU64>,
    /// The size of recent replies, from which a poll estimates how many partitions to ask at once.
    pub(super) reply_bytes: Arc<AtomicUsize>,
}

impl Queue {
    /// Creates a consumer that fetches on demand. With a name, the broker stores its position; with `None`, it is kept in memory.
    pub fn pull_consumer<'a>(&self, name: impl Into<Option<&'a str>>) -> Result<PullConsumer, Error> {
        PullConsumer::new(self.hqueue.clone(), self.clone(), name.into())
    }
}

impl PullConsumer {
    pub(crate) fn new(hqueue: HQueue, queue: Queue, name: Option<&str>) -> Result<Self, Error> {
        let name = name.map(SubscriberName::parse).transpose().map_err(|error| Error::Invalid(error.to_string()))?;
        let connections = Arc::new(Connections::new(&hqueue));
        Ok(Self {
            hqueue,
            queue,
            name,
            topics: Vec::new(),
            filter: Filter::default(),
            connections,
            own: Arc::default(),
            added_from: Arc::new(i16::MAX.into()),
            fetched_from: Arc::default(),
            damaged: Arc::default(),
            reply_bytes: Arc::default(),
        })
    }

    /// Adds a topic to the filter. Without any, the subscriber's filter applies, if it has one.
    #[must_use]
    pub fn topic(mut self, topic: impl Into<Bytes>) -> Self {
        self.topics.push(topic.into());
        self
    }

    /// Adds topic prefixes and headers to the topics. A new subscriber is created with them, and an existing one must have the same
    /// topics and filter. Without any, the subscriber's apply.
    #[must_use]
    pub fn filter(mut self, filter: Filter) -> Self {
        self.filter = filter;
        self
    }

    /// The subscriber's name, if the broker keeps the position.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.name.as_ref().map(SubscriberName::as_str)
    }

    /// How many messages this consumer and its clones have skipped because they are damaged on a broker's disk. Each skip is also
    /// logged as a warning.
    #[must_use]
    pub fn damaged(&self) -> u64 {
        self.damaged.load(Ordering::Relaxed)
    }

    /// The queue's current partitions.
    pub async fn partitions(&self) -> Result<Vec<i16>, Error> {
        let count = i16::try_from(self.hqueue.admin().locations(self.queue.name()).await?.len()).unwrap_or(i16::MAX);
        Ok((0..count).collect())
    }

    /// Creates the subscriber if its name is new, starting at `from` with this consumer's topics, and returns whether it was new.
    /// Without a name, calls [`seek`](Self::seek) unless there already is a position.
    pub async fn begin(&self, from: Position) -> Result<bool, Error> {
        let Some(name) = self.name() else {
            let known = !self.own().is_empty();
            if !known {
                self.seek(from, &[]).await?;
            }
            return Ok(!known);
        };
        let spec =
            SubscriberSpec { name: name.to_owned(), topics: self.topics.clone(), start: Some(from), ..SubscriberSpec::default() };
        match self.hqueue.admin().add_own_subscriber(self.queue.name(), &spec, self.filter.to_wire()).await {
            Err(error) if error.code() == Some(ErrorCode::Exists) => Ok(false),
            other => other.map(|()| true),
        }
    }

    /// Fetches up to `max` messages (1 to 100,000) and 8 MiB from a partition. If there are none, waits up to `wait` for the first
    /// one. Starts at `position`, or at the committed position if that is `None`.
    ///
    /// An empty result can still advance `next`, past messages that the topic filter excludes. The broker searches for at least a
    /// few seconds before it returns one.
    pub async fn fetch(
        &self,
        partition: i16,
        position: impl Into<Option<Position>> + Send,
        max: u32,
        wait: Duration,
    ) -> Result<Fetched, Error> {
        let position = position.into().map(position_text);
        let deadline = Instant::now().checked_add(wait);
        let mut request = self.request(partition, position, max)?;
        loop {
            let left = deadline.map_or(MAX_WAIT, |deadline| deadline.saturating_duration_since(Instant::now()));
            request.wait = left.min(MAX_WAIT);
            let reply = self.ask(&request).await?;
            let fetched = self.accept(&mut request, reply);
            if !fetched.messages.is_empty() || deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Ok(fetched);
            }
        }
    }

    /// Marks all messages before `next` (from a [`Fetched`]) as consumed. Never moves the position back. With a name, the commit is
    /// durable when this returns.
    ///
    /// If the partition's last fetch started at the committed position and a seek has moved that back since, the commit is ignored.
    pub async fn commit(&self, partition: i16, next: MessageId) -> Result<(), Error> {
        let fetched_from = self.fetched_from().get(&partition).copied();
        let Some(name) = self.name() else {
            let mut own = self.own();
            let position = own.entry(partition).or_insert(next);
            if Some(*position) >= fetched_from {
                *position = next.max(*position);
            }
            return Ok(());
        };
        let (queue_name, subscriber) = (self.queue.name().into(), name.into());
        let next_id = TMessageID::new(next.timestamp, next.sequence);
        let client = self.hqueue.client();
        let Some(from) = fetched_from else {
            return Ok(client.call::<Commit>(&CommitArgs { queue_name, subscriber, partition, next_id }).await?);
        };
        let committed_id = TMessageID::new(from.timestamp, from.sequence);
        client.call::<CommitFetched>(&CommitFetchedArgs { queue_name, subscriber, partition, next_id, committed_id }).await?;
        Ok(())
    }

    /// Moves the given partitions (all, if empty) forward or back. The next message is the first at or after `position`. `Latest`
    /// is resolved at the time of the call.
    pub async fn seek(&self, position: Position, partitions: &[i16]) -> Result<(), Error> {
        if let Some(name) = self.name() {
            return self.hqueue.admin().seek_subscriber_discarding(self.queue.name(), name, position, partitions).await.map(drop);
        }
        let is_all = partitions.is_empty();
        let partitions = if is_all { self.partitions().await? } else { partitions.to_vec() };
        let places = partitions.into_iter().map(|partition| async move {
            let id = match position {
                Position::Earliest => MessageId::MIN,
                Position::Id(id) => id,
                // The broker says which id that is at this moment.
                other => {
                    let found = self.ask(&self.request(partition, Some(position_text(other)), 1)?).await?.fetched;
                    found.messages.first().map_or(found.next, |message| message.id)
                }
            };
            Ok::<_, Error>((partition, id))
        });
        let places: Vec<_> = stream::iter(places).buffer_unordered(AT_ONCE).try_collect().await?;
        if is_all {
            self.added_from.store(i16::try_from(places.len()).unwrap_or(i16::MAX), Ordering::Relaxed);
        }
        self.own().extend(places);
        Ok(())
    }

    /// What to ask for; without a position: behind what was committed.
    pub(super) fn request(&self, partition: i16, position: Option<String>, max: u32) -> Result<Request, Error> {
        if !(1..=request::MAX_MESSAGES).contains(&max) {
            return Err(Error::Invalid(format!("cannot fetch {max} messages: expected 1 to {}", request::MAX_MESSAGES)));
        }
        let start = || (partition >= self.added_from.load(Ordering::Relaxed)).then(|| position_text(Position::Earliest));
        let committed = self.own().get(&partition).copied().filter(|_| position.is_none());
        let position = position.or_else(|| committed.map(|id| id.to_string())).or_else(start);
        if position.is_none() && self.name.is_none() {
            return Err(Error::Invalid(format!(
                "no position in partition {partition}: a consumer without a name must seek first"
            )));
        }
        Ok(Request {
            queue: self.queue.name().to_owned(),
            partition,
            position,
            subscriber: self.name().map(str::to_owned),
            topics: self.topics.clone(),
            filter: self.filter.clone(),
            messages: max,
            wait: Duration::ZERO,
            committed,
        })
    }

    /// One call.
    pub(super) fn ask<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Reply, Error>> {
        Box::pin(async move {
            let taken = self.connections.take();
            let client = taken.client.with_call_timeout(request.wait + ANSWER);
            let body = client.call_encoded(request.method(), request.encode()).await?;
            taken.give_back();
            request::read(&body, request.partition)
        })
    }

    /// Takes a reply that the caller is going to see, and makes the request continue after it.
    pub(super) fn accept(&self, request: &mut Request, Reply { fetched, committed, damaged, .. }: Reply) -> Fetched {
        (request.position, request.committed) = (Some(fetched.next.to_string()), committed.or(request.committed));
        match request.committed {
            Some(id) => self.fetched_from().insert(request.partition, id),
            None => self.fetched_from().remove(&request.partition),
        };
        damage::log(&request.queue, request.partition, damaged);
        self.damaged.fetch_add(damaged, Ordering::Relaxed);
        fetched
    }

    pub(super) const fn connections(&self) -> &Arc<Connections> {
        &self.connections
    }

    fn fetched_from(&self) -> std::sync::MutexGuard<'_, BTreeMap<i16, MessageId>> {
        self.fetched_from.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn own(&self) -> std::sync::MutexGuard<'_, BTreeMap<i16, MessageId>> {
        self.own.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
