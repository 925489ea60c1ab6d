//! Delayed messages: the rows of all queues are in the table `delayed`. [`fence`] has the fenced write.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::{Change, DelayTable, Row};
use hqueue_storage::store::{IdRuns, StoreError};

use super::columns::{Bytea, signed};
use super::fence::{self, DELAYED_BITS, Fence, FencedWrite};
use super::gather::Gather;
use super::owner::{Owned, with_owner};
use super::pool::{Parameters, Role};
use super::queue::Queue;
use super::rows;
use super::shared::{failed, fenced};
use super::state_row::{HORIZON, MOVE_BACK, StateRow};
use super::tables::Table;
use super::takeover;

const READING: &str = "reading delayed messages from PostgreSQL";
const WRITING: &str = "writing delayed messages to PostgreSQL";

/// The owners are those that were read before, so a broker that was paused cannot delete what a later owner has stored.
const HAS_SAME_OWNER: &str =
    "partition = ANY(ARRAY(SELECT partition FROM owners WHERE queue = $1 AND owner = ANY($4) ORDER BY partition FOR SHARE))";

/// A partition, and the keys to read from it.
type Lookup = (i16, Vec<Bytes>);
type Values = Vec<Option<Bytes>>;

#[derive(Debug)]
pub(super) struct DelayedRows {
    queue: Arc<Queue>,
    owned: Arc<Owned>,
    lookups: Gather<Lookup, Values>,
    writes: Gather<FencedWrite, bool>,
    /// Kept apart, so that a release does not fail with a put for which the disk has no room.
    growing_writes: Gather<FencedWrite, bool>,
}

impl DelayedRows {
    pub(super) const fn new(queue: Arc<Queue>, owned: Arc<Owned>) -> Self {
        Self { queue, owned, lookups: Gather::new(READING), writes: Gather::new(WRITING), growing_writes: Gather::new(WRITING) }
    }

    async fn look_up_all(&self, lookups: Vec<Lookup>) -> Result<Vec<Values>, StoreError> {
        // The `LIMIT` makes each key a probe of the index, whatever the planner believes about the size of the table.
        const SQL: &str = "
            SELECT number, value FROM unnest($2::int2[], $3::bytea[]) WITH ORDINALITY AS w (partition, key, number),
            LATERAL (SELECT value FROM delayed WHERE queue = $1 AND partition = w.partition AND key = w.key LIMIT 1) d";
        let mut counts = Vec::new();
        let mut partitions = Vec::new();
        let mut wanted = Vec::new();
        for (partition, keys) in lookups {
            counts.push(keys.len());
            wanted.extend(keys.into_iter().map(Bytea));
            partitions.resize(wanted.len(), partition);
        }
        let parameters: Parameters<'_> = &[&self.queue.table.key, &partitions, &wanted];
        let rows = self.queue.client().query(Role::Read, SQL, parameters).await.map_err(failed(READING))?;
        let mut found: HashMap<i64, Bytes> =
            rows.into_iter().map(|row| (row.get(0), Bytes::copy_from_slice(row.get(1)))).collect();
        let mut values = (1..=signed(wanted.len())).map(|number| found.remove(&number));
        Ok(counts.into_iter().map(|count| values.by_ref().take(count).collect()).collect())
    }

    async fn write_with(
        &self,
        others: &Gather<FencedWrite, bool>,
        partition: i16,
        mut changes: Vec<Change>,
    ) -> Result<(), StoreError> {
        self.check_open()?;
        let (owner, token, is_check_due) = self.owned.with(partition, |held| {
            let state = &mut held.state;
            (state.id, state.delay_token, state.state_row.place(state.delay_token, &mut changes))
        })?;
        let bytes = changes.iter().map(Change::encoded_len).sum();
        let fence = Fence { partition, owner, bits: DELAYED_BITS, token, server: None };
        let write = others.submit(partition, bytes, (fence, changes), |writes| self.write_all(writes));
        let check = async {
            if is_check_due
                && let Ok(answer) = self.queue.client().attempt(Role::Write, HORIZON, &[]).await
                && let Some(row) = answer.rows.first()
            {
                with_owner(&self.owned, partition, owner, |held| held.state.state_row.observe(row.get(0), row.get(1)));
            }
        };
        let (is_applied, ()) = tokio::join!(write, check);
        if is_applied? { Ok(()) } else { Err(fenced(partition)) }
    }

    async fn write_all(&self, writes: Vec<FencedWrite>) -> Result<Vec<bool>, StoreError> {
        let bytes = writes.iter().flat_map(|(_, changes)| changes).map(Change::encoded_len).sum();
        let table = &self.queue.table;
        fence::write(self.queue.client().transferring(bytes), table, &table.key, writes).await.map_err(failed(WRITING))
    }

    fn check_open(&self) -> Result<(), StoreError> {
        if self.owned.is_closed() { Err(StoreError::Closed) } else { Ok(()) }
    }
}

/// Fences the earlier writes to a partition, and puts its state row in the usual place.
async fn acquire(queue: &Queue, owned: &Owned, partition: i16) -> Result<(), StoreError> {
    let (owner, token) = owned.with(partition, |held| {
        held.state.delay_token += 1;
        held.state.state_row = StateRow::default();
        (held.state.id, held.state.delay_token)
    })?;
    let parameters: Parameters<'_> = &[&queue.table.key, &partition, &owner, &DELAYED_BITS, &token];
    queue.client().query(Role::Write, Fence::RAISE, parameters).await.map_err(failed(WRITING))?;
    // Not repeated: the first attempt could still be applied after a later write.
    let answer = queue.client().attempt(Role::Write, MOVE_BACK, parameters).await.map_err(failed(WRITING))?;
    if answer.rows.is_empty() { Err(fenced(partition)) } else { Ok(()) }
}

/// Leaves the partitions' rows in the form that brokers of every version can read.
pub(super) async fn hand_over(queue: &Queue, owned: &Owned, which: &[i16]) -> Result<(), StoreError> {
    for &partition in which {
        if owned.with(partition, |held| held.state.state_row.has_moved()).unwrap_or(false) {
            acquire(queue, owned, partition).await?;
        }
    }
    Ok(())
}

impl DelayTable for DelayedRows {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        Box::pin(async move {
            self.check_open()?;
            rows::partitions(&self.queue, &self.queue.table.key).await.map_err(failed(READING))
        })
    }

    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.check_open()?;
            acquire(&self.queue, &self.owned, partition).await
        })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        const SQL: &str =
            "SELECT key, value FROM delayed WHERE queue = $1 AND partition = $2 AND key >= $3 AND key < $4 ORDER BY key LIMIT $5";
        Box::pin(async move {
            self.check_open()?;
            let (start, end, limit) = (keys.start.to_vec(), keys.end.to_vec(), signed(limit));
            let found =
                self.queue.client().query(Role::Read, SQL, &[&self.queue.table.key, &partition, &start, &end, &limit]).await;
            Ok(found.map_err(failed(READING))?.iter().filter_map(rows::decode).collect())
        })
    }

    fn get_many(&self, partition: i16, keys: Vec<Bytes>) -> BoxFuture<'_, Result<Values, StoreError>> {
        Box::pin(async move {
            self.check_open()?;
            let bytes = keys.iter().map(Bytes::len).sum();
            self.lookups.submit(partition, bytes, (partition, keys), |lookups| self.look_up_all(lookups)).await
        })
    }

    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.write_with(&self.writes, partition, changes))
    }

    fn write_growing(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.write_with(&self.growing_writes, partition, changes))
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.check_open()?;
            let (client, key) = (self.queue.client(), &self.queue.table.key);
            let session = self.owned.session();
            let owners =
                client.query(Role::Read, "SELECT owner FROM owners WHERE queue = $1", &[key]).await.map_err(failed(READING))?;
            if !session.is_some_and(|session| self.owned.is_current(session)) {
                return Err(StoreError::Remote { what: WRITING, reason: "the session has ended".to_owned(), retryable: true });
            }
            let owners: Vec<i64> = owners.iter().map(|row| row.get(0)).collect();
            Table::delete_rows(client, key, HAS_SAME_OWNER, &[&owners]).await.map_err(failed(WRITING))
        })
    }

    fn retract<'a>(&'a self, partition: i16, _: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            self.check_open()?;
            let _no_writes = self.queue.writing.write().await;
            takeover::discard_uncertain(&self.queue, &self.owned, &[partition]).await.map_err(failed(WRITING))?;
            if self.owned.with(partition, |held| held.state.is_uncertain)? { Err(fenced(partition)) } else { Ok(()) }
        })
    }
}
