//! Finds out what a partition holds, from its record and the rows after it.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_protocol::id::MessageId;
use hqueue_storage::engine::{Acquired, Claim, Summary};
use hqueue_storage::store::StoreError;

use super::intent_log::{IntentLog, Recovered};
use super::owner::{self, Owner};
use super::page::{KEYS_PER_CALL, PartitionRows, Range, Which, has_rows};
use super::queue_table::QueueTable;
use super::record::Record;
use super::records;

const CONCURRENT_TAKEOVERS: usize = 8;

/// Returns the partitions of `range` in order.
pub(super) async fn take_over_all(
    intents: IntentLog<'_>,
    range: std::ops::Range<i16>,
    claim: Claim,
) -> Result<Vec<Acquired<Owner>>, StoreError> {
    let table = intents.table;
    let mut found = records::read(&table.shared, table.identity.incarnation, range.clone()).await?;
    let unused = find_unused(table, range.clone(), &found).await?;
    let takeovers =
        range.map(|partition| take_over(intents, partition, found.remove(&partition), unused.contains(&partition), claim));
    stream::iter(takeovers).buffered(CONCURRENT_TAKEOVERS).try_collect().await
}

/// Finds partitions with neither a record nor a row. A series of them takes one scan, where a takeover takes two for each.
async fn find_unused(
    table: &QueueTable,
    range: std::ops::Range<i16>,
    records: &BTreeMap<i16, (Record, i64)>,
) -> Result<BTreeSet<i16>, StoreError> {
    let unrecorded: Vec<i16> = range.filter(|partition| !records.contains_key(partition)).collect();
    let mut unused = BTreeSet::new();
    for series in unrecorded.chunk_by(|a, b| a + 1 == *b) {
        // A shorter series is taken over all at once, so it would gain little.
        if let [first, .., last] = *series
            && series.len() > CONCURRENT_TAKEOVERS
            && !has_rows(table, first, last).await?
        {
            unused.extend(series);
        }
    }
    Ok(unused)
}

/// `found` is the partition's record and version. A partition without one is new, has lost it, or was written by other tools.
async fn take_over(
    intents: IntentLog<'_>,
    partition: i16,
    found: Option<(Record, i64)>,
    is_unused: bool,
    claim: Claim,
) -> Result<Acquired<Owner>, StoreError> {
    let has_record = found.is_some();
    let (record, version) = found.unwrap_or_default();
    let handed_over = record.floor;
    let Recovered { receipts, undecided } = intents.recover(partition, &record, claim.session).await?;
    let mut state = Owner::new(&record, version, claim.reserved);
    state.is_uncertain = undecided.is_some();
    let rows = PartitionRows { table: intents.table, partition };
    let summary = if is_unused { record.summary } else { summarize(rows, record).await? };
    let is_new = !has_record && summary.last.is_none();
    let floor = owner::floor(if is_new { Some(MessageId::MIN) } else { handed_over }, claim);
    Ok(Acquired { summary, receipts, floor, read_only: undecided, state })
}

/// Adds the rows that a record does not cover.
pub(super) async fn summarize(rows: PartitionRows<'_>, record: Record) -> Result<Summary, StoreError> {
    let mut summary = record.summary;
    if record.clean {
        return Ok(summary);
    }
    let begin = summary.gone.begin(summary.last.map_or(MessageId::MIN, MessageId::successor));
    let mut range = Range { from: begin, to: MessageId::MAX, rows: KEYS_PER_CALL, not_before_ms: None };
    if let Some((id, anchor)) = rows.anchor((begin, MessageId::MAX), Which::Last).await? {
        range.from = id;
        summary.next_number = summary.next_number.max(anchor.number);
        summary.bytes = summary.bytes.max(anchor.bytes);
        summary.largest = summary.largest.max(anchor.largest);
    }
    loop {
        let page = rows.sizes(range).await?;
        for row in &page.rows {
            summary.last = Some(row.id);
            summary.next_number += 1;
            summary.bytes += row.byte_len() as u64;
            summary.largest = summary.largest.max(u32::try_from(row.byte_len()).unwrap_or(u32::MAX));
            if row.arrival_ms < summary.latest_arrival_ms {
                summary.disordered_to = Some(row.id);
            }
            summary.latest_arrival_ms = row.arrival_ms;
        }
        match page.rows.last() {
            Some(row) if !page.is_last => range.from = row.id.successor(),
            _ => return Ok(summary),
        }
    }
}
