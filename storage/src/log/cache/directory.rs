//! A summary of the block headers in one window of a segment. The first reader builds it, and the readers of all partitions then use
//! it to skip or count blocks without I/O.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use hqueue_protocol::stored::TopicTable;

use crate::log::format::block::BlockHeader;

/// The estimated overhead of a heap allocation and of a cache entry, in bytes.
const ALLOCATION: usize = 32;
const CACHE_ENTRY: usize = 256;

/// The index that stands for [`TopicTable::Many`].
const UNKNOWN_TOPICS: u16 = u16::MAX;

#[derive(Debug)]
pub(crate) struct Directory {
    /// Covered by consecutive blocks.
    range: Range<u64>,
    /// Sorted by partition, then offset.
    entries: Vec<Entry>,
    /// Shared by the blocks that have the same topics and counts.
    tables: Vec<TopicTable>,
    memory: usize,
    is_prefetched: AtomicBool,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    partition: i16,
    table: u16,
    /// Relative to the start of the range.
    offset: u32,
    len: u32,
    count: u32,
}

#[derive(Debug)]
pub(crate) struct BlockSummary<'a> {
    pub(crate) offset: u64,
    pub(crate) len: u64,
    pub(crate) count: u32,
    pub(crate) topics: &'a TopicTable,
}

impl Directory {
    /// Summarizes consecutive blocks. They follow those of `base`, or else begin at `start`.
    pub(crate) fn build(base: Option<&Self>, start: u64, headers: Vec<BlockHeader>) -> Self {
        let (mut range, mut entries, mut tables) = match base {
            Some(base) => (base.range.clone(), base.entries.clone(), base.tables.clone()),
            None => (start..start, Vec::new(), Vec::new()),
        };
        let narrow = |bytes: u64| u32::try_from(bytes).unwrap_or(u32::MAX);
        let mut interned = HashMap::new();
        entries.reserve_exact(headers.len());
        for header in headers {
            let (offset, len) = (narrow(range.end - range.start), narrow(header.total_len()));
            range.end += header.total_len();
            let table = match header.topics {
                TopicTable::Many => UNKNOWN_TOPICS,
                TopicTable::Few(topics) => *interned.entry(topics).or_insert_with_key(|topics| {
                    tables.push(TopicTable::Few(topics.clone()));
                    u16::try_from(tables.len() - 1).unwrap_or(UNKNOWN_TOPICS)
                }),
            };
            entries.push(Entry { partition: header.partition, table, offset, len, count: header.count });
        }
        entries.sort_by_key(|entry| entry.partition);
        let memory = CACHE_ENTRY + entries.len() * size_of::<Entry>() + tables.iter().map(table_memory).sum::<usize>();
        Self { range, entries, tables, memory, is_prefetched: AtomicBool::new(false) }
    }

    pub(crate) fn range(&self) -> &Range<u64> {
        &self.range
    }

    /// The blocks of a partition that begin at or after `offset`.
    pub(crate) fn blocks(&self, partition: i16, offset: u64) -> impl Iterator<Item = BlockSummary<'_>> {
        let offset_of = |entry: &Entry| self.range.start + u64::from(entry.offset);
        let first = self.entries.partition_point(|entry| (entry.partition, offset_of(entry)) < (partition, offset));
        self.entries.iter().skip(first).take_while(move |entry| entry.partition == partition).map(move |entry| BlockSummary {
            offset: offset_of(entry),
            len: entry.len.into(),
            count: entry.count,
            topics: self.tables.get(usize::from(entry.table)).unwrap_or(&TopicTable::Many),
        })
    }

    /// Returns true for the first caller only.
    pub(crate) fn claim_prefetch(&self) -> bool {
        !self.is_prefetched.swap(true, Relaxed)
    }

    /// In bytes.
    pub(crate) fn memory(&self) -> usize {
        self.memory
    }
}

fn table_memory(table: &TopicTable) -> usize {
    let TopicTable::Few(topics) = table else { return 0 };
    size_of::<TopicTable>()
        + ALLOCATION
        + topics.iter().map(|topic| size_of_val(topic) + ALLOCATION + topic.0.len()).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::id::MessageId;

    use super::*;
    use crate::log::format::block::Kind;

    fn header(n: u32) -> BlockHeader {
        let topics = if n.is_multiple_of(5) { TopicTable::Many } else { TopicTable::Few(vec![([n as u8 % 2].into(), 1)]) };
        BlockHeader {
            kind: Kind::Messages,
            header_len: 90,
            receipts: Vec::new(),
            body_len: 10,
            original_len: None,
            body_crc: 0,
            in_group: 0,
            group: 1,
            partition: n as i16 % 7 % 3,
            count: n,
            number: 0,
            bytes_before: 0,
            first: MessageId::MIN,
            last: MessageId::MIN,
            arrival_ms: 0,
            topics,
        }
    }

    #[test]
    fn an_extended_directory_lists_the_blocks_of_each_partition() {
        let base = Directory::build(None, 1000, (10..25).map(header).collect());
        assert_eq!(base.tables.len(), 2);
        let directory = Directory::build(Some(&base), 2500, (25..40).map(header).collect());
        assert_eq!(*directory.range(), 1000..4000);
        for (from, partition) in (10..=40).flat_map(|from| (0..4).map(move |partition| (from, partition))) {
            let found =
                directory.blocks(partition, u64::from(from) * 100).map(|block| (block.offset, block.count, block.topics.clone()));
            let wanted = (from..40).map(header).filter(|header| header.partition == partition);
            assert!(found.eq(wanted.map(|header| (u64::from(header.count) * 100, header.count, header.topics))));
        }
    }
}
