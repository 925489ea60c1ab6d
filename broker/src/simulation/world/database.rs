//! A shared store: the real engine on the fenced backend in memory, with delays, stalls and failed writes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_metadata::paths;
use hqueue_protocol::id::MessageId;
use hqueue_storage::HistoryTable;
use hqueue_storage::admin::{Capabilities, StoreAdmin};
use hqueue_storage::budgets::StoreBudgets;
use hqueue_storage::clock::Clock;
use hqueue_storage::delayed::DelayTable;
use hqueue_storage::engine::{Acquired, Backend, Batching, Chunk, Claim, Engine, EngineOptions, Partitions, View};
use hqueue_storage::marks::Marks;
use hqueue_storage::memory::MemoryTable;
use hqueue_storage::store::{
    CommitListener, Count, MessageStore, PartitionStatistics, QueueSpec, QueueStore, ReadBatch, StoreCounters, StoreError,
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use uuid::Uuid;

use super::ensemble::Server;
use super::fenced::{Fenced, Table, Token};
use super::history::RemoteHistory;
use super::host::{Host, Stall, millis};
use super::table::{Faults, Planted, RemoteTable};
use crate::cluster::SessionBook;
use crate::time::Moment;

pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

const BATCHING: Batching = Batching {
    partitions_per_lane: 2,
    calls_per_lane: 1,
    messages_per_call: 1000,
    bytes_per_call: 1 << 20,
    splits_appends: false,
};

#[derive(Debug, Default)]
pub struct Database {
    tables: Mutex<BTreeMap<Uuid, Arc<Table>>>,
    locks: Mutex<BTreeMap<String, Arc<Stall>>>,
    faults: Mutex<BTreeMap<Uuid, TableFaults>>,
}

#[derive(Clone, Debug, Default)]
struct TableFaults {
    delayed: Arc<Mutex<Faults>>,
    waiting: Arc<Mutex<Faults>>,
    history: Arc<Mutex<Faults>>,
}

impl Database {
    /// Every statement on the queue waits for this.
    pub fn lock_of(&self, queue: &str) -> Arc<Stall> {
        Arc::clone(self.locks.lock().entry(queue.to_owned()).or_default())
    }

    /// Makes the next write to each queue, and to each of its tables, fail.
    pub fn fail_writes(&self, retryable: bool) {
        self.tables.lock().values().for_each(|table| *table.failure.lock() = Some(failure(retryable)));
        for faults in self.faults.lock().values().flat_map(|faults| [&faults.delayed, &faults.waiting, &faults.history]) {
            faults.lock().failure = Some(failure(retryable));
        }
    }

    /// Direct access to each queue's table of waiting messages.
    pub fn waiting_tables(&self) -> Vec<MemoryTable> {
        self.tables.lock().values().map(|table| MemoryTable::new(Arc::clone(&table.waiting), |_| Ok(()))).collect()
    }

    /// Plants a fault in each queue's table of delayed messages.
    pub fn plant(&self, planted: Planted) {
        self.faults.lock().values().for_each(|faults| faults.delayed.lock().planted = Some(planted));
    }
}

pub(super) fn failure(retryable: bool) -> StoreError {
    StoreError::Remote { what: "writing", reason: "the database has failed".to_owned(), retryable }
}

#[derive(Debug)]
struct PausedClock;

impl Clock for PausedClock {
    fn now_ms(&self) -> i64 {
        Moment::now().0
    }

    fn monotonic_ms(&self) -> i64 {
        Moment::steady().0
    }
}

/// A broker as the database sees it.
#[derive(Clone, Debug)]
pub struct User {
    pub host: Arc<Host>,
    pub sessions: Arc<SessionBook>,
    pub ensemble: Arc<std::sync::Mutex<Server>>,
}

#[derive(Debug)]
pub struct Store {
    engine: Engine<Remote>,
    database: Arc<Database>,
    user: User,
}

impl Store {
    pub fn new(database: Arc<Database>, user: User, marks: Arc<dyn Marks>) -> Self {
        // With the small cache, deliveries read from the database too.
        let tail_bytes = if fastrand::bool() { 16 << 10 } else { 8 << 20 };
        let options = EngineOptions { waiting_bytes: 64 << 20, tail_bytes, write_timeout: WRITE_TIMEOUT, owns_everything: false };
        Self { engine: Engine::new(options, Arc::new(PausedClock), marks), database, user }
    }
}

impl MessageStore for Store {
    fn open_queue(
        &self,
        spec: QueueSpec,
        listener: Arc<dyn CommitListener>,
    ) -> BoxFuture<'_, Result<Arc<dyn QueueStore>, StoreError>> {
        Box::pin(async move {
            self.engine.check_open()?;
            if let Some(open) = self.engine.reopen(&spec, &listener) {
                return Ok(open);
            }
            let table = Fenced(Arc::clone(self.database.tables.lock().entry(spec.uid).or_default()));
            let link = Link { lock: self.database.lock_of(&spec.name), host: Arc::clone(&self.user.host) };
            let faults = self.database.faults.lock().entry(spec.uid).or_default().clone();
            let backend = Remote { table, link, faults, user: self.user.clone() };
            self.engine.open(spec, backend, BATCHING, listener).await
        })
    }

    fn remove_queue(&self, name: &str, uid: Uuid) -> BoxFuture<'_, Result<(), StoreError>> {
        let name = name.to_owned();
        Box::pin(async move {
            self.engine.detach(&name, uid).await;
            self.user.host.alive().await;
            self.database.tables.lock().remove(&uid);
            Ok(())
        })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.engine.close())
    }

    fn use_budgets(&self, budgets: StoreBudgets) {
        self.engine.use_budgets(budgets);
    }

    fn counters(&self) -> StoreCounters {
        self.engine.counters()
    }
}

impl StoreAdmin for Store {
    fn capabilities(&self) -> Capabilities {
        Capabilities::shared("the store")
    }

    fn detach<'a>(&'a self, name: &'a str, uid: Uuid) -> BoxFuture<'a, ()> {
        Box::pin(async move { drop(self.engine.detach(name, uid).await) })
    }

    fn truncate_unowned<'a>(
        &'a self,
        name: &'a str,
        uid: Uuid,
        has_lock: &'a (dyn Fn() -> bool + Send + Sync),
    ) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(self.engine.truncate_unowned(name, uid, has_lock))
    }
}

/// The way from one broker to one queue's data.
#[derive(Clone, Debug)]
pub(super) struct Link {
    lock: Arc<Stall>,
    host: Arc<Host>,
}

impl Link {
    pub(super) async fn travel(&self) {
        sleep(millis(1..10)).await;
        self.lock.passed().await;
        self.host.database.passed().await;
        self.host.alive().await;
    }

    pub(super) async fn run<T>(&self, statement: impl Future<Output = T>) -> T {
        self.travel().await;
        let result = statement.await;
        self.travel().await;
        result
    }
}

/// One queue's table, as one broker reaches it.
#[derive(Debug)]
struct Remote {
    table: Fenced,
    link: Link,
    faults: TableFaults,
    user: User,
}

impl Remote {
    /// The fence would hide this fault, but not every store has one.
    fn check_owner(&self, queue: &str, chunk: &Chunk) {
        let path = paths::owner(queue, chunk.of.partition);
        let holder = self.user.ensemble.lock().unwrap().holder_since(&path);
        let is_stale =
            holder.is_some_and(|(session, since)| !self.user.sessions.contains(session) && since.0 < chunk.of.arrival_ms);
        assert!(!is_stale, "{} accepted a put after another broker had taken {path}", self.user.host.ip);
    }
}

impl Backend for Remote {
    type State = Token;

    async fn acquire(
        &self,
        owned: &Partitions<Token>,
        range: Range<i16>,
        claim: Claim,
    ) -> Result<Vec<Acquired<Token>>, StoreError> {
        // As in PostgreSQL, this is a compare-and-set: the request of a broker that was paused cannot replace a later owner.
        let replaced = self.table.tokens(range.clone());
        let was_current = owned.is_current(claim.session);
        let take_over = async {
            if !was_current || self.table.tokens(range.clone()) != replaced {
                return Err(StoreError::NotHeld { partition: range.start, reason: "another broker has taken it over" });
            }
            self.table.acquire(owned, range, claim).await
        };
        self.link.run(take_over).await
    }

    async fn write(&self, owned: &Partitions<Token>, chunks: &[Chunk], deadline: Instant) -> Result<(), StoreError> {
        self.user.host.alive().await;
        chunks.iter().for_each(|chunk| self.check_owner(&owned.spec.name, chunk));
        timeout_at(deadline, self.link.travel()).await.map_err(|_| failure(true))?;
        let result = self.table.write(owned, chunks, deadline).await;
        self.link.travel().await;
        result
    }

    async fn save(&self, owned: &Partitions<Token>, which: &[i16], is_final: bool) -> Result<(), StoreError> {
        self.link.run(self.table.save(owned, which, is_final)).await
    }

    async fn purge(&self, has_lock: &(dyn Fn() -> bool + Send + Sync)) -> Result<(), StoreError> {
        self.link.run(self.table.purge(has_lock)).await
    }

    async fn read(&self, view: &View, from: MessageId, max_bytes: usize) -> Result<ReadBatch, StoreError> {
        self.link.run(self.table.read(view, from, max_bytes)).await
    }

    async fn count(&self, view: &View, from: MessageId, topics: &[Vec<u8>], most: u64) -> Result<Count, StoreError> {
        self.link.run(self.table.count(view, from, topics, most)).await
    }

    async fn first(&self, view: &View, from: MessageId, topics: &[Vec<u8>]) -> Result<Option<MessageId>, StoreError> {
        self.link.run(self.table.first(view, from, topics)).await
    }

    async fn statistics(&self, view: &View) -> Result<PartitionStatistics, StoreError> {
        self.link.run(self.table.statistics(view)).await
    }

    fn waiting_table(&self, owned: &Arc<Partitions<Token>>) -> Option<Arc<dyn DelayTable>> {
        let rows = self.table.waiting_table(owned)?;
        Some(Arc::new(RemoteTable { rows, link: self.link.clone(), faults: Arc::clone(&self.faults.waiting) }))
    }

    fn history_table(&self, owned: &Arc<Partitions<Token>>) -> Option<Arc<dyn HistoryTable>> {
        let rows = self.table.history_table(owned)?;
        Some(Arc::new(RemoteHistory { rows, link: self.link.clone(), faults: Arc::clone(&self.faults.history) }))
    }

    fn delay_table(&self, owned: &Arc<Partitions<Token>>) -> Option<Arc<dyn DelayTable>> {
        let rows = self.table.delay_table(owned)?;
        Some(Arc::new(RemoteTable { rows, link: self.link.clone(), faults: Arc::clone(&self.faults.delayed) }))
    }
}
