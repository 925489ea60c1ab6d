//! The calls to HBase for one queue's delayed or waiting messages.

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

const MARKER: &[u8] = &[0xff, 0xfe];
const VALUE: &[u8] = b"v";
const LAST_WRITE: &[u8] = b"w";
const DELETES_PER_CALL: u32 = 2000;
/// The gateway allocates for as many rows as a scan asks for. So many rows of 32 KiB fit into a reply.
const ROWS_PER_SCAN: u32 = 2000;

/// A delete with this timestamp also hides puts that arrive later. `i64::MAX` would mean the server's time.
pub(super) const FOREVER: i64 = i64::MAX - 1;

/// Sorts after every key, which has at most 64 bytes.
const AFTER_KEYS: &[u8] = &[0xff; 65];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Delayed,
    Waiting,
}

impl Kind {
    const fn head(self) -> &'static [u8] {
        match self {
            Self::Delayed => b"h",
            Self::Waiting => b"H",
        }
    }

    const fn data(self) -> &'static [u8] {
        match self {
            Self::Delayed => b"r",
            Self::Waiting => b"R",
        }
    }
}

/// A head row, which may be damaged.
pub(super) struct StoredHead(Row);

impl StoredHead {
    /// The head and the encoded changes of its write.
    pub(super) fn decode(&self) -> Option<(Head, Bytes)> {
        column(&self.0, VALUE).and_then(|value| Head::decode(&value)).zip(column(&self.0, LAST_WRITE))
    }
}

#[derive(Clone, Debug)]
pub(in crate::store) struct DelayedRows {
    kind: Kind,
    shared: Arc<Shared>,
    pub(super) table: TableName,
    incarnation: Uuid,
}

impl DelayedRows {
    pub(in crate::store) fn new(shared: &Arc<Shared>, incarnation: Uuid) -> Self {
        Self { kind: Kind::Delayed, shared: Arc::clone(shared), table: shared.tables.delayed.clone(), incarnation }
    }

    pub(super) fn waiting(shared: &Arc<Shared>, incarnation: Uuid) -> Self {
        Self { kind: Kind::Waiting, ..Self::new(shared, incarnation) }
    }

    /// The partitions that have a head, or should have one.
    pub(in crate::store) async fn partitions(&self) -> Result<BTreeSet<i16>, GatewayError> {
        let mut keys = self.keys(&self.shared.records, &self.all(MARKER), u16::MAX.into()).await?;
        keys.retain(|key| key.len() == self.marker(0).len());
        if self.table_exists().await? {
            keys.extend(self.keys(&self.table.for_rows(), &self.all(self.kind.head()), u16::MAX.into()).await?);
        }
        Ok(keys.iter().filter_map(|key| key.last_chunk().copied().map(i16::from_be_bytes)).collect())
    }

    /// Deletes everything of a dropped queue, of both kinds.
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
        Ok(!self.keys(&self.shared.records, &only(self.marker(partition)), 1).await?.is_empty())
    }

    pub(super) async fn mark(&self, partition: i16, version: i64) -> Result<(), GatewayError> {
        let mut call = self.shared.records_call();
        call.row(&self.marker(partition), version, value_cell(&[]));
        self.write(PutCall::METHOD, call.finish()).await.map(drop)
    }

    pub(super) async fn stored_head(&self, partition: i16) -> Result<Option<StoredHead>, GatewayError> {
        if !self.table_exists().await? {
            return Ok(None);
        }
        let keys = only(self.key(self.kind.head(), partition, &[]));
        Ok(read(&self.shared, &self.table.for_rows(), scan(&keys, 1)).await?.pop().map(StoredHead))
    }

    /// Reads the head without its changes. `None` if it is missing or damaged.
    pub(super) async fn current_head(&self, partition: i16) -> Result<Option<Head>, GatewayError> {
        let (keys, columns) =
            (only(self.key(self.kind.head(), partition, &[])), &[Column { family: FAMILY, qualifier: Some(VALUE) }]);
        let found = read(&self.shared, &self.table.for_rows(), Scan { columns, ..scan(&keys, 1) }).await?;
        Ok(found.first().and_then(|row| column(row, VALUE)).and_then(|value| Head::decode(&value)))
    }

    /// Commits a write, unless the head is no longer `old`.
    pub(super) async fn swap_head(
        &self,
        partition: i16,
        (old, new): (Option<&[u8]>, Head),
        changes: &[Change],
        durability: Option<TDurability>,
    ) -> Result<(), GatewayError> {
        let key = self.key(self.kind.head(), partition, &[]);
        let mut encoded = Vec::new();
        changes.iter().for_each(|change| change.encode(&mut encoded));
        let mut call = args().bytes(1, &self.table.for_rows()).bytes(2, &key).bytes(3, FAMILY).bytes(4, VALUE);
        if let Some(old) = old {
            call = call.bytes(5, old);
        }
        let cell =
            |qualifier: &[u8], value| TColumnValue::new(FAMILY.to_vec(), qualifier.to_vec(), value, new.version, None, None);
        let put = TPut::new(key, vec![cell(VALUE, new.encode()), cell(LAST_WRITE, encoded)], None, None, durability, None);
        let is_swapped = optional(&self.write("checkAndPut", call.structure(6, &put).end()).await?)? == Some(1);
        // The check of a retried call fails against its own first attempt.
        if is_swapped || self.current_head(partition).await? == Some(new) {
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
            let key = self.key(self.kind.data(), partition, &change.key);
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

    /// `None` if a row cannot be decoded.
    pub(super) async fn scan(
        &self,
        partition: i16,
        keys: Range<Bytes>,
        floor: i64,
        limit: usize,
    ) -> Result<Option<Vec<delayed::Row>>, GatewayError> {
        let prefix = self.key(self.kind.data(), partition, &[]);
        Ok(scan_values(&self.shared, &self.table, &prefix, keys, Some(floor), limit).await?.into_iter().collect())
    }

    /// Hides all rows of the partitions that `is_ours` selects, and frees their space in the background. It is asked after a
    /// partition's head was read.
    pub(super) async fn truncate(
        &self,
        is_ours: impl Fn(i16) -> bool,
        durability: Option<TDurability>,
    ) -> Result<(), GatewayError> {
        let mut floors = Vec::new();
        for partition in self.partitions().await? {
            self.create_table().await?;
            let stored = self.stored_head(partition).await?;
            if !is_ours(partition) {
                continue;
            }
            // The timestamp of a cell is its version, also if the value is damaged.
            let versions = stored.iter().flat_map(|stored| &stored.0.cells).map(|cell| cell.timestamp.saturating_add(1));
            let new = Head::after(None, versions.fold(self.shared.clock.now_ms(), i64::max));
            let old = stored.and_then(|stored| column(&stored.0, VALUE));
            self.swap_head(partition, (old.as_deref(), new), &[], durability).await?;
            floors.push((partition, new.floor));
        }
        let rows = self.clone();
        self.shared.runtime.spawn(async move {
            for (partition, floor) in floors {
                if let Err(error) = rows.purge(partition, floor).await {
                    return tracing::warn!(%error, "truncated delayed or waiting messages use space until the next truncate or drop");
                }
            }
        });
        Ok(())
    }

    /// Frees the space of truncated rows.
    async fn purge(&self, partition: i16, floor: i64) -> Result<(), GatewayError> {
        let keys = self.key(self.kind.data(), partition, &[])..self.key(self.kind.data(), partition, AFTER_KEYS);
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
        let found = read(&self.shared, table, Scan { values: Values::None, ..scan(keys, limit) }).await?;
        Ok(found.iter().map(|row| row.key.to_vec()).collect())
    }

    async fn write(&self, method: &'static str, call: Bytes) -> Result<Bytes, GatewayError> {
        self.shared.gateways.repeat(method, call, self.shared.write_deadline()).await
    }

    fn key(&self, kind: &[u8], partition: i16, rest: &[u8]) -> Vec<u8> {
        [self.incarnation.as_bytes(), kind, &partition.to_be_bytes(), rest].concat()
    }

    fn marker(&self, partition: i16) -> Vec<u8> {
        let [high, low] = partition.to_be_bytes();
        match self.kind {
            Kind::Delayed => self.key(MARKER, partition, &[]),
            Kind::Waiting => self.key(MARKER, partition, &[b'w', high, low]),
        }
    }

    /// Partition -1 sorts after all others.
    fn all(&self, kind: &[u8]) -> Range<Vec<u8>> {
        self.key(kind, 0, &[])..self.key(kind, -1, &[])
    }
}

/// The first `limit` rows in `keys` under a prefix, which is removed from their keys. A row that cannot be decoded is `None`.
pub(in crate::store) async fn scan_values(
    shared: &Shared,
    table: &TableName,
    prefix: &[u8],
    keys: Range<Bytes>,
    not_before_ms: Option<i64>,
    limit: usize,
) -> Result<Vec<Option<delayed::Row>>, GatewayError> {
    let mut keys = [prefix, &keys.start[..]].concat()..[prefix, &keys.end[..]].concat();
    let mut found = Vec::new();
    while found.len() < limit {
        let wanted = u32::try_from(limit - found.len()).unwrap_or(u32::MAX).min(ROWS_PER_SCAN);
        let page = read(shared, &table.for_rows(), Scan { not_before_ms, ..scan(&keys, wanted) }).await?;
        let next = page.last().filter(|_| page.len() >= wanted as usize).map(|last| [&last.key[..], &[0]].concat());
        found.extend(page);
        let Some(next) = next.filter(|next| *next < keys.end) else { break };
        keys.start = next;
    }
    let decode = |row: &Row| Some((row.key.slice_ref(row.key.strip_prefix(prefix)?), column(row, VALUE)?));
    Ok(found.iter().map(decode).collect())
}

async fn read(shared: &Shared, table: &[u8], scan: Scan<'_>) -> Result<Vec<Row>, GatewayError> {
    rows(&shared.gateways.repeat(Scan::METHOD, scan.args(table), shared.read_deadline()).await?)
}

fn only(key: Vec<u8>) -> Range<Vec<u8>> {
    let end = [&key[..], &[0]].concat();
    key..end
}

fn scan(keys: &Range<Vec<u8>>, limit: u32) -> Scan<'_> {
    let columns = &[Column { family: FAMILY, qualifier: None }];
    Scan { start: &keys.start, stop: &keys.end, columns, not_before_ms: None, values: Values::Whole, limit, reversed: false }
}

pub(in crate::store) fn value_cell(value: &[u8]) -> impl Iterator<Item = Cell<'_>> {
    std::iter::once(Cell { family: FAMILY, qualifier: VALUE, value })
}

fn column(row: &Row, qualifier: &[u8]) -> Option<Bytes> {
    row.cells.iter().find(|cell| cell.qualifier == qualifier).map(|cell| cell.value.clone())
}

pub(super) fn unreadable() -> GatewayError {
    let message = "a row of the table for delayed messages is damaged or written by a newer release".to_owned();
    GatewayError::Failed { message, can_retry: false }
}
