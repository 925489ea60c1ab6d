//! Delayed messages: the rows of all queues are in the table `delayed`. [`rows`] has the fenced write.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::{Change, DelayTable, Row};
use hqueue_storage::store::{IdRuns, StoreError};

use super::columns::signed;
use super::fence::{DELAYED_BITS, Fence};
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

#[derive(Debug)]
pub(super) struct DelayedRows {
    pub(super) queue: Arc<Queue>,
    pub(super) owned: Arc<Owned>,
}

impl DelayedRows {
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

    fn write(&self, partition: i16, mut changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.check_open()?;
            let (owner, token, is_check_due) = self.owned.with(partition, |held| {
                let state = &mut held.state;
                (state.id, state.delay_token, state.state_row.place(state.delay_token, &mut changes))
            })?;
            let client = self.queue.client().transferring(changes.iter().map(Change::encoded_len).sum());
            let fence = Fence { partition, owner, bits: DELAYED_BITS, token, server: None };
            let check = async {
                if is_check_due
                    && let Ok(answer) = self.queue.client().attempt(Role::Write, HORIZON, &[]).await
                    && let Some(row) = answer.rows.first()
                {
                    with_owner(&self.owned, partition, owner, |held| held.state.state_row.observe(row.get(0), row.get(1)));
                }
            };
            let (written, ()) =
                tokio::join!(fence.write(client, &self.queue.table, &self.queue.table.key, changes, WRITING), check);
            written
        })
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
