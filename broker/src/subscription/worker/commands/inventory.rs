//! Finds the unfinished jobs of a selection in bounded memory, while delivery goes on.
//!
//! A census lists the candidates, a page at a time, and the log has their topics and keys. The unread messages are the last page.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use hqueue_delivery::{Census, Listing, Selection, Topic};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use hqueue_storage::store::StoreError;

use crate::partition::MessageScanner;
use crate::subscription::worker::progress::keeper::Keeper;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// A page then takes a megabyte. Each can cost a pass over the log if the backlogs of many keys are interleaved.
const MAX_PAGE_RANGES: usize = 32_768;
/// Small enough that scattered messages do not cost much more than themselves.
const READ_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub struct Inventory<'a> {
    worker: &'a Arc<SubscriptionWorker>,
    selections: Vec<Selection>,
    census: Census,
    page: VecDeque<RangeInclusive<MessageId>>,
    /// It grows with each page, because a list often needs only the first few jobs.
    page_ranges: usize,
    unread: Option<RangeInclusive<MessageId>>,
    is_exact: bool,
}

impl<'a> Inventory<'a> {
    pub fn new(worker: &'a Arc<SubscriptionWorker>, state: &WorkerState, selections: Vec<Selection>, listing: Listing) -> Self {
        let report = state.delivery.report();
        let details = state.delivery.details();
        let last = selections.iter().map(|selection| selection.last()).max().unwrap_or(MessageId::MIN);
        let first_unread = details.replays_after().unwrap_or(report.read_position.id).min(last).successor();
        let is_known = report.phase.uses_record() && report.finished_unread == 0;
        Self {
            worker,
            census: details.census_of(selections.clone(), listing, first_unread),
            selections,
            page: VecDeque::new(),
            page_ranges: 1,
            unread: (is_known && first_unread <= last && listing != Listing::SetBack).then_some(first_unread..=last),
            is_exact: is_known,
        }
    }

    /// False if jobs may have been missed, because the record or the log could not be read.
    pub(super) const fn is_exact(&self) -> bool {
        self.is_exact
    }

    /// The jobs that [`Listing::Uncounted`] has left out so far, by task.
    pub fn take_counts(&mut self) -> Vec<(Arc<Topic>, u64)> {
        self.census.take_counts()
    }

    /// The jobs of one read in ascending order, which may be none. Returns `None` at the end.
    pub async fn next(&mut self) -> Option<Vec<StoredSlice>> {
        let jobs = if self.page.is_empty() && self.fill_page().await.is_none() {
            None
        } else {
            let ids = *self.page.front()?.start()..=*self.page.back()?.end();
            self.read_page(ids).await
        };
        self.is_exact &= jobs.is_some();
        jobs
    }

    /// Returns `None` if the record cannot be read.
    async fn fill_page(&mut self) -> Option<()> {
        while self.census.ranges() < self.page_ranges
            && let Some(query) = self.census.next_scan()
        {
            let rows = Keeper::new(self.worker).await.peek(query).await?;
            // The pieces of a backlog are deleted as its jobs finish.
            self.is_exact &= self.census.add(&rows).is_ok() || rows.is_empty();
            tokio::task::yield_now().await;
        }
        self.page = self.census.take_listed().into();
        self.page_ranges = MAX_PAGE_RANGES.min(8 * self.page.len().max(1));
        if self.page.is_empty() {
            self.page.extend(self.unread.take());
        }
        Some(())
    }

    async fn read_page(&mut self, ids: RangeInclusive<MessageId>) -> Option<Vec<StoredSlice>> {
        let (slices, read_to) = read_from(self.worker, ids).await.ok()?;
        let mut jobs = Vec::new();
        for slice in slices {
            jobs.extend(slice.runs(|message| self.wants(message)).ok()?);
        }
        self.page.drain(..self.page.partition_point(|ids| *ids.end() <= read_to));
        if let Some(next) = self.page.front_mut() {
            *next = read_to.successor().max(*next.start())..=*next.end();
        }
        Some(jobs)
    }

    fn wants(&self, message: &StoredMessage<'_>) -> bool {
        let range = self.page.get(self.page.partition_point(|ids| *ids.end() < message.id));
        range.is_some_and(|ids| ids.contains(&message.id)) && self.selections.iter().any(|selection| selection.matches(message))
    }
}

/// Reads the subscriber's first messages among these ids. Also returns the id up to which there are no others.
pub async fn read_from(
    worker: &Arc<SubscriptionWorker>,
    ids: RangeInclusive<MessageId>,
) -> Result<(Vec<StoredSlice>, MessageId), StoreError> {
    tokio::task::yield_now().await;
    let context = &worker.context;
    let _memory = context.budget.reserve(READ_BYTES).await;
    let (first, last) = ids.into_inner();
    let mut scanner =
        MessageScanner::new(Arc::clone(&context.store), worker.partition(), context.filter(), first, last.successor());
    scanner.fill_cold(1, READ_BYTES).await?;
    let slices = scanner.take(u32::MAX, usize::MAX)?;
    let read_to = slices.last().map_or(last, |slice| slice.last);
    Ok((slices, read_to))
}

pub(super) fn messages_of(slices: &[StoredSlice]) -> impl Iterator<Item = StoredMessage<'_>> {
    slices.iter().flat_map(StoredSlice::messages).flatten()
}
