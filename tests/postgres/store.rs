//! The store's conformance suites.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use hqueue_postgres::{Database, PostgresStore, StoreOptions};
use hqueue_storage::conformance::{Harness, ManualClock};
use hqueue_storage::marks::{Marks, NoMarks};
use hqueue_storage::store::{MessageStore, StoreError};
use hqueue_tests::postgres::Postgres;

/// A schema of its own on the shared server.
struct Schema {
    url: String,
    tail_bytes: usize,
}

impl Schema {
    fn new(tail_bytes: usize) -> Self {
        Self { url: Postgres::shared_url(), tail_bytes }
    }

    async fn connect(&self, clock: Arc<ManualClock>, owns_everything: bool) -> Result<Arc<dyn MessageStore>, StoreError> {
        let options =
            StoreOptions { tail_bytes: self.tail_bytes, owns_everything, reserves_space: false, ..StoreOptions::default() };
        let database = Database::open(self.url.parse().unwrap()).await.unwrap();
        Ok(Arc::new(PostgresStore::new(database, options, clock, Arc::new(NoMarks))))
    }
}

impl Harness for Schema {
    fn open(&self, clock: Arc<ManualClock>) -> BoxFuture<'_, Result<Arc<dyn MessageStore>, StoreError>> {
        Box::pin(self.connect(clock, true))
    }

    /// Without sessions, a former owner never learns that it was replaced, so only the database fences it.
    fn open_shared(
        &self,
        clock: Arc<ManualClock>,
        _: Arc<dyn Marks>,
    ) -> BoxFuture<'_, Result<Arc<dyn MessageStore>, StoreError>> {
        Box::pin(self.connect(clock, false))
    }
}

/// The engine's own tests cover its cache, except for evictions.
mod cached {
    use super::Schema;

    hqueue_storage::each_limit_case!(hqueue_storage::__conformance_tests => Schema::new(256 << 20));
}

hqueue_storage::conformance_tests!(uncached: Schema::new(0));
hqueue_storage::shared_conformance_tests!(shared: Schema::new(0));
