//! Finds out what a partition holds, from its record and the rows after it.

use hqueue_protocol::id::MessageId;
use hqueue_storage::engine::{Acquired, Claim, Summary};
use hqueue_storage::store::StoreError;

use super::intent_log::{IntentLog, Recovered};
use super::owner::{self, Owner};
use super::page::{KEYS_PER_CALL, PartitionRows, Range, Which};
use super::record::Record;

/// `found` is the partition's record and version. A partition without one is new, has lost it, or was written by other tools.
pub(super) async fn take_over(
    intents: IntentLog<'_>,
    partition: i16,
    found: Option<(Record, i64)>,
    claim: Claim,
) -> Result<Acquired<Owner>, StoreError> {
    let has_record = found.is_some();
    let (record, version) = found.unwrap_or_default();
    let handed_over = record.floor;
    let Recovered { receipts, undecided } = intents.recover(partition, &record, claim.session).await?;
    let mut state = Owner::new(&record, version, claim.reserved);
    state.is_uncertain = undecided.is_some();
    let summary = summarize(PartitionRows { table: intents.table, partition }, record).await?;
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
