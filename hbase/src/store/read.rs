//! Reads messages that are not cached.
//!
//! A row does not store its running number. It is known where a reader stopped, and follows from an anchor on the same page or from
//! the end of the partition. Otherwise the rows up to the next anchor are counted.
//!
//! Arrival times rise with the ids, unless the clock was set back by more than a minute. While they do, the expired rows come first,
//! and HBase skips them by their timestamps. Otherwise every row is checked.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::engine::{Place, View};
use hqueue_storage::store::{Block, Cursor, Missing, MissingReason, ReadBatch, StoreError};

use super::count::Counter;
use super::page::{Page, PartitionRows, Range};
use super::queue_table::QueueTable;
use super::rows::{MessageRow, stored};

/// A row that can be shown, and its number.
struct Numbered<'a> {
    row: &'a MessageRow,
    number: u64,
}

pub(super) async fn read(table: &QueueTable, view: &View, from: MessageId, max_bytes: usize) -> Result<ReadBatch, StoreError> {
    let View { partition, summary, cutoff, known } = view;
    let (rows, place) = (PartitionRows { table, partition: *partition }, known.at(from));
    let mut found = Found::new(from, place.map(|place| place.number), view);
    let Some(last) = summary.last.filter(|last| *last >= from) else { return Ok(found.end(from)) };
    let begin = summary.gone.begin(from);
    if begin > last {
        return Ok(found.end(last.successor()));
    }
    let in_order = summary.disordered_to.is_none_or(|to| begin >= to);
    let straight_on = place.filter(|place| begin == from && (!in_order || place.before_ms >= 1.max(cutoff.before_ms)));
    // After a row that is within the TTL, none has expired.
    let unexpired = if in_order && straight_on.is_none() { Counter::new(table, view).range(begin, 1).await? } else { None };
    let range = unexpired.unwrap_or(Range { from: begin, to: last, rows: 1, not_before_ms: None });
    let page = rows.page(range, summary, max_bytes).await?;
    let Some(first) = page.rows.first() else { return Ok(found.end(last.successor())) };
    let number = match straight_on.map(|place| place.number).or_else(|| number_on(&page, view)) {
        Some(number) => number,
        None => rows.number_of(first.id, summary).await?,
    };
    let stopped = found.take(*partition, &page, number, max_bytes);
    if let Some(place) = found.place {
        known.note(found.next, place);
    }
    Ok(if page.is_last && !stopped { found.end(last.successor()) } else { found.more() })
}

/// The number of a page's first row, if something on the page tells it.
fn number_on(page: &Page, view: &View) -> Option<u64> {
    let by_anchor = page.rows.iter().zip(0u64..).find_map(|(row, n)| row.anchor.map(|anchor| anchor.number.saturating_sub(n)));
    by_anchor.or_else(|| page.is_last.then(|| view.summary.next_number.saturating_sub(page.rows.len() as u64)))
}

/// What a read has found so far.
struct Found<'a> {
    view: &'a View,
    blocks: Vec<Arc<Block>>,
    missing: Vec<Missing>,
    next: MessageId,
    /// The number that the next message would have if nothing had gone.
    expected: Option<u64>,
    /// Where the reader stops.
    place: Option<Place>,
}

impl<'a> Found<'a> {
    fn new(from: MessageId, expected: Option<u64>, view: &'a View) -> Self {
        Self { view, blocks: Vec::new(), missing: Vec::new(), next: from, expected, place: None }
    }

    /// Takes the rows that can be shown, up to `max_bytes`. True: there are more on the page.
    fn take(&mut self, partition: i16, page: &Page, number: u64, max_bytes: usize) -> bool {
        let mut next_number = number;
        let mut run: Vec<Numbered<'_>> = Vec::new();
        let mut bytes = 0usize;
        for row in &page.rows {
            // An anchor also corrects the count after rows of a failed append, which have no numbers of their own.
            let number = row.anchor.map_or(next_number, |anchor| anchor.number);
            next_number = number + 1;
            if self.view.hides(row.id, row.arrival_ms).is_some() {
                // `note_gap` tells of it at the next one that is there.
                self.passed(&mut run, partition, row, number);
                continue;
            }
            let breaks = run.last().is_some_and(|last| last.row.arrival_ms != row.arrival_ms || last.number + 1 != number);
            if breaks {
                self.block(partition, &mut run);
            }
            let is_first = self.blocks.is_empty() && run.is_empty();
            bytes = bytes.saturating_add(row.byte_len());
            if !is_first && bytes > max_bytes {
                self.block(partition, &mut run);
                return true;
            }
            self.note_gap(number);
            self.expected = Some(number + 1);
            self.next = row.id.successor();
            self.place = Some(Place { number: number + 1, before_ms: row.arrival_ms });
            run.push(Numbered { row, number });
        }
        self.block(partition, &mut run);
        false
    }

    /// A row that is gone lies between two that are not, or before the first.
    fn passed(&mut self, run: &mut Vec<Numbered<'_>>, partition: i16, row: &MessageRow, number: u64) {
        self.block(partition, run);
        self.next = row.id.successor();
        self.place = Some(Place { number: number + 1, before_ms: row.arrival_ms });
        if self.expected.is_none() {
            self.expected = Some(number);
        }
    }

    fn block(&mut self, partition: i16, run: &mut Vec<Numbered<'_>>) {
        let (Some(first), Some((slice, topics))) = (run.first(), stored(partition, run.iter().map(|n| n.row))) else { return };
        let block = Block {
            partition,
            number: first.number,
            arrival_ms: first.row.arrival_ms,
            first: slice.first,
            last: slice.last,
            count: slice.count,
            topics,
            parts: vec![slice],
        };
        self.blocks.push(Arc::new(block));
        run.clear();
    }

    /// The next message that is there has this number: tells of those that should have come before.
    fn note_gap(&mut self, number: u64) {
        let Some(expected) = self.expected.filter(|expected| *expected < number) else { return };
        let truncated = self.view.summary.gone.truncated.map_or(0, |t| t.number.min(number).saturating_sub(expected));
        for (why, messages) in [(MissingReason::Truncated, truncated), (MissingReason::Expired, number - expected - truncated)] {
            match self.missing.last_mut() {
                _ if messages == 0 => {}
                Some(last) if last.why == why => last.messages += messages,
                _ => self.missing.push(Missing { why, messages }),
            }
        }
        self.expected = Some(number);
    }

    fn end(mut self, next: MessageId) -> ReadBatch {
        let next = self.next.max(next);
        self.note_gap(self.view.summary.next_number);
        ReadBatch { blocks: self.blocks, next: Cursor::at(next), at_end: true, missing: self.missing }
    }

    fn more(self) -> ReadBatch {
        ReadBatch { blocks: self.blocks, next: Cursor::at(self.next), at_end: false, missing: self.missing }
    }
}
