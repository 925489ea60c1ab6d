//! Counts messages from row keys and anchors, without fetching values.

use hqueue_protocol::id::MessageId;
use hqueue_storage::engine::{Place, Search, View};
use hqueue_storage::store::{Count, PartitionStatistics, StoreError};

use super::page::{KEYS_PER_CALL, MESSAGE_COLUMN, PartitionRows, Range};
use super::queue_table::QueueTable;
use super::rows::MessageRow;
use crate::gateway::Column;
use crate::schema::MESSAGE;

/// Statistics add up the sizes of up to this many messages. For more, they use the mean size.
const ADDED_UP: u64 = 1000;

#[derive(Clone, Copy)]
pub(super) struct Counter<'a> {
    rows: PartitionRows<'a>,
    view: &'a View,
}

impl<'a> Counter<'a> {
    pub(super) const fn new(table: &'a QueueTable, view: &'a View) -> Self {
        Self { rows: PartitionRows { table, partition: view.partition }, view }
    }

    pub(super) async fn count(self, from: MessageId, topics: &[Vec<u8>], look_at_most: u64) -> Result<Count, StoreError> {
        let all = self.count_all(from).await?;
        if topics.is_empty() || all > look_at_most {
            return Ok(Count { messages: all, exact: topics.is_empty() });
        }
        Ok(Count { messages: self.count_topics(from, topics).await?, exact: true })
    }

    /// The first visible message that has one of the topics (empty: any).
    pub(super) async fn first_id(self, from: MessageId, topics: &[Vec<u8>]) -> Result<Option<MessageId>, StoreError> {
        Ok(self.search(from, topics).await?.first.map(|(id, _)| id))
    }

    /// Finds the first message, unless an earlier call has.
    async fn search(self, from: MessageId, topics: &[Vec<u8>]) -> Result<Search, StoreError> {
        let to = self.view.summary.last.unwrap_or(MessageId::MIN);
        let start = match self.view.recall(from, topics) {
            Some(known) if known.first.is_some() || known.to == to => return Ok(known),
            Some(known) => from.max(known.to.successor()),
            None => from,
        };
        let search = Search { to, first: self.first_row(start, topics).await?, number: None, count: None };
        self.view.remember(from, topics, search);
        Ok(search)
    }

    async fn first_row(self, from: MessageId, topics: &[Vec<u8>]) -> Result<Option<(MessageId, i64)>, StoreError> {
        let (Some(mut range), columns) = (self.range(from, 1).await?, columns(topics)) else { return Ok(None) };
        loop {
            let page = self.rows.keys(range, &columns).await?;
            if let Some(row) = page.rows.iter().find(|row| self.is_visible(row)) {
                return Ok(Some((row.id, row.arrival_ms)));
            }
            match page.rows.last() {
                Some(row) if !page.is_last => range = Range { from: row.id.successor(), rows: KEYS_PER_CALL, ..range },
                _ => return Ok(None),
            }
        }
    }

    pub(super) async fn statistics(self) -> Result<PartitionStatistics, StoreError> {
        let (summary, messages) = (&self.view.summary, self.count_all(MessageId::MIN).await?);
        if messages <= ADDED_UP || summary.disordered_to.is_some() {
            return self.add_up().await;
        }
        let bytes = summary.mean_bytes().saturating_mul(messages).min(summary.bytes);
        Ok(PartitionStatistics { first: self.first_id(MessageId::MIN, &[]).await?, last: summary.last, messages, bytes })
    }

    async fn count_all(self, from: MessageId) -> Result<u64, StoreError> {
        let summary = &self.view.summary;
        if self.is_disordered(from) {
            return self.count_each(from, &[]).await;
        }
        let search = self.search(from, &[]).await?;
        let Some((first, _)) = search.first else { return Ok(0) };
        let number = match search.number.or_else(|| self.view.known.at(first).map(|place| place.number)) {
            Some(number) => number,
            None => self.rows.number_of(first, summary).await?,
        };
        self.view.remember(from, &[], Search { number: Some(number), ..search });
        // The arrival time of the previous message is unknown, so no reader may continue from this place without checking.
        self.view.known.note(first, Place { number, before_ms: i64::MIN });
        Ok(summary.next_number.saturating_sub(number))
    }

    /// Counts only the rows that were added since an earlier call.
    async fn count_topics(self, from: MessageId, topics: &[Vec<u8>]) -> Result<u64, StoreError> {
        if self.is_disordered(from) {
            return self.count_each(from, topics).await;
        }
        let search = self.search(from, topics).await?;
        let (Some((first, _)), Some(to)) = (search.first, self.view.summary.last) else { return Ok(0) };
        let count = match search.count {
            Some(count) if search.to == to => count,
            Some(count) => count + self.count_each(search.to.successor(), topics).await?,
            None => self.count_each(first, topics).await?,
        };
        self.view.remember(from, topics, Search { to, count: Some(count), ..search });
        Ok(count)
    }

    /// Whether messages from here on may expire before the first of them.
    fn is_disordered(self, from: MessageId) -> bool {
        let summary = &self.view.summary;
        summary.disordered_to.is_some_and(|to| summary.gone.begin(from) < to)
    }

    async fn count_each(self, from: MessageId, topics: &[Vec<u8>]) -> Result<u64, StoreError> {
        let Some(Range { from, to, not_before_ms, .. }) = self.range(from, KEYS_PER_CALL).await? else { return Ok(0) };
        self.rows.count((from, to.successor()), not_before_ms, &columns(topics), |row| self.is_visible(row)).await
    }

    async fn add_up(self) -> Result<PartitionStatistics, StoreError> {
        let mut found = PartitionStatistics::default();
        let Some(mut range) = self.range(MessageId::MIN, KEYS_PER_CALL).await? else { return Ok(found) };
        loop {
            let page = self.rows.sizes(range).await?;
            for row in page.rows.iter().filter(|row| self.is_visible(row)) {
                found.first.get_or_insert(row.id);
                found.last = Some(row.id);
                found.messages += 1;
                found.bytes += row.byte_len() as u64;
            }
            match page.rows.last() {
                Some(row) if !page.is_last => range.from = row.id.successor(),
                _ => return Ok(found),
            }
        }
    }

    /// The rows from `from` on that may be visible. `None` if the partition never had any.
    pub(super) async fn range(self, from: MessageId, rows: u32) -> Result<Option<Range>, StoreError> {
        let View { summary, cutoff, .. } = self.view;
        let Some(to) = summary.last else { return Ok(None) };
        let (mut from, not_before_ms) = (summary.gone.begin(from), Some(cutoff.before_ms).filter(|cut| *cut > 0));
        if cutoff.held_from > to {
            return Ok(Some(Range { from, to, rows, not_before_ms }));
        }
        // A time range would leave out held rows too, so it only finds the end of the expired ones.
        if from < cutoff.held_from && not_before_ms.is_some() {
            let unheld = Range { from, to: cutoff.held_from.predecessor(), rows: 1, not_before_ms };
            from = self.rows.keys(unheld, &columns(&[])).await?.rows.first().map_or(cutoff.held_from, |row| row.id);
        }
        Ok(Some(Range { from, to, rows, not_before_ms: None }))
    }

    fn is_visible(self, row: &MessageRow) -> bool {
        self.view.hides(row.id, row.arrival_ms).is_none()
    }
}

fn columns(topics: &[Vec<u8>]) -> Vec<Column<'_>> {
    if topics.is_empty() {
        return vec![MESSAGE_COLUMN];
    }
    topics.iter().map(|topic| Column { family: MESSAGE, qualifier: Some(topic) }).collect()
}
