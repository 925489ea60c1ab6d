//! Reads and writes the [records](super::record) of a queue's partitions.

use std::collections::BTreeMap;
use std::ops::Range;

use hqueue_storage::engine::Partitions;
use hqueue_storage::store::StoreError;
use uuid::Uuid;

use super::owner::{Owner, next_record};
use super::record::{self, FAMILY, QUALIFIER, Record};
use super::shared::{Shared, failed};
use crate::gateway::{Cell, Column, PutCall, Scan, Values, rows};
use crate::table;

const RECORDS_PER_CALL: u32 = 1000;

/// The records that exist in `range`, with their versions.
pub(super) async fn read(
    shared: &Shared,
    incarnation: Uuid,
    range: Range<i16>,
) -> Result<BTreeMap<i16, (Record, i64)>, StoreError> {
    let what = "reading partition state from HBase";
    let columns = &[Column { family: FAMILY, qualifier: Some(QUALIFIER) }];
    let (mut start, stop) = (record::key(incarnation, range.start), &record::key(incarnation, range.end));
    let mut found = BTreeMap::new();
    loop {
        let (values, limit) = (Values::Whole, RECORDS_PER_CALL);
        let scan = Scan { start: &start, stop, columns, not_before_ms: None, values, limit, reversed: false };
        let body = shared.gateways.repeat(Scan::METHOD, scan.args(&shared.records), shared.read_deadline()).await;
        let page = rows(&body.map_err(failed(what))?).map_err(failed(what))?;
        for row in &page {
            let Some(decoded) = row.cells.first().and_then(|cell| Some((Record::decode(&cell.value)?, cell.timestamp))) else {
                let table = &shared.tables.records;
                let reason = format!("a record of {table} cannot be read: was it written by a later version?");
                return Err(StoreError::Remote { what, reason, retryable: false });
            };
            found.extend(record::partition_of(&row.key).map(|partition| (partition, decoded)));
        }
        match page.last() {
            Some(last) if page.len() >= limit as usize => start = [&last.key[..], &[0]].concat(),
            _ => return Ok(found),
        }
    }
}

/// Deletes the records of a table that is gone.
pub(super) async fn delete(shared: &Shared, incarnation: Uuid, partitions: i16) -> Result<(), StoreError> {
    let keys: Vec<Vec<u8>> = (0..partitions).map(|partition| record::key(incarnation, partition)).collect();
    for keys in keys.chunks(RECORDS_PER_CALL as usize) {
        let deleted = table::delete_rows(&shared.gateways, &shared.records, keys, shared.write_deadline()).await;
        deleted.map_err(failed("removing partition state from HBase"))?;
    }
    Ok(())
}

/// Writes a queue's records one call at a time, so that the latest state wins.
#[derive(Debug)]
pub(super) struct RecordWriter {
    incarnation: Uuid,
    writing: tokio::sync::Mutex<()>,
}

impl RecordWriter {
    pub(super) fn new(incarnation: Uuid) -> Self {
        Self { incarnation, writing: tokio::sync::Mutex::default() }
    }

    /// Skips partitions that are not owned.
    pub(super) async fn write(
        &self,
        shared: &Shared,
        partitions: &Partitions<Owner>,
        which: &[i16],
        is_final: bool,
    ) -> Result<(), StoreError> {
        for which in which.chunks(RECORDS_PER_CALL as usize) {
            let _one_at_a_time = self.writing.lock().await;
            let (mut call, mut sent) = (shared.records_call(), Vec::new());
            for &partition in which {
                let Ok((record, version)) = partitions.with(partition, |held| next_record(held, is_final)) else { continue };
                let cell = Cell { family: FAMILY, qualifier: QUALIFIER, value: &record.encode() };
                call.row(&record::key(self.incarnation, partition), version, std::iter::once(cell));
                sent.push(partition);
            }
            if !sent.is_empty() {
                let written = shared.gateways.repeat(PutCall::METHOD, call.finish(), shared.write_deadline()).await;
                written.map_err(failed("writing partition state to HBase"))?;
            }
            for partition in sent {
                let _ = partitions.with(partition, |held| {
                    if partitions.is_current(held.session) {
                        held.state.recorded();
                    }
                });
            }
        }
        Ok(())
    }
}
