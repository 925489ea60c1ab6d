//! Creates, moves and deletes checkpoints. Only a partition's owner can turn a position such as `latest` into an id.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_coordination::{CoordinationError, Observed, delete_tree};
use hqueue_metadata::{Checkpoint, MetadataError, MetadataStore, paths};
use hqueue_protocol::generated::{TErrorCode, TSeekPreview, TSubscriberSpec};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::names::SubscriberName;
use hqueue_protocol::position::{Position, text_of_id};
use hqueue_protocol::rpc;

use super::merge::sum;
use super::subscriber_records::SubscriberRecords;
use super::subscription_status::MAX_INSPECTED;
use super::{CONCURRENT_REQUESTS, RequestContext};
use crate::catalog::{Queue, QueueRegistry};
use crate::refusal::Refusal;
use crate::routing::{Access, Route, Router};
use crate::subscription::CheckpointUpdater;
use crate::time::Moment;
use crate::wire::to_i64;

const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const PEER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Positions {
    metadata: MetadataStore,
    registry: Arc<QueueRegistry>,
    router: Arc<Router>,
    records: Arc<SubscriberRecords>,
    checkpoints: Arc<CheckpointUpdater>,
}

impl Positions {
    pub(super) const fn new(
        metadata: MetadataStore,
        registry: Arc<QueueRegistry>,
        router: Arc<Router>,
        records: Arc<SubscriberRecords>,
        checkpoints: Arc<CheckpointUpdater>,
    ) -> Self {
        Self { metadata, registry, router, records, checkpoints }
    }

    /// Moves a subscriber's checkpoints. Nothing moves if one of the partitions is offline.
    pub async fn seek(&self, context: RequestContext, mut args: rpc::SeekSubscriberArgs) -> Result<(), Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        let name = String::from_utf8_lossy(&args.subscriber);
        args.position = absolute(parse_position(Some(&args.position))?, Moment::now());
        args.partitions = self.partitions_to_seek(&queue, &name, args.partitions).await?;
        self.router.check_online(&queue, &args.partitions, "nothing is moved")?;
        self.seek_local(context, args.clone()).await?;
        self.router.broadcast_all::<rpc::SeekSubscriber>(&args, PEER_TIMEOUT).await?;
        tracing::info!(queue = %queue.name, subscriber = &*name, position = args.position, "subscriber moved by a seek");
        Ok(())
    }

    pub async fn seek_local(&self, _: RequestContext, args: rpc::SeekSubscriberArgs) -> Result<(), Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        let (name, position) = (check_name(&args.subscriber)?, parse_position(Some(&args.position))?);
        // Every position is resolved before any checkpoint moves.
        let mut moves = Vec::new();
        for partition in args.partitions.into_iter().filter(|p| queue.owns(*p)) {
            let id = queue.checkpoint_at(partition, &position)?;
            moves.push((partition, Checkpoint { number: queue.number_after(partition, id).await?, ..Checkpoint::at(id) }));
        }
        for (partition, checkpoint) in moves {
            let Some(worker) = queue.worker(&name, partition) else {
                // The node is missing or unusable. The reconciler starts a worker once it is overwritten.
                let path = paths::checkpoint(queue.name.as_str(), partition, &name);
                queue.unread.begins(partition, &name, checkpoint.id.successor());
                if !self.metadata.create_node(&path, &checkpoint.to_payload()).await? {
                    self.metadata.coordinator().set(&path, &checkpoint.to_payload(), None).await?;
                }
                continue;
            };
            worker.seek(checkpoint);
            // New options may have replaced the worker at this very moment.
            let replacement = || queue.worker(&name, partition).filter(|worker| !worker.is_closed());
            if worker.is_closed()
                && let Some(replacement) = self.registry.wait_for(APPLY_TIMEOUT, replacement).await
            {
                replacement.seek(checkpoint);
            }
        }
        self.checkpoints.flush().await;
        Ok(())
    }

    /// Counts the messages that [`seek`](Self::seek) would replay and skip.
    pub async fn preview_seek(&self, context: RequestContext, mut args: rpc::PreviewSeekArgs) -> Result<TSeekPreview, Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        args.position = absolute(parse_position(Some(&args.position))?, Moment::now());
        args.partitions = self.partitions_to_seek(&queue, &String::from_utf8_lossy(&args.subscriber), args.partitions).await?;
        self.router.check_online(&queue, &args.partitions, "the seek would fail")?;
        let mut total = self.preview_seek_local(context, args.clone()).await?;
        for (_, preview) in self.router.broadcast::<rpc::PreviewSeek>(&args, PEER_TIMEOUT).await {
            let TSeekPreview { replayed, skipped, exact } = preview?;
            total = TSeekPreview::new(sum(total.replayed, replayed), sum(total.skipped, skipped), total.exact.min(exact));
        }
        Ok(total)
    }

    pub async fn preview_seek_local(&self, _: RequestContext, args: rpc::PreviewSeekArgs) -> Result<TSeekPreview, Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        let (name, position) = (check_name(&args.subscriber)?, parse_position(Some(&args.position))?);
        let topics = queue.subscription(&name).map(|found| Arc::clone(found.shared().filter().topics())).unwrap_or_default();
        let max_inspected = MAX_INSPECTED / args.partitions.len().max(1) as u64;
        let (mut replayed, mut skipped, mut exact) = (0, 0, true);
        for partition in args.partitions.into_iter().filter(|p| queue.owns(*p)) {
            let target = queue.checkpoint_at(partition, &position)?;
            let checkpoint = queue.worker(&name, partition).map(|worker| worker.checkpoint().id);
            // With a lost checkpoint, any message may have been delivered before.
            let current = checkpoint.unwrap_or(MessageId::MAX);
            if target == current {
                continue;
            }
            let count_after =
                |id: MessageId| queue.store.count_from(partition, id.successor(), Arc::clone(&topics), max_inspected);
            let committed = queue.store.committed(partition)?;
            // In this order, a concurrent put can only increase the difference.
            let (later, earlier) = (count_after(target.max(current)).await?, count_after(target.min(current)).await?);
            let total = if target < current { &mut replayed } else { &mut skipped };
            *total += earlier.messages.saturating_sub(if later.exact { later.messages } else { 0 });
            exact &= checkpoint.is_some() && earlier.exact && later.exact && queue.store.committed(partition)? == committed;
        }
        Ok(TSeekPreview::new(to_i64(replayed), to_i64(skipped), exact))
    }

    /// Validates the named partitions. An empty list means all that the subscriber reads.
    async fn partitions_to_seek(&self, queue: &Queue, name: &str, named: Vec<i16>) -> Result<Vec<i16>, Refusal> {
        let named = check_partitions(queue, Some(named))?;
        let record = self.records.require(queue, name).await?;
        if let Some(p) = named.iter().find(|p| !record.reads(**p)) {
            return Err(Refusal::invalid(format!("subscriber {name} does not read partition {p}")));
        }
        Ok(if named.is_empty() { queue.partitions_or_all(&record.partitions) } else { named })
    }

    /// Gives each partition a checkpoint unless it has one. The caller holds the subscriber's lock.
    pub(super) async fn initialize(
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
            match self.router.route(queue, p, Access::Write) {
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
            match self.router.peer(&address)?.call::<rpc::AddSubscriber>(&args).await {
                Err(error) if error.unsent => offline.extend(partitions),
                other => other?,
            }
        }
        let write_unresolved = |p| {
            // The owner resolves an empty node to `latest` when it returns.
            let payload = match position_of(p) {
                Position::Latest => Vec::new(),
                position => Checkpoint::first(position.resolve(now.0, None).predecessor()).to_payload(),
            };
            async move { self.metadata.create_node(&paths::checkpoint(queue.name.as_str(), p, name), &payload).await.map(drop) }
        };
        stream::iter(offline).map(Ok).try_for_each_concurrent(CONCURRENT_REQUESTS, write_unresolved).await?;
        self.write_initial(queue, name, local).await
    }

    pub async fn initialize_local(&self, context: RequestContext, args: rpc::AddSubscriberArgs) -> Result<(), Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        let (name, position) =
            (check_name(&args.spec.name.unwrap_or_default())?, parse_position(args.spec.start_position.as_deref())?);
        let _suspended = queue.inbox.suspend(&name);
        for chunk in args.spec.partitions.unwrap_or_default().chunks(CONCURRENT_REQUESTS) {
            let mut ids = Vec::new();
            for &partition in chunk {
                self.router.owner(context.origin, &queue, partition, Access::Write).await?;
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
            self.metadata.create_checkpoint(&paths::checkpoint(queue.name.as_str(), partition, name), checkpoint).await?;
            Ok(())
        };
        stream::iter(ids).map(Ok).try_for_each_concurrent(CONCURRENT_REQUESTS, write).await
    }

    /// Deletes checkpoints with their registrations, and returns whether there were any. Waits until this broker's watches have seen the
    /// deletion, so that the reconciler does not restart the subscription from a stale snapshot.
    pub(super) async fn delete(&self, queue: &Queue, name: &str, partitions: Vec<i16>) -> Result<bool, Refusal> {
        let (queue_name, coordinator) = (queue.name.as_str(), self.metadata.coordinator());
        let delete = |p| async move {
            let path = paths::checkpoint(queue_name, p, name);
            match self.metadata.delete(&path).await {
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

pub(super) fn check_name(name: &[u8]) -> Result<String, Refusal> {
    Ok(SubscriberName::from_bytes(name).map_err(Refusal::invalid)?.as_str().to_owned())
}

/// Validates and sorts a list of partitions. An empty list means all.
pub(super) fn check_partitions(queue: &Queue, partitions: Option<Vec<i16>>) -> Result<Vec<i16>, Refusal> {
    let mut partitions = partitions.unwrap_or_default();
    partitions.iter().try_for_each(|p| queue.check_partition(*p))?;
    partitions.sort_unstable();
    partitions.dedup();
    Ok(partitions)
}

/// An absent position means `latest`.
pub(super) fn parse_position(text: Option<&str>) -> Result<Position, Refusal> {
    text.map_or(Ok(Position::Latest), |text| text.parse().map_err(Refusal::invalid))
}

/// Formats a position so that its meaning does not depend on the receiving broker's clock.
fn absolute(position: Position, now: Moment) -> String {
    match position {
        Position::Earliest => "earliest".to_owned(),
        Position::Latest => "latest".to_owned(),
        other => text_of_id(other.resolve(now.0, None)),
    }
}
