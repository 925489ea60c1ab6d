//! `seek` and its preview. Each partition is moved by its owner, which confirms it once the checkpoint is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use hqueue_metadata::{Checkpoint, Progress, SubscriberRecord, paths};
use hqueue_protocol::generated::{TErrorCode, TSeekPreview, TSkippedMessages};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::position::Position;
use hqueue_protocol::rpc::{self, MoveSubscriberArgs, SeekSubscriberArgs};
use tokio::time::{Instant, sleep, timeout};

use super::seek_count::SeekCounter;
use crate::api::context::Context;
use crate::api::status::counts::sum;
use crate::api::subscribers::positions::{absolute, check_name, check_partitions, parse_position};
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::api::{CONCURRENT_REQUESTS, RequestContext};
use crate::catalog::{Change, Queue};
use crate::partition::number_after;
use crate::peer::calls::{SeekPart, Skipped};
use crate::peer::{Access, Route, ask};
use crate::refusal::Refusal;
use crate::subscription::{PullCursor, SubscriptionWorker, Unreplayable, clear_damaged_records};
use crate::time::Moment;
use crate::wire::to_i64;

const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// Leaves most of the time that is allowed for counting to the messages that the seek skips.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(2);
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// This broker is not notified when another one has claimed a partition, so it asks again.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Before a position, this keeps a checkpoint that is further back where it is.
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

    pub async fn seek(&self, context: RequestContext, args: SeekSubscriberArgs) -> Result<(), Refusal> {
        let SeekSubscriberArgs { queue_name, subscriber, position, partitions } = args;
        let keep_waiting = keeps_waiting_by_default(&position);
        let args = MoveSubscriberArgs { queue_name, subscriber, position, partitions, keep_waiting };
        self.move_subscriber(context, args).await.map(drop)
    }

    /// Moves a subscriber's checkpoints, and succeeds only if all of them are stored. Nothing moves if a partition is known to be
    /// offline. A partition that is being handed over is moved by its next owner.
    pub async fn move_subscriber(&self, _: RequestContext, args: MoveSubscriberArgs) -> Result<TSkippedMessages, Refusal> {
        let MoveSubscriberArgs { queue_name, subscriber, position, partitions, keep_waiting } = args;
        let queue = self.broker.registry.find(&queue_name).await?;
        let name = &*String::from_utf8_lossy(&subscriber);
        let (prefix, position) = split_prefix(&position);
        if keep_waiting && prefix == BACKWARD_ONLY {
            return Err(Refusal::invalid("`keep_waiting` and `backward_only` exclude each other"));
        }
        let position = parse_position(position)?;
        // Nothing waits before the earliest message, so that seek also works where no record of waiting messages can be read.
        let keep_waiting = keep_waiting && position != Position::Earliest;
        let position = format!("{prefix}{}", absolute(position, Moment::now()));
        let partitions = self.partitions_to_seek(&queue, name, partitions).await?;
        self.broker.router.check_online(&queue, &partitions, "nothing is moved")?;
        let all = SeekPart { queue: queue.name.to_string(), subscriber: name.to_owned(), position, partitions, keep_waiting };
        let mut skipped = Skipped::default();
        let moved = self.seek_until_stored(&queue, all.clone(), &mut skipped).await;
        let amount = skipped.amount("about", "unfinished");
        let remedy = skipped.remedy(&all.queue, name);
        let report = skipped.to_wire(format!("the seek skipped {amount} before the position; to get them back, {remedy}"));
        if let Some(warning) = &report.warning {
            tracing::warn!(queue = %queue.name, subscriber = name, "{warning}");
        }
        moved.map_err(|refusal| match &report.warning {
            Some(warning) => Refusal { message: format!("{}; {warning}", refusal.message), ..refusal },
            None => refusal,
        })?;
        tracing::info!(queue = %queue.name, subscriber = name, position = all.position, keep_waiting, "subscriber moved by a seek");
        self.forget_passed(&queue, name, &all.partitions).await;
        Ok(report)
    }

    /// Adds to `skipped` even if it fails, because some partitions may have moved.
    async fn seek_until_stored(&self, queue: &Queue, mut remaining: SeekPart, skipped: &mut Skipped) -> Result<(), Refusal> {
        let total = remaining.partitions.len();
        let deadline = Instant::now() + self.broker.router.put_timeout(queue);
        loop {
            let outage = self.seek_at_owners(queue, &mut remaining, skipped).await?;
            if remaining.partitions.is_empty() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(incomplete(&remaining.partitions, total, outage));
            }
            sleep(RETRY_DELAY).await;
        }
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
        queue: &Queue,
        args: &mut SeekPart,
        skipped: &mut Skipped,
    ) -> Result<Option<Refusal>, Refusal> {
        let mut moved = BTreeSet::from_iter(self.seek_here(args, skipped).await?);
        let (mut by_owner, mut outage) = (BTreeMap::<_, Vec<i16>>::new(), None);
        for &partition in args.partitions.iter().filter(|p| !moved.contains(p)) {
            if let Route::Remote(address) = self.broker.router.route(queue, partition, Access::Write) {
                by_owner.entry(address).or_default().push(partition);
            }
        }
        let calls =
            by_owner.into_iter().map(|(address, partitions)| self.seek_at(address, SeekPart { partitions, ..args.clone() }));
        let mut failure = None;
        for result in join_all(calls).await {
            match result {
                Ok((partitions, part)) => {
                    moved.extend(partitions);
                    skipped.merge(part);
                }
                Err(refusal) if refusal.code == TErrorCode::OFFLINE => outage = Some(refusal),
                Err(refusal) => failure = Some(refusal),
            }
        }
        args.partitions.retain(|p| !moved.contains(p));
        failure.map_or(Ok(outage), Err)
    }

    async fn seek_at(&self, address: String, part: SeekPart) -> Result<(Vec<i16>, Skipped), Refusal> {
        ask(&self.broker.router.peer(&address)?.within(PEER_TIMEOUT), part).await
    }

    pub async fn seek_part(&self, _: RequestContext, part: SeekPart) -> Result<(Vec<i16>, Skipped), Refusal> {
        let mut skipped = Skipped::default();
        let moved = self.seek_here(&part, &mut skipped).await?;
        Ok((moved, skipped))
    }

    /// Moves those of the partitions that this broker owns. Returns the ones whose new checkpoints are stored.
    async fn seek_here(&self, args: &SeekPart, skipped: &mut Skipped) -> Result<Vec<i16>, Refusal> {
        let queue = &*self.broker.registry.find(args.queue.as_bytes()).await?;
        let name = &*check_name(args.subscriber.as_bytes())?;
        let (prefix, position) = split_prefix(&args.position);
        let position = parse_position(position)?;
        // Every position is resolved before any checkpoint moves.
        let mut moves = Vec::new();
        for &partition in &args.partitions {
            // A handover waits for this guard.
            let Some(guard) = queue.ownership.enter(partition) else { continue };
            let mut id = queue.checkpoint_at(partition, &position)?;
            queue.settle_expiry(partition, id).await?;
            if prefix == BACKWARD_ONLY {
                // The caller asks again, by when the worker has usually started.
                let Some(worker) = queue.worker(name, partition) else { continue };
                id = id.min(worker.checkpoint().id);
            }
            moves.push((
                partition,
                Checkpoint { number: number_after(&*queue.store, partition, id).await?, ..Checkpoint::at(id) },
                guard,
            ));
        }
        if let Ok(subscription) = queue.subscription(name) {
            subscription.reporter().seeks.fetch_add(moves.len() as u64, Relaxed);
        }
        let counter = &SeekCounter::new(queue, moves.len());
        let moves = stream::iter(moves).map(|(partition, checkpoint, guard)| async move {
            let mut skipped = Skipped::default();
            let worker = self.open_worker(queue, name, partition).await;
            if let Some(worker) = &worker {
                // A seek is also the way past a store that hangs.
                let _ = timeout(EXPIRY_TIMEOUT, Box::pin(worker.count_losses_before_seek())).await;
            }
            let is_stored = match worker {
                Some(worker) if args.keep_waiting => self.replay(queue, &worker, checkpoint).await,
                Some(worker) => self.move_checkpoint(queue, &worker, checkpoint, counter, &mut skipped).await,
                // The caller asks again. Overwriting the node would discard the record of the waiting messages.
                None if queue.worker(name, partition).is_some() => Ok(false),
                None if args.keep_waiting && !self.is_checkpoint_lost(queue, name, partition).await => Ok(false),
                None => {
                    if checkpoint.id != MessageId::MIN {
                        skipped = Skipped::unknown();
                    }
                    self.overwrite_node(queue, name, partition, checkpoint).await.map(|()| true)
                }
            };
            (is_stored.map(|is_stored| (is_stored && guard.still()).then_some(partition)), skipped)
        });
        let mut results = Vec::new();
        for (result, part) in moves.buffer_unordered(CONCURRENT_REQUESTS).collect::<Vec<_>>().await {
            results.extend(result.transpose());
            skipped.merge(part);
        }
        clear_damaged_records(&queue.records, &queue.subscriptions()).await;
        results.into_iter().collect()
    }

    async fn open_worker(&self, queue: &Queue, name: &str, partition: i16) -> Option<Arc<SubscriptionWorker>> {
        queue.worker(name, partition)?;
        // New options may be replacing the worker at this very moment.
        let open = || queue.worker(name, partition).filter(|worker| !worker.is_closed());
        self.broker.registry.wait_for(APPLY_TIMEOUT, open).await
    }

    /// Whether the node is known to be missing or unusable. No record of waiting messages counts without it.
    async fn is_checkpoint_lost(&self, queue: &Queue, name: &str, partition: i16) -> bool {
        let read = self.broker.metadata.coordinator().get(&paths::checkpoint(queue.name.as_str(), partition, name)).await;
        read.is_ok_and(|node| node.is_none_or(|node| Checkpoint::from_payload(&node.payload, node.version).is_err()))
    }

    /// For a node that is missing or unusable. The reconciler starts a worker once it is overwritten.
    async fn overwrite_node(&self, queue: &Queue, name: &str, partition: i16, checkpoint: Checkpoint) -> Result<(), Refusal> {
        let path = paths::checkpoint(queue.name.as_str(), partition, name);
        queue.unread.begins(partition, name, checkpoint.id.successor());
        if !self.broker.metadata.create_node(&path, &checkpoint.to_payload()).await? {
            // A former owner's calls still have to end first, but their results no longer count.
            let progress = Progress {
                former_calls: self.broker.metadata.exists(&paths::former_calls(&path)).await?.then_some(0),
                ..Progress::default()
            };
            self.broker.metadata.coordinator().set(&path, &progress.to_payload(checkpoint, usize::MAX).0, None).await?;
        }
        // A worker may have started meanwhile, and a standalone broker does not watch the node of one that runs.
        queue.inbox.push(Change::Checkpoint(name.into(), partition));
        Ok(())
    }

    /// Returns false if the checkpoint could not be stored.
    async fn move_checkpoint(
        &self,
        queue: &Queue,
        worker: &Arc<SubscriptionWorker>,
        checkpoint: Checkpoint,
        counter: &SeekCounter<'_>,
        skipped: &mut Skipped,
    ) -> Result<bool, Refusal> {
        let (counted, plan) = counter.skipped(worker, checkpoint.id).await;
        if worker.is_closed() {
            // It was replaced during the count, and the next round counts again.
            return Ok(false);
        }
        *skipped = counted;
        {
            let _exclusive = queue.checkpoint_moves.lock();
            match plan {
                Some(plan) => plan.carry_out(checkpoint),
                None => worker.seek(checkpoint),
            }
        }
        self.confirm(self.store_checkpoint(queue, worker).await)
    }

    /// Like [`move_checkpoint`](Self::move_checkpoint), but leaves the messages up to `checkpoint` as they are.
    async fn replay(&self, queue: &Queue, worker: &Arc<SubscriptionWorker>, checkpoint: Checkpoint) -> Result<bool, Refusal> {
        let partition = worker.partition();
        let replayed = {
            let _exclusive = queue.checkpoint_moves.lock();
            worker.replay(checkpoint)
        };
        match replayed {
            Ok(()) => {}
            Err(Unreplayable::NotYet) => return Ok(false),
            Err(Unreplayable::Damaged) => {
                let advice = "seek to earliest, or add --discard-waiting to skip what waits before the position; other partitions may have moved";
                let message = format!("the record of waiting messages of partition {partition} is damaged: {advice}");
                return Err(Refusal::new(TErrorCode::WRONG_STATE, message));
            }
        }
        // Only the write is repeated here. Another round of the seek would deliver the messages once more.
        let deadline = Instant::now() + APPLY_TIMEOUT;
        while !self.confirm(self.store_checkpoint(queue, worker).await && worker.is_replay_stored())? {
            if worker.is_closed() {
                return Ok(false);
            } else if Instant::now() >= deadline {
                return Err(Refusal::in_progress(format!(
                    "partition {partition} replays, but that is not stored yet: see the status; other partitions may have moved"
                )));
            }
            sleep(RETRY_DELAY).await;
        }
        Ok(true)
    }

    async fn store_checkpoint(&self, queue: &Queue, worker: &Arc<SubscriptionWorker>) -> bool {
        queue.waiters.wake_fetches(worker.partition());
        // This commit moves nothing, and counts as stored once the seek is.
        let barrier = PullCursor(worker).commit(MessageId::MIN);
        self.broker.checkpoints.write_now(worker).await;
        PullCursor(worker).is_stored(barrier) && !worker.is_closed()
    }

    /// Fails if a full disk keeps the seek from being stored, because asking again would not help.
    fn confirm(&self, is_stored: bool) -> Result<bool, Refusal> {
        let full = self.broker.checkpoints.disk_full("the seek applies, but is not stored yet");
        full.filter(|_| !is_stored).map_or(Ok(is_stored), Err)
    }

    /// Counts the messages that a seek would replay, and those that it would skip unless it keeps them.
    pub async fn preview_seek(&self, context: RequestContext, mut args: rpc::PreviewSeekArgs) -> Result<TSeekPreview, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        args.position = absolute(parse_position(&args.position)?, Moment::now());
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
        let (name, position) = (check_name(&args.subscriber)?, parse_position(&args.position)?);
        // Only the next owner of a partition knows that it has not claimed it yet.
        self.broker.router.check_online(&queue, &args.partitions, "the seek cannot be previewed")?;
        let counter = SeekCounter::new(&queue, args.partitions.len());
        let mut replayed = 0;
        let mut skipped = 0;
        let mut exact = true;
        for partition in args.partitions.into_iter().filter(|p| queue.owns(*p)) {
            let effect = counter.preview(&name, partition, queue.checkpoint_at(partition, &position)?).await?;
            replayed += effect.replayed;
            skipped += effect.skipped;
            exact &= effect.is_exact;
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

/// False for a position with [`BACKWARD_ONLY`], which skips nothing anyway, and for an invalid one, which the seek refuses.
pub fn keeps_waiting_by_default(position: &str) -> bool {
    position.parse().is_ok_and(Position::keeps_waiting)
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
