//! Reads a range of the history a page at a time.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use hqueue_storage::HistoryTable;
use hqueue_storage::delayed::Row;
use tokio::time::timeout;

use super::keys::after;
use crate::refusal::Refusal;

/// Most scans end within this many rows, and so take one round trip.
const FIRST_PAGE_ROWS: usize = 64;
/// Later pages are larger, and still take only a few megabytes if every row is full.
const PAGE_ROWS: usize = 512;
/// `explain` has to answer from memory while the table is locked, and well within a peer's timeout.
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Scan<'a> {
    table: &'a dyn HistoryTable,
    partition: i16,
    /// `None` after the last page.
    keys: Option<Range<Bytes>>,
    page: std::vec::IntoIter<Row>,
    page_rows: usize,
}

impl<'a> Scan<'a> {
    pub(super) fn new(table: &'a dyn HistoryTable, partition: i16, keys: Range<Bytes>) -> Self {
        Self { table, partition, keys: Some(keys), page: Vec::new().into_iter(), page_rows: FIRST_PAGE_ROWS }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Row>, Refusal> {
        tokio::task::coop::consume_budget().await;
        if let Some(keys) = self.keys.take_if(|_| self.page.as_slice().is_empty()) {
            let scan = timeout(PAGE_TIMEOUT, self.table.scan(self.partition, keys.clone(), self.page_rows)).await;
            let page = scan.map_err(|_| Refusal::busy("the store does not answer"))??;
            self.keys = page.get(self.page_rows - 1).map(|(last, _)| after(last)..keys.end);
            self.page = page.into_iter();
            self.page_rows = PAGE_ROWS;
        }
        Ok(self.page.next())
    }
}
