//! The delayed messages of one queue on this broker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use hqueue_json::JobSelector;
use hqueue_protocol::names::QueueName;
use hqueue_storage::HistoryTable;
use hqueue_storage::delayed::{Cancellation, Declarations, DelayTable, DelayedPut, Handle, NewPut, PutKey, PutName, Scheduled};
use hqueue_storage::store::{QueueSpec, QueueStore};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio_util::sync::DropGuard;

use super::context::Context;
use super::history::{PutHistory, number_of};
use super::listing;
use super::mailbox::{Found, Listed, Mailbox, NameAction, Reply, Request, answer};
use super::put_group::PutGroup;
use super::releaser::Releaser;
use super::search::{self, Matched, Round};
use crate::cluster::Ownership;
use crate::memory::ReleaseBudget;
use crate::refusal::Refusal;
use crate::tasks::TaskScope;

const CONCURRENT_PARTITIONS: usize = 16;
const DISCOVERY_RETRY: Duration = Duration::from_secs(2);
/// How long a status waits for the totals of newly claimed partitions.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(1);
/// A store that does not take the history must not hold up a shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The figures of this broker's partitions.
#[derive(Debug, Default)]
pub struct Summary {
    pub messages: u64,
    pub bytes: u64,
    pub schedules: u64,
    pub next_due_ms: Option<i64>,
    pub released: u64,
    pub cancelled: u64,
    /// Why some messages cannot be released.
    pub error: Option<String>,
}

#[derive(Debug)]
pub struct Scheduler {
    context: Arc<Context>,
    table: Option<Arc<dyn DelayTable>>,
    scope: TaskScope,
    /// The partitions that have had delayed messages.
    slots: Mutex<BTreeMap<i16, Slot>>,
    /// Stops the search for partitions with delayed messages.
    discovery: Mutex<Option<DropGuard>>,
    /// The result of that search, once it has one.
    discovered: watch::Sender<Option<Result<(), Refusal>>>,
    /// Signals that a command may have cancelled or released pending puts.
    commands: watch::Sender<()>,
}

#[derive(Clone, Debug)]
struct Slot {
    mailbox: Arc<Mailbox>,
    /// Locked by the releaser's task.
    releaser: Arc<tokio::sync::Mutex<Releaser>>,
}

impl Scheduler {
    pub fn new(
        queue: QueueName,
        store: Arc<dyn QueueStore>,
        history: Option<Arc<dyn HistoryTable>>,
        ownership: Arc<Ownership>,
        disabled: Arc<AtomicBool>,
        memory: Arc<ReleaseBudget>,
        scope: TaskScope,
    ) -> Self {
        let table = store.delay_table().filter(|_| queue.dead_letter_of().is_none());
        let context = Context {
            queue,
            store,
            history: Arc::new(PutHistory::new(history, scope.clone())),
            declarations: Arc::default(),
            ownership,
            disabled,
            stop: scope.stop.child_token(),
            steps: tokio::sync::RwLock::default(),
            releases: Semaphore::new(CONCURRENT_PARTITIONS),
            memory,
            ttl_ms: i64::MAX.into(),
            former_cutoff_ms: i64::MIN.into(),
            key_window_ms: 0.into(),
            max_bytes: u64::MAX.into(),
            pending_bytes: 0.into(),
            released: 0.into(),
            cancelled: 0.into(),
        };
        Self {
            context: Arc::new(context),
            table,
            scope,
            slots: Mutex::default(),
            discovery: Mutex::default(),
            discovered: watch::Sender::new(Some(Ok(()))),
            commands: watch::Sender::default(),
        }
    }

    /// Schedules a put. Its order is fixed when this returns, and the future resolves once it is durable. The caller holds the
    /// partition's ownership guard. `among` is the partition count by which the partition of a named put was chosen.
    pub fn put(
        &self,
        partition: i16,
        put: NewPut,
        among: Option<i16>,
    ) -> impl Future<Output = Result<Scheduled, Refusal>> + Send + use<> {
        answer(self.request(partition, |reply| Request::Put { put, among, reply }))
    }

    /// Like [`put`](Self::put) for each put of the group.
    pub fn put_all(&self, group: PutGroup) {
        for (partition, requests) in group.by_partition {
            self.send(partition, requests);
        }
    }

    /// Finds the put that was stored with an idempotency key.
    pub fn lookup(&self, partition: i16, key: PutKey) -> impl Future<Output = Result<Option<Scheduled>, Refusal>> + Send + use<> {
        answer(self.request(partition, |reply| Request::Lookup(key, reply)))
    }

    pub async fn cancel(&self, handle: Handle) -> Result<Cancellation, Refusal> {
        self.announce(answer(self.request(handle.partition(), |reply| Request::Cancel(handle, reply))).await)
    }

    /// Every later put into this partition has at least this [`Handle::sequence`].
    pub async fn next_sequence(&self, partition: i16) -> Result<u64, Refusal> {
        answer(self.request(partition, Request::NextSequence)).await
    }

    /// Releases a put before it is due, and returns whether it was pending. The caller holds the partition's ownership guard.
    pub async fn release_now(&self, handle: Handle) -> Result<bool, Refusal> {
        self.announce(answer(self.request(handle.partition(), |reply| Request::Release(handle, reply))).await)
    }

    /// Cancels puts in as few writes as possible, and returns the number of messages that were still pending.
    pub async fn cancel_many(&self, handles: Vec<Handle>) -> Result<u64, Refusal> {
        let request = |handle: Handle| self.request(handle.partition(), |reply| Request::Cancel(handle, reply));
        let replies: Vec<_> = handles.into_iter().map(request).collect();
        let mut cancelled = 0;
        for reply in replies {
            if let Cancellation::Cancelled(messages) = answer(reply).await? {
                cancelled += u64::from(messages);
            }
        }
        self.announce(Ok(cancelled))
    }

    /// Acts on the put that has this name in a partition, which was chosen `among` so many.
    pub async fn visit(&self, partition: i16, name: PutName, action: NameAction, among: i16) -> Result<Found, Refusal> {
        self.announce(answer(self.request(partition, |reply| Request::Name { name, action, among, reply })).await)
    }

    /// The pending put with this handle, without its messages.
    pub async fn pending(&self, handle: Handle) -> Result<Option<DelayedPut>, Refusal> {
        let previous = format!("{:032x}", number_of(handle).saturating_sub(1)).parse().ok();
        let mut next = answer(self.request(handle.partition(), |reply| Request::List(Listed::All, previous, 1, reply))).await?;
        Ok(next.pop().filter(|put| put.handle == handle))
    }

    pub fn history(&self) -> &PutHistory {
        &self.context.history
    }

    /// Neither the TTL nor a size limit has removed a message that was released at or after this time.
    pub fn retained_from_ms(&self) -> i64 {
        let Context { store, ttl_ms, former_cutoff_ms, max_bytes, .. } = &*self.context;
        if max_bytes.load(Relaxed) < u64::MAX {
            return i64::MAX;
        }
        let cutoff_ms = store.now().latest_ms.saturating_sub(ttl_ms.load(Relaxed));
        cutoff_ms.max(former_cutoff_ms.load(Relaxed)).saturating_add(1)
    }

    /// The stored messages of a pending put.
    pub async fn read(&self, handle: Handle) -> Result<Option<bytes::Bytes>, Refusal> {
        answer(self.request(handle.partition(), |reply| Request::Read(handle, reply))).await
    }

    /// The partitions that may have delayed messages in this broker's store, whoever owns them.
    pub async fn partitions(&self) -> Result<Vec<i16>, Refusal> {
        let Some(table) = &self.table else { return Ok(Vec::new()) };
        Ok(table.partitions().await?)
    }

    /// The first `limit` puts after `after` in owned partitions. Every partition is loaded, even if one fails.
    pub async fn list(
        &self,
        listed: Listed,
        partitions: Vec<i16>,
        after: Option<Handle>,
        limit: usize,
    ) -> Result<Vec<DelayedPut>, Refusal> {
        let read = |partition, after, count| answer(self.request(partition, |reply| Request::List(listed, after, count, reply)));
        listing::page(partitions, after, limit, read).await
    }

    /// Examines a bounded number of the puts after `after`. Returns the matches in any order, and where to continue.
    pub async fn search(
        &self,
        listed: Listed,
        partitions: Vec<i16>,
        after: Option<Handle>,
        selector: &JobSelector,
    ) -> Result<(Vec<Matched>, Option<Handle>), Refusal> {
        let puts = self.list(listed, partitions, after, search::ROUND_PUTS).await?;
        let Round { mut matched, unread, cursor } = Round::plan(selector, puts);
        let read = |(partition, puts)| answer(self.request(partition, |reply| Request::Match(selector.clone(), puts, reply)));
        let mut reads = stream::iter(unread).map(read).buffer_unordered(CONCURRENT_PARTITIONS);
        while let Some(found) = reads.next().await {
            matched.extend(found?);
        }
        Ok((matched, cursor))
    }

    /// Deletes all pending puts. In a shared store, no partition may have an owner.
    pub async fn clear(self: &Arc<Self>) -> Result<(), Refusal> {
        let Some(table) = self.table.clone() else { return Ok(()) };
        let scheduler = Arc::clone(self);
        let (reply, result) = oneshot::channel();
        // In a task, so that the releasers stay locked out if the client disconnects.
        self.scope.spawn_until_abort(async move {
            let _exclusive = scheduler.context.steps.write().await;
            let cleared = table.clear().await;
            for slot in scheduler.slots.lock().values() {
                slot.mailbox.invalidate();
            }
            scheduler.wake_all();
            drop(reply.send(cleared.map_err(Refusal::from)));
        });
        answer(result).await
    }

    /// Applies the queue's settings and state. This broker serves `served` of its partitions.
    pub fn configure(&self, spec: &QueueSpec, former_cutoff_ms: Option<i64>, key_window_ms: i64, served: usize) {
        let served = i16::try_from(served).unwrap_or(i16::MAX);
        self.context.former_cutoff_ms.store(former_cutoff_ms.unwrap_or(i64::MIN), Relaxed);
        self.context.key_window_ms.store(key_window_ms, Relaxed);
        self.context.ttl_ms.store(spec.ttl_ms, Relaxed);
        self.context.max_bytes.store(spec.limit.map_or(u64::MAX, |limit| limit.share(served, spec.partitions)), Relaxed);
        self.wake_all();
    }

    /// Changes what the attached workers say about the schedules. `change` returns whether that may matter.
    pub fn update_declarations(&self, change: impl FnOnce(&Declarations) -> bool) {
        if change(&self.context.declarations) {
            self.wake_all();
        }
    }

    /// Forgets what is known of a partition that another broker may have changed.
    pub fn invalidate(&self, partition: i16) {
        if let Some(slot) = self.slots.lock().get(&partition) {
            slot.mailbox.invalidate();
        }
    }

    /// Loads the delayed messages of the claimed partitions in the background, and retries until that succeeds.
    pub fn discover(self: &Arc<Self>) {
        let scheduler = Arc::clone(self);
        let stop = self.context.stop.child_token();
        *self.discovery.lock() = Some(stop.clone().drop_guard());
        self.discovered.send_replace(None);
        let discover = async move {
            while let Err(refusal) = scheduler.load_claimed().await {
                if scheduler.discovered.send_replace(Some(Err(refusal.clone()))).is_none() {
                    tracing::warn!(queue = %scheduler.context.queue, "cannot release delayed messages: {refusal}");
                }
                tokio::time::sleep(DISCOVERY_RETRY).await;
            }
            scheduler.discovered.send_replace(Some(Ok(())));
        };
        self.scope.spawn_until_abort(async move { stop.run_until_cancelled(discover).await.unwrap_or_default() });
    }

    /// Waits briefly until [`summary`](Self::summary) covers all claimed partitions, and returns whether it does.
    pub async fn wait_until_loaded(&self) -> bool {
        let mut discovered = self.discovered.subscribe();
        tokio::time::timeout(DISCOVERY_TIMEOUT, discovered.wait_for(Option::is_some)).await.is_ok()
    }

    /// Changes after each command that may have cancelled or released pending puts.
    pub fn watch_commands(&self) -> watch::Receiver<()> {
        self.commands.subscribe()
    }

    pub fn summary(&self) -> Summary {
        let mut summary = Summary {
            released: self.context.released.load(Relaxed),
            cancelled: self.context.cancelled.load(Relaxed),
            error: self.discovered.borrow().clone().and_then(Result::err).map(|refusal| refusal.message),
            ..Summary::default()
        };
        for (_, slot) in self.slots.lock().iter().filter(|(partition, _)| self.is_claimed(**partition)) {
            let report = slot.mailbox.report();
            summary.messages += report.totals.messages;
            summary.schedules += report.totals.schedules;
            summary.bytes += report.totals.bytes;
            summary.next_due_ms = summary.next_due_ms.into_iter().chain(report.next_due_ms).min();
            summary.error = summary.error.or(report.error);
        }
        summary
    }

    /// Stops releasing, and waits for the writes in flight.
    pub async fn close(&self) {
        self.context.stop.cancel();
        drop(self.context.steps.write().await);
        tokio::time::timeout(FLUSH_TIMEOUT, self.context.history.flush()).await.unwrap_or_default();
    }

    async fn load_claimed(&self) -> Result<(), Refusal> {
        // A broker that has lost its partitions because it cannot reach the store has nothing to report as stuck.
        if !(0..self.context.ownership.partitions()).any(|partition| self.is_claimed(partition)) {
            return Ok(());
        }
        let mut partitions = self.partitions().await?;
        partitions.retain(|partition| self.is_claimed(*partition));
        self.list(Listed::All, partitions, None, 0).await.map(drop)
    }

    fn announce<T>(&self, result: T) -> T {
        self.commands.send_replace(());
        result
    }

    fn is_claimed(&self, partition: i16) -> bool {
        self.context.ownership.claim_of(partition).is_some()
    }

    fn request<T>(&self, partition: i16, request: impl FnOnce(Reply<T>) -> Request) -> oneshot::Receiver<Result<T, Refusal>> {
        let (reply, result) = oneshot::channel();
        self.send(partition, vec![request(reply)]);
        result
    }

    fn send(&self, partition: i16, requests: Vec<Request>) {
        if let Some(slot) = self.slot(partition) {
            slot.mailbox.push(requests);
            self.wake(&slot);
        } else {
            for request in requests {
                request.fail(Refusal::invalid(format!("queue {} cannot have delayed messages", self.context.queue)));
            }
        }
    }

    fn slot(&self, partition: i16) -> Option<Slot> {
        let table = self.table.as_ref()?;
        let create = || {
            let mailbox = Arc::default();
            let releaser = Releaser::new(Arc::clone(&self.context), Arc::clone(&mailbox), partition, Arc::clone(table));
            Slot { mailbox, releaser: Arc::new(releaser.into()) }
        };
        Some(self.slots.lock().entry(partition).or_insert_with(create).clone())
    }

    /// Makes each partition check what is due.
    pub fn wake_all(&self) {
        for slot in self.slots.lock().values() {
            self.wake(slot);
        }
    }

    fn wake(&self, slot: &Slot) {
        if slot.mailbox.wake() {
            let releaser = Arc::clone(&slot.releaser);
            self.scope.spawn_until_abort(async move { releaser.lock().await.run().await });
        }
    }
}
