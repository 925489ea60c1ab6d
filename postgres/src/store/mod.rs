//! The message store: a backend of `hqueue_storage`'s engine that fences every write. [`tables`] describes the layout.

mod backend;
mod columns;
mod count;
mod delayed;
mod expiry;
mod fence;
mod gather;
mod health;
mod history;
mod insert;
pub(crate) mod load;
mod lock;
mod lost;
mod outsiders;
mod owner;
mod page;
mod pool;
mod queue;
mod read;
mod reserve;
mod rows;
mod save;
mod saved;
mod shared;
mod size_limit;
mod state_row;
mod sweep;
mod tables;
mod takeover;
mod upkeep;
mod waiting;
mod witness_file;
mod write;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_storage::admin::{Capabilities, Properties, StoreAdmin};
use hqueue_storage::budgets::StoreBudgets;
use hqueue_storage::clock::Clock;
use hqueue_storage::engine::{Batching, Engine, EngineOptions};
use hqueue_storage::expiry::GuardedClock;
use hqueue_storage::marks::Marks;
use hqueue_storage::store::{CommitListener, Leftover, MessageStore, QueueSpec, QueueStore, StoreCounters, StoreError};
use tokio::time::timeout;
use tokio_postgres::error::SqlState;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use self::backend::PostgresBackend;
use self::pool::Pool;
use self::queue::Queue;
use self::shared::{Shared, failed};
use self::tables::Table;
use self::witness_file::WitnessFile;
use crate::database::Database;

/// Informational requests give up early, so that `status` still answers while the database is down.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(2);
/// With two statements in flight for a queue, the server executes one while the other waits for the disk.
const LANES: u16 = 2;

/// The limits of a [`PostgresStore`].
#[derive(Clone, Copy, Debug)]
pub struct StoreOptions {
    /// Recent messages of all queues stay in memory up to this size. Default 256 MiB.
    pub tail_bytes: usize,
    /// Appends are rejected as busy while this many bytes wait for the database. Default 64 MiB.
    pub waiting_bytes: usize,
    /// How long an append is retried before it fails with an unknown outcome. Default 30 s.
    pub write_timeout: Duration,
    /// This is the only broker, so opening a queue acquires all its partitions. Default false.
    pub owns_everything: bool,
    /// Set aside about 5 MB, so that failover, retention and commands work on a full disk. Default true.
    pub reserves_space: bool,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            tail_bytes: 256 << 20,
            waiting_bytes: 64 << 20,
            write_timeout: Duration::from_secs(30),
            owns_everything: false,
            reserves_space: true,
        }
    }
}

/// All queues of one broker, in PostgreSQL.
#[derive(Debug)]
pub struct PostgresStore {
    shared: Arc<Shared>,
    engine: Arc<Engine<PostgresBackend>>,
    upkeep: AbortOnDropHandle<()>,
    /// The engine must not open a name twice at a time.
    opening: tokio::sync::Mutex<()>,
}

impl PostgresStore {
    /// The store uses `marks` only to learn whether the broker's session lives, so they may allow every id.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    #[must_use]
    pub fn new(database: Database, options: StoreOptions, clock: Arc<dyn Clock>, marks: Arc<dyn Marks>) -> Self {
        let StoreOptions { tail_bytes, waiting_bytes, write_timeout, owns_everything, reserves_space } = options;
        let options = EngineOptions { waiting_bytes, tail_bytes, write_timeout, owns_everything };
        let shared = Arc::new(Shared::new(Pool::new(&database, Arc::clone(&marks)), reserves_space));
        let engine = Arc::new(Engine::new(options, clock, Arc::clone(&marks)));
        let upkeep = AbortOnDropHandle::new(tokio::spawn(upkeep::run(Arc::clone(&shared), Arc::clone(&engine), marks)));
        Self { shared, engine, upkeep, opening: tokio::sync::Mutex::default() }
    }

    /// Keeps the last acknowledged ids in this file, so that the store also reports what a restore has lost while it was closed.
    /// Call it once, before opening a queue.
    pub fn remember_ids_in(&self, path: PathBuf) {
        self.shared.witness_file.get_or_init(|| WitnessFile::load(path));
    }
}

fn batching(spec: &QueueSpec) -> Batching {
    // Under a size limit the writes run one at a time anyway.
    let lanes = if spec.limit.is_some() { 1 } else { LANES };
    Batching {
        partitions_per_lane: spec.partitions.unsigned_abs().div_ceil(lanes).cast_signed(),
        calls_per_lane: 1,
        messages_per_call: u32::MAX,
        bytes_per_call: 4 << 20,
        splits_appends: false,
    }
}

impl MessageStore for PostgresStore {
    fn open_queue(
        &self,
        spec: QueueSpec,
        listener: Arc<dyn CommitListener>,
    ) -> BoxFuture<'_, Result<Arc<dyn QueueStore>, StoreError>> {
        Box::pin(async move {
            self.engine.check_open()?;
            let table = Table::open(&self.shared.pool, &spec).await?;
            let _one_at_a_time = self.opening.lock().await;
            self.engine.check_open()?;
            if let Some(open) = self.engine.reopen(&spec, &listener) {
                return Ok(open);
            }
            let (backend, batching) = (PostgresBackend::new(Queue::new(Arc::clone(&self.shared), table)), batching(&spec));
            self.engine.open(spec, backend, batching, listener).await
        })
    }

    fn remove_queue(&self, name: &str, uid: Uuid) -> BoxFuture<'_, Result<(), StoreError>> {
        let name = name.to_owned();
        Box::pin(async move {
            self.engine.check_open()?;
            self.engine.detach(&name, uid).await;
            Table::of(uid)
                .destroy(&self.shared.pool)
                .await
                .map_err(|error| match error.code() {
                    Some(code) if *code == SqlState::LOCK_NOT_AVAILABLE => {
                        error.context("its table is in use, as by a backup, and is removed afterwards")
                    }
                    _ => error,
                })
                .map_err(failed("removing a queue from PostgreSQL"))
        })
    }

    fn leftover(&self, name: &str) -> BoxFuture<'_, Result<Option<Leftover>, StoreError>> {
        let name = name.to_owned();
        Box::pin(async move { tables::leftover(&self.shared.pool, &name).await })
    }

    fn forget_waiting<'a>(&'a self, name: &'a str, uid: Uuid) -> BoxFuture<'a, Result<(), StoreError>> {
        let is_open = self.engine.backend(name).is_some_and(|backend| backend.queue.table.uid == uid);
        Box::pin(async move { if is_open { Ok(()) } else { waiting::forget(&self.shared.pool, uid).await } })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.upkeep.abort();
            let queues = self.engine.open_queues();
            self.engine.close().await;
            upkeep::save_witnesses(&self.shared, &queues).await;
            self.shared.pool.close();
        })
    }

    fn outage(&self) -> Option<String> {
        self.shared.pool.outage()
    }

    fn clock(&self) -> Option<Arc<GuardedClock>> {
        Some(self.engine.clock())
    }

    fn use_budgets(&self, budgets: StoreBudgets) {
        self.shared.put_budgets.get_or_init(|| budgets.puts.clone());
        self.engine.use_budgets(budgets);
    }

    fn scale_caches(&self, percent: u8) {
        self.engine.scale_caches(percent);
    }

    fn counters(&self) -> StoreCounters {
        let Shared { reads, read_bytes, expired, dropped, .. } = &*self.shared;
        let [disk_reads, disk_read_bytes, expired_messages, dropped_messages] =
            [reads, read_bytes, expired, dropped].map(|counter| counter.load(Relaxed));
        StoreCounters { disk_reads, disk_read_bytes, expired_messages, dropped_messages, ..self.engine.counters() }
    }
}

impl StoreAdmin for PostgresStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities::shared("PostgreSQL")
    }

    fn notices(&self, settings: &Properties) -> Vec<String> {
        settings.keys().map(|key| format!("{key} is kept, but has no effect on PostgreSQL")).collect()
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
        Box::pin(async move {
            // The takeover is tied to the current session, which must be the one that holds the lock.
            if !has_lock() {
                let reason = "the session has ended".to_owned();
                return Err(StoreError::Remote { what: "truncating a queue in PostgreSQL", reason, retryable: true });
            }
            self.engine.truncate_unowned(name, uid, has_lock).await
        })
    }

    fn properties<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Option<Properties>> {
        let table = self.engine.backend(name).map(|backend| backend.queue.table.name.trim_matches('"').to_owned());
        Box::pin(std::future::ready(table.map(|table| [("postgres.table".to_owned(), table)].into())))
    }

    fn warnings(&self, name: &str) -> Vec<String> {
        self.engine.backend(name).and_then(|backend| backend.queue.witness.warning(name)).into_iter().collect()
    }

    fn has_lost_messages(&self, name: &str) -> bool {
        self.engine.backend(name).is_some_and(|backend| backend.queue.witness.warning(name).is_some())
    }

    fn inspect(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let open = self.engine.open_queues();
            let tables: Vec<_> =
                open.iter().map(|(backend, owned)| (owned.spec.name.clone(), backend.queue.table.clone())).collect();
            let mut warnings = match timeout(INSPECT_TIMEOUT, health::inspect(&self.shared.pool, &tables)).await {
                Ok(Ok(warnings)) => warnings,
                Ok(Err(error)) if !error.is_retryable() => vec![format!("PostgreSQL cannot be inspected: {error}")],
                // An outage has a warning of its own.
                _ => Vec::new(),
            };
            if self.shared.reserve.was_full() {
                warnings
                    .push("the disk of PostgreSQL was full within the last minute: add space, or truncate a queue".to_owned());
            }
            warnings
        })
    }

    fn inspect_for_notices(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            match timeout(INSPECT_TIMEOUT, outsiders::notices(self.shared.pool.for_store(), pool::Role::Read)).await {
                Ok(Ok(notices)) => notices,
                Ok(Err(error)) if !error.is_retryable() => vec![format!("publications and grants cannot be inspected: {error}")],
                _ => Vec::new(),
            }
        })
    }
}
