//! `seek` and its preview. Each partition is moved by its owner, which confirms it once the checkpoint is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use hqueue_metadata::{Checkpoint, SubscriberRecord, paths};
use hqueue_protocol::generated::{TErrorCode, TSeekPreview};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::{self, SeekOwnedArgs, SeekSubscriberArgs};
use tokio::time::{Instant, sleep};

use crate::api::context::Context;
use crate::api::status::merge::sum;
use crate::api::status::subscription_status::MAX_INSPECTED;
use crate::api::subscribers::positions::{absolute, check_name, check_partitions, parse_position};
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::api::{CONCURRENT_REQUESTS, RequestContext};
use crate::catalog::{Change, Queue};
use crate::partition::count_between;
use crate::peer::{Access, Route};
use crate::refusal::Refusal;
use crate::subscription::{PullCursor, Unfinished};
use crate::time::Moment;
use crate::wire::to_i64;

const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// This broker is not notified when another one has claimed a partition, so it asks again.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Before a position, this keeps a checkpoint that is further back where it is. A broker that does not know it rejects the position,
/// and so skips nothing either.
pub const BACKWARD_ONLY: &str = "back:";

#[derive(Debug)]
pub struct Seeks {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
}

impl Seeks {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>) -> Self {
        Self { records, broker }
    }

    /// Moves a subscriber's checkpoints, and succeeds only if all of them are stored. Nothing moves if a partition is known to be
    /// offline. A partition that is being handed over is moved by its next owner.
    pub async fn seek(&self, context: RequestContext, args: SeekSubscriberArgs) -> Result<(), Refusal> {
        let SeekSubscriberArgs { queue_name, subscriber, position, partitions } = args;
        let (queue, name) = (self.broker.registry.find(&queue_name).await?, String::from_utf8_lossy(&subscriber).into_owned());
        let (prefix, position) = split_prefix(&position);
        let position = format!("{prefix}{}", absolute(parse_position(Some(position))?, Moment::now()));
        let partitions = self.partitions_to_seek(&queue, &name, partitions).await?;
        self.broker.router.check_online(&queue, &partitions, "nothing is moved")?;
        let (total, deadline) = (partitions.len(), Instant::now() + self.broker.router.put_timeout(&queue));
        let mut remaining = SeekOwnedArgs { queue_name, subscriber, position, partitions: partitions.clone() };
        loop {
            let outage = self.seek_at_owners(context, &queue, &mut remaining).await?;
            if remaining.partitions.is_empty() {
                break;
            }
            if Instant::now() >= deadline {
                return Err(incomplete(&remaining.partitions, total, outage));
            }
            sleep(RETRY_DELAY).await;
        }
        tracing::info!(queue = %queue.name, subscriber = name, position = remaining.position, "subscriber moved by a seek");
        self.forget_passed(&queue, &name, &partitions).await;
        Ok(())
    }

    /// Ends the warning about messages that a wider filter has missed in these partitions.
    async fn forget_passed(&self, queue: &Queue, name: &str, partitions: &[i16]) {
        let forget = |record: &mut SubscriberRecord| {
            record.passed.iter_mut().for_each(|passed| passed.partitions.retain(|partition| !partitions.contains(partition)));
            record.passed.take_if(|passed| passed.partitions.is_empty());
            Ok::<_, Refusal>(())
        };
        if let Err(refusal) = self.broker.metadata.update(&paths::subscriber(queue.name.as_str(), name), forget).await {
            tracing::debug!(queue = %queue.name, subscriber = name, "a warning about passed messages may remain: {refusal}");
        }
    }

    /// Asks each partition's owner once, and removes the confirmed partitions from `args`. Returns the error of an unreachable owner.
    async fn seek_at_owners(
        &self,
        context: RequestContext,
        queue: &Queue,
        args: &mut SeekOwnedArgs,
    ) -> Result<Option<Refusal>, Refusal> {
        let mut moved = BTreeSet::from_iter(self.seek_owned(context, args.clone()).await?);
        let (mut by_owner, mut outage) = (BTreeMap::<_, Vec<i16>>::new(), None);
        for &partition in args.partitions.iter().filter(|p| !moved.contains(p)) {
            if let Route::Remote(address) = self.broker.router.route(queue, partition, Access::Write) {
                by_owner.entry(address).or_default().push(partition);
            }
        }
        let calls =
            by_owner.into_iter().map(|(address, partitions)| self.seek_at(address, SeekOwnedArgs { partitions, ..args.clone() }));
        for result in join_all(calls).await {
            match result {
                Ok(partitions) => moved.extend(partitions),
                Err(refusal) if refusal.code == TErrorCode::OFFLINE => outage = Some(refusal),
                Err(refusal) => return Err(refusal),
            }
        }
        args.partitions.retain(|p| !moved.contains(p));
        Ok(outage)
    }

    async fn seek_at(&self, address: String, args: SeekOwnedArgs) -> Result<Vec<i16>, Refusal> {
        let owner = self.broker.router.peer(&address)?.dedicated(PEER_TIMEOUT);
        if let Some(moved) = owner.call_if_supported::<rpc::SeekOwned>(&args).await? {
            return Ok(moved);
        }
        // Release 0.1.0 does not say which partitions it has moved.
        let SeekOwnedArgs { queue_name, subscriber, position, partitions } = args;
        let args = SeekSubscriberArgs { queue_name, subscriber, position, partitions };
        owner.call::<rpc::SeekSubscriber>(&args).await?;
        Ok(args.partitions)
    }

    /// Serves a broker of release 0.1.0, which sends every partition to every broker.
    pub async fn seek_local(&self, context: RequestContext, args: SeekSubscriberArgs) -> Result<(), Refusal> {
        let SeekSubscriberArgs { queue_name, subscriber, position, partitions } = args;
        self.seek_owned(context, SeekOwnedArgs { queue_name, subscriber, position, partitions }).await.map(drop)
    }

    /// Moves those of the partitions that this broker owns. Returns the ones whose new checkpoints are stored.
    pub async fn seek_owned(&self, _: RequestContext, args: SeekOwnedArgs) -> Result<Vec<i16>, Refusal> {
        let queue = &*self.broker.registry.find(&args.queue_name).await?;
        let name = &*check_name(&args.subscriber)?;
        let (prefix, position) = split_prefix(&args.position);
        let position = parse_position(Some(position))?;
        // Every position is resolved before any checkpoint moves.
        let mut moves = Vec::new();
        for partition in args.partitions {
            // A handover waits for this guard.
            let Some(guard) = queue.ownership.enter(partition) else { continue };
            let mut id = queue.checkpoint_at(partition, &position)?;
            if prefix == BACKWARD_ONLY {
                // The caller asks again, by when the worker has usually started.
                let Some(worker) = queue.worker(name, partition) else { continue };
                id = id.min(worker.checkpoint().id);
            }
            moves.push((partition, Checkpoint { number: queue.number_after(partition, id).await?, ..Checkpoint::at(id) }, guard));
        }
        if let Ok(subscription) = queue.subscription(name) {
            subscription.reporter().seeks.fetch_add(moves.len() as u64, Relaxed);
        }
        let moves = stream::iter(moves).map(|(partition, checkpoint, guard)| async move {
            let is_stored = self.move_checkpoint(queue, name, partition, checkpoint).await?;
            Ok((is_stored && guard.still()).then_some(partition))
        });
        let results: Vec<_> = moves.buffer_unordered(CONCURRENT_REQUESTS).collect().await;
        results.into_iter().filter_map(Result::transpose).collect()
    }

    /// Returns false if the checkpoint could not be stored.
    async fn move_checkpoint(&self, queue: &Queue, name: &str, partition: i16, checkpoint: Checkpoint) -> Result<bool, Refusal> {
        if queue.worker(name, partition).is_none() {
            // The node is missing or unusable. The reconciler starts a worker once it is overwritten.
            let path = paths::checkpoint(queue.name.as_str(), partition, name);
            queue.unread.begins(partition, name, checkpoint.id.successor());
            if !self.broker.metadata.create_node(&path, &checkpoint.to_payload()).await? {
                self.broker.metadata.coordinator().set(&path, &checkpoint.to_payload(), None).await?;
            }
            // A worker may have started meanwhile, and a standalone broker does not watch the node of one that runs.
            queue.inbox.push(Change::Checkpoint(name.into(), partition));
            return Ok(true);
        }
        // New options may be replacing the worker at this very moment.
        let open = || queue.worker(name, partition).filter(|worker| !worker.is_closed());
        let Some(worker) = self.broker.registry.wait_for(APPLY_TIMEOUT, open).await else { return Ok(false) };
        {
            let _exclusive = queue.checkpoint_moves.lock();
            worker.seek(checkpoint);
        }
        queue.waiters.wake_fetches(partition);
        // This commit moves nothing, and counts as stored once the seek is.
        let barrier = PullCursor(&worker).commit(MessageId::MIN);
        self.broker.checkpoints.write_now(&worker).await;
        let is_stored = PullCursor(&worker).is_stored(barrier) && !worker.is_closed();
        self.broker
            .checkpoints
            .disk_full("the seek applies, but is not stored yet")
            .filter(|_| !is_stored)
            .map_or(Ok(is_stored), Err)
    }

    /// Counts the messages that [`seek`](Self::seek) would replay and skip.
    pub async fn preview_seek(&self, context: RequestContext, mut args: rpc::PreviewSeekArgs) -> Result<TSeekPreview, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        args.position = absolute(parse_position(Some(&args.position))?, Moment::now());
        args.partitions = self.partitions_to_seek(&queue, &String::from_utf8_lossy(&args.subscriber), args.partitions).await?;
        self.broker.router.check_online(&queue, &args.partitions, "the seek would fail")?;
        let mut total = self.preview_seek_local(context, args.clone()).await?;
        for (_, preview) in self.broker.router.broadcast::<rpc::PreviewSeek>(&args, PEER_TIMEOUT).await {
            let TSeekPreview { replayed, skipped, exact } = preview?;
            total = TSeekPreview::new(sum(total.replayed, replayed), sum(total.skipped, skipped), total.exact.min(exact));
        }
        Ok(total)
    }

    pub async fn preview_seek_local(&self, _: RequestContext, args: rpc::PreviewSeekArgs) -> Result<TSeekPreview, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let (name, position) = (check_name(&args.subscriber)?, parse_position(Some(&args.position))?);
        // Only the next owner of a partition knows that it has not claimed it yet.
        self.broker.router.check_online(&queue, &args.partitions, "the seek cannot be previewed")?;
        let filter = queue.subscription(&name).map(|found| found.filter()).unwrap_or_default();
        let max_inspected = MAX_INSPECTED / args.partitions.len().max(1) as u64;
        let (mut replayed, mut skipped, mut exact) = (0, 0, true);
        for partition in args.partitions.into_iter().filter(|p| queue.owns(*p)) {
            let target = queue.checkpoint_at(partition, &position)?;
            let count = |ids| count_between(&*queue.store, partition, &filter, ids, max_inspected);
            let Some(worker) = queue.worker(&name, partition) else {
                // With a lost checkpoint, any message may have been delivered before.
                replayed += count(target.successor()..MessageId::MAX).await?.messages;
                exact = false;
                continue;
            };
            let split = Unfinished::of(&worker).await.split_at(target);
            // Of the messages that were read, those that are not unfinished are finished. All later ones are unfinished.
            skipped += split.before;
            exact &= split.is_exact;
            if target != split.end {
                let between = count(target.min(split.end).successor()..target.max(split.end).successor()).await?;
                let total = if target < split.end { &mut replayed } else { &mut skipped };
                *total += between.messages.saturating_sub(split.after);
                exact &= between.exact;
            }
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
}

fn split_prefix(position: &str) -> (&str, &str) {
    position.strip_prefix(BACKWARD_ONLY).map_or(("", position), |rest| (BACKWARD_ONLY, rest))
}

fn incomplete(remaining: &[i16], total: usize, outage: Option<Refusal>) -> Refusal {
    let reason = outage.map_or_else(|| "no owner has stored the new checkpoint".to_owned(), |refusal| refusal.message);
    let list = remaining.iter().map(i16::to_string).collect::<Vec<_>>().join(",");
    let moved = total - remaining.len();
    Refusal::offline(format!("{moved} of {total} partitions were moved; repeat the seek with --partition {list}: {reason}"))
}
