//! Changes the settings of a queue that is in use.
//!
//! One write to the queue's record makes the change, and the reconcilers apply it. Every other step is idempotent, so repeating an
//! interrupted command completes it.

mod consequences;
mod moved_keys;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_metadata::{Checkpoint, QueueRecord, QueueState, alter_queue, alter_queue_for_code, paths};
use hqueue_protocol::generated::TQueueChanges;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::{AlterQueue, AlterQueueArgs};

use super::compression;
use super::queues::check_size_limit;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::api::{CONCURRENT_REQUESTS, RequestContext};
use crate::catalog::letter_format::dead_letter_queue;
use crate::catalog::{Queue, check_ownership_quota, wait_for_owners};
use crate::memory::{Charge, Size};
use crate::refusal::Refusal;
use crate::time::Moment;

const APPLY_TIMEOUT: Duration = Duration::from_secs(15);
const PEER_TIMEOUT: Duration = Duration::from_secs(20);

/// How an operator's changes, or the code's, make a new record at some time.
type Rule = fn(&QueueRecord, &TQueueChanges, i64) -> Result<QueueRecord, String>;

#[derive(Debug)]
pub struct QueueAlter {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
}

impl QueueAlter {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>) -> Self {
        Self { records, broker }
    }

    /// Returns the consequences, once every running broker has applied the change.
    pub async fn alter(&self, context: RequestContext, args: AlterQueueArgs) -> Result<Vec<String>, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let name = queue.name.as_str();
        if let Some(parent) = queue.name.dead_letter_of() {
            return Err(Refusal::invalid(format!(
                "queue {name} holds dead letters and follows the TTL of {parent}: alter that queue"
            )));
        }
        let old = self.broker.metadata.queue(name).await?.ok_or_else(|| Refusal::no_queue(name))?.record;
        let new = self.altered(&old, &args.changes, alter_queue)?;
        compression::check_change(&self.broker, &old, &new)?;
        check_ownership_quota(&self.broker.metadata, self.broker.router.placement(), name, old.partitions..new.partitions)?;
        let _memory = self.admit(&queue, new.partitions - old.partitions)?;
        let mut consequences = consequences::of_settings(&old, &new, self.broker.router.placement().cluster().is_some());
        let preview = self.on_all_brokers(context, AlterQueueArgs { dry_run: true, ..args.clone() }).await;
        consequences.extend(preview.map_err(|error| {
            Refusal::new(
                error.code,
                format!("nothing was changed, because not every running broker can alter the queue: {error}"),
            )
        })?);
        if !args.dry_run {
            self.write(name, &old, &args.changes, alter_queue).await?;
            let QueueRecord { partitions, ttl_seconds, retention, .. } = new;
            tracing::info!(queue = name, partitions, ttl_seconds, max_bytes = retention.max_bytes, "altered");
            self.complete(context, &queue, args).await.map_err(|error| {
                Refusal::new(error.code, format!("queue {name} is altered, but repeat the command to complete it: {error}"))
            })?;
        }
        Ok(consequences)
    }

    /// Applies the values of an application's code. A broker that does not answer applies them when it sees the record.
    pub async fn apply_declared(&self, context: RequestContext, queue: &Queue, changes: TQueueChanges) -> Result<(), Refusal> {
        let name = queue.name.as_str();
        self.write(name, &queue.record().0, &changes, alter_queue_for_code).await?;
        tracing::info!(queue = name, changes.ttl_seconds, changes.dedup_window_ms, "altered by an application's code");
        if changes.ttl_seconds.is_some() {
            self.propagate_ttl(name).await?;
        }
        self.settle(context, queue, changes).await
    }

    /// Makes it a queue of jobs, which keeps them for its first worker.
    pub async fn mark_for_jobs(&self, context: RequestContext, queue: &Queue) -> Result<(), Refusal> {
        let mark = |record: &mut QueueRecord| {
            record.used_for_jobs |= record.uid == queue.uid;
            Ok::<_, Refusal>(())
        };
        self.broker.metadata.update(&paths::queue(queue.name.as_str()), mark).await?;
        self.settle(context, queue, only_ttl(None)).await
    }

    /// Waits until the brokers that answer have applied the queue's record.
    async fn settle(&self, context: RequestContext, queue: &Queue, changes: TQueueChanges) -> Result<(), Refusal> {
        let args = AlterQueueArgs { queue_name: queue.wire_name(), changes, dry_run: false };
        self.alter_local(context, args.clone()).await?;
        self.broker.router.settle::<AlterQueue>(&args).await;
        Ok(())
    }

    /// Reserves the memory of added partitions, and of the subscribers that will read them.
    fn admit(&self, queue: &Queue, added: i16) -> Result<Charge, Refusal> {
        let share = self.broker.router.placement().share_of(added.unsigned_abs().into());
        let readers = queue.subscriptions().into_iter().filter(|subscription| subscription.record().partitions.is_empty());
        let workers = readers.map(|subscription| Size::workers(share, subscription.filter().is_selective()));
        let what = format!("the growth of queue {}", queue.name);
        self.broker.registry.footprint.admit(&what, workers.fold(Size::partitions(added), |sum, size| sum + size))
    }

    /// A dry run returns the effect on this broker's messages. Otherwise waits until this broker has applied the changes.
    pub async fn alter_local(&self, _: RequestContext, args: AlterQueueArgs) -> Result<Vec<String>, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let name = queue.name.as_str();
        let place = self
            .broker
            .router
            .placement()
            .cluster()
            .map_or_else(String::new, |cluster| format!(" on {}", cluster.members.name()));
        if args.dry_run {
            let is_held = self.broker.hold_delivery;
            let new = self.altered(&queue.record().0, &args.changes, alter_queue)?;
            let mut sentences = consequences::of_messages(&queue, &new, &place, is_held).await?;
            if let Some(letters) = self.broker.registry.get(dead_letter_queue(name).as_bytes()) {
                let new = self.altered(&letters.record().0, &only_ttl(args.changes.ttl_seconds), alter_queue)?;
                sentences.extend(consequences::of_messages(&letters, &new, &place, is_held).await?);
            }
            return Ok(sentences);
        }
        let version = self.broker.metadata.queue(name).await?.map_or(0, |stored| stored.version);
        if !self.broker.registry.wait_until(APPLY_TIMEOUT, || queue.record().1 >= version).await {
            return Err(self
                .broker
                .registry
                .error(name)
                .unwrap_or_else(|| Refusal::busy(format!("the change is not applied{place} yet"))));
        }
        // A subscriber that is being added with the old partition count has its record after this.
        drop(queue.commands.lock().await);
        Ok(Vec::new())
    }

    fn altered(&self, old: &QueueRecord, changes: &TQueueChanges, rule: Rule) -> Result<QueueRecord, Refusal> {
        // All queues of a broker share one guarded clock.
        let now_ms = self.broker.registry.queues().first().map_or_else(|| Moment::now().0, |queue| queue.store.now().earliest_ms);
        let mut new = rule(old, changes, now_ms).map_err(Refusal::invalid)?;
        if self.broker.hold_delivery {
            // Expiry is held too, so nothing has expired under the TTL that is replaced.
            new.former_ttl = old.former_ttl;
        }
        check_size_limit(&*self.broker.store, &new)?;
        Ok(new)
    }

    async fn on_all_brokers(&self, context: RequestContext, args: AlterQueueArgs) -> Result<Vec<String>, Refusal> {
        let mut sentences = self.alter_local(context, args.clone()).await?;
        for (_, result) in self.broker.router.broadcast::<AlterQueue>(&args, PEER_TIMEOUT).await {
            sentences.extend(result?);
        }
        Ok(sentences)
    }

    async fn write(&self, name: &str, old: &QueueRecord, changes: &TQueueChanges, rule: Rule) -> Result<(), Refusal> {
        // The store's own TTL is raised before the queue's and lowered after it, so that it never deletes a live message.
        if let Some(longer) = changes.ttl_seconds.filter(|ttl| *ttl > old.storage_ttl_seconds()) {
            self.broker.store.set_storage_ttl(name, longer.saturating_mul(1000)).await?;
        }
        let change = |record: &mut QueueRecord| {
            if record.uid != old.uid || record.state == QueueState::Dropping {
                return Err(Refusal::no_queue(name));
            }
            *record = self.altered(record, changes, rule)?;
            Ok(())
        };
        self.broker.metadata.update(&paths::queue(name), change).await?.map(drop).ok_or_else(|| Refusal::no_queue(name))
    }

    async fn complete(&self, context: RequestContext, queue: &Queue, args: AlterQueueArgs) -> Result<(), Refusal> {
        let sets_ttl = args.changes.ttl_seconds.is_some();
        let applied = self.on_all_brokers(context, args).await;
        if sets_ttl {
            self.propagate_ttl(queue.name.as_str()).await?;
        }
        applied?;
        self.complete_growth(queue).await
    }

    /// Gives the queue's TTL to its dead-letter queue and to the store, again if a concurrent command has changed it.
    async fn propagate_ttl(&self, name: &str) -> Result<(), Refusal> {
        let (letters, mut done) = (dead_letter_queue(name), None);
        let ttls = |record: QueueRecord| (record.storage_ttl_seconds(), record.letter_ttl_seconds());
        while let Some((ttl, letter_ttl)) = self.broker.metadata.queue(name).await?.map(|stored| ttls(stored.record))
            && done.replace((ttl, letter_ttl)) != Some((ttl, letter_ttl))
        {
            if let Some(stored) = self.broker.metadata.queue(&letters).await? {
                self.write(&letters, &stored.record, &only_ttl(Some(letter_ttl)), alter_queue).await?;
                self.broker.store.set_storage_ttl(&letters, letter_ttl.saturating_mul(1000)).await?;
            }
            self.broker.store.set_storage_ttl(name, ttl.saturating_mul(1000)).await?;
        }
        Ok(())
    }

    /// Clears `growing_from` once the added partitions have owners and checkpoints. After that, a missing checkpoint is a lost one.
    async fn complete_growth(&self, queue: &Queue) -> Result<(), Refusal> {
        let (name, record) = (queue.name.as_str(), queue.record().0);
        let Some(first) = record.growing_from else { return Ok(()) };
        let mut subscribers = BTreeSet::new();
        for parent in [paths::subscribers(name), paths::partition(name, 0)] {
            subscribers.extend(self.broker.metadata.coordinator().children(&parent).await?.unwrap_or_default());
        }
        subscribers.retain(|child| paths::is_subscriber(child));
        for subscriber in &subscribers {
            let _lock = self.records.lock(queue, subscriber).await?;
            if self.reads_all(queue, subscriber, first).await? {
                let start = Checkpoint { number: Some(0), ..Checkpoint::at(MessageId::MIN) };
                let create = |p| async move {
                    self.broker.metadata.create_checkpoint(&paths::checkpoint(name, p, subscriber), start).await.map(drop)
                };
                stream::iter(first..record.partitions)
                    .map(create)
                    .buffer_unordered(CONCURRENT_REQUESTS)
                    .try_collect::<()>()
                    .await?;
            }
        }
        if let Some(cluster) = self.broker.router.placement().cluster() {
            wait_for_owners(&self.broker.metadata, cluster, queue, first..record.partitions).await.map_err(Refusal::busy)?;
        }
        let clear = |stored: &mut QueueRecord| {
            if (stored.uid, stored.partitions) == (record.uid, record.partitions) {
                stored.growing_from = None;
            }
            Ok(())
        };
        self.broker.metadata.update(&paths::queue(name), clear).await.map(drop)
    }

    /// A subscriber without a record reads all partitions if it has a checkpoint in each of the first `count`.
    async fn reads_all(&self, queue: &Queue, subscriber: &str, count: i16) -> Result<bool, Refusal> {
        Ok(match self.records.stored(queue, subscriber).await? {
            Some(record) => record.partitions.is_empty(),
            None => self.records.find(queue, subscriber).await?.is_some_and(|implied| (0..count).all(|p| implied.reads(p))),
        })
    }
}

fn only_ttl(seconds: Option<i64>) -> TQueueChanges {
    TQueueChanges::new(None, seconds, None, None, None, None, None)
}
