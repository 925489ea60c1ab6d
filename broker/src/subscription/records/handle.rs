//! One worker's access to its record.
//!
//! A write has only what has changed, so it is correct only on top of the previous one. Whenever the partition's table had to be
//! acquired again, the handle therefore checks that the head is still its own.

use bytes::Bytes;
use futures_util::future::try_join_all;
use hqueue_delivery::{Damaged, Query, RecordWrite, Token};
use hqueue_storage::delayed::{Row, Value};
use hqueue_storage::store::StoreError;

use super::table::{Lease, RecordTable};

/// Bounds the memory of a round of scans, and the load that one partition puts on a remote store.
const CONCURRENT_SCANS: usize = 32;
/// A round of lookups takes up to four requests, which keeps as many in flight on a store that reads their rows eight at a time.
const LOOKUPS_PER_REQUEST: usize = 256;

#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// The record is intact, and the call can be repeated.
    #[error("{0}")]
    Unavailable(StoreError),
    #[error("it was changed or deleted by someone else")]
    Lost,
    /// Its rows, or the table that has them, cannot be trusted.
    #[error("{0}")]
    Damaged(String),
}

#[derive(Debug, Default)]
pub struct RecordHandle {
    token: Option<Token>,
    /// The lease under which the head was last known to be ours.
    verified: Option<Lease>,
    /// The head that was last read or written, and that of a write whose result is unknown.
    confirmed: Option<Bytes>,
    attempted: Option<Bytes>,
}

impl From<Damaged> for RecordError {
    fn from(damaged: Damaged) -> Self {
        Self::Damaged(damaged.to_string())
    }
}

impl From<StoreError> for RecordError {
    fn from(error: StoreError) -> Self {
        Self::Unavailable(error)
    }
}

impl RecordHandle {
    /// Runs scans of one record, of which the lookups come first, and passes each result to `apply`.
    pub async fn scan(
        &mut self,
        table: &RecordTable,
        partition: i16,
        queries: &[Query],
        apply: impl Fn(&Query, &[Row]) -> Result<(), Damaged>,
    ) -> Result<(), RecordError> {
        let (lookups, scans) = queries.split_at(queries.partition_point(Query::is_lookup));
        if let Some(first) = lookups.first() {
            let keys_of = |part: &[Query]| part.iter().map(|query| query.keys.start.clone()).collect();
            let get_all =
                |lease| try_join_all(lookups.chunks(LOOKUPS_PER_REQUEST).map(|part| table.get_many(lease, keys_of(part))));
            let values = self.with_lease(table, partition, first.token, get_all).await?;
            for (query, value) in lookups.iter().zip(values.into_iter().flatten()) {
                let row = value.map(|value| (query.keys.start.clone(), value));
                apply(query, row.as_slice())?;
            }
        }
        for queries in scans.chunks(CONCURRENT_SCANS) {
            let Some(token) = queries.first().map(|query| query.token) else { break };
            let scan_all =
                |lease| try_join_all(queries.iter().map(move |query| table.scan(lease, query.keys.clone(), query.limit)));
            let results = self.with_lease(table, partition, token, scan_all).await?;
            for (query, rows) in queries.iter().zip(results) {
                if query.is_head() {
                    self.confirmed = rows.first().map(|(_, head)| Bytes::copy_from_slice(head));
                }
                apply(query, &rows)?;
            }
        }
        Ok(())
    }

    pub async fn write(&mut self, table: &RecordTable, partition: i16, write: &RecordWrite) -> Result<(), RecordError> {
        self.switch_to(write.token);
        self.attempted = match write.changes.first().map(|change| &change.value) {
            Some(Value::Present(head)) => Some(head.clone()),
            _ => None,
        };
        self.with_lease(table, partition, write.token, |lease| table.write(lease, write.changes.clone())).await?;
        self.confirmed = self.attempted.take();
        Ok(())
    }

    /// Checks that the head is still its own, while the broker has the partition's owner node but does not serve it yet.
    pub async fn verify_during_claim(&mut self, table: &RecordTable, partition: i16, token: Token) -> Result<(), RecordError> {
        self.switch_to(token);
        let lease = table.acquire_during_claim(partition).await?;
        self.verify(table, lease, token).await
    }

    fn switch_to(&mut self, token: Token) {
        if self.token != Some(token) {
            *self = Self { token: Some(token), ..Self::default() };
        }
    }

    async fn with_lease<T, F: Future<Output = Result<T, StoreError>>>(
        &mut self,
        table: &RecordTable,
        partition: i16,
        token: Token,
        call: impl Fn(Lease) -> F,
    ) -> Result<T, RecordError> {
        self.switch_to(token);
        // A lease that has ended unnoticed, as it does when the partition has been away, is renewed at once.
        let mut may_repeat = true;
        loop {
            let attempt = async {
                let lease = table.acquire(partition).await?;
                self.verify(table, lease, token).await?;
                Ok(call(lease).await?)
            };
            match attempt.await {
                Err(RecordError::Unavailable(StoreError::NotHeld { .. })) if std::mem::take(&mut may_repeat) => {}
                Err(RecordError::Unavailable(error @ StoreError::Damaged { .. })) => {
                    table.note_damage();
                    return Err(RecordError::Damaged(error.to_string()));
                }
                result => return result,
            }
        }
    }

    async fn verify(&mut self, table: &RecordTable, lease: Lease, token: Token) -> Result<(), RecordError> {
        if self.verified != Some(lease) && self.confirmed.is_some() {
            let query = Query::head(token);
            let head = table.scan(lease, query.keys, query.limit).await?.pop().map(|(_, head)| head);
            if head.is_none() || (head != self.confirmed && head != self.attempted) {
                return Err(RecordError::Lost);
            }
        }
        self.verified = Some(lease);
        Ok(())
    }
}
