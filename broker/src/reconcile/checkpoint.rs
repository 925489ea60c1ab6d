//! Applies a checkpoint node to its worker. A lost or implausible checkpoint never makes a subscriber skip messages.

use std::ops::Range;

use futures_util::stream::{self, StreamExt};
use hqueue_coordination::Node;
use hqueue_metadata::{Checkpoint, MetadataStore, Progress, paths};
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::Committed;

use crate::catalog::{Loss, Queue, QueueRegistry};
use crate::placement::Placement;
use crate::refusal::Refusal;
use crate::subscription::{Checkpointed, Subscription};
use crate::time::Moment;

/// New ids have to rise above a checkpoint, so it may be ahead of the clock and the last id only by a plausible clock skew.
const MAX_AHEAD_MS: i64 = 10 * 60 * 1000;
/// The years 2001 to 2286 in seconds, which are early 1970 in milliseconds.
const SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;
/// Puts wait for these reads, so they may take all 48 requests of the ZooKeeper client.
pub(super) const CONCURRENT_READS: usize = 48;

/// The subscription that a checkpoint belongs to.
pub(super) struct Target<'a> {
    pub(super) metadata: &'a MetadataStore,
    pub(super) registry: &'a QueueRegistry,
    pub(super) placement: &'a Placement,
    pub(super) queue: &'a Queue,
    pub(super) subscription: &'a Subscription,
}

/// Why a checkpoint node is unusable. The partition is not delivered until the node is fixed.
type Fault = Option<String>;

pub(super) struct CheckpointSlot {
    partition: i16,
    path: String,
    /// The subscriber began to read this partition while we were watching, so a missing node was never written.
    is_new: bool,
    /// The last valid content of the node.
    stored: Option<Checkpoint>,
    /// How far the checkpoint was ahead of the log when it was loaded, in messages.
    ahead_by: u64,
}

impl CheckpointSlot {
    pub(super) const fn new(partition: i16, path: String, is_new: bool) -> Self {
        Self { partition, path, is_new, stored: None, ahead_by: 0 }
    }

    pub(super) fn path(&self) -> &str {
        &self.path
    }

    pub(super) fn first_unread(&self) -> MessageId {
        self.stored.map_or(MessageId::MIN, |stored| stored.id.successor())
    }

    pub(super) fn warning(&self) -> Option<String> {
        let path = &self.path;
        let count = self.ahead_by;
        let cause = "the store has lost acknowledged messages, as after a restore from a backup";
        (count > 0).then(|| format!("the log is older than the checkpoint {path} and lacks at least {count} messages: {cause}"))
    }

    /// Starts, moves or stops the worker according to `node`, the latest snapshot from the watch.
    pub(super) async fn apply(&mut self, target: &Target<'_>, mut node: Option<Node>) -> Result<Fault, Refusal> {
        let worker = target.subscription.worker(self.partition);
        let has_position = |node: &Node| !Checkpoint::is_blank(&node.payload);
        // A snapshot can lag behind our own repair, or behind the previous owner's last write.
        if !node.as_ref().is_some_and(has_position) || (worker.is_none() && target.placement.partitions_move()) {
            node = target.metadata.coordinator().get(&self.path).await?;
        }
        let node = match node {
            Some(node) if has_position(&node) => node,
            blank => return Box::pin(self.initialize(target, blank)).await,
        };
        let Committed { last, next_number } = target.queue.store.committed(self.partition)?;
        let mut checkpoint = match Checkpoint::from_payload(&node.payload, node.version).and_then(|c| check_plausible(c, last)) {
            Ok(checkpoint) => checkpoint,
            Err(fault) => {
                target.subscription.end(self.partition);
                return Ok(Some(fault));
            }
        };
        // HBase rebuilds a partition's lost state from its rows, so it also has no last id once all of them have expired.
        let is_known = last.is_some() || !target.placement.partitions_move();
        let is_loading = self.stored.is_none() || (worker.is_none() && target.placement.partitions_move());
        if is_loading && is_known && last < Some(checkpoint.id) {
            // The log will reuse these running numbers, so the checkpoint's no longer applies.
            self.ahead_by = checkpoint.number.take_if(|number| *number > next_number).map_or(0, |number| number - next_number);
            if let Some(warning) = self.warning() {
                target.registry.losses.record(target.queue.name.as_str(), Loss::BehindCheckpoint);
                tracing::warn!(event = "store_behind_checkpoint", "consumed messages are missing: {warning}");
            }
        }
        let floor = if worker.is_none() { id_floor(checkpoint, &node.payload, last) } else { checkpoint.id };
        target.queue.store.raise_ids(self.partition, floor)?;
        self.stored = Some(checkpoint);
        if let Some(worker) = &worker {
            worker.recognise(checkpoint, &node.payload);
        }
        match worker.map(|worker| worker.seen(checkpoint)) {
            Some(true) => target.queue.waiters.wake_fetches(self.partition),
            Some(false) => {}
            None => {
                target.subscription.start(self.partition, checkpoint, Progress::from_node(&node.payload, checkpoint));
                // New ids have to rise above the record's end too, and `status` has to know what waits.
                if let Some(worker) = target.subscription.worker(self.partition) {
                    worker.open().await;
                }
            }
        }
        Ok(None)
    }

    /// Handles a missing or blank node: restores the last known position, starts an added partition at its first message,
    /// or starts a new subscriber at the latest one.
    async fn initialize(&mut self, target: &Target<'_>, blank: Option<Node>) -> Result<Fault, Refusal> {
        let Target { metadata, queue, subscription, .. } = *target;
        let partition = self.partition;
        let name = subscription.reporter().name.as_str();
        // `delete_subscriber` removes the record before the checkpoints.
        let record_path = paths::subscriber(queue.name.as_str(), name);
        let is_deleted = async || Ok::<_, Refusal>(blank.is_none() && metadata.coordinator().get(&record_path).await?.is_none());
        if is_deleted().await? {
            return Ok(None);
        }
        if !queue.owns(partition) {
            return Err(Refusal::offline(format!("{} cannot be written until this broker owns the partition", self.path)));
        }
        let worker = subscription.worker(partition);
        let last = queue.store.committed(partition)?.last;
        let checkpoint = match worker.as_ref().map(|worker| worker.checkpoint()).or(self.stored) {
            Some(known) => {
                tracing::warn!(path = self.path, "the checkpoint was deleted or emptied, restoring position {}", known.id);
                known
            }
            None if queue.growing_from().is_some_and(|first| partition >= first) => {
                queue.initial_checkpoint(name, partition, MessageId::MIN).await?
            }
            None if last.is_none() || blank.as_ref().map_or(self.is_new, |node| node.version == 0) => {
                queue.initial_checkpoint(name, partition, last.unwrap_or(MessageId::MIN)).await?
            }
            None => {
                let advice = format!("choose one, for example with: seek {} {name} earliest --partition {partition}", queue.name);
                return Ok(Some(format!("the checkpoint was deleted or emptied and its position is unknown; {advice}")));
            }
        };
        let written = metadata.create_checkpoint(&self.path, checkpoint).await?;
        if is_deleted().await? {
            metadata.coordinator().delete(&self.path, Some(written.version)).await?;
        } else if written.id == checkpoint.id {
            self.stored = Some(written);
            worker.map_or_else(|| subscription.start(partition, written, Progress::default()), |worker| worker.moved(written));
        } else {
            // Someone else wrote a position first. The watch reports it, and it is validated like any other.
            subscription.end(partition);
        }
        Ok(None)
    }
}

/// Resolves the empty checkpoints of subscribers that were added while the partition had no owner. They mean `latest`, so this has to
/// happen before the partition accepts a put or releases a delayed message.
pub(super) async fn resolve_new(metadata: &MetadataStore, queue: &Queue, partition: i16) -> Result<(), Refusal> {
    let queue_name = queue.name.as_str();
    let coordinator = metadata.coordinator();
    let mut names = coordinator.possibly_empty_children(&paths::partition(queue_name, partition)).await?;
    names.retain(|name| paths::is_subscriber(name) && queue.worker(name, partition).is_none());
    let resolve = |name: String| async move {
        let path = paths::checkpoint(queue_name, partition, &name);
        if coordinator.get(&path).await?.is_some_and(|node| node.version == 0 && Checkpoint::is_blank(&node.payload)) {
            let last = queue.store.committed(partition)?.last.unwrap_or(MessageId::MIN);
            // The version check fails if the subscriber was deleted or given a position meanwhile.
            coordinator.set(&path, &queue.initial_checkpoint(&name, partition, last).await?.to_payload(), Some(0)).await?;
        }
        Ok(())
    };
    let concurrency = CONCURRENT_READS.max(coordinator.batch_size());
    let results: Vec<Result<(), Refusal>> = stream::iter(names).map(resolve).buffer_unordered(concurrency).collect().await;
    // A fault of one node stops only its own subscription, when that is reconciled.
    results.into_iter().filter_map(Result::err).find(|error| error.code == TErrorCode::BUSY).map_or(Ok(()), Err)
}

/// Rejects the usual mistakes in a hand-written checkpoint. `last` is the partition's last id.
pub(super) fn check_plausible(checkpoint: Checkpoint, last: Option<MessageId>) -> Result<Checkpoint, String> {
    let id = checkpoint.id;
    if id.timestamp > Moment::now().0.max(last.map_or(0, |last| last.timestamp)).saturating_add(MAX_AHEAD_MS) {
        let time = Moment(id.timestamp);
        return Err(format!("the checkpoint {id} ({time}) is in the future: timestamps are milliseconds since 1970 UTC"));
    }
    if SECONDS.contains(&id.timestamp) && last.is_none_or(|last| last.timestamp >= SECONDS.end) {
        return Err(format!("the checkpoint {id} seems to be in seconds: write {}000, or 0 to replay everything", id.timestamp));
    }
    Ok(checkpoint)
}

/// New ids have to be above this one. If the log has lost its end, a stored skip or cancellation could otherwise discard new jobs.
pub(super) fn id_floor(checkpoint: Checkpoint, payload: &[u8], last: Option<MessageId>) -> MessageId {
    let discarded = Progress::from_payload(payload, checkpoint.id).last_discarded();
    discarded.filter(|id| check_plausible(Checkpoint::at(*id), last).is_ok()).map_or(checkpoint.id, |id| id.max(checkpoint.id))
}
