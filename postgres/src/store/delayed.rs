//! Delayed messages: the rows of all queues are in the table `delayed`, and each write is one fenced statement.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::{Change, DelayTable, Row, Value};
use hqueue_storage::store::{IdRuns, StoreError};

use super::columns::signed;
use super::owner::{Owned, Owner};
use super::pool::Role;
use super::queue::Queue;
use super::shared::{failed, fenced};
use super::takeover;

const READING: &str = "reading delayed messages from PostgreSQL";
const WRITING: &str = "writing delayed messages to PostgreSQL";

const ACQUIRE: &str =
    "UPDATE owners SET delay_token = $4 WHERE queue = $1 AND partition = $2 AND owner = $3 AND delay_token <= $4 RETURNING 1";

/// With `key = ANY($5)`, a plan that is made while the table is small would scan the whole partition.
const WRITE: &str = "
    WITH ours AS MATERIALIZED (
        SELECT FROM owners WHERE queue = $1 AND partition = $2 AND owner = $3 AND delay_token = $4 FOR SHARE
    ), deleted AS (
        DELETE FROM delayed WHERE ctid = ANY(ARRAY(
            SELECT (SELECT ctid FROM delayed WHERE queue = $1 AND partition = $2 AND key = old) FROM ours, unnest($5::bytea[]) AS old))
    ), stored AS (
        INSERT INTO delayed SELECT $1, $2, unnest($6::bytea[]), unnest($7::bytea[]) FROM ours
        ON CONFLICT (queue, partition, key) DO UPDATE SET value = excluded.value
    )
    SELECT FROM ours";

/// The owners are those that were read before, so a broker that was paused cannot delete what a later owner has stored.
const CLEAR: &str = "
    WITH unchanged AS MATERIALIZED (
        SELECT partition FROM owners WHERE queue = $1 AND owner = ANY($2) ORDER BY partition FOR SHARE
    )
    DELETE FROM delayed WHERE ctid = ANY(ARRAY(
        SELECT ctid FROM delayed WHERE queue = $1 AND partition = ANY(ARRAY(SELECT partition FROM unchanged)) LIMIT 2000))
    RETURNING 1";

#[derive(Debug)]
pub(super) struct DelayedRows {
    pub(super) queue: Arc<Queue>,
    pub(super) owned: Arc<Owned>,
}

impl DelayedRows {
    fn check_open(&self) -> Result<(), StoreError> {
        if self.owned.is_closed() { Err(StoreError::Closed) } else { Ok(()) }
    }

    /// The owner's id and delay token, after `update`.
    fn tokens(&self, partition: i16, update: impl FnOnce(&mut Owner)) -> Result<(i64, i64), StoreError> {
        self.check_open()?;
        self.owned.with(partition, |held| {
            update(&mut held.state);
            (held.state.id, held.state.delay_token)
        })
    }
}

impl DelayTable for DelayedRows {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        const SQL: &str = "
            SELECT partition FROM owners o, LATERAL (SELECT FROM delayed WHERE queue = $1 AND partition = o.partition LIMIT 1) d
            WHERE queue = $1 ORDER BY partition";
        Box::pin(async move {
            self.check_open()?;
            let rows = self.queue.pool().query(Role::Read, SQL, &[&self.queue.table.key]).await.map_err(failed(READING))?;
            Ok(rows.iter().map(|row| row.get(0)).collect())
        })
    }

    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let (owner, token) = self.tokens(partition, |state| state.delay_token += 1)?;
            let rows = self.queue.pool().query(Role::Write, ACQUIRE, &[&self.queue.table.key, &partition, &owner, &token]).await;
            if rows.map_err(failed(WRITING))?.is_empty() { Err(fenced(partition)) } else { Ok(()) }
        })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        const SQL: &str =
            "SELECT key, value FROM delayed WHERE queue = $1 AND partition = $2 AND key >= $3 AND key < $4 ORDER BY key LIMIT $5";
        Box::pin(async move {
            self.check_open()?;
            let (start, end, limit) = (&*keys.start, &*keys.end, signed(limit));
            let rows = self.queue.pool().query(Role::Read, SQL, &[&self.queue.table.key, &partition, &start, &end, &limit]).await;
            let decode = |row: &tokio_postgres::Row| (Bytes::copy_from_slice(row.get(0)), Bytes::copy_from_slice(row.get(1)));
            Ok(rows.map_err(failed(READING))?.iter().map(decode).collect())
        })
    }

    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let (owner, token) = self.tokens(partition, |_| {})?;
            let (mut deleted, mut keys, mut values) = (Vec::<&[u8]>::new(), Vec::<&[u8]>::new(), Vec::<&[u8]>::new());
            for change in &changes {
                match &change.value {
                    Value::Present(value) => {
                        keys.push(&change.key);
                        values.push(value);
                    }
                    Value::Deleted { .. } => deleted.push(&change.key),
                }
            }
            // Not repeated: the first attempt could still be applied after a later write.
            let lent = self.queue.pool().lend(Role::Write).await.map_err(failed(WRITING))?;
            let rows = lent.query(WRITE, &[&self.queue.table.key, &partition, &owner, &token, &deleted, &keys, &values]).await;
            if rows.map_err(failed(WRITING))?.is_empty() { Err(fenced(partition)) } else { Ok(()) }
        })
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.check_open()?;
            let (pool, key) = (self.queue.pool(), &self.queue.table.key);
            let session = self.owned.session();
            let owners =
                pool.query(Role::Read, "SELECT owner FROM owners WHERE queue = $1", &[key]).await.map_err(failed(READING))?;
            if !session.is_some_and(|session| self.owned.is_current(session)) {
                return Err(StoreError::Remote { what: WRITING, reason: "the session has ended".to_owned(), retryable: true });
            }
            let owners: Vec<i64> = owners.iter().map(|row| row.get(0)).collect();
            loop {
                let lent = pool.lend(Role::Write).await.map_err(failed(WRITING))?;
                if lent.query(CLEAR, &[key, &owners]).await.map_err(failed(WRITING))?.is_empty() {
                    return Ok(());
                }
            }
        })
    }

    fn retract<'a>(&'a self, partition: i16, _: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            self.check_open()?;
            let _no_writes = self.queue.writing.write().await;
            let lent = self.queue.pool().lend(Role::Write).await.map_err(failed(WRITING))?;
            takeover::discard_uncertain(&self.queue, &self.owned, &lent, &[partition]).await.map_err(failed(WRITING))?;
            if self.owned.with(partition, |held| held.state.is_uncertain)? { Err(fenced(partition)) } else { Ok(()) }
        })
    }
}
