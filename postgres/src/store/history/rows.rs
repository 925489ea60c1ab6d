//! Implements [`HistoryTable`].

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::Row;
use hqueue_storage::store::StoreError;
use hqueue_storage::{HistoryRow, HistoryTable};
use tokio_postgres::error::SqlState;

use super::table::{self, Columns};
use crate::error::{Error, ErrorKind};
use crate::store::columns::signed;
use crate::store::owner::Owned;
use crate::store::pool::{Parameters, Role};
use crate::store::queue::Queue;
use crate::store::rows;
use crate::store::shared::failed;
use crate::store::tables::create_table;

#[derive(Debug)]
pub(in crate::store) struct PostgresHistory {
    queue: Arc<Queue>,
    owned: Arc<Owned>,
    /// The absence of the table is never remembered, because another broker may create it.
    is_known_to_exist: AtomicBool,
}

impl PostgresHistory {
    pub(in crate::store) fn new(queue: Arc<Queue>, owned: Arc<Owned>) -> Self {
        Self { queue, owned, is_known_to_exist: false.into() }
    }

    async fn exists(&self, role: Role) -> Result<bool, Error> {
        let exists = self.is_known_to_exist.load(Relaxed) || table::exists(&self.queue, role).await?;
        self.is_known_to_exist.store(exists, Relaxed);
        Ok(exists)
    }

    async fn insert(&self, rows: &[HistoryRow]) -> Result<(), Error> {
        let queue = &self.queue;
        if !self.exists(Role::WriteHistory).await? {
            create_table(queue.client(), Role::WriteHistory, &queue.table.history, &table::definition(&queue.table)).await?;
        }
        let Columns { times, partitions, keys, values } = Columns::of(rows);
        let parameters: Parameters<'_> = &[&times, &partitions, &keys, &values];
        let client = queue.client().transferring(rows.iter().map(|row| row.key.len() + row.value.len()).sum());
        let sql = table::insert_statement(&queue.table);
        // `ON CONFLICT` searches the index twice for each row, and only a repeated append needs it.
        match client.query(Role::WriteHistory, &sql, parameters).await {
            Err(error) if error.code() == Some(&SqlState::UNIQUE_VIOLATION) => {
                client.query(Role::WriteHistory, &format!("{sql} ON CONFLICT DO NOTHING"), parameters).await.map(drop)
            }
            result => result.map(drop),
        }
    }

    async fn select(&self, partition: i16, keys: &Range<Bytes>, limit: usize) -> Result<Vec<Row>, Error> {
        if !self.exists(Role::ReadHistory).await? {
            return Ok(Vec::new());
        }
        let name = &self.queue.table.history;
        let sql = format!("SELECT key, value FROM {name} WHERE partition = $1 AND key >= $2 AND key < $3 ORDER BY key LIMIT $4");
        let parameters: Parameters<'_> = &[&partition, &keys.start.to_vec(), &keys.end.to_vec(), &signed(limit)];
        let found = self.queue.client().query(Role::ReadHistory, &sql, parameters).await?;
        Ok(found.iter().filter_map(rows::decode).collect())
    }

    /// Repeats `job` once if the table has been dropped, or lost in a failover.
    async fn run<T, F: Future<Output = Result<T, Error>>>(&self, job: impl Fn() -> F) -> Result<T, StoreError> {
        if self.owned.is_closed() {
            return Err(StoreError::Closed);
        }
        let mut result = job().await;
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Missing) && !self.owned.is_closed() {
            self.is_known_to_exist.store(false, Relaxed);
            result = job().await;
        }
        result.map_err(failed("accessing history in PostgreSQL"))
    }
}

impl HistoryTable for PostgresHistory {
    fn append(&self, mut rows: Vec<HistoryRow>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            if rows.is_empty() {
                return Ok(());
            }
            // Neighbours then share pages, and two appends of the same rows cannot deadlock.
            rows.sort_unstable_by(|a, b| (a.partition, &a.key).cmp(&(b.partition, &b.key)));
            let _noted = self.queue.appended_history.note_afterwards(&rows);
            self.run(|| self.insert(&rows)).await
        })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(async move { self.run(|| self.select(partition, &keys, limit)).await })
    }
}
