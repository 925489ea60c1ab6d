//! The store: one HBase table for each queue, as a backend of `hqueue_storage`'s engine for shared stores.

mod admin;
mod backend;
mod count;
mod delayed;
mod history;
mod intent;
mod intent_log;
mod leftover;
mod marker;
mod options;
mod owner;
mod page;
mod policy;
mod queue_table;
mod read;
mod record;
mod records;
mod rows;
mod settings;
mod shared;
#[cfg(test)]
mod simulation;
mod state_tables;
mod tables;
mod takeover;
mod verdict;
mod watched;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::BoxFuture;
use hqueue_storage::budgets::StoreBudgets;
use hqueue_storage::clock::Clock;
use hqueue_storage::engine::Engine;
use hqueue_storage::expiry::GuardedClock;
use hqueue_storage::marks::Marks;
use hqueue_storage::store::{CommitListener, Leftover, MessageStore, QueueSpec, QueueStore, StoreCounters, StoreError};
use tokio::task::JoinSet;
use uuid::Uuid;

use self::backend::HBaseBackend;
use self::delayed::DelayedRows;
pub use self::options::{DEFAULT_REGIONS, HBaseOptions};
use self::policy::{TablePolicy, put_durability};
use self::queue_table::QueueTable;
pub use self::settings::TableSettings;
use self::shared::{Shared, StateTables, failed};
pub use self::tables::TableFacts;
use self::watched::WatchedTable;
use crate::gateway::{Found, GatewayError, Gateways, probe};
use crate::schema::{HEADERS, INDEX, MESSAGE, split_keys};
use crate::table::{self, Identity, TableName, TableSpec};

/// All queues of one broker, in HBase.
#[derive(Debug)]
pub struct HBaseStore {
    shared: Arc<Shared>,
    engine: Engine<HBaseBackend>,
    state_tables: Vec<WatchedTable>,
    /// One queue is opened or removed at a time.
    changing: tokio::sync::Mutex<()>,
    _orphan_removal: JoinSet<()>,
}

impl HBaseStore {
    /// Connects, and makes what all queues need.
    ///
    /// # Errors
    /// When HBase cannot be reached, or what answers is no Thrift2 gateway.
    pub fn open(
        options: HBaseOptions,
        clock: Arc<dyn Clock>,
        marks: Arc<dyn Marks>,
    ) -> BoxFuture<'static, Result<Self, StoreError>> {
        let tables = if options.own_tables { StateTables::own(&options.namespace) } else { StateTables::common() };
        Box::pin(async move {
            let engine = Engine::new(options.engine(), Arc::clone(&clock), marks);
            let mut shared = Shared::new(options, clock, tables);
            let (gateways, deadline, records) = (&shared.gateways, shared.table_deadline(), &shared.tables.records);
            check_gateways(gateways).await?;
            let prepared = async {
                table::ensure_namespace(gateways, &shared.options.namespace, deadline).await?;
                state_tables::ensure(&shared, records).await?;
                table::descriptor(gateways, records, deadline).await
            };
            let descriptor = prepared.await.map_err(|error| match error {
                GatewayError::Failed { can_retry: false, .. } if records.namespace != shared.options.namespace => {
                    let reason = format!("{error}. If the gateway's user has no rights in the namespace hqueue, start a new cluster with --hbase-own-tables");
                    StoreError::Remote { what: "preparing HBase", reason, retryable: false }
                }
                _ => failed("preparing HBase")(error),
            })?;
            shared.records_durability = put_durability(&descriptor);
            shared.gateways.monitor();
            let shared = Arc::new(shared);
            Ok(Self {
                state_tables: state_tables::watch(&shared).await,
                _orphan_removal: JoinSet::from_iter([history::remove_orphans(Arc::clone(&shared))]),
                shared,
                engine,
                changing: tokio::sync::Mutex::default(),
            })
        })
    }

    /// The table for a new queue.
    fn queue_table(&self, name: &str) -> Result<TableName, StoreError> {
        let table = self.table(name);
        if self.shared.tables.contains(&table) {
            let reason = format!("the name {name} is reserved for the table {table}");
            return Err(StoreError::Remote { what: "opening a queue in HBase", reason, retryable: false });
        }
        Ok(table)
    }

    fn table(&self, name: &str) -> TableName {
        TableName::new(&self.shared.options.namespace, name)
    }

    /// As [`open_queue`](MessageStore::open_queue); a table that is made is made like this.
    ///
    /// # Errors
    /// When HBase does not answer, or refuses; when the table is another queue's, or has been lost.
    pub async fn open_with(
        &self,
        spec: QueueSpec,
        settings: &TableSettings,
        listener: Arc<dyn CommitListener>,
    ) -> Result<Arc<dyn QueueStore>, StoreError> {
        let _one_at_a_time = self.changing.lock().await;
        self.engine.check_open()?;
        if let Some(open) = self.engine.reopen(&spec, &listener) {
            return Ok(open);
        }
        if let Some(limit) = &spec.limit {
            let reason = settings::no_size_limit(limit.max_bytes);
            return Err(StoreError::Remote { what: "opening a queue in HBase", reason, retryable: false });
        }
        let table = self.queue_table(&spec.name)?;
        let opened = async {
            // Read before the table is looked for: another broker may be creating both right now.
            let marked = marker::read(&self.shared, &table, spec.uid).await?;
            let identity = self.find_or_make(&spec, settings, &table, marked.is_some()).await?;
            if marked != Some(identity.incarnation) {
                marker::write(&self.shared, &table, identity).await?;
            }
            Ok((identity, TablePolicy::read(&self.shared, &table, spec.hold_ms.unwrap_or(spec.ttl_ms)).await?))
        };
        let (identity, policy) = opened.await.map_err(failed("opening a queue in HBase"))?;
        policy.warnings().iter().for_each(|warning| tracing::warn!(queue = spec.name, "{warning}"));
        let options = &self.shared.options;
        let batching = options.batching(options.region_of(spec.partitions, settings.partitions_per_region));
        let backend = HBaseBackend::new(QueueTable::new(&self.shared, table, identity, policy));
        self.engine.open(spec, backend, batching, listener).await
    }

    /// The queue's table: the one that is there, or a new one unless the queue `had_table` before.
    async fn find_or_make(
        &self,
        spec: &QueueSpec,
        settings: &TableSettings,
        table: &TableName,
        had_table: bool,
    ) -> Result<Identity, GatewayError> {
        let Shared { gateways, options, .. } = &*self.shared;
        let deadline = self.shared.table_deadline();
        loop {
            match table::describe(gateways, table, deadline).await? {
                Some(found) if !found.families.iter().any(|family| family == MESSAGE) => {
                    let message = format!("table {table} has no family \"message\", so it is not a queue");
                    return Err(GatewayError::Failed { message, can_retry: false });
                }
                Some(found) => match found.identity {
                    Some(identity) if identity.uid == spec.uid => {
                        table::set_enabled(gateways, table, true, deadline).await?;
                        return Ok(identity);
                    }
                    Some(other) => return Err(of_another(table, other)),
                    None => {
                        if let Some(why) = table::why_no_queue(gateways, table, spec.partitions, deadline).await? {
                            let message = format!("table {table} is not a queue of {} partitions: {why}", spec.partitions);
                            return Err(GatewayError::Failed { message, can_retry: false });
                        }
                        tracing::warn!(%table, "adopting a table created by other tools, with its rows, splits and settings");
                        return table::adopt(gateways, table, spec.uid, deadline).await;
                    }
                },
                None if had_table => return Err(missing(table)),
                None => {
                    let made = TableSpec {
                        ttl_seconds: options.family_ttl(spec.hold_ms.unwrap_or(spec.ttl_ms)),
                        families: vec![MESSAGE.to_vec(), HEADERS.to_vec(), INDEX.to_vec()],
                        split_keys: split_keys(
                            spec.partitions,
                            options.region_of(spec.partitions, settings.partitions_per_region),
                        ),
                        attributes: settings.attributes.clone(),
                        compression: settings.compression,
                    };
                    if let Some(identity) = table::create(gateways, table, &made, spec.uid, deadline).await? {
                        return Ok(identity);
                    }
                }
            }
        }
    }

    async fn remove_now(&self, name: &str, uid: Uuid, partitions: Option<i16>) -> Result<(), StoreError> {
        self.engine.check_open()?;
        // This can take minutes, so other queues do not wait for it.
        let what = "removing delayed messages from HBase";
        if let Some(incarnation) = marker::read(&self.shared, &self.table(name), uid).await.map_err(failed(what))? {
            DelayedRows::new(&self.shared, incarnation).destroy().await.map_err(failed(what))?;
        }
        let _one_at_a_time = self.changing.lock().await;
        self.engine.check_open()?;
        let known = self.engine.detach(name, uid).await;
        let (table, deadline) = (self.table(name), self.shared.table_deadline());
        let gateways = &self.shared.gateways;
        let removed = async {
            let found = table::describe(gateways, &table, deadline).await?;
            let found = found.and_then(|found| found.identity).filter(|found| found.uid == uid);
            if let Some(found) = found {
                table::remove(gateways, &table, found.incarnation, deadline).await?;
            }
            let marked = marker::read(&self.shared, &table, uid).await?;
            marker::delete(&self.shared, &table, uid).await?;
            Ok(found.map(|found| found.incarnation).or(marked))
        };
        let incarnation = removed.await.map_err(failed("removing a queue from HBase"))?;
        // Another broker may just have removed the table, but not its records.
        let incarnation = incarnation.or(known.as_ref().map(|(backend, _)| backend.table.identity.incarnation));
        if let Some(incarnation) = incarnation {
            history::remove(&self.shared, incarnation).await;
        }
        match incarnation.zip(partitions.or(known.map(|(_, partitions)| partitions))) {
            Some((incarnation, partitions)) => records::delete(&self.shared, incarnation, partitions).await,
            None => Ok(()),
        }
    }
}

fn missing(table: &TableName) -> GatewayError {
    let message = format!(
        "table {table} is missing, although the queue was not dropped. Restore it from a snapshot, \
         or give up its messages: disable and drop the queue, then create it again"
    );
    GatewayError::Failed { message, can_retry: false }
}

/// Only dropping its queue deletes a table.
fn of_another(table: &TableName, other: Identity) -> GatewayError {
    let uid = other.uid;
    let message = format!(
        "table {table} holds the messages of another queue ({uid}): of another cluster, or of a queue whose metadata was lost. \
         `create --adopt` brings them back. If nobody needs them, remove it in HBase's shell: disable '{table}'; drop '{table}'"
    );
    GatewayError::Failed { message, can_retry: false }
}

/// One gateway has to be what it should be; of the others it is said what they are.
async fn check_gateways(gateways: &Gateways) -> Result<(), StoreError> {
    let options = gateways.options();
    let (mut found, mut wrong) = (0, Vec::new());
    let mut retryable = false;
    for address in &options.addresses {
        match probe(address, options).await {
            Found::Thrift2 => found += 1,
            other => {
                retryable |= matches!(other, Found::Nobody(_) | Found::Silent);
                wrong.push(format!("{address} is {other}"));
            }
        }
    }
    if found > 0 {
        wrong.iter().for_each(|what| tracing::warn!("HBase gateways: {what}"));
        return Ok(());
    }
    let reason = if wrong.is_empty() { "no address is given".to_owned() } else { wrong.join("; ") };
    Err(StoreError::Remote { what: "connecting to HBase", reason, retryable })
}

impl MessageStore for HBaseStore {
    fn open_queue(
        &self,
        spec: QueueSpec,
        listener: Arc<dyn CommitListener>,
    ) -> BoxFuture<'_, Result<Arc<dyn QueueStore>, StoreError>> {
        Box::pin(async move { self.open_with(spec, &TableSettings::default(), listener).await })
    }

    fn remove_queue(&self, name: &str, uid: Uuid) -> BoxFuture<'_, Result<(), StoreError>> {
        let name = name.to_owned();
        Box::pin(async move { self.remove_now(&name, uid, None).await })
    }

    fn leftover(&self, name: &str) -> BoxFuture<'_, Result<Option<Leftover>, StoreError>> {
        let table = self.queue_table(name);
        Box::pin(async { leftover::find(&self.shared, table?).await })
    }

    fn forget_waiting<'a>(&'a self, name: &'a str, uid: Uuid) -> BoxFuture<'a, Result<(), StoreError>> {
        let is_open = self.engine.backend(name).is_some_and(|backend| backend.table.identity.uid == uid);
        Box::pin(
            async move { if is_open { Ok(()) } else { delayed::forget_waiting(&self.shared, &self.table(name), uid).await } },
        )
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.engine.close())
    }

    fn outage(&self) -> Option<String> {
        self.shared.gateways.outage()
    }

    fn clock(&self) -> Option<Arc<GuardedClock>> {
        Some(self.engine.clock())
    }

    fn use_budgets(&self, budgets: StoreBudgets) {
        self.engine.use_budgets(budgets);
    }

    fn scale_caches(&self, percent: u8) {
        self.engine.scale_caches(percent);
    }

    fn counters(&self) -> StoreCounters {
        let (disk_reads, disk_read_bytes) = (self.shared.reads.load(Relaxed), self.shared.read_bytes.load(Relaxed));
        StoreCounters { disk_reads, disk_read_bytes, ..self.engine.counters() }
    }
}
