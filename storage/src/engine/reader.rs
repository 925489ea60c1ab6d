//! Reads and counts: from the cache if it has everything, otherwise from the backend.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::TopicTable;

use super::{Backend, Partitions, Place};
use crate::store::{Backlog, Block, Count, Cursor, PartitionStatistics, ReadBatch, StoreError, TailRead};

/// The lag of a filtered reader is exact up to this many messages in the partition. Beyond that it is an upper bound.
const EXACT_LAG: u64 = 10_000;

/// Reads one partition.
pub(super) struct Reader<'a, B: Backend> {
    pub(super) backend: &'a B,
    pub(super) partitions: &'a Partitions<B::State>,
    pub(super) partition: i16,
}

impl<B: Backend> Reader<'_, B> {
    pub(super) async fn read(self, from: MessageId, max_bytes: usize) -> Result<ReadBatch, StoreError> {
        let cached = self.partitions.reading(self.partition, |held, cutoff| {
            let TailRead::Blocks(blocks) = held.tail.read(&held.summary, from, max_bytes, cutoff) else { return None };
            let last = blocks.last()?;
            let (next, at_end) = (last.last.successor(), held.summary.last == Some(last.last));
            held.known.note(next, Place { number: last.number + u64::from(last.count), before_ms: last.arrival_ms });
            Some(ReadBatch { blocks, next: Cursor::at(next), at_end, missing: Vec::new() })
        })?;
        match cached {
            Some(read) => Ok(read),
            None => self.backend.read(&self.partitions.view(self.partition)?, from, max_bytes).await,
        }
    }

    pub(super) async fn count(self, from: MessageId, topics: &[Vec<u8>], look_at_most: u64) -> Result<Count, StoreError> {
        match self.cached(from)? {
            Some(blocks) => Ok(count_blocks(&blocks, from, topics, look_at_most)),
            None => self.backend.count(&self.partitions.view(self.partition)?, from, topics, look_at_most).await,
        }
    }

    pub(super) async fn backlog(self, from: MessageId, topics: &[Vec<u8>]) -> Result<Backlog, StoreError> {
        if let Some(blocks) = self.cached(from)? {
            let count = count_blocks(&blocks, from, topics, EXACT_LAG);
            let first = blocks.iter().find(|block| count_blocks(std::slice::from_ref(block), from, topics, 0).messages > 0);
            return Ok(Backlog::new(count, first.filter(|_| count.messages > 0).map(|block| block.first.max(from))));
        }
        let view = self.partitions.view(self.partition)?;
        let count = self.backend.count(&view, from, topics, EXACT_LAG).await?;
        if count.messages == 0 {
            return Ok(Backlog::new(count, None));
        }
        // Searching a long backlog for a rare topic would make the database read all of it.
        let topics = if count.exact { topics } else { &[] };
        Ok(Backlog::new(count, self.backend.first(&view, from, topics).await?))
    }

    pub(super) async fn statistics(self) -> Result<PartitionStatistics, StoreError> {
        match self.cached(MessageId::MIN)? {
            Some(blocks) => Ok(sum(&blocks)),
            None => self.backend.statistics(&self.partitions.view(self.partition)?).await,
        }
    }

    fn cached(&self, from: MessageId) -> Result<Option<Vec<Arc<Block>>>, StoreError> {
        self.partitions.reading(self.partition, |held, cutoff| held.tail.all_from(&held.summary, from, cutoff))
    }
}

fn sum(blocks: &[Arc<Block>]) -> PartitionStatistics {
    let mut sum = PartitionStatistics::default();
    for block in blocks {
        sum.first.get_or_insert(block.first);
        sum.last = Some(block.last);
        sum.messages += u64::from(block.count);
        sum.bytes += block.byte_len() as u64;
    }
    sum
}

fn is_wanted(topic: &[u8], wanted: &[Vec<u8>]) -> bool {
    wanted.is_empty() || wanted.iter().any(|one| **one == *topic)
}

/// Only the first block may start before `from`.
fn count_blocks(blocks: &[Arc<Block>], from: MessageId, topics: &[Vec<u8>], look_at_most: u64) -> Count {
    let mut left_to_look = look_at_most;
    let mut sum = Count { messages: 0, exact: true };
    for block in blocks {
        let is_whole = from <= block.first;
        let count = u64::from(block.count);
        let by_table = match &block.topics {
            _ if topics.is_empty() => Some(count),
            TopicTable::Few(known) => {
                Some(known.iter().filter(|(topic, _)| is_wanted(topic, topics)).map(|(_, count)| u64::from(*count)).sum())
            }
            TopicTable::Many => None,
        };
        match by_table {
            Some(counted) if is_whole || counted == 0 => sum.messages += counted,
            // Without a filter, only the first block is inspected, so the limit does not apply.
            _ if topics.is_empty() || count <= left_to_look => {
                left_to_look = left_to_look.saturating_sub(count);
                let messages = block.parts.iter().flat_map(|part| part.messages()).filter_map(Result::ok);
                sum.messages += messages.filter(|m| m.id >= from && is_wanted(m.topic, topics)).count() as u64;
            }
            upper_bound => {
                let at_or_above = if is_whole {
                    count
                } else {
                    let messages = block.parts.iter().flat_map(|part| part.messages()).filter_map(Result::ok);
                    messages.filter(|m| m.id >= from).count() as u64
                };
                sum.messages += upper_bound.unwrap_or(count).min(at_or_above);
                sum.exact = false;
            }
        }
    }
    sum
}
