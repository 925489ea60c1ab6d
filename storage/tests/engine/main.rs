//! The engine on a fenced backend. The HBase suite covers it on one that relies on id reservations.

#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod backend;
mod failures;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_storage::conformance::{Harness, ManualClock};
use hqueue_storage::engine::{Batching, Engine, EngineOptions};
use hqueue_storage::marks::{Marks, NoMarks};
use hqueue_storage::store::{CommitListener, MessageStore, QueueSpec, QueueStore, StoreCounters, StoreError};
use parking_lot::Mutex;
use uuid::Uuid;

use self::backend::{Fenced, Table};

const WAITING_BYTES: usize = 64 << 20;
const BATCHING: Batching = Batching {
    partitions_per_lane: i16::MAX,
    calls_per_lane: 1,
    messages_per_call: 1000,
    bytes_per_call: 1 << 20,
    splits_appends: false,
};

/// The uid and data of each queue, by name.
type Tables = HashMap<String, (Uuid, Arc<Table>)>;

#[derive(Clone, Debug, Default)]
struct Database {
    tables: Arc<Mutex<Tables>>,
    tail_bytes: usize,
}

impl Database {
    fn connect(&self, clock: Arc<ManualClock>, owns_everything: bool) -> Arc<dyn MessageStore> {
        let (tail_bytes, write_timeout) = (self.tail_bytes, Duration::from_secs(60));
        let options = EngineOptions { waiting_bytes: WAITING_BYTES, tail_bytes, write_timeout, owns_everything };
        Arc::new(Store { engine: Engine::new(options, clock, Arc::new(NoMarks)), database: self.clone() })
    }

    fn table(&self, spec: &QueueSpec) -> Arc<Table> {
        let mut tables = self.tables.lock();
        tables.retain(|name, (uid, _)| *name != spec.name || *uid == spec.uid);
        Arc::clone(&tables.entry(spec.name.clone()).or_insert_with(|| (spec.uid, Arc::default())).1)
    }
}

impl Harness for Database {
    fn open(&self, clock: Arc<ManualClock>) -> BoxFuture<'_, Result<Arc<dyn MessageStore>, StoreError>> {
        Box::pin(async move { Ok(self.connect(clock, true)) })
    }

    fn open_shared(
        &self,
        clock: Arc<ManualClock>,
        _: Arc<dyn Marks>,
    ) -> BoxFuture<'_, Result<Arc<dyn MessageStore>, StoreError>> {
        Box::pin(async move { Ok(self.connect(clock, false)) })
    }
}

#[derive(Debug)]
struct Store {
    engine: Engine<Fenced>,
    database: Database,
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
            let backend = Fenced(self.database.table(&spec));
            self.engine.open(spec, backend, BATCHING, listener).await
        })
    }

    fn remove_queue(&self, name: &str, uid: Uuid) -> BoxFuture<'_, Result<(), StoreError>> {
        let name = name.to_owned();
        Box::pin(async move {
            self.engine.check_open()?;
            self.engine.detach(&name, uid).await;
            self.database.tables.lock().retain(|_, (stored, _)| *stored != uid);
            Ok(())
        })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.engine.close())
    }

    fn counters(&self) -> StoreCounters {
        self.engine.counters()
    }
}

hqueue_storage::conformance_tests_without_limits!(cached: Database { tail_bytes: 256 << 20, ..Database::default() });
hqueue_storage::shared_conformance_tests!(shared: Database::default());
