//! Creates and deletes checkpoints. Only a partition's owner can turn a position such as `latest` into an id.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_coordination::{CoordinationError, MAX_PAYLOAD_BYTES, Node, Observed, delete_tree};
use hqueue_metadata::{Checkpoint, MetadataError, QueueRecord, Record, SubscriberRecord, paths};
use hqueue_protocol::generated::{TErrorCode, TSubscriberSpec};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::names::SubscriberName;
use hqueue_protocol::position::{Position, text_of_id};
use hqueue_protocol::rpc;

use super::subscriber_records::SubscriberRecords;
use crate::api::context::Context;
use crate::api::{CONCURRENT_REQUESTS, RequestContext};
use crate::catalog::Queue;
use crate::memory::limit;
use crate::memory::{Charge, Size};
use crate::peer::{Access, Route};
use crate::refusal::Refusal;
use crate::subscription::is_for_workers;
use crate::time::Moment;

const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Positions {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
}

impl Positions {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>) -> Self {
        Self { records, broker }
    }

    /// Where a subscriber starts if nobody has named a position.
    ///
    /// A queue's first subscriber gets the messages that were put before it, because its producer may have been deployed a moment
    /// earlier. That does not apply to one with a `match`, which usually belongs to a customer who has just signed up.
    pub async fn default_start(&self, queue: &Queue, name: &str, record: &SubscriberRecord) -> Result<Position, Refusal> {
        let gets_stored_messages = is_for_workers(name, &record.addresses)
            || (record.options.filter.headers.is_empty() && self.is_first(queue, name).await?);
        Ok(if gets_stored_messages { Position::Earliest } else { Position::Latest })
    }

    /// Whether the queue has never had another subscriber.
    async fn is_first(&self, queue: &Queue, name: &str) -> Result<bool, Refusal> {
        if queue.subscription_count() > usize::from(queue.subscription(name).is_ok()) {
            return Ok(false);
        }
        // This broker may not have seen the latest commands. A deletion changes the queue's record first, so that is read last.
        let (queue, metadata) = (queue.name.as_str(), &self.broker.metadata);
        let stored = metadata.coordinator().children(&paths::subscribers(queue)).await?;
        let has_others = stored.iter().flatten().any(|other| other != name && paths::is_subscriber(other));
        Ok(!has_others && metadata.queue(queue).await?.is_some_and(|stored| stored.record.no_former_subscribers))
    }

    /// Keeps the next subscriber from counting as the queue's first once this one is deleted. The caller holds its lock.
    pub async fn remember_before_deletion(&self, queue: &Queue, name: &str) -> Result<(), Refusal> {
        if queue.record().0.no_former_subscribers
            && (queue.subscription(name).is_ok() || self.records.stored(queue, name).await?.is_some())
        {
            let remember = |record: &mut QueueRecord| {
                record.no_former_subscribers &= record.uid != queue.uid;
                Ok::<_, Refusal>(())
            };
            self.broker.metadata.update(&paths::queue(queue.name.as_str()), remember).await?;
        }
        Ok(())
    }

    /// Writes a new subscriber's checkpoints and then its record. A failure leaves no checkpoints behind, unless the name had some
    /// before. The caller holds the subscriber's lock.
    pub async fn create_subscriber(
        &self,
        queue: &Queue,
        name: &str,
        record: &SubscriberRecord,
        position_of: impl Fn(i16) -> Position,
    ) -> Result<Charge, Refusal> {
        check_size(record)?;
        let (partitions, is_unused) =
            (queue.partitions_or_all(&record.partitions), self.records.find(queue, name).await?.is_none());
        let has_filter = !(record.topics.is_empty() && record.options.filter.is_empty());
        let memory = self.reserve(queue, name, &partitions, record.addresses.len(), has_filter)?;
        let mut created = self.initialize(queue, name, &partitions, position_of).await;
        if created.is_ok() {
            created = self.records.create(queue, name, record).await;
        }
        if is_unused
            && created.is_err()
            && self.records.stored(queue, name).await == Ok(None)
            && let Err(refusal) = self.delete(queue, name, partitions).await
        {
            tracing::warn!(queue = %queue.name, subscriber = name, "not added, but some of its checkpoints remain: {refusal}");
        }
        created.map(|()| memory)
    }

    /// Checks that a subscriber may start to read these partitions and call more endpoints, and reserves its memory.
    pub fn admit(&self, queue: &Queue, name: &str, partitions: &[i16], endpoints: usize) -> Result<Charge, Refusal> {
        let has_filter = queue.subscription(name).is_ok_and(|running| running.filter().is_selective());
        self.reserve(queue, name, partitions, endpoints, has_filter)
    }

    fn reserve(
        &self,
        queue: &Queue,
        name: &str,
        partitions: &[i16],
        endpoints: usize,
        has_filter: bool,
    ) -> Result<Charge, Refusal> {
        let size = if let Ok(running) = queue.subscription(name) {
            Size::workers(partitions.iter().filter(|p| queue.owns(**p) && running.worker(**p).is_none()).count(), has_filter)
        } else {
            limit::check_subscribers(queue.subscription_count() + 1)?;
            Size::SUBSCRIBER + Size::workers(self.broker.router.placement().share_of(partitions.len()), has_filter)
        };
        self.broker
            .registry
            .footprint
            .admit(&format!("subscriber {name} of queue {}", queue.name), size + Size::endpoints(endpoints))
    }

    /// Gives each partition a checkpoint unless it has one. The caller holds the subscriber's lock.
    pub async fn initialize(
        &self,
        queue: &Queue,
        name: &str,
        partitions: &[i16],
        position_of: impl Fn(i16) -> Position,
    ) -> Result<(), Refusal> {
        let _suspended = queue.inbox.suspend(name);
        let now = Moment::now();
        let (mut local, mut remote, mut offline) = (Vec::new(), BTreeMap::<_, Vec<i16>>::new(), Vec::new());
        for &p in partitions {
            match self.broker.router.route(queue, p, Access::Write) {
                Route::Local => local.push((p, queue.checkpoint_at(p, &position_of(p))?)),
                Route::Remote(address) => remote.entry((address, absolute(position_of(p), now))).or_default().push(p),
                Route::Pending(_) | Route::Offline(_) => offline.push(p),
            }
        }
        for ((address, position), partitions) in remote {
            let spec = TSubscriberSpec {
                name: Some(name.into()),
                partitions: Some(partitions.clone()),
                start_position: Some(position),
                ..Default::default()
            };
            let args = rpc::AddSubscriberArgs { queue_name: queue.wire_name(), spec };
            match self.broker.router.peer(&address)?.call::<rpc::AddSubscriber>(&args).await {
                Err(error) if error.unsent => offline.extend(partitions),
                other => other?,
            }
        }
        let write_unresolved = |p| {
            // The next owner resolves an empty node to `latest` before it accepts a put.
            let payload = match position_of(p) {
                Position::Latest => Vec::new(),
                position => Checkpoint::first(position.resolve(now.0, None).predecessor()).to_payload(),
            };
            async move { self.broker.metadata.create_node(&paths::checkpoint(queue.name.as_str(), p, name), &payload).await.map(drop) }
        };
        stream::iter(offline.clone()).map(Ok).try_for_each_concurrent(CONCURRENT_REQUESTS, write_unresolved).await?;
        self.write_initial(queue, name, local).await?;
        let resolved = stream::iter(offline).for_each_concurrent(CONCURRENT_REQUESTS, |p| self.wait_for_owner(queue, name, p));
        // The owner node of a broker that has crashed outlives it.
        let _ = tokio::time::timeout(RESOLVE_TIMEOUT, resolved).await;
        Ok(())
    }

    /// A partition that seemed offline may have an owner that accepts puts. If so, waits until it has resolved the empty checkpoint.
    async fn wait_for_owner(&self, queue: &Queue, name: &str, partition: i16) {
        let (queue, coordinator) = (queue.name.as_str(), self.broker.metadata.coordinator());
        if let Ok(Some(_)) = coordinator.get(&paths::owner(queue, partition)).await {
            let is_resolved = |seen: &Observed<Option<Node>>| matches!(seen, Observed::Seen(Some(node)) if !Checkpoint::is_blank(&node.payload));
            let _ = coordinator.watch_node(&paths::checkpoint(queue, partition, name)).wait_for(is_resolved).await;
        }
    }

    pub async fn initialize_local(&self, context: RequestContext, args: rpc::AddSubscriberArgs) -> Result<(), Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let (name, position) =
            (check_name(&args.spec.name.unwrap_or_default())?, parse_position(&args.spec.start_position.unwrap_or_default())?);
        let _suspended = queue.inbox.suspend(&name);
        for chunk in args.spec.partitions.unwrap_or_default().chunks(CONCURRENT_REQUESTS) {
            let mut ids = Vec::new();
            for &partition in chunk {
                self.broker.router.owner(context.origin, &queue, partition, Access::Write).await?;
                ids.push((partition, queue.checkpoint_at(partition, &position)?));
            }
            // A delayed call must not leave checkpoints behind for a later subscriber of the same name.
            if !self.records.is_locked(&queue, &name).await? {
                let message = format!("the command that adds subscriber {name} to queue {} has ended", queue.name);
                return Err(Refusal::new(TErrorCode::WRONG_STATE, message));
            }
            self.write_initial(&queue, &name, ids).await?;
        }
        Ok(())
    }

    async fn write_initial(&self, queue: &Queue, name: &str, ids: Vec<(i16, MessageId)>) -> Result<(), Refusal> {
        let write = |(partition, id)| async move {
            let checkpoint = queue.initial_checkpoint(name, partition, id).await?;
            self.broker.metadata.create_checkpoint(&paths::checkpoint(queue.name.as_str(), partition, name), checkpoint).await?;
            Ok(())
        };
        stream::iter(ids).map(Ok).try_for_each_concurrent(CONCURRENT_REQUESTS, write).await
    }

    /// Deletes checkpoints with their registrations, and returns whether there were any. Waits until this broker's watches have seen the
    /// deletion, so that the reconciler does not restart the subscription from a stale snapshot.
    pub async fn delete(&self, queue: &Queue, name: &str, partitions: Vec<i16>) -> Result<bool, Refusal> {
        let (queue_name, coordinator) = (queue.name.as_str(), self.broker.metadata.coordinator());
        let delete = |p| async move {
            let path = paths::checkpoint(queue_name, p, name);
            match self.broker.metadata.delete(&path).await {
                Err(MetadataError::Coordination(CoordinationError::NotEmpty(_))) => {
                    Ok(delete_tree(&**coordinator, &path).await.map(|()| true)?)
                }
                other => other,
            }
        };
        let deleted: Vec<bool> = stream::iter(partitions).map(delete).buffer_unordered(CONCURRENT_REQUESTS).try_collect().await?;
        queue.unread.forget(name);
        let owned = (0..queue.partitions()).filter(|p| queue.owns(*p));
        let listings: Vec<_> = owned.map(|p| paths::partition(queue_name, p)).chain([paths::subscribers(queue_name)]).collect();
        let is_unlisted = |seen: &Observed<Option<Vec<String>>>| matches!(seen, Observed::Seen(names) if names.iter().flatten().all(|n| n != name));
        let observed = async {
            for path in listings {
                let _ = coordinator.watch_children(&path).wait_for(is_unlisted).await;
            }
        };
        if tokio::time::timeout(APPLY_TIMEOUT, observed).await.is_err() {
            tracing::warn!(queue = queue_name, subscriber = name, "deleted, but this broker still sees its znodes");
        }
        Ok(deleted.contains(&true))
    }
}

pub fn check_size(record: &impl Record) -> Result<(), Refusal> {
    let size = record.to_payload().len();
    if size <= MAX_PAYLOAD_BYTES {
        return Ok(());
    }
    let message =
        format!("the subscriber's topics, partitions and addresses take {size} bytes: the limit is {MAX_PAYLOAD_BYTES}");
    Err(Refusal::new(TErrorCode::TOO_LARGE, message))
}

pub fn check_name(name: &[u8]) -> Result<String, Refusal> {
    Ok(SubscriberName::from_bytes(name).map_err(Refusal::invalid)?.as_str().to_owned())
}

/// Validates and sorts a list of partitions. An empty list means all.
pub fn check_partitions(queue: &Queue, partitions: Option<Vec<i16>>) -> Result<Vec<i16>, Refusal> {
    let mut partitions = partitions.unwrap_or_default();
    partitions.iter().try_for_each(|p| queue.check_partition(*p))?;
    partitions.sort_unstable();
    partitions.dedup();
    Ok(partitions)
}

pub fn parse_position(text: &str) -> Result<Position, Refusal> {
    text.parse().map_err(Refusal::invalid)
}

/// Formats a position so that its meaning does not depend on the receiving broker's clock.
pub fn absolute(position: Position, now: Moment) -> String {
    match position {
        Position::Earliest => "earliest".to_owned(),
        Position::Latest => "latest".to_owned(),
        other => text_of_id(other.resolve(now.0, None)),
    }
}
