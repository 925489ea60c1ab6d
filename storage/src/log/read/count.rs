//! Counts messages from running numbers and the topic tables of block headers.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;

use super::directories::Access;
use super::topics::{count_matching, matching};
use super::walk::{Met, Walk};
use crate::log::format::block::BlockHeader;
use crate::log::format::header::LogPosition;
use crate::log::format::table::PartitionMark;
use crate::log::state::LogState;
use crate::store::{Backlog, Count, Cursor, PartitionStatistics};

/// A count by topic covers at most this many bytes of the log, and assumes that everything after them matches.
const MAX_WALK: u64 = 2 << 30;

/// How many messages of the tail cache a backlog query inspects, in blocks without a topic table.
const MAX_INSPECTED_IN_MEMORY: u64 = 10_000;

const MAX_PARTIAL_COUNTS: usize = 4096;

#[derive(Debug)]
pub(crate) struct Counter {
    log: Arc<LogState>,
    /// Counts of the rest of a block from a position inside it. They may need the body, and an idle subscriber's position is asked
    /// for at every scrape.
    partial_counts: Mutex<HashMap<Query, u64>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Query {
    partition: i16,
    from: MessageId,
    topics: Arc<[Vec<u8>]>,
}

/// A count in progress.
struct Tally {
    backlog: Backlog,
    /// How many more messages may be inspected one by one.
    budget: u64,
}

impl Tally {
    fn new(budget: u64) -> Self {
        Self { backlog: Backlog::new(Count { messages: 0, exact: true }, None), budget }
    }

    fn add(&mut self, first: MessageId, messages: u64, exact: bool) {
        if messages > 0 {
            self.backlog.oldest.get_or_insert(first);
            self.backlog.count.messages += messages;
            self.backlog.count.exact &= exact;
        }
    }

    fn try_spend(&mut self, messages: u32) -> bool {
        self.budget.checked_sub(messages.into()).map(|rest| self.budget = rest).is_some()
    }
}

impl Counter {
    pub(crate) fn new(log: Arc<LogState>) -> Self {
        Self { log, partial_counts: Mutex::default() }
    }

    /// Reads up to `budget` messages of blocks that have no topic table.
    pub(crate) fn count(&self, partition: i16, from: MessageId, topics: Arc<[Vec<u8>]>, budget: u64) -> io::Result<Count> {
        let query = Query { partition, from, topics };
        Ok(self.count_in_tail(&query, budget).map_or_else(|| self.count_on_disk(&query, budget), Ok)?.count)
    }

    /// Blocks on the disk that have no topic table count in full.
    pub(crate) fn backlog(&self, partition: i16, from: MessageId, topics: Arc<[Vec<u8>]>) -> io::Result<Backlog> {
        let query = Query { partition, from, topics };
        self.count_in_tail(&query, MAX_INSPECTED_IN_MEMORY).map_or_else(|| self.count_on_disk(&query, 0), Ok)
    }

    pub(crate) fn statistics(&self, partition: i16) -> io::Result<PartitionStatistics> {
        let mut total = PartitionStatistics::default();
        self.visit_live(partition, MessageId::MIN, |_, mark, header, at| {
            total.first.get_or_insert(header.first);
            let is_rest_live = at >= self.log.last_step();
            if is_rest_live {
                total.last = mark.committed.last;
                total.messages += mark.committed.next_number.saturating_sub(header.number);
                total.bytes += mark.bytes.saturating_sub(header.bytes_before);
            } else {
                total.last = Some(header.last);
                total.messages += u64::from(header.count);
                total.bytes += header.message_bytes();
            }
            Ok(!is_rest_live)
        })?;
        Ok(total)
    }

    /// Calls `visit` for each unexpired block with messages at or above `from`, until it returns false.
    fn visit_live(
        &self,
        partition: i16,
        from: MessageId,
        mut visit: impl FnMut(&mut Walk<'_>, &PartitionMark, &BlockHeader, LogPosition) -> io::Result<bool>,
    ) -> io::Result<()> {
        let expiry = self.log.expiry(partition);
        let mark = self.log.visible_mark(partition, expiry);
        let from = mark.trim.last.map_or(from, |last| from.max(last.successor()));
        if mark.committed.last.is_none_or(|last| from > last) {
            return Ok(());
        }
        let Some(mut walk) = Walk::begin(&self.log, partition, Cursor::at(from), mark, Access::Headers)? else { return Ok(()) };
        loop {
            match walk.next_block()? {
                Met::Block { header, .. } if header.last < from => {}
                Met::Block { header, .. } if expiry.covers(header.last, header.arrival_ms) => {
                    self.log.note_expired(&header, expiry)
                }
                Met::Block { header, at } if visit(&mut walk, &mark, &header, at)? => {}
                Met::Gap { .. } | Met::SegmentEnd { .. } => {}
                Met::Block { .. } | Met::End => return Ok(()),
            }
        }
    }

    fn count_on_disk(&self, query: &Query, budget: u64) -> io::Result<Backlog> {
        let mut tally = Tally::new(budget);
        // Beyond this, the count of each partition would evict the directories that the next one needs.
        let max_directory_bytes = self.log.shared.caches.reads.directory_limit() / 4 * 3;
        self.visit_live(query.partition, query.from, |walk, mark, header, at| {
            self.count_block(&mut tally, walk, header, at, query)?;
            let (next, is_rest_live) = (header.last.successor(), at >= self.log.last_step());
            let rest_matches = is_rest_live && query.topics.is_empty();
            let is_too_far = walk.walked() > MAX_WALK || walk.directory_bytes() > max_directory_bytes;
            if rest_matches || (is_too_far && !query.topics.is_empty()) {
                tally.add(next, mark.committed.next_number.saturating_sub(header.end_number()), rest_matches);
                return Ok(false);
            }
            if is_rest_live {
                // The first match is not skipped, because its header has the oldest id. Nor is the first inexact block.
                let Backlog { count, oldest } = tally.backlog;
                let skipped = walk.skip(|table, messages| match matching(table, messages, &query.topics) {
                    Some(matched) => (matched == 0 || oldest.is_some()).then_some(matched),
                    None => (!count.exact).then_some(messages.into()),
                })?;
                tally.add(next, skipped.map_or(0, |skipped| skipped.matched), true);
            }
            Ok(true)
        })?;
        Ok(tally.backlog)
    }

    fn count_block(
        &self,
        tally: &mut Tally,
        walk: &mut Walk<'_>,
        header: &BlockHeader,
        at: LogPosition,
        query: &Query,
    ) -> io::Result<()> {
        let mut inspect =
            || walk.body(header, at).map(|body| body.map(|part| count_matching(&[part], query.from, &query.topics)));
        let (is_whole, all) = (query.from <= header.first, u64::from(header.count));
        let (messages, exact) = match (matching(&header.topics, header.count, &query.topics), header.count_from(query.from)) {
            (Some(matched), _) if is_whole || matched == 0 => (matched, true),
            (Some(matched), Some(rest)) if matched == all => (rest, true),
            (matched, _) if !is_whole => (self.partial_count(query, inspect)?.or(matched).unwrap_or(0), true),
            _ if tally.try_spend(header.count) => (inspect()?.unwrap_or(0), true),
            _ => (all, false),
        };
        tally.add(header.first.max(query.from), messages, exact);
        Ok(())
    }

    /// `None` if the block is damaged.
    fn partial_count(&self, query: &Query, inspect: impl FnOnce() -> io::Result<Option<u64>>) -> io::Result<Option<u64>> {
        if let Some(count) = self.partial_counts.lock().get(query) {
            return Ok(Some(*count));
        }
        Ok(inspect()?.inspect(|count| {
            let mut counts = self.partial_counts.lock();
            if counts.len() >= MAX_PARTIAL_COUNTS {
                counts.clear();
            }
            counts.insert(query.clone(), *count);
        }))
    }

    /// `None` if the tail cache does not reach back to the position.
    fn count_in_tail(&self, Query { partition, from, topics }: &Query, budget: u64) -> Option<Backlog> {
        let (expiry, last_step) = (self.log.expiry(*partition), self.log.last_step());
        let partition = self.log.partition(*partition)?;
        let (mut blocks, mut rest) = (Vec::new(), 0);
        for entry in partition.tail_from(*from)?.filter(|entry| !expiry.covers(entry.block.last, entry.block.arrival_ms)) {
            blocks.push(Arc::clone(&entry.block));
            if topics.is_empty() && entry.at >= last_step {
                rest = partition.mark.committed.next_number.saturating_sub(entry.block.number + u64::from(entry.block.count));
                break;
            }
        }
        drop(partition);
        let mut tally = Tally::new(budget);
        for block in blocks {
            let is_whole = *from <= block.first;
            let (messages, exact) = match matching(&block.topics, block.count, topics) {
                Some(matched) if is_whole || matched == 0 => (matched, true),
                _ if !is_whole || tally.try_spend(block.count) => (count_matching(&block.parts, *from, topics), true),
                _ => (block.count.into(), false),
            };
            tally.add(block.first.max(*from), messages, exact);
        }
        tally.add(*from, rest, true);
        Some(tally.backlog)
    }
}
