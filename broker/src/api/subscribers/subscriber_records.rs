//! Subscription records, and the lock that serializes the commands on one subscriber across the cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_coordination::{Claim, Node, Observed, claim};
use hqueue_metadata::{GiveUpAfter, SubscriberRecord, SubscriptionConfig, paths};
use hqueue_protocol::dial::AllowList;
use hqueue_protocol::generated::TErrorCode;
use tokio::sync::{Mutex, MutexGuard, OwnedMutexGuard, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use super::notify_target::NotifyTarget;
use crate::api::context::Context;
use crate::api::{CONCURRENT_REQUESTS, RequestContext};
use crate::catalog::Queue;
use crate::cluster::Cluster;
use crate::refusal::Refusal;
use crate::time::Moment;

const LOCK_TIMEOUT: Duration = Duration::from_secs(15);
/// A watch does not report a lock that came and went between two of its snapshots, so the node is also read this often.
const LOCK_CHECK: Duration = Duration::from_millis(250);
/// How far our ZooKeeper server may lag behind the one where a lock was taken.
const REPLICATION_LAG: Duration = Duration::from_secs(2);
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// In a cluster this includes an ephemeral node, which disappears if the broker dies.
pub struct SubscriberLock<'a> {
    _node: Option<LockNode>,
    _name: OwnedMutexGuard<()>,
    queue: Option<MutexGuard<'a, ()>>,
}

impl SubscriberLock<'_> {
    /// Lets the commands on the queue's other subscribers run, before a wait that depends on this one's endpoint.
    pub fn admit_others(&mut self) {
        self.queue = None;
    }
}

/// Deletes the node on drop.
struct LockNode {
    broker: Arc<Context>,
    path: String,
}

impl LockNode {
    /// Returns the node of another holder if there is one. The request runs in a task of its own: a node that was created for a
    /// cancelled command, such as the `attach` of a worker that has just crashed, would keep every other command waiting.
    async fn create(broker: &Arc<Context>, path: &str) -> Result<Result<Self, Node>, Refusal> {
        let (sender, receiver) = oneshot::channel();
        let request = Self::claim(Arc::clone(broker), path.to_owned());
        broker.scope.spawn_until_abort(async move { drop(sender.send(request.await)) });
        receiver.await.map_err(|_| Refusal::busy("the broker is stopping"))?
    }

    async fn claim(broker: Arc<Context>, path: String) -> Result<Result<Self, Node>, Refusal> {
        let Cluster { claims, .. } = broker.router.placement().cluster().ok_or_else(|| Refusal::failed("there is no cluster"))?;
        let is_stale =
            |node: &Node| node.owner_session.is_none_or(|s| Some(s) != claims.lease.last_session() && claims.book.contains(s));
        match claim(&**broker.metadata.coordinator(), &path, claims.broker.as_bytes(), is_stale).await? {
            Claim::Held { .. } => Ok(Ok(Self { broker, path })),
            Claim::Taken(node) => Ok(Err(node)),
        }
    }
}

impl Drop for LockNode {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.path);
        let metadata = self.broker.metadata.clone();
        self.broker.scope.spawn(async move {
            if let Err(error) = metadata.delete(&path).await {
                tracing::debug!(path, "the lock stays until the session ends: {error}");
            }
        });
    }
}

/// The right to be the one registration of this broker that waits for a subscriber's lock, or holds it.
pub struct Turn(OwnedMutexGuard<Option<Reading>>);

impl Turn {
    /// Keeps the next registration from using the record that this one has seen.
    pub fn begin_change(&mut self) {
        *self.0 = None;
    }
}

/// One read of a record.
#[derive(Debug)]
struct Reading {
    began: Instant,
    stored: Option<SubscriberRecord>,
}

/// The mutexes that are held or awaited, by the path of the record.
#[derive(Debug)]
struct Mutexes<T>(parking_lot::Mutex<BTreeMap<String, Weak<Mutex<T>>>>);

impl<T: Default> Mutexes<T> {
    const fn new() -> Self {
        Self(parking_lot::Mutex::new(BTreeMap::new()))
    }

    fn of(&self, path: String) -> Arc<Mutex<T>> {
        let mut all = self.0.lock();
        all.retain(|_, mutex| mutex.strong_count() > 0);
        let mutex = all.get(&path).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(path, Arc::downgrade(&mutex));
        mutex
    }
}

#[derive(Debug)]
pub struct SubscriberRecords {
    broker: Arc<Context>,
    allow: Arc<AllowList>,
    locks: Mutexes<()>,
    turns: Mutexes<Option<Reading>>,
}

impl SubscriberRecords {
    pub const fn new(broker: Arc<Context>, allow: Arc<AllowList>) -> Self {
        Self { allow, broker, locks: Mutexes::new(), turns: Mutexes::new() }
    }

    /// Rejects a malformed `[tls://]host:port`, or one that the allow-list is certain to deny when it is dialed.
    pub fn check_endpoint(&self, address: &str) -> Result<(), Refusal> {
        hqueue_metadata::check_endpoint(address).map_err(Refusal::invalid)?;
        self.allow.check_name(address).map_err(|denied| Refusal::invalid(format!("cannot push to {address}: {denied}")))
    }

    /// Checks that the request may change a subscriber's options from `old` to `new`.
    pub async fn check_options(
        &self,
        context: RequestContext,
        queue: &Queue,
        old: &SubscriptionConfig,
        new: &SubscriptionConfig,
    ) -> Result<(), Refusal> {
        if new.give_up_after() != GiveUpAfter::Never && queue.name.dead_letter_of().is_some() {
            return Err(Refusal::invalid(format!("give-up-after needs a dead-letter queue, and {} has none", queue.name)));
        }
        let Some(target) = NotifyTarget::of_change(old, new) else { return Ok(()) };
        target.check(&self.broker, context, queue.name.as_str()).await
    }

    pub async fn lock<'a>(&'a self, queue: &'a Queue, name: &str) -> Result<SubscriberLock<'a>, Refusal> {
        let of_name = self.locks.of(record_path(queue, name)?).lock_owned().await;
        let local = queue.commands.lock().await;
        let Some(Cluster { claims, .. }) = self.broker.router.placement().cluster() else {
            return Ok(SubscriberLock { _node: None, _name: of_name, queue: Some(local) });
        };
        let queue = queue.name.as_str();
        self.broker.metadata.create_node(&paths::changing(queue), &[]).await?;
        let path = paths::changing_subscriber(queue, name);
        let deadline = Instant::now() + LOCK_TIMEOUT;
        let node = loop {
            let held = match LockNode::create(&self.broker, &path).await? {
                Ok(node) => break node,
                Err(held) => held,
            };
            let mut node = self.broker.metadata.coordinator().watch_node(&path);
            if timeout_at(deadline, node.wait_for(|seen| matches!(seen, Observed::Seen(None)))).await.is_err() {
                if held.owner_session == claims.lease.last_session() {
                    // No other command runs on this broker, so a request that failed has left the node.
                    break LockNode { broker: Arc::clone(&self.broker), path };
                }
                return Err(being_changed(queue, name));
            }
        };
        Ok(SubscriberLock { _node: Some(node), _name: of_name, queue: Some(local) })
    }

    /// Waits for the commands on the subscriber that have already begun. Unlike [`lock`](Self::lock), this writes nothing, and callers
    /// do not wait for each other.
    pub async fn wait_for_commands(&self, queue: &Queue, name: &str) -> Result<(), Refusal> {
        drop(self.locks.of(record_path(queue, name)?).lock_owned().await);
        let Some(Cluster { claims, .. }) = self.broker.router.placement().cluster() else { return Ok(()) };
        let queue = queue.name.as_str();
        let path = paths::changing_subscriber(queue, name);
        let coordinator = self.broker.metadata.coordinator();
        let deadline = Instant::now() + LOCK_TIMEOUT;
        let mut changes = coordinator.watch_node(&path);
        // The local lock has covered this broker's own commands.
        while coordinator.get(&path).await?.is_some_and(|node| node.payload != claims.broker.as_bytes()) {
            if Instant::now() >= deadline {
                return Err(being_changed(queue, name));
            }
            let _ = timeout(LOCK_CHECK, changes.changed()).await;
        }
        Ok(())
    }

    /// Waits for the earlier registrations that may change the subscriber, and returns the record as they have left it.
    /// Those that have waited together share one read.
    pub async fn take_turn(&self, queue: &Queue, name: &str) -> Result<(Turn, Option<SubscriberRecord>), Refusal> {
        let asked = Instant::now();
        let mut latest = self.turns.of(record_path(queue, name)?).lock_owned().await;
        let reading = match latest.take() {
            Some(reading) if reading.began > asked => reading,
            _ => Reading { began: Instant::now(), stored: self.stored(queue, name).await? },
        };
        let stored = reading.stored.clone();
        *latest = Some(reading);
        Ok((Turn(latest), stored))
    }

    /// Whether any broker holds the subscriber's lock.
    pub async fn is_locked(&self, queue: &Queue, name: &str) -> Result<bool, Refusal> {
        let (path, coordinator) = (paths::changing_subscriber(queue.name.as_str(), name), self.broker.metadata.coordinator());
        if coordinator.get(&path).await?.is_some() {
            return Ok(true);
        }
        let mut node = coordinator.watch_node(&path);
        let locked = node.wait_for(|seen| matches!(seen, Observed::Seen(Some(_))));
        Ok(timeout(REPLICATION_LAG, locked).await.is_ok_and(|locked| locked.is_ok()))
    }

    /// Reads the stored record. A subscriber that was registered by hand has none.
    pub async fn stored(&self, queue: &Queue, name: &str) -> Result<Option<SubscriberRecord>, Refusal> {
        Ok(self.broker.metadata.get(&record_path(queue, name)?).await?.map(|found| found.record))
    }

    /// Reads the record. Without one, a subscriber has the defaults and reads the partitions where it has a checkpoint.
    pub async fn find(&self, queue: &Queue, name: &str) -> Result<Option<SubscriberRecord>, Refusal> {
        if let Some(record) = self.stored(queue, name).await? {
            return Ok(Some(record));
        }
        let read =
            |p| async move { self.broker.metadata.coordinator().get(&paths::checkpoint(queue.name.as_str(), p, name)).await };
        let nodes: Vec<_> = stream::iter(0..queue.partitions()).map(read).buffered(CONCURRENT_REQUESTS).try_collect().await?;
        let found: Vec<i16> = (0..queue.partitions()).zip(&nodes).filter(|(_, node)| node.is_some()).map(|(p, _)| p).collect();
        let partitions = if found.len() == nodes.len() { Vec::new() } else { found.clone() };
        Ok((!found.is_empty()).then(|| SubscriberRecord { partitions, ..Default::default() }))
    }

    /// Whether an endpoint is registered in any partition.
    pub async fn is_registered(&self, queue: &Queue, name: &str) -> Result<bool, Refusal> {
        let list = |p| async move {
            self.broker.metadata.coordinator().children(&paths::checkpoint(queue.name.as_str(), p, name)).await
        };
        let lists: Vec<_> = stream::iter(0..queue.partitions()).map(list).buffered(CONCURRENT_REQUESTS).try_collect().await?;
        Ok(lists.iter().flatten().flatten().any(|child| paths::address_suffix(child).is_some()))
    }

    pub async fn require(&self, queue: &Queue, name: &str) -> Result<SubscriberRecord, Refusal> {
        self.find(queue, name).await?.ok_or_else(|| Refusal::no_subscriber(queue.name.as_str(), name))
    }

    /// Writes a new record, after its checkpoints, and waits until the subscription runs on this broker.
    pub async fn create(&self, queue: &Queue, name: &str, record: &SubscriberRecord) -> Result<(), Refusal> {
        let mut stamped = record.clone();
        stamped.set_created(Moment::now().0);
        if !self.broker.metadata.create(&record_path(queue, name)?, &stamped).await? {
            return Err(already_exists(queue, name));
        }
        if !self
            .broker
            .registry
            .wait_until(START_TIMEOUT, || queue.subscription(name).is_ok_and(|s| s.record().has_settings_of(record)))
            .await
        {
            return Err(Refusal::in_progress(format!("subscriber {name} of queue {} is added, but not served yet", queue.name)));
        }
        tracing::info!(queue = %queue.name, subscriber = name, "added");
        Ok(())
    }

    /// Changes the record, creating it for a subscriber that has none, and returns the result.
    pub async fn update(
        &self,
        queue: &Queue,
        name: &str,
        change: impl Fn(&mut SubscriberRecord) -> Result<(), Refusal>,
    ) -> Result<SubscriberRecord, Refusal> {
        let path = record_path(queue, name)?;
        loop {
            if let Some(updated) = self.broker.metadata.update(&path, &change).await? {
                return Ok(updated.record);
            }
            let implied = self.require(queue, name).await?;
            let mut record = implied.clone();
            change(&mut record)?;
            if record == implied || self.broker.metadata.create(&path, &record).await? {
                return Ok(record);
            }
        }
    }

    /// Stores the time of a `resume`, if the subscriber has a record.
    pub async fn note_resume(&self, queue: &Queue, name: &str) -> Result<(), Refusal> {
        let raise = |record: &mut SubscriberRecord| {
            record.last_resume = Some(Moment::now().0.max(record.last_resume.unwrap_or(0).saturating_add(1)));
            Ok(())
        };
        self.broker.metadata.update(&record_path(queue, name)?, raise).await.map(drop)
    }

    /// That time, or 0.
    pub async fn last_resume(&self, queue: &Queue, name: &str) -> Result<i64, Refusal> {
        let stored = self.broker.metadata.get::<SubscriberRecord>(&record_path(queue, name)?).await?;
        Ok(stored.and_then(|stored| stored.record.last_resume).unwrap_or(0))
    }

    /// Returns false if there was no record.
    pub async fn delete(&self, queue: &Queue, name: &str) -> Result<bool, Refusal> {
        Ok(self.broker.metadata.delete(&record_path(queue, name)?).await?)
    }
}

/// Fails for an invalid name, which could otherwise address another znode.
fn record_path(queue: &Queue, name: &str) -> Result<String, Refusal> {
    let queue = queue.name.as_str();
    if paths::is_subscriber(name) { Ok(paths::subscriber(queue, name)) } else { Err(Refusal::no_subscriber(queue, name)) }
}

pub fn being_changed(queue: &str, name: &str) -> Refusal {
    Refusal::busy(format!("subscriber {name} of queue {queue} is being changed by another command"))
}

pub fn already_exists(queue: &Queue, name: &str) -> Refusal {
    let advice = "use set_subscriber to change its address, topics or options";
    Refusal::new(TErrorCode::EXISTS, format!("subscriber {name} of queue {} exists already: {advice}", queue.name))
}
