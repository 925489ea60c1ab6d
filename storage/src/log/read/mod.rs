//! Reads a partition from the tail cache or from the segments.
//!
//! It skips the blocks of other partitions and topics by a cached summary of their headers, which also gives lag and statistics.
//! Small blocks are read a window at a time. A block that is read twice is cached, so retries do not read it again.

mod count;
mod directories;
mod locate;
mod topics;
mod walk;

use std::io;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::TopicTable;

pub(super) use self::count::Counter;
use self::directories::Access;
use self::locate::Locator;
use self::topics::{count_matching, matching};
use self::walk::{Met, Walk};
use super::format::block::BlockHeader;
use super::format::header::LogPosition;
use super::format::table::{PartitionMark, Trim};
use super::state::LogState;
use super::state::partition::Expiry;
use crate::store::{Block, Cursor, Missing, MissingReason, PlaceHint, ReadBatch, TailRead};

/// A read that has found blocks returns after covering this many bytes of the log.
const WALKED_WITH_BLOCKS: u64 = 8 << 20;

/// A read that has found none returns at the end of a segment after this many.
const WALKED_WITHOUT: u64 = 32 << 20;

/// What a read has so far.
#[derive(Debug)]
struct Reading {
    from: MessageId,
    max_bytes: usize,
    bytes: usize,
    batch: ReadBatch,
}

impl Reading {
    fn new(from: Cursor, max_bytes: usize) -> Self {
        let batch = ReadBatch { blocks: Vec::new(), next: from, at_end: false, missing: Vec::new() };
        Self { from: from.from, max_bytes, bytes: 0, batch }
    }

    /// Does a block of so many bytes still fit? The first always does.
    fn fits(&self, bytes: usize) -> bool {
        self.bytes == 0 || self.bytes.saturating_add(bytes) <= self.max_bytes
    }

    fn push(&mut self, block: Arc<Block>, at: LogPosition) {
        self.bytes = self.bytes.saturating_add(block.byte_len());
        self.pass(block.last, at);
        self.batch.blocks.push(block);
    }

    /// Moves the cursor past the block at `at`.
    fn pass(&mut self, last: MessageId, at: LogPosition) {
        self.resume_at(last.successor());
        if self.batch.next.from == last.successor() {
            self.batch.next.hint = Some(PlaceHint { epoch: at.epoch, offset: at.offset });
        }
    }

    fn resume_at(&mut self, from: MessageId) {
        if from > self.batch.next.from {
            self.batch.next = Cursor::at(from);
        }
    }

    fn miss(&mut self, why: MissingReason, messages: u64) {
        match self.batch.missing.last_mut() {
            _ if messages == 0 => {}
            Some(last) if last.why == why => last.messages += messages,
            _ => self.batch.missing.push(Missing { why, messages }),
        }
    }

    fn at_end(mut self, mark: &PartitionMark) -> ReadBatch {
        if let Some(last) = mark.committed.last {
            self.resume_at(last.successor());
        }
        self.batch.at_end = true;
        self.batch
    }
}

#[derive(Clone, Debug)]
pub(super) struct LogReader {
    log: Arc<LogState>,
}

impl LogReader {
    pub(super) fn new(log: Arc<LogState>) -> Self {
        Self { log }
    }

    /// The unexpired blocks from `from` on, if they are in memory.
    pub(super) fn tail(&self, partition: i16, from: MessageId, max_bytes: usize) -> TailRead {
        // Every reader that has caught up asks once more, and that answer needs no clock.
        if self.log.partition(partition).is_none_or(|partition| partition.mark.committed.last < Some(from)) {
            return TailRead::End;
        }
        let expiry = self.log.expiry(partition);
        let is_expired = |block: &Block| expiry.covers(block.last, block.arrival_ms);
        self.log.partition(partition).map_or(TailRead::End, |partition| partition.read_tail(from, max_bytes, is_expired))
    }

    /// Reads from memory, if the position is there.
    pub(super) fn read_from_tail(&self, number: i16, from: MessageId, max_bytes: usize) -> Option<ReadBatch> {
        let expiry = self.log.expiry(number);
        let mut reading = Reading::new(Cursor::at(from), max_bytes);
        let mut partition = self.log.partition(number)?;
        let mark = partition.mark;
        if mark.committed.last.is_none_or(|last| from > last) {
            reading.batch.at_end = true;
            return Some(reading.batch);
        }
        let mut expired = Vec::new();
        for entry in partition.tail_from(from)? {
            let block = &entry.block;
            if expiry.covers(block.last, block.arrival_ms) {
                reading.miss(MissingReason::Expired, count_matching(&block.parts, from, &[]));
                reading.pass(block.last, entry.at);
                let number = block.number + u64::from(block.count);
                let end = Trim { number, last: Some(block.last), bytes: entry.end_bytes, why: MissingReason::Expired };
                expired.push((block.number, end, block.arrival_ms));
            } else if reading.fits(block.byte_len()) {
                reading.push(Arc::clone(block), entry.at);
            } else {
                return Some(reading.batch);
            }
        }
        let gone: u64 =
            expired.into_iter().map(|(first, end, arrival_ms)| partition.expire(first, end, arrival_ms, expiry)).sum();
        drop(partition);
        self.log.count_expired(gone);
        Some(reading.at_end(&mark))
    }

    /// Reads from wherever the messages are. Does blocking I/O.
    pub(super) fn read(&self, number: i16, from: Cursor, max_bytes: usize, topics: &[Vec<u8>]) -> io::Result<ReadBatch> {
        if let Some(found) = self.read_from_tail(number, from.from, max_bytes) {
            return Ok(found);
        }
        self.log.swap_read_cold(true);
        let access = if topics.is_empty() { Access::Bodies } else { Access::Headers };
        let expiry = self.log.expiry(number);
        let (mark, mut reading, walk) = loop {
            let mark = self.log.visible_mark(number, expiry);
            let mut reading = Reading::new(from, max_bytes);
            self.pass_trimmed(&mut reading, number, &mark)?;
            let walk = Walk::begin(&self.log, number, reading.batch.next, mark, access)?;
            // What has gone since the mark was taken would be passed without a word.
            if self.log.visible_mark(number, expiry).trim == mark.trim {
                break (mark, reading, walk);
            }
        };
        let Some(mut walk) = walk else { return Ok(reading.at_end(&mark)) };
        // What is missing before a block that begins at or below the position is not the reader's.
        let mut gap = 0;
        loop {
            match walk.next_block()? {
                Met::Gap { messages } => gap += messages,
                Met::SegmentEnd { last } => {
                    let moved = last.is_some_and(|last| last >= reading.batch.next.from);
                    if let Some(last) = last.filter(|_| moved) {
                        self.miss_gap(&mut reading, number, &mark, walk.number(), std::mem::take(&mut gap));
                        reading.resume_at(last.successor());
                    }
                    if moved && walk.walked() > WALKED_WITHOUT {
                        return Ok(reading.batch);
                    }
                }
                Met::End => {
                    self.miss_gap(&mut reading, number, &mark, walk.number(), gap);
                    return Ok(reading.at_end(&mark));
                }
                Met::Block { header, at } => {
                    let gap = std::mem::take(&mut gap);
                    if header.first > reading.from {
                        self.miss_gap(&mut reading, number, &mark, header.number, gap);
                    }
                    if !self.take_block(&mut walk, &mut reading, &header, at, expiry, topics)? {
                        return Ok(reading.batch);
                    }
                }
            }
            if !reading.batch.blocks.is_empty() && walk.walked() > WALKED_WITH_BLOCKS {
                return Ok(reading.batch);
            }
        }
    }

    /// Tells of `messages` messages up to the running number `end` that were not found: damage, unless they have gone since `mark`.
    fn miss_gap(&self, reading: &mut Reading, number: i16, mark: &PartitionMark, end: u64, messages: u64) {
        let first = end.saturating_sub(messages).max(mark.trim.number);
        let trim = self.log.partition(number).map(|p| p.mark.trim).unwrap_or_default();
        let gone_meanwhile = trim.number.min(end).saturating_sub(first);
        reading.miss(trim.why, gone_meanwhile);
        reading.miss(MissingReason::Damaged, end.saturating_sub(first + gone_meanwhile));
    }

    /// Reports the trimmed messages at or above the position, and moves past them.
    fn pass_trimmed(&self, reading: &mut Reading, number: i16, mark: &PartitionMark) -> io::Result<()> {
        let Trim { number: trimmed, last: Some(last), why, .. } = mark.trim else { return Ok(()) };
        if reading.from <= last {
            let first = self.number_from(number, reading.from, mark)?;
            // A trim only records its latest cause.
            let truncated = self.log.partition(number).map_or(0, |p| p.truncated_below).min(trimmed).max(first);
            reading.miss(MissingReason::Truncated, truncated - first);
            reading.miss(why, trimmed.saturating_sub(truncated));
            reading.resume_at(last.successor());
        }
        Ok(())
    }

    /// Takes a block that the walk has met. False if the read ends before it.
    fn take_block(
        &self,
        walk: &mut Walk<'_>,
        reading: &mut Reading,
        header: &BlockHeader,
        at: LogPosition,
        expiry: Expiry,
        topics: &[Vec<u8>],
    ) -> io::Result<bool> {
        if header.last < reading.batch.next.from {
            return Ok(true);
        }
        if expiry.covers(header.last, header.arrival_ms) {
            reading.miss(MissingReason::Expired, walk.count_from(header, at, reading.from)?);
            reading.pass(header.last, at);
            self.log.note_expired(header, expiry);
            return Ok(true);
        }
        if matching(&header.topics, header.count, topics) == Some(0) {
            return self.skip_unwanted(walk, reading, header, at, topics).map(|()| true);
        }
        if !reading.fits(usize::try_from(header.message_bytes()).unwrap_or(usize::MAX)) {
            return Ok(false);
        }
        let Some(part) = walk.body(header, at)? else {
            reading.miss(MissingReason::Damaged, u64::from(header.count));
            reading.pass(header.last, at);
            return Ok(true);
        };
        let block = Block {
            partition: header.partition,
            number: header.number,
            arrival_ms: header.arrival_ms,
            first: header.first,
            last: header.last,
            count: header.count,
            topics: header.topics.clone(),
            parts: vec![part],
        };
        reading.push(Arc::new(block), at);
        Ok(true)
    }

    /// Adds one empty block in place of an unwanted block and the unwanted ones after it.
    fn skip_unwanted(
        &self,
        walk: &mut Walk<'_>,
        reading: &mut Reading,
        header: &BlockHeader,
        at: LogPosition,
        topics: &[Vec<u8>],
    ) -> io::Result<()> {
        // Before a step of the clock, a later block may have expired although this one has not.
        let unwanted = |table: &TopicTable, count| matching(table, count, topics).filter(|matched| *matched == 0);
        let skipped = if at >= self.log.last_step() { walk.skip(unwanted)? } else { None };
        let (last, at) = skipped.as_ref().map_or((header, at), |skipped| (&skipped.last, skipped.at));
        let block = Block {
            partition: header.partition,
            number: header.number,
            arrival_ms: header.arrival_ms,
            first: header.first,
            last: last.last,
            count: u32::try_from(last.end_number() - header.number).unwrap_or(u32::MAX),
            topics: TopicTable::default(),
            parts: Vec::new(),
        };
        reading.push(Arc::new(block), at);
        Ok(())
    }

    /// The running number of the first message at or above `from`. If its segment is removed, this is a lower bound from the index.
    fn number_from(&self, partition: i16, from: MessageId, mark: &PartitionMark) -> io::Result<u64> {
        let log = &*self.log;
        let mut walk = loop {
            let Some(start) = Locator::new(log).locate(partition, from, None)?.filter(|start| !start.is_below_oldest) else {
                return Ok(log.shared.data.index.floor(log.spec.uid, partition, from).map_or(0, |entry| entry.number));
            };
            if let Some(walk) = Walk::begin_at(log, partition, from, start, *mark, Access::Headers)? {
                break walk;
            }
        };
        loop {
            match walk.next_block()? {
                Met::Block { header, at } if header.last >= from => {
                    return Ok(header.end_number() - walk.count_from(&header, at, from)?);
                }
                Met::Block { .. } | Met::Gap { .. } | Met::SegmentEnd { .. } => {}
                Met::End => return Ok(mark.committed.next_number),
            }
        }
    }
}
