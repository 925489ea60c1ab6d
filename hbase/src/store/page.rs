//! Scans the rows of a partition, a page at a time.

use hqueue_protocol::id::MessageId;
use hqueue_storage::engine::Summary;
use hqueue_storage::store::StoreError;

use super::queue_table::QueueTable;
use super::rows::MessageRow;
use super::shared::failed;
use crate::gateway::{Column, Scan, Values, rows};
use crate::schema::{ANCHOR, Anchor, HEADERS, INDEX, MESSAGE, parse_row_key, row_key, row_key_behind};

/// Rows of a page.
const MOST_ROWS: u64 = 1000;
/// Rows whose values are not wanted, in one call.
pub(super) const KEYS_PER_CALL: u32 = 1000;
/// No page may be larger if every message in it were as large as the largest of the partition: gateways hold a page in memory. Bytes.
const SAFE_BYTES: u64 = 64 << 20;
/// What is asked for at a time at most. Bytes.
const PAGE_BYTES: u64 = 8 << 20;

/// Which rows are wanted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Range {
    pub(super) from: MessageId,
    /// The last one.
    pub(super) to: MessageId,
    pub(super) rows: u32,
    /// Older rows are passed over. Milliseconds.
    pub(super) not_before_ms: Option<i64>,
}

/// Which anchor is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Which {
    First,
    Last,
}

/// What was found.
#[derive(Debug)]
pub(super) struct Page {
    /// Empty only on the last page.
    pub(super) rows: Vec<MessageRow>,
    /// There are no more in the range.
    pub(super) is_last: bool,
}

/// Every message has it.
pub(super) const MESSAGE_COLUMN: Column<'static> = Column { family: MESSAGE, qualifier: None };

const EVERYTHING: [Column<'static>; 3] = [
    Column { family: MESSAGE, qualifier: None },
    Column { family: HEADERS, qualifier: None },
    Column { family: INDEX, qualifier: None },
];

/// Whether any partition from `first` to `last` has a row.
pub(super) async fn has_rows(table: &QueueTable, first: i16, last: i16) -> Result<bool, StoreError> {
    let start = &row_key(first, MessageId::MIN);
    let stop = &row_key_behind(last, MessageId::MAX);
    let scan = Scan { start, stop, columns: &EVERYTHING, not_before_ms: None, values: Values::None, limit: 1, reversed: false };
    Ok(!table.scan(&scan).await?.is_empty())
}

#[derive(Clone, Copy)]
pub(super) struct PartitionRows<'a> {
    pub(super) table: &'a QueueTable,
    pub(super) partition: i16,
}

impl PartitionRows<'_> {
    /// Rows with all that belongs to them, of about `bytes` bytes in all.
    pub(super) async fn page(self, range: Range, summary: &Summary, bytes: usize) -> Result<Page, StoreError> {
        let bytes = (bytes as u64).min(PAGE_BYTES);
        let mean_rows = (bytes / summary.mean_bytes().max(1)).saturating_add(1).min(MOST_ROWS);
        let is_safe = mean_rows.saturating_mul(summary.largest.into()) <= SAFE_BYTES || mean_rows == 1;
        let rows = if is_safe { mean_rows } else { self.measured(range, mean_rows, bytes).await? };
        let rows = u32::try_from(rows).unwrap_or(1);
        self.scan(Range { rows, ..range }, &EVERYTHING, Values::Whole).await
    }

    /// How many rows have `bytes` bytes: at least one, `most` at most.
    async fn measured(self, range: Range, most: u64, bytes: u64) -> Result<u64, StoreError> {
        let sizes = self.sizes(Range { rows: u32::try_from(most).unwrap_or(1), ..range }).await?;
        let (mut rows, mut sum) = (0, 0u64);
        for row in &sizes.rows {
            sum = sum.saturating_add(row.byte_len() as u64);
            if rows > 0 && sum > bytes {
                break;
            }
            rows += 1;
        }
        Ok(rows.max(1))
    }

    /// Rows with the sizes of their values in place of these.
    pub(super) async fn sizes(self, range: Range) -> Result<Page, StoreError> {
        self.scan(range, &EVERYTHING, Values::Lengths).await
    }

    /// Rows that have one of the columns, without their values.
    pub(super) async fn keys(self, range: Range, columns: &[Column<'_>]) -> Result<Page, StoreError> {
        self.scan(range, columns, Values::None).await
    }

    async fn scan(self, range: Range, columns: &[Column<'_>], values: Values) -> Result<Page, StoreError> {
        if range.from > range.to {
            return Ok(Page { rows: Vec::new(), is_last: true });
        }
        let partition = self.partition;
        let (mut start, stop) = (row_key(partition, range.from).to_vec(), row_key_behind(partition, range.to));
        let Range { not_before_ms, rows: limit, .. } = range;
        // Set after a page without any message, such as headers that outlived their values. Keys are enough to find the next one.
        let mut is_seeking = false;
        loop {
            let mut scan = Scan { start: &start, stop: &stop, columns, not_before_ms, values, limit, reversed: false };
            if is_seeking {
                scan = Scan { columns: &[MESSAGE_COLUMN], values: Values::None, limit: KEYS_PER_CALL, ..scan };
            }
            let raw = self.table.scan(&scan).await?;
            let rows: Vec<_> = raw.iter().filter_map(|row| MessageRow::read(partition, row, scan.values)).collect();
            let next = raw.last().map(|row| [&row.key[..], &[0]].concat());
            let next = next.filter(|next| raw.len() >= scan.limit as usize && next[..] < stop[..]);
            (start, is_seeking) = match (rows.first(), next) {
                (Some(first), _) if is_seeking => (row_key(partition, first.id).to_vec(), false),
                (None, Some(next)) => (next, true),
                (_, next) => return Ok(Page { rows, is_last: next.is_none() }),
            };
        }
    }

    /// The first anchor in a range, or the last one.
    pub(super) async fn anchor(
        self,
        (from, to): (MessageId, MessageId),
        which: Which,
    ) -> Result<Option<(MessageId, Anchor)>, StoreError> {
        let (what, partition) = ("looking for an anchor in HBase", self.partition);
        let (first, behind) = (row_key(partition, from), row_key_behind(partition, to));
        let (start, stop): (&[u8], &[u8]) = match which {
            Which::First => (&first, &behind),
            Which::Last => (&behind, &first),
        };
        let columns = [Column { family: INDEX, qualifier: Some(ANCHOR) }];
        let reversed = which == Which::Last;
        let scan = Scan { start, stop, columns: &columns, not_before_ms: None, values: Values::Whole, limit: 1, reversed };
        let shared = &self.table.shared;
        let body = shared.gateways.repeat(Scan::METHOD, scan.args(&self.table.rows_name), shared.read_deadline()).await;
        let found = rows(&body.map_err(failed(what))?).map_err(failed(what))?;
        let Some(row) = found.first() else { return Ok(None) };
        let id = parse_row_key(&row.key).filter(|(of, _)| *of == partition).map(|(_, id)| id);
        Ok(id.zip(row.cells.first().and_then(|cell| Anchor::decode(&cell.value))))
    }

    /// The running number of an existing row, counted back from the next anchor or from the end.
    pub(super) async fn number_of(self, id: MessageId, summary: &Summary) -> Result<u64, StoreError> {
        let last = summary.last.unwrap_or(MessageId::MIN);
        let anchor = self.anchor((id, last), Which::First).await?;
        let (end, number) = anchor.map_or((last.successor(), summary.next_number), |(id, anchor)| (id, anchor.number));
        Ok(number.saturating_sub(self.count((id, end), None, &[MESSAGE_COLUMN], |_| true).await?))
    }

    /// Counts the rows from `from` to before `end` that have one of the columns.
    pub(super) async fn count(
        self,
        (from, end): (MessageId, MessageId),
        not_before_ms: Option<i64>,
        columns: &[Column<'_>],
        counts: impl Fn(&MessageRow) -> bool,
    ) -> Result<u64, StoreError> {
        let mut range = Range { from, to: end, rows: KEYS_PER_CALL, not_before_ms };
        let mut count = 0;
        loop {
            let page = self.keys(range, columns).await?;
            count += page.rows.iter().filter(|row| row.id < end && counts(row)).count() as u64;
            match page.rows.last() {
                Some(row) if !page.is_last => range.from = row.id.successor(),
                _ => return Ok(count),
            }
        }
    }
}
