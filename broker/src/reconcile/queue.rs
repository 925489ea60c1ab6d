//! Reconciles one queue: opens, updates and drops it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_coordination::{Node, Watched};
use hqueue_metadata::{Assignment, Compression, QueueRecord, QueueState, Record, paths};
use hqueue_protocol::names::QueueName;
use hqueue_storage::live_spec::FormerTtl;
use hqueue_storage::store::{QueueStore, StoreError};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::handover::Reason;
use super::subscribers::Subscribers;
use super::{Reconciler, drain, exclusive};
use crate::catalog::letter_format::is_dead_letter_queue;
use crate::catalog::{Change, Inbox, Loss, Queue, StopRequest, store_spec};
use crate::cluster::Pace;
use crate::memory::{Charge, Size};
use crate::partition::CommitWaiters;
use crate::placement::Placement;
use crate::refusal::Refusal;

/// A pass is followed by a pause of the same length, up to this limit, so that a burst of changes is handled in few passes.
const MAX_PAUSE: Duration = Duration::from_millis(250);

pub(super) struct QueueReconciler<'a> {
    parent: &'a Reconciler,
    name: String,
    watched: Watched,
    inbox: Arc<Inbox>,
    stop_requests: mpsc::Receiver<StopRequest>,
    open: Option<(Arc<Queue>, Subscribers<'a>)>,
    /// A closed queue whose partitions are released once its messages have been deleted.
    dropping: Option<Arc<Queue>>,
    /// The result of the last pass over the queue's own znodes.
    outcome: Result<(), Refusal>,
    memory: Charge,
}

impl<'a> QueueReconciler<'a> {
    pub(super) fn new(parent: &'a Reconciler, name: String) -> Self {
        parent.registry.begin_open(&name, None);
        let (inbox, stop_requests) = Inbox::new();
        let mut watched = parent.watched();
        watched.wake_on_change(inbox.waker(Change::Queue));
        inbox.push(Change::Queue);
        let memory = parent.registry.footprint.charge();
        Self { parent, name, watched, inbox, stop_requests, open: None, dropping: None, outcome: Ok(()), memory }
    }

    /// Runs until the broker stops, or until the queue is both closed and `unlisted`. Returns the queue's name.
    pub(super) async fn run(mut self, unlisted: CancellationToken) -> String {
        let Reconciler { registry, store, lease, scope, .. } = self.parent;
        let mut pace = Pace::new("reconciling a queue");
        let mut session = lease.last_session();
        let mut retry_at = None;
        while !scope.stop.is_cancelled() {
            let started = Instant::now();
            let changes = self.inbox.take();
            let is_full = changes.contains(&Change::Queue);
            let result = tokio::select! {
                result = self.pass(changes) => result,
                // A remote store may hang. Unfinished work ends with our session, or is completed by the next owner.
                () = scope.stop.cancelled(), if store.capabilities().may_hang => break,
            };
            if self.open.as_ref().is_some_and(|(_, subscribers)| subscribers.is_interrupted()) && result.is_ok() {
                registry.notify();
                continue;
            }
            registry.end_pass(&self.name, result.clone().err());
            if is_dead_letter_queue(&self.name) {
                registry.has_retries.notify_one();
            }
            // A failure is retried by a full pass, and only a full pass cancels the retry.
            if is_full || (result.is_err() && retry_at.is_none()) {
                let delay = pace.after(&result.map_err(|refusal| format!("queue {}: {refusal}", self.name)));
                retry_at = delay.map(|delay| Instant::now() + delay);
            }
            sleep(started.elapsed().min(MAX_PAUSE)).await;
            tokio::select! {
                () = self.inbox.changed() => {}
                Some(StopRequest { subscriber, ack }) = self.stop_requests.recv() => {
                    let removed = self.open.as_mut().and_then(|(_, subscribers)| subscribers.remove(&subscriber));
                    if let Err(Some(abandoned)) = ack.send(removed) {
                        scope.spawn(drain(abandoned));
                    }
                }
                () = lease.other_than(session) => {
                    session = lease.last_session();
                    self.inbox.push(Change::Queue);
                }
                () = sleep_until(retry_at.unwrap_or(started)), if retry_at.is_some() => self.inbox.push(Change::Queue),
                () = unlisted.cancelled(), if self.open.is_none() => {
                    registry.remove(&self.name);
                    break;
                }
                () = scope.stop.cancelled() => {}
            }
        }
        self.name
    }

    async fn pass(&mut self, changes: BTreeSet<Change>) -> Result<(), Refusal> {
        if changes.contains(&Change::Queue) {
            self.watched.begin();
            self.outcome = self.reconcile_queue().await;
            self.watched.end();
        }
        // An unreadable record or a failed claim does not hold up the partitions that are already served.
        let subscribers = match &mut self.open {
            Some((_, subscribers)) => subscribers.reconcile(changes).await,
            None => Ok(()),
        };
        self.outcome.clone().and(subscribers)
    }

    async fn reconcile_queue(&mut self) -> Result<(), Refusal> {
        let path = paths::queue(&self.name);
        let Some(node) = self.watched.node(&path).await? else {
            if let Some(queue) = self.close().await {
                self.parent.partitions(&queue).release_all().await;
                // A local log still has the messages, and `status` lists them as data of an unknown queue.
                if self.parent.placement.partitions_move() && queue.check_enabled().is_ok() && queue.puts.has_acknowledged() {
                    self.parent.registry.losses.record(&self.name, Loss::Vanished);
                }
                tracing::error!(
                    queue = self.name,
                    event = "queue_metadata_missing",
                    "its node is gone although nobody dropped it: it is not served any more; its messages are kept"
                );
            }
            return Ok(());
        };
        if node.payload.is_empty() {
            // Not a queue: a client created this node as the parent of another.
            return Ok(());
        }
        let record = QueueRecord::from_node(&path, &node)?;
        if self.open.as_ref().is_some_and(|(queue, _)| queue.uid != record.uid) {
            // Dropped and recreated between two passes.
            self.close().await;
        }
        let count = record.partitions;
        match &self.open {
            _ if count < 1 => return Err(Refusal::failed(format!("node {path} is invalid: it has {count} partitions"))),
            Some((queue, _)) if record.state == QueueState::Dropping => {
                queue.set_record(QueueRecord { partitions: queue.partitions(), ..record.clone() }, node.version);
            }
            _ if record.ttl_seconds < 1 && record.state != QueueState::Dropping => {
                return Err(Refusal::failed(format!("node {path} is invalid: it has a TTL of {} seconds", record.ttl_seconds)));
            }
            Some((queue, _)) if count < queue.partitions() => {
                let actual = queue.partitions();
                return Err(Refusal::failed(format!("node {path} says {count} partitions, but the queue has {actual}")));
            }
            Some((queue, _)) if queue.record().1 != node.version => self.update(queue, record.clone(), node.version).await?,
            _ => {}
        }
        if record.state == QueueState::Dropping {
            return self.drop_queue(&record, &node).await.inspect_err(|_| self.parent.registry.set_record(&self.name, record));
        }
        let (queue, subscribers) = match &mut self.open {
            Some(open) => open,
            None => {
                let queue = self.open_queue(record, node.version).await?;
                self.open.insert((Arc::clone(&queue), Subscribers::new(self.parent, queue)))
            }
        };
        self.memory.set(Size::QUEUE + Size::partitions(count));
        let (served, claimed) = self.parent.partitions(queue).reconcile(&mut self.watched).await?;
        subscribers.set_partitions(served);
        claimed
    }

    /// Applies a changed record. Requests see added partitions only once everything is ready for them.
    async fn update(&self, queue: &Queue, record: QueueRecord, version: i32) -> Result<(), Refusal> {
        let settings = |record: &QueueRecord| (store_spec(&self.name, record), record.former_ttl, record.compression());
        if settings(&queue.record().0) != settings(&record) {
            configure(&*queue.store, &self.name, &record).await?;
        }
        queue.waiters.grow(record.partitions);
        queue.ownership.grow(record.partitions);
        if let (Placement::Standalone, Some(session)) = (&self.parent.placement, self.parent.lease.last_session()) {
            for partition in queue.partitions()..record.partitions {
                queue.ownership.claimed(partition, session);
            }
        }
        queue.set_record(record, version);
        Ok(())
    }

    async fn open_queue(&self, record: QueueRecord, version: i32) -> Result<Arc<Queue>, Refusal> {
        let Reconciler { metadata, registry, store, placement, lease, opens, scope, .. } = self.parent;
        let name = QueueName::from_bytes(self.name.as_bytes()).map_err(Refusal::invalid)?;
        registry.begin_open(&self.name, Some(record.clone()));
        let _permit = opens.acquire().await;
        if placement.partitions_move() {
            // The queue may have been dropped while we waited, and its table must not be created again.
            let current = metadata.queue(&self.name).await?.map(|found| found.record);
            if !current.is_some_and(|current| current.uid == record.uid && current.state != QueueState::Dropping) {
                return Err(Refusal::no_queue(&self.name));
            }
        }
        if self.was_stored_here(&record).await? {
            store.expect_queue(&self.name, record.uid).await?;
        }
        let may_hold = name.dead_letter_of().is_some() || super::holders::may_have_holders(metadata, &self.name, &record).await?;
        let waiters = CommitWaiters::new(record.partitions, scope.clone());
        let log =
            store.open_configured(store_spec(&self.name, &record), &record.configuration, Arc::clone(&waiters) as _).await?;
        log.holds().set_enabled(may_hold);
        if record.former_ttl.is_some() || record.compression() != Compression::None {
            configure(&*log, &self.name, &record).await?;
        }
        let inbox = Arc::clone(&self.inbox);
        let releases = Arc::clone(&self.parent.releases);
        let history = &self.parent.subscriptions.history;
        let queue =
            Arc::new(Queue::new(name, record, version, log, waiters, lease.clone(), inbox, releases, history, scope.clone()));
        // A partition that moves is indexed each time it is acquired.
        if let Some(letters) = queue.letters.as_ref().filter(|_| !placement.partitions_move()) {
            letters.reload(&queue.store).await?;
        }
        registry.insert(&queue);
        Ok(queue)
    }

    /// Whether the metadata proves that this broker has opened the queue before. The store may not know: a directory may have no
    /// manifest, and a backup can predate the queue.
    async fn was_stored_here(&self, record: &QueueRecord) -> Result<bool, Refusal> {
        let coordinator = self.parent.metadata.coordinator();
        let broker = match &self.parent.placement {
            Placement::Standalone => return Ok(coordinator.get(&paths::subscribers(&self.name)).await?.is_some()),
            Placement::Pinned(cluster) => cluster.members.name(),
            Placement::Shared(_) => return Ok(false),
        };
        let node = coordinator.get(&paths::assignment(&self.name)).await?;
        let assignment = node.and_then(|node| Assignment::from_payload(&node.payload, record.partitions).ok());
        let Some(partition) = assignment.and_then(|assignment| assignment.partitions_of(broker).next()) else { return Ok(false) };
        // A partition's node names the broker that claimed it last.
        Ok(coordinator.get(&paths::partition(&self.name, partition)).await?.is_some_and(|node| node.payload == broker.as_bytes()))
    }

    /// Stops serving the queue and keeps its messages. Returns it if it was open.
    async fn close(&mut self) -> Option<Arc<Queue>> {
        let (queue, _) = self.open.take()?;
        self.memory.set(Size::default());
        self.parent.registry.remove(&self.name);
        queue.delayed.close().await;
        self.parent.partitions(&queue).hand_over_all(Reason::Close).await;
        join_all(queue.take_subscriptions().into_iter().map(drain)).await;
        self.parent.store.detach(&self.name, queue.uid).await;
        Some(queue)
    }

    /// Deletes the messages first and the znodes last, so that an interrupted drop resumes.
    async fn drop_queue(&mut self, record: &QueueRecord, node: &Node) -> Result<(), Refusal> {
        let Reconciler { metadata, store, placement, .. } = self.parent;
        self.dropping = self.close().await.or(self.dropping.take());
        let name = self.name.as_str();
        match placement {
            Placement::Standalone => {
                store.destroy(name, record.uid, record.partitions).await?;
                metadata.delete_queue(name, node).await?;
            }
            // The balancer deletes the znodes once every broker has released its partitions.
            Placement::Pinned(_) => {
                store.destroy(name, record.uid, record.partitions).await?;
                if let Some(queue) = &self.dropping {
                    self.parent.partitions(queue).release_all().await;
                }
            }
            Placement::Shared(cluster) => {
                exclusive::drop_shared(metadata, cluster, &**store, name, record, node, &mut self.watched).await?
            }
        }
        if self.dropping.take().is_some() {
            tracing::info!(queue = name, "dropped");
        }
        Ok(())
    }
}

async fn configure(store: &dyn QueueStore, name: &str, record: &QueueRecord) -> Result<(), StoreError> {
    let former =
        record.former_ttl.map(|former| FormerTtl { ttl_ms: former.seconds.saturating_mul(1000), until_ms: former.until });
    store.set_compressed(record.compression() != Compression::None);
    store.reconfigure(store_spec(name, record), former).await
}
