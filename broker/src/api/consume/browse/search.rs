//! One broker's share of a page: the search of its own partitions.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::filter::Filter;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::KEY_HEADER;
use hqueue_storage::store::{QueueStore, StoreError};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::page::{Page, SortKey};
use crate::catalog::Queue;
use crate::dead_letters::DeadLetters;
use crate::partition::{Fill, MessageScanner, TopicFilter};
use crate::peer::calls::{Search, Span};
use crate::refusal::Refusal;

/// Shared equally by the partitions. Each of them makes some progress however little time is left.
pub(super) const SEARCH_TIME: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 256 << 10;
/// Stores read only forward, so a backward search reads windows that grow to about these sizes.
const WINDOW_BYTES: u64 = 2 << 20;
const WINDOW_MESSAGES: u64 = 10_000;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Summary {
    /// One for each message.
    pub keys: Vec<SortKey>,
    pub boundary: Option<SortKey>,
    /// The id after each partition's last message. Later commits were not searched.
    pub ends: Vec<SortKey>,
    /// Where damaged messages were skipped.
    #[serde(default)]
    pub damage: Vec<SortKey>,
}

impl Search {
    pub(super) fn filter(&self, queue: &Queue) -> Result<TopicFilter, Refusal> {
        let mut filter = Filter::default();
        (filter.topic_prefixes, filter.headers) = (self.topic_prefixes.clone(), self.headers.clone());
        filter.contains.clone_from(&self.contains);
        self.key.iter().try_for_each(|key| filter.require_header(KEY_HEADER, key)).map_err(Refusal::invalid)?;
        Ok(queue.filter(self.topics.clone(), filter))
    }

    pub(super) async fn run(
        &self,
        queue: &Queue,
        letters: &DeadLetters,
        time: Duration,
    ) -> Result<(Summary, Vec<Vec<u8>>), Refusal> {
        let (mut page, mut ends, mut damage) = (Page::new(self.limit, self.newest_first), Vec::new(), Vec::new());
        let filter = &letters.for_scan(queue, self.filter(queue)?).await?;
        let share = time.div_f64(self.spans.len().max(1) as f64);
        for &Span { partition, from, to } in &self.spans {
            let end = queue.store.committed(partition)?.last.map_or(MessageId::MIN, MessageId::successor);
            ends.push(SortKey { id: end, partition });
            let (ids, deadline) = (page.clip(partition, from..to.min(end)), Instant::now() + share);
            if ids.is_empty() {
                continue;
            }
            let mut search = PartitionSearch { filter, search: self, queue, partition, page: &mut page, damage: &mut damage };
            if self.newest_first { search.backward(ids, deadline).await? } else { search.forward(ids, Some(deadline)).await? }
        }
        let boundary = page.boundary();
        let (keys, messages) = page.into_messages().into_iter().unzip();
        Ok((Summary { keys, boundary, ends, damage }, messages))
    }
}

struct PartitionSearch<'a> {
    filter: &'a TopicFilter,
    search: &'a Search,
    queue: &'a Queue,
    partition: i16,
    page: &'a mut Page,
    damage: &'a mut Vec<SortKey>,
}

impl PartitionSearch<'_> {
    async fn forward(&mut self, ids: Range<MessageId>, deadline: Option<Instant>) -> Result<(), Refusal> {
        let (partition, filter) = (self.partition, self.filter.clone());
        let mut scanner = MessageScanner::new(Arc::clone(&self.queue.store), partition, filter, ids.start, ids.end);
        loop {
            let fill = scanner.fill_within(1, READ_BYTES, 1).await?;
            for slice in scanner.take(u32::MAX, usize::MAX)? {
                for message in slice.messages() {
                    let message = message.map_err(Refusal::failed)?;
                    self.page.insert(SortKey { id: message.id, partition }, message.raw);
                }
            }
            let next = scanner.scanned_to();
            if fill == Fill::End || self.page.clip(partition, next..ids.end).is_empty() {
                break;
            }
            if next > ids.start && deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                self.page.cut(SortKey { id: next, partition });
                break;
            }
            tokio::task::yield_now().await;
        }
        self.damage.extend(scanner.damage_before(ids.end).map(|(id, _)| SortKey { id, partition }));
        Ok(())
    }

    async fn backward(&mut self, mut ids: Range<MessageId>, deadline: Instant) -> Result<(), Refusal> {
        let partition = self.partition;
        let stored = self.queue.store.statistics(partition).await?;
        ids.start = ids.start.max(stored.first.unwrap_or(MessageId::MAX));
        let max_window = (WINDOW_BYTES.saturating_mul(stored.messages) / stored.bytes.max(1)).clamp(1, WINDOW_MESSAGES);
        let mut window = max_window.min((self.search.limit as u64).saturating_add(1));
        while !ids.is_empty() {
            let start = window_start(&*self.queue.store, partition, &ids, window).await?;
            self.forward(start..ids.end, None).await?;
            (ids, window) = (self.page.clip(partition, ids.start..start), max_window.min(window * 4));
            if !ids.is_empty() && Instant::now() >= deadline {
                self.page.cut(SortKey { id: start, partition });
                break;
            }
        }
        Ok(())
    }
}

/// Finds an id in `ids` that is followed by one to four times `messages` of them, as closely as whole milliseconds allow.
async fn window_start(
    store: &dyn QueueStore,
    partition: i16,
    ids: &Range<MessageId>,
    messages: u64,
) -> Result<MessageId, StoreError> {
    // A concurrent put makes this running number slightly too high, which only affects the size of the window.
    let number = |id| async move {
        let following = store.count_from(partition, id, Arc::default(), 0).await?.messages;
        Ok::<_, StoreError>(store.committed(partition)?.next_number.saturating_sub(following))
    };
    let (end, last_ms) = (number(ids.end).await?, ids.end.predecessor().timestamp);
    let start_of = |length_ms: i64| MessageId::new(last_ms - length_ms + 1, 0).max(ids.start);
    let (mut too_short, mut long_enough) = (0, last_ms - ids.start.timestamp + 1);
    let mut count = end.saturating_sub(number(ids.start).await?);
    while count > 4 * messages && too_short + 1 < long_enough {
        // The geometric mean, because the window can be anything from a millisecond to months.
        let length = ((((too_short + 1) as f64) * long_enough as f64).sqrt() as i64).clamp(too_short + 1, long_enough - 1);
        match end.saturating_sub(number(start_of(length)).await?) {
            found if found < messages => too_short = length,
            found => (long_enough, count) = (length, found),
        }
    }
    Ok(start_of(long_enough))
}
