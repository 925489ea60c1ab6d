//! Iterates over the blocks of one partition. A body is read only on request.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredSlice, TopicTable};

use super::directories::{self, Access};
use super::locate::{Locator, Start};
use super::topics::count_matching;
use crate::log::cache::directory::Directory;
use crate::log::cache::source::{Source, WINDOW};
use crate::log::format::block::{BlockHeader, Kind};
use crate::log::format::header::LogPosition;
use crate::log::format::table::PartitionMark;
use crate::log::layout::scan::{block_at, lone_block_at, next_block, original};
use crate::log::layout::segment::Segment;
use crate::log::state::LogState;
use crate::store::Cursor;

/// After so many bytes without a block of the partition the index is asked for the next one.
const LOST: u64 = 1 << 20;

/// Smaller blocks are read a window at a time, if most of the window is wanted. Bytes.
const SMALL_BLOCK: u64 = 16 << 10;

/// One call of `skip` covers at most this many bytes of the log.
const MAX_SKIP: u64 = 16 << 20;

/// Shorter bodies are copied out of their windows. Bytes.
const COPIED: usize = 64 << 10;

/// A reader's way through the log, up to what was committed when it began.
#[derive(Debug)]
pub(super) struct Walk<'a> {
    log: &'a LogState,
    partition: i16,
    mark: PartitionMark,
    segment: Arc<Segment>,
    source: Source<'a>,
    offset: u64,
    /// The running number of the partition's next message.
    number: u64,
    /// What comes next is likely to begin here.
    next_id: MessageId,
    walked: u64,
    since_block: u64,
    /// Bytes of the block that was met last.
    last_len: u64,
    pending: Option<(BlockHeader, LogPosition)>,
    access: Access,
    directory: Option<Arc<Directory>>,
    directory_bytes: usize,
    /// Directories up to here are counted in `directory_bytes`.
    directories_end: LogPosition,
    /// The reader needs most of the current window.
    wants_window: bool,
    can_skip: bool,
}

/// The result of [`Walk::skip`].
#[derive(Debug)]
pub(super) struct Skipped {
    pub(super) last: BlockHeader,
    pub(super) at: LogPosition,
    pub(super) matched: u64,
}

/// What comes next on the way.
#[derive(Debug)]
pub(super) enum Met {
    Block {
        header: BlockHeader,
        at: LogPosition,
    },
    /// Messages whose blocks are damaged or missing.
    Gap {
        messages: u64,
    },
    /// A segment ends. Up to `last`, everything has been passed.
    SegmentEnd {
        last: Option<MessageId>,
    },
    End,
}

impl<'a> Walk<'a> {
    /// Begins at the first message at or above the cursor, or before. `None` if there is nothing.
    pub(super) fn begin(
        log: &'a LogState,
        partition: i16,
        from: Cursor,
        mark: PartitionMark,
        access: Access,
    ) -> io::Result<Option<Self>> {
        while let Some(start) = Locator::new(log).locate(partition, from.from, from.hint)? {
            if let Some(walk) = Self::begin_at(log, partition, from.from, start, mark, access)? {
                return Ok(Some(walk));
            }
        }
        Ok(None)
    }

    /// Begins at a place. `None` if its segment is gone meanwhile: what comes behind it is to be located anew.
    pub(super) fn begin_at(
        log: &'a LogState,
        partition: i16,
        from: MessageId,
        start: Start,
        mark: PartitionMark,
        access: Access,
    ) -> io::Result<Option<Self>> {
        let Some(segment) = log.segments.get(start.at.epoch) else { return Ok(None) };
        let source = log.source(&segment)?;
        Ok(Some(Self {
            log,
            partition,
            mark,
            segment,
            source,
            offset: start.at.offset,
            number: start.number,
            next_id: from,
            walked: 0,
            since_block: 0,
            last_len: u64::MAX,
            pending: None,
            access,
            directory: None,
            directory_bytes: 0,
            directories_end: LogPosition::default(),
            wants_window: access == Access::Bodies && log.spec.partitions() == 1,
            can_skip: true,
        }))
    }

    /// The running number of the partition's next message.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Bytes gone through so far.
    pub(super) fn walked(&self) -> u64 {
        self.walked
    }

    pub(super) fn next_block(&mut self) -> io::Result<Met> {
        if let Some((header, at)) = self.pending.take() {
            return Ok(self.meet(header, at));
        }
        loop {
            if self.number >= self.mark.committed.next_number {
                return Ok(Met::End);
            }
            if self.offset >= self.source.end() {
                return self.enter_next_segment();
            }
            if self.since_block > LOST {
                self.since_block = 0;
                if self.jump()? {
                    continue;
                }
            }
            // The first block is often the only one that is needed, and is not worth a directory.
            if self.walked > 0 && self.log.spec.partitions() > 1 && self.skip_other_partitions()? {
                continue;
            }
            let Some(header) = self.block_here()? else {
                self.pass_damage()?;
                continue;
            };
            let at = LogPosition { epoch: self.segment.epoch, offset: self.offset };
            self.last_len = header.total_len();
            self.advance(header.total_len());
            if header.kind == Kind::Messages && header.partition == self.partition && header.end_number() > self.number {
                self.since_block = 0;
                if header.number > self.number {
                    let messages = header.number - self.number;
                    self.number = header.number;
                    self.pending = Some((header, at));
                    return Ok(Met::Gap { messages });
                }
                return Ok(self.meet(header, at));
            }
        }
    }

    /// After a block was met, skips the partition's following blocks while `matching` can tell, from a block's topics and message
    /// count, how many of its messages are wanted. Only the last header is read. Expiry is not checked.
    pub(super) fn skip(&mut self, mut matching: impl FnMut(&TopicTable, u32) -> Option<u64>) -> io::Result<Option<Skipped>> {
        let end = self.source.end().min(self.offset + MAX_SKIP);
        let committed = self.mark.committed.next_number;
        let (mut offset, mut number, mut matched, mut last) = (self.offset, self.number, 0, None);
        'windows: while self.can_skip && offset < end && number < committed {
            let Some(directory) = self.directory_at(offset)? else { break };
            for block in directory.blocks(self.partition, offset) {
                if block.offset >= end || number >= committed {
                    break 'windows;
                }
                let Some(messages) = matching(block.topics, block.count) else { break 'windows };
                (number, matched, last) = (number + u64::from(block.count), matched + messages, Some(block.offset));
            }
            offset = directory.range().end;
            if offset - last.unwrap_or(self.offset) > 2 * LOST {
                // The index finds the blocks of a sparse partition faster.
                break;
            }
        }
        let Some(offset) = last else { return Ok(None) };
        let header = lone_block_at(&mut self.source, &self.segment.place, offset)?;
        let Some(last) = header.filter(|header| header.end_number() == number) else {
            // The running numbers have a gap, which `next_block` reports.
            self.can_skip = false;
            return Ok(None);
        };
        self.advance(offset + last.total_len() - self.offset);
        (self.number, self.next_id, self.since_block) = (number, last.last.successor(), 0);
        Ok(Some(Skipped { last, at: LogPosition { epoch: self.segment.epoch, offset }, matched }))
    }

    /// The memory of the directories that were used so far, in bytes.
    pub(super) fn directory_bytes(&self) -> usize {
        self.directory_bytes
    }

    fn directory_at(&mut self, offset: u64) -> io::Result<Option<Arc<Directory>>> {
        if !self.directory.as_ref().is_some_and(|directory| directory.range().contains(&offset)) {
            self.directory = directories::load(self.log, &self.segment, &mut self.source, offset, self.access, self.last_len)?;
            if let Some(directory) = &self.directory {
                let end = LogPosition { epoch: self.segment.epoch, offset: directory.range().end };
                if end > self.directories_end {
                    self.directories_end = end;
                    self.directory_bytes += directory.memory();
                }
                let own_bytes = || directory.blocks(self.partition, 0).map(|block| block.len).sum::<u64>();
                self.wants_window = self.access == Access::Bodies && own_bytes() > WINDOW / 2;
            }
        }
        Ok(self.directory.clone())
    }

    fn block_here(&mut self) -> io::Result<Option<BlockHeader>> {
        let read = if self.wants_window && self.last_len < SMALL_BLOCK { block_at } else { lone_block_at };
        read(&mut self.source, &self.segment.place, self.offset)
    }

    /// Skips blocks of other partitions, up to the end of the window. Returns false if there are none.
    fn skip_other_partitions(&mut self) -> io::Result<bool> {
        let Some(directory) = self.directory_at(self.offset)? else { return Ok(false) };
        let next = directory.blocks(self.partition, self.offset).next().map_or(directory.range().end, |block| block.offset);
        let skipped = next.min(self.source.end()).saturating_sub(self.offset);
        self.advance(skipped);
        Ok(skipped > 0)
    }

    fn enter(&mut self, segment: Arc<Segment>) -> io::Result<()> {
        self.source = self.log.source(&segment)?;
        self.offset = segment.data_start;
        self.segment = segment;
        self.directory = None;
        Ok(())
    }

    fn meet(&mut self, header: BlockHeader, at: LogPosition) -> Met {
        self.number = header.end_number();
        self.next_id = header.last.successor();
        Met::Block { header, at }
    }

    fn advance(&mut self, bytes: u64) {
        self.offset = self.offset.saturating_add(bytes);
        self.walked = self.walked.saturating_add(bytes);
        self.since_block = self.since_block.saturating_add(bytes);
    }

    /// Fails instead if recovery may still repair it: the pages of a failed sync can be lost, and the journal has them.
    fn report_damage(&self, offset: u64, what: &str) -> io::Result<()> {
        if self.log.segments.newest().is_some_and(|newest| newest.epoch == self.segment.epoch) {
            self.log.health.check().map_err(io::Error::other)?;
        }
        self.log.report_damage(&self.segment, offset, what);
        Ok(())
    }

    /// Resumes at the next block after damage.
    fn pass_damage(&mut self) -> io::Result<()> {
        self.report_damage(self.offset, "a part of the log is damaged")?;
        let end = self.source.end();
        let behind = next_block(&mut self.source, &self.segment.place, self.offset + 1, end)?;
        let next = behind.map_or(end, |(offset, _)| offset);
        self.advance(next - self.offset);
        Ok(())
    }

    /// Goes to the partition's next block at once, if the index knows where it is.
    fn jump(&mut self) -> io::Result<bool> {
        let Some(entry) = Locator::new(self.log).entry_of(self.partition, self.next_id, self.number)? else { return Ok(false) };
        let here = LogPosition { epoch: self.segment.epoch, offset: self.offset };
        let Some(segment) = self.log.segments.get(entry.at.epoch).filter(|_| entry.at >= here) else { return Ok(false) };
        if segment.epoch != self.segment.epoch {
            self.enter(segment)?;
        }
        self.offset = entry.at.offset;
        Ok(true)
    }

    /// The last segment that began before the partition's next message was committed: between here and there is nothing of it.
    fn enter_next_segment(&mut self) -> io::Result<Met> {
        let above = self.log.segments.above(self.segment.epoch);
        let Some(next) = above.first() else {
            let messages = self.mark.committed.next_number.saturating_sub(self.number);
            self.number = self.mark.committed.next_number;
            return Ok(if messages > 0 { Met::Gap { messages } } else { Met::End });
        };
        if self.jump()? {
            return Ok(Met::SegmentEnd { last: None });
        }
        let mark = Segment::mark_of(&mut self.log.source(next)?, self.partition)?;
        let mut entered = Arc::clone(next);
        let mut last = None;
        if let Some(mark) = mark {
            last = mark.committed.last;
            let messages = mark.committed.next_number.saturating_sub(self.number);
            if messages > 0 {
                self.number = mark.committed.next_number;
                return Ok(Met::Gap { messages });
            }
            let number = self.number;
            if let Some((further, _)) = Locator::new(self.log)
                .last_segment(&above, self.partition, &|mark: &PartitionMark| mark.committed.next_number <= number)?
            {
                entered = further;
            }
        }
        self.enter(entered)?;
        Ok(Met::SegmentEnd { last })
    }

    /// The messages of the block that was met last, or `None` if they are damaged.
    pub(super) fn body(&mut self, header: &BlockHeader, at: LogPosition) -> io::Result<Option<StoredSlice>> {
        let (offset, len) = (at.offset + header.header_len as u64, header.body_len as usize);
        let slice = |bytes| Some(StoredSlice { bytes, count: header.count, first: header.first, last: header.last });
        let (cache, file) = (&self.log.shared.caches.reads, self.log.file_key(at.epoch));
        let spans_windows = offset % WINDOW + len as u64 > WINDOW;
        let is_in_window = (len < COPIED || !spans_windows) && self.source.is_cached(offset, len);
        let has_own_buffer = !is_in_window || header.original_len.is_some();
        if has_own_buffer && let Some(body) = cache.block(file, offset) {
            return Ok(slice(body));
        }
        let body = if is_in_window { self.source.glance(offset, len)? } else { self.source.read_alone(offset, len)? };
        let intact = Some(body).filter(|body| body.len() == len && crc32c::crc32c(body) == header.body_crc);
        let Some(body) = intact.and_then(|body| original(&self.source, header, body)) else {
            self.report_damage(at.offset, "the messages of a block are damaged")?;
            return Ok(None);
        };
        if has_own_buffer {
            cache.offer_block(file, offset, &body);
        }
        // A slice would keep its whole window in memory.
        Ok(slice(if !has_own_buffer && len < COPIED { Bytes::copy_from_slice(&body) } else { body }))
    }

    /// The number of messages at or above `from` in the block that was met last. All of them count if it is damaged.
    pub(super) fn count_from(&mut self, header: &BlockHeader, at: LogPosition, from: MessageId) -> io::Result<u64> {
        if let Some(count) = header.count_from(from) {
            return Ok(count);
        }
        // Callers subtract the result from the header's running number, so the header wins if the body disagrees.
        let all = u64::from(header.count);
        Ok(self.body(header, at)?.map_or(all, |part| count_matching(&[part], from, &[]).min(all)))
    }
}
