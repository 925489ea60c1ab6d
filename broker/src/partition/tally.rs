//! Counts the messages that a filter selects. Stores count by exact topic, so other conditions require a reader's map, or
//! reading the messages.

use std::ops::Range;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::{Backlog, Count, Cursor, QueueStore, StoreError};

use super::filter::{TopicFilter, Wanted};
use super::guide::Guide;
use super::wanted::Outlook;

/// Attempts to compute a running number while puts keep arriving.
const NUMBER_ATTEMPTS: usize = 5;
const READ_BYTES: usize = 256 << 10;
/// A large message counts as one inspected message for each time that it has this size.
const BYTES_PER_INSPECTION: usize = 512;

/// A count in one partition that can be continued.
#[derive(Clone, Copy, Debug)]
pub struct Tally {
    /// The first id that has not been examined.
    next: MessageId,
    messages: u64,
    oldest: Option<MessageId>,
}

/// A reader's map, for counting without reading.
#[derive(Debug)]
pub struct Shortcut {
    pub guide: Guide,
    /// The map may still list messages before this running number, which have expired or were removed.
    pub first_stored: u64,
}

impl Tally {
    pub const fn starting_at(next: MessageId) -> Self {
        Self { next, messages: 0, oldest: None }
    }

    /// Examines about `max_inspected` more messages before `stop`, in at least one read. The rest are assumed to match, unless
    /// the map rules that out.
    pub async fn extend(
        &mut self,
        store: &dyn QueueStore,
        partition: i16,
        filter: &TopicFilter,
        shortcut: Option<&Shortcut>,
        stop: MessageId,
        max_inspected: u64,
    ) -> Result<Backlog, StoreError> {
        let stop = stop.min(store.committed(partition)?.last.map_or(MessageId::MIN, MessageId::successor));
        let mut cursor = Cursor::at(self.next);
        let mut inspected = 0;
        loop {
            let unmapped_to = shortcut.map_or(stop, |shortcut| self.count_mapped(shortcut, filter, stop));
            if self.next >= stop || inspected > max_inspected {
                break;
            } else if cursor.from != self.next {
                cursor = Cursor::at(self.next);
            }
            let read = store.read_topics(partition, cursor, READ_BYTES, filter.store_topics()).await?;
            let ids = self.next..unmapped_to;
            let blocks = read.blocks.iter().filter(|block| filter.of_table(&block.topics) != Wanted::None);
            for message in blocks.flat_map(|block| &block.parts).flat_map(|part| part.messages().flatten()) {
                if ids.contains(&message.id) && filter.wants(&message) {
                    self.messages += 1;
                    self.oldest.get_or_insert(message.id);
                }
            }
            let bytes = read.blocks.iter().map(|block| block.byte_len()).sum::<usize>().max(READ_BYTES);
            let messages: u64 = read.blocks.iter().flat_map(|block| &block.parts).map(|part| u64::from(part.count)).sum();
            inspected += messages.max((bytes / BYTES_PER_INSPECTION) as u64);
            cursor = read.next;
            self.next = if read.at_end { unmapped_to } else { read.next.from.min(unmapped_to) };
            tokio::task::coop::consume_budget().await;
        }
        let rest = count_topics(store, partition, filter.store_topics(), self.next..stop, 0).await?.messages;
        let at_most = shortcut.and_then(|shortcut| shortcut.guide.at_most(filter, self.next)).unwrap_or(rest);
        let count = Count { messages: self.messages + rest.min(at_most), exact: rest == 0 };
        Ok(Backlog::new(count, self.oldest.or((rest > 0).then_some(self.next))))
    }

    /// Counts as far as the map tells. Returns the id before which messages have to be read then.
    fn count_mapped(&mut self, Shortcut { guide, first_stored }: &Shortcut, filter: &TopicFilter, stop: MessageId) -> MessageId {
        while self.next < stop {
            match guide.outlook(filter, self.next) {
                Outlook::Unknown { until } => return until.min(stop),
                Outlook::Unwanted { until, .. } => self.next = until.min(stop),
                Outlook::Wanted { span, .. } if span.first == self.next && span.last < stop && span.number >= *first_stored => {
                    self.messages += u64::from(span.wanted);
                    self.oldest.get_or_insert(span.first);
                    self.next = span.last.successor();
                }
                Outlook::Wanted { span, .. } if span.next_number <= *first_stored => self.next = span.last.successor().min(stop),
                Outlook::Wanted { span, .. } => return span.last.successor().min(stop),
            }
        }
        stop
    }
}

/// Counts the wanted messages with these ids. A count that is not exact is an upper bound.
pub async fn count_between(
    store: &dyn QueueStore,
    partition: i16,
    filter: &TopicFilter,
    ids: Range<MessageId>,
    max_inspected: u64,
) -> Result<Count, StoreError> {
    if filter.conditions().is_empty() {
        return count_topics(store, partition, filter.store_topics(), ids, max_inspected).await;
    }
    Ok(Tally::starting_at(ids.start).extend(store, partition, filter, None, ids.end, max_inspected).await?.count)
}

async fn count_topics(
    store: &dyn QueueStore,
    partition: i16,
    topics: Arc<[Vec<u8>]>,
    ids: Range<MessageId>,
    max_inspected: u64,
) -> Result<Count, StoreError> {
    if ids.is_empty() {
        return Ok(Count { messages: 0, exact: true });
    }
    let committed = store.committed(partition)?;
    // In this order, a concurrent put can only increase the difference.
    let after = store.count_from(partition, ids.end, Arc::clone(&topics), max_inspected).await?;
    let all = store.count_from(partition, ids.start, topics, max_inspected).await?;
    let messages = all.messages.saturating_sub(if after.exact { after.messages } else { 0 });
    Ok(Count { messages, exact: all.exact && after.exact && store.committed(partition)? == committed })
}

/// The running number of the first message after `id`, used to count expired messages. `None` if puts keep changing the count.
pub async fn number_after(store: &dyn QueueStore, partition: i16, id: MessageId) -> Result<Option<u64>, StoreError> {
    for _ in 0..NUMBER_ATTEMPTS {
        let before = store.committed(partition)?;
        let count = store.count_from(partition, id.successor(), Arc::from([]), 0).await?;
        if store.committed(partition)? == before {
            return Ok(count.exact.then(|| before.next_number.saturating_sub(count.messages)));
        }
    }
    Ok(None)
}
