//! The calls to HBase for one queue's delayed messages.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use hqueue_storage::delayed::{self, Change, Value};
use uuid::Uuid;

use super::head::Head;
use crate::gateway::{Cell, Column, GatewayError, PutCall, Row, Scan, Values, args, optional, rows};
use crate::generated::{TColumnValue, TDelete, TDurability, TPut};
use crate::store::record::FAMILY;
use crate::store::shared::Shared;
use crate::store::state_tables;
use crate::table::{self, TableName};

const HEAD: &[u8] = b"h";
const DATA: &[u8] = b"r";
const MARKER: &[u8] = &[0xff, 0xfe];
const VALUE: &[u8] = b"v";
const LAST_WRITE: &[u8] = b"w";
const DELETES_PER_CALL: u32 = 2000;

/// A delete with this timestamp also hides puts that arrive later. `i64::MAX` would mean the server's time.
pub(super) const FOREVER: i64 = i64::MAX - 1;

#[derive(Clone, Debug)]
pub(in crate::store) struct DelayedRows {
    shared: Arc<Shared>,
    pub(super) table: TableName,
    incarnation: Uuid,
}

impl DelayedRows {
    pub(in crate::store) fn new(shared: &Arc<Shared>, incarnation: Uuid) -> Self {
        Self { shared: Arc::clone(shared), table: shared.tables.delayed.clone(), incarnation }
    }

    /// The partitions that have a head, or should have one.
    pub(in crate::store) async fn partitions(&self) -> Result<BTreeSet<i16>, GatewayError> {
        let mut keys = self.keys(&self.shared.records, &self.all(MARKER), u16::MAX.into()).await?;
        if self.table_exists().await? {
            keys.extend(self.keys(&self.table.for_rows(), &self.all(HEAD), u16::MAX.into()).await?);
        }
        Ok(keys.iter().filter_map(|key| key.last_chunk().copied().map(i16::from_be_bytes)).collect())
    }

    /// Deletes everything of a dropped queue.
    pub(in crate::store) async fn destroy(&self) -> Result<(), GatewayError> {
        if self.table_exists().await? {
            self.delete_range(&self.table.for_rows(), self.all(&[]), FOREVER).await?;
        }
        self.delete_range(&self.shared.records, self.all(MARKER), FOREVER).await
    }

    pub(super) async fn create_table(&self) -> Result<(), GatewayError> {
        state_tables::ensure(&self.shared, &self.table).await
    }

    pub(super) async fn is_marked(&self, partition: i16) -> Result<bool, GatewayError> {
        let keys = self.key(MARKER, partition, &[])..self.key(MARKER, partition, &[0]);
        Ok(!self.keys(&self.shared.records, &keys, 1).await?.is_empty())
    }

    pub(super) async fn mark(&self, partition: i16, version: i64) -> Result<(), GatewayError> {
        let mut call = self.shared.records_call();
        call.row(&self.key(MARKER, partition, &[]), version, value_cell(&[]));
        self.write(PutCall::METHOD, call.finish()).await.map(drop)
    }

    /// The head and the encoded changes of its write.
    pub(super) async fn head(&self, partition: i16) -> Result<Option<(Head, Bytes)>, GatewayError> {
        if !self.table_exists().await? {
            return Ok(None);
        }
        let keys = self.key(HEAD, partition, &[])..self.key(HEAD, partition, &[0]);
        let Some(row) = self.read(&self.table.for_rows(), scan(&keys, 1)).await?.pop() else { return Ok(None) };
        let head = column(&row, VALUE).and_then(|value| Head::decode(&value));
        head.zip(column(&row, LAST_WRITE)).map(Some).ok_or_else(unreadable)
    }

    /// Commits a write, unless the head is no longer `old`.
    pub(super) async fn swap_head(
        &self,
        partition: i16,
        (old, new): (Option<Head>, Head),
        changes: &[Change],
        durability: Option<TDurability>,
    ) -> Result<(), GatewayError> {
        let (key, mut encoded) = (self.key(HEAD, partition, &[]), Vec::new());
        changes.iter().for_each(|change| change.encode(&mut encoded));
        let mut call = args().bytes(1, &self.table.for_rows()).bytes(2, &key).bytes(3, FAMILY).bytes(4, VALUE);
        if let Some(old) = old {
            call = call.bytes(5, &old.encode());
        }
        let cell =
            |qualifier: &[u8], value| TColumnValue::new(FAMILY.to_vec(), qualifier.to_vec(), value, new.version, None, None);
        let put = TPut::new(key, vec![cell(VALUE, new.encode()), cell(LAST_WRITE, encoded)], None, None, durability, None);
        let is_swapped = optional(&self.write("checkAndPut", call.structure(6, &put).end()).await?)? == Some(1);
        // The check of a retried call fails against its own first attempt.
        if is_swapped || self.head(partition).await?.is_some_and(|(head, _)| head == new) {
            return Ok(());
        }
        Err(GatewayError::Failed { message: format!("another broker has taken over partition {partition}"), can_retry: true })
    }

    pub(super) async fn apply(
        &self,
        partition: i16,
        version: i64,
        changes: &[Change],
        durability: Option<TDurability>,
    ) -> Result<(), GatewayError> {
        let table = self.table.for_rows();
        let (mut puts, mut deletes) = (PutCall::new(&table, durability, 0), Vec::new());
        for change in changes {
            let key = self.key(DATA, partition, &change.key);
            match &change.value {
                Value::Present(value) => puts.row(&key, version, value_cell(value)),
                Value::Deleted { .. } => deletes.push(key),
            }
        }
        if deletes.len() < changes.len() {
            self.write(PutCall::METHOD, puts.finish()).await?;
        }
        self.delete(&table, &deletes, version, durability).await
    }

    pub(super) async fn scan(
        &self,
        partition: i16,
        keys: Range<Bytes>,
        floor: i64,
        limit: usize,
    ) -> Result<Vec<delayed::Row>, GatewayError> {
        let keys = self.key(DATA, partition, &keys.start)..self.key(DATA, partition, &keys.end);
        let scan = Scan { not_before_ms: Some(floor), ..scan(&keys, u32::try_from(limit).unwrap_or(u32::MAX)) };
        let prefix = self.key(DATA, partition, &[]);
        let found = self.read(&self.table.for_rows(), scan).await?;
        let decode = |row: &Row| Some((row.key.slice_ref(row.key.strip_prefix(&prefix[..])?), column(row, VALUE)?));
        found.iter().map(decode).collect::<Option<_>>().ok_or_else(unreadable)
    }

    /// Frees the space of truncated rows.
    pub(super) async fn purge(&self, partition: i16, floor: i64) -> Result<(), GatewayError> {
        let keys = self.key(DATA, partition, &[])..self.key(DATA, partition, &[0xff]);
        self.delete_range(&self.table.for_rows(), keys, floor - 1).await
    }

    /// Deletes the cells of these rows up to `version`.
    pub(super) async fn delete(
        &self,
        table: &[u8],
        keys: &[Vec<u8>],
        version: i64,
        durability: Option<TDurability>,
    ) -> Result<(), GatewayError> {
        for keys in keys.chunks(DELETES_PER_CALL as usize) {
            let deletes: Vec<_> =
                keys.iter().map(|key| TDelete::new(key.clone(), None, version, None, None, durability)).collect();
            self.write("deleteMultiple", args().bytes(1, table).structures(2, &deletes).end()).await?;
        }
        Ok(())
    }

    async fn delete_range(&self, table: &[u8], mut range: Range<Vec<u8>>, version: i64) -> Result<(), GatewayError> {
        loop {
            let keys = self.keys(table, &range, DELETES_PER_CALL).await?;
            let Some(last) = keys.last() else { return Ok(()) };
            range.start = [&last[..], &[0]].concat();
            self.delete(table, &keys, version, None).await?;
        }
    }

    async fn table_exists(&self) -> Result<bool, GatewayError> {
        table::exists(&self.shared.gateways, &self.table, self.shared.read_deadline()).await
    }

    async fn keys(&self, table: &[u8], keys: &Range<Vec<u8>>, limit: u32) -> Result<Vec<Vec<u8>>, GatewayError> {
        let found = self.read(table, Scan { values: Values::None, ..scan(keys, limit) }).await?;
        Ok(found.iter().map(|row| row.key.to_vec()).collect())
    }

    async fn read(&self, table: &[u8], scan: Scan<'_>) -> Result<Vec<Row>, GatewayError> {
        rows(&self.shared.gateways.repeat(Scan::METHOD, scan.args(table), self.shared.read_deadline()).await?)
    }

    async fn write(&self, method: &'static str, call: Bytes) -> Result<Bytes, GatewayError> {
        self.shared.gateways.repeat(method, call, self.shared.write_deadline()).await
    }

    fn key(&self, kind: &[u8], partition: i16, rest: &[u8]) -> Vec<u8> {
        [self.incarnation.as_bytes(), kind, &partition.to_be_bytes(), rest].concat()
    }

    /// Partition -1 sorts after all others.
    fn all(&self, kind: &[u8]) -> Range<Vec<u8>> {
        self.key(kind, 0, &[])..self.key(kind, -1, &[])
    }
}

fn scan(keys: &Range<Vec<u8>>, limit: u32) -> Scan<'_> {
    let columns = &[Column { family: FAMILY, qualifier: None }];
    Scan { start: &keys.start, stop: &keys.end, columns, not_before_ms: None, values: Values::Whole, limit, reversed: false }
}

fn value_cell(value: &[u8]) -> impl Iterator<Item = Cell<'_>> {
    std::iter::once(Cell { family: FAMILY, qualifier: VALUE, value })
}

fn column(row: &Row, qualifier: &[u8]) -> Option<Bytes> {
    row.cells.iter().find(|cell| cell.qualifier == qualifier).map(|cell| cell.value.clone())
}

pub(super) fn unreadable() -> GatewayError {
    let message = "a row of the table for delayed messages is damaged or written by a newer release".to_owned();
    GatewayError::Failed { message, can_retry: false }
}
