//! Reading a partition from a position on: the messages a reader wants, as slices of stored bytes.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_protocol::wire::WireError;
use hqueue_storage::store::{Block, Cursor, MissingReason, QueueStore, ReadBatch, StoreError, TailRead};

use super::filter::{TopicFilter, Wanted};
use super::guide::Guide;
use super::wanted::Outlook;

/// Reads one partition in order. Its buffer holds at most what `fill` asks for, plus one block.
#[derive(Debug)]
pub struct MessageScanner {
    store: Arc<dyn QueueStore>,
    partition: i16,
    filter: TopicFilter,
    guide: Option<Guide>,
    /// The first id no longer wanted.
    stop: MessageId,
    cursor: Cursor,
    /// The running number of the first message at or above the cursor, if it is known: tells what has gone before it was read.
    expected: Option<u64>,
    buffer: VecDeque<StoredSlice>,
    buffered_messages: u32,
    buffered_bytes: usize,
    /// Fewer bytes than this are copied out of the buffered blocks, which they would otherwise keep in memory.
    copy_below: usize,
    missing: MissingCounts,
    /// Missing messages that a read has reported, and that were not met yet as a gap in the running numbers.
    reported: u64,
    /// Where messages are missing.
    holes: Vec<Hole>,
    /// Damaged messages by the id at which their gap starts, so that those in the read-ahead can be told apart.
    damage: Vec<(MessageId, u64)>,
}

/// More holes than that are not reported one by one.
const MAX_HOLES: usize = 1000;
/// The most memory that returned messages may keep alive, as a multiple of their size.
const MAX_PINNED_RATIO: usize = 4;
/// The same for one batch. A block from the store is its reader's own, while one in the tail cache is shared and counted there.
const COLD_BATCH_RATIO: usize = 2;
const TAIL_BATCH_RATIO: usize = 16;
/// An idle reader keeps its scanner, with room for this many slices.
const KEPT_SLICES: usize = 4;
/// Smaller blocks are not worth a copy.
const MIN_PINNED_BYTES: usize = 32 << 10;

/// Ids from the first on, up to the second and without it, among which messages are missing and none is there.
pub type Hole = (MessageId, MessageId);

/// Messages that were skipped since the counts were last taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MissingCounts {
    pub expired: u64,
    pub damaged: u64,
    pub truncated: u64,
    /// The running number of the first message after those that have expired.
    pub expired_to: Option<u64>,
}

/// The result of filling the buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fill {
    /// The buffer holds what was asked for.
    Enough,
    /// The buffer holds everything there is.
    End,
    /// What comes next is not in memory: `read` it and `accept` it.
    Cold,
}

impl MessageScanner {
    /// Reads from `from` on, up to `stop`.
    #[must_use]
    pub fn new(store: Arc<dyn QueueStore>, partition: i16, filter: TopicFilter, from: MessageId, stop: MessageId) -> Self {
        Self {
            store,
            partition,
            filter,
            guide: None,
            stop,
            cursor: Cursor::at(from),
            expected: None,
            buffer: VecDeque::new(),
            buffered_messages: 0,
            buffered_bytes: 0,
            missing: MissingCounts::default(),
            reported: 0,
            holes: Vec::new(),
            damage: Vec::new(),
            copy_below: 0,
        }
    }

    /// Skips what the guide knows to be unwanted, without reading it.
    #[must_use]
    pub fn guided_by(self, guide: Guide) -> Self {
        Self { guide: Some(guide), ..self }
    }

    #[must_use]
    pub fn is_surveyed(&self) -> bool {
        self.guide.as_ref().is_some_and(Guide::is_surveyed)
    }

    /// Everything wanted below this id is in the buffer or was returned.
    #[must_use]
    pub fn scanned_to(&self) -> MessageId {
        self.cursor.from
    }

    #[must_use]
    pub fn is_hand_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    #[must_use]
    pub const fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Whether `take` can reach one of these limits without another read.
    #[must_use]
    pub const fn holds(&self, messages: u32, bytes: usize) -> bool {
        self.buffered_messages >= messages || self.buffered_bytes >= bytes
    }

    #[must_use]
    pub fn is_filtered(&self) -> bool {
        !self.filter.is_all()
    }

    /// What was skipped since the counts were last taken.
    #[must_use]
    pub fn missing(&self) -> MissingCounts {
        self.missing
    }

    pub fn take_missing(&mut self) -> MissingCounts {
        self.damage.clear();
        std::mem::take(&mut self.missing)
    }

    /// The gaps of damaged messages that start before `end`: the first id of each, and its number of messages.
    pub fn damage_before(&self, end: MessageId) -> impl Iterator<Item = (MessageId, u64)> {
        self.damage.iter().copied().filter(move |(start, _)| *start < end.min(self.stop))
    }

    /// Where they are missing.
    pub fn take_holes(&mut self) -> Vec<Hole> {
        std::mem::take(&mut self.holes)
    }

    /// The running number of the next message that `take` may return, as far as it is known.
    #[must_use]
    pub fn number(&self) -> Option<u64> {
        if self.filter.is_all() {
            self.expected.map(|number| number.saturating_sub(self.buffered_messages.into()))
        } else {
            self.expected.filter(|_| self.buffer.is_empty())
        }
    }

    /// Where to continue after `taken`, the result of the last `take`.
    #[must_use]
    pub fn position_after(&self, taken: &[StoredSlice]) -> MessageId {
        taken.last().filter(|_| !self.buffer.is_empty()).map_or(self.scanned_to(), |last| last.last.successor())
    }

    /// Drops the buffer and continues at `from`, which has this running number, if it is known.
    pub fn reset(&mut self, from: MessageId, number: Option<u64>) {
        self.buffer.clear();
        self.damage.retain(|(start, _)| *start < from);
        (self.buffered_messages, self.buffered_bytes) = (0, 0);
        self.cursor = Cursor::at(from);
        self.expected = number;
        self.reported = 0;
    }

    /// Fills the buffer from memory until it holds this many messages or bytes.
    pub fn fill(&mut self, messages: u32, bytes: usize) -> Result<Fill, StoreError> {
        loop {
            if self.holds(messages, bytes) {
                return Ok(Fill::Enough);
            }
            let read_bytes = self.follow_guide(bytes - self.buffered_bytes);
            if self.cursor.from >= self.stop {
                return Ok(Fill::End);
            }
            match self.store.read_tail(self.partition, self.cursor.from, read_bytes)? {
                TailRead::Blocks(blocks) => {
                    for block in blocks {
                        self.add(&block, TAIL_BATCH_RATIO)?;
                    }
                }
                TailRead::End => return Ok(Fill::End),
                TailRead::Cold => return Ok(Fill::Cold),
            }
        }
    }

    /// Moves the cursor past unwanted messages. Returns how many of `bytes` are worth reading there.
    fn follow_guide(&mut self, bytes: usize) -> usize {
        loop {
            match self.guide.as_ref().map(|guide| guide.outlook(&self.filter, self.cursor.from)) {
                Some(Outlook::Unwanted { until, number }) => {
                    self.cursor = Cursor::at(until);
                    // A higher number means that the messages up to it have expired, and are counted already.
                    self.expected = self.expected.max(Some(number));
                }
                // A read always returns its first block.
                Some(Outlook::Wanted { is_lone: true, .. }) => return 1,
                _ => return bytes,
            }
        }
    }

    /// Fills the buffer, from disk where it must.
    pub async fn fill_cold(&mut self, messages: u32, bytes: usize) -> Result<Fill, StoreError> {
        self.fill_within(messages, bytes, usize::MAX).await
    }

    /// Returns the next message, and reads no further ahead than its block.
    pub async fn next_message(&mut self) -> Result<Option<StoredSlice>, StoreError> {
        self.fill_cold(1, 1).await?;
        Ok(self.take(1, usize::MAX)?.pop())
    }

    /// Like `fill_cold`, but returns [`Fill::Cold`] after this many store reads.
    pub async fn fill_within(&mut self, messages: u32, bytes: usize, reads: usize) -> Result<Fill, StoreError> {
        for _ in 0..reads {
            if self.fill(messages, bytes)? != Fill::Cold {
                break;
            }
            let read_bytes = self.follow_guide(bytes);
            let read = self.store.read_topics(self.partition, self.cursor, read_bytes, self.filter.store_topics()).await?;
            if self.accept(read)? {
                return Ok(Fill::End);
            }
        }
        self.fill(messages, bytes)
    }

    /// What a read outside of any lock needs.
    #[must_use]
    pub fn where_to_read(&self) -> (Arc<dyn QueueStore>, Cursor) {
        (Arc::clone(&self.store), self.cursor)
    }

    /// Takes what a read from this scanner's cursor found. True: that was the end.
    pub fn accept(&mut self, read: ReadBatch) -> Result<bool, StoreError> {
        let of = |why| read.missing.iter().filter(|m| m.why == why).map(|m| m.messages).sum::<u64>();
        let (expired, damaged, truncated) =
            (of(MissingReason::Expired) + of(MissingReason::Dropped), of(MissingReason::Damaged), of(MissingReason::Truncated));
        self.missing.damaged += damaged;
        self.locate_damage(&read.blocks, damaged);
        self.missing.truncated += truncated;
        self.reported += damaged + truncated;
        if self.expected.is_none() {
            self.missing.expired += expired;
            self.reported += expired;
            if damaged + truncated + expired > 0 {
                // Without a number before it this is no gap.
                self.note_hole(self.cursor.from, read.blocks.first().map_or(read.next.from, |block| block.first));
            }
        }
        // The numbers tell what has gone, also what nothing is left of; what was not reported otherwise has expired.
        for block in &read.blocks {
            self.add(block, COLD_BATCH_RATIO)?;
        }
        let from = std::mem::replace(&mut self.cursor, read.next).from;
        if read.at_end {
            self.reach_end(from)?;
            self.reported = 0;
        }
        Ok(read.at_end)
    }

    /// A read only counts its damage. Running numbers show what lies between its blocks, and the rest is placed at its start.
    fn locate_damage(&mut self, blocks: &[Arc<Block>], mut messages: u64) {
        for (before, after) in blocks.iter().zip(blocks.iter().skip(1)) {
            let gap = after.number.saturating_sub(before.number + u64::from(before.count)).min(messages);
            self.damage.extend((gap > 0).then(|| (before.last.successor(), gap)));
            messages -= gap;
        }
        self.damage.extend((messages > 0).then_some((self.cursor.from, messages)));
    }

    fn note_hole(&mut self, from: MessageId, to: MessageId) {
        if from < to && self.holes.len() < MAX_HOLES {
            self.holes.push((from, to));
        }
    }

    /// Nothing is left at or above the cursor: what was still expected has gone.
    fn reach_end(&mut self, from: MessageId) -> Result<(), StoreError> {
        let committed = self.store.committed(self.partition)?;
        // A later commit may have come meanwhile, which is not gone.
        if committed.last.is_none_or(|last| last < self.cursor.from) {
            self.note_gap(committed.next_number, from, self.cursor.from);
            self.expected = Some(committed.next_number);
        }
        Ok(())
    }

    /// The next message at or above `from` is `to`, of this number.
    fn note_gap(&mut self, number: u64, from: MessageId, to: MessageId) {
        let Some(gap) = self.expected.and_then(|expected| number.checked_sub(expected)).filter(|gap| *gap > 0) else { return };
        self.note_hole(from, to);
        let reported = gap.min(self.reported);
        self.reported -= reported;
        let expired = (gap - reported).min(number.saturating_sub(self.store.truncated_below(self.partition)));
        if expired > 0 {
            let wanted = self.guide.as_ref().map_or(gap, |guide| guide.count(&self.filter, from, number - gap..number));
            self.missing.expired += expired.min(wanted);
            self.missing.expired_to = Some(number);
        }
    }

    fn add(&mut self, block: &Arc<Block>, batch_ratio: usize) -> Result<(), StoreError> {
        let from = self.cursor.from;
        let wanted = self.filter.of_table(&block.topics);
        if wanted != Wanted::None {
            let (slices, bytes) = (self.buffer.len(), self.buffered_bytes);
            self.copy_below *= usize::from(slices > 0);
            for part in &block.parts {
                self.add_part(part, from, wanted)?;
            }
            // A slice keeps its whole block in memory, but limits count only the slice. So a small share of a block is copied.
            if (self.buffered_bytes - bytes) * MAX_PINNED_RATIO < block.byte_len() {
                self.buffer.range_mut(slices..).for_each(detach);
            } else if block.byte_len() >= MIN_PINNED_BYTES {
                self.copy_below = self.copy_below.max(block.byte_len() / batch_ratio);
            }
        }
        self.note_gap(block.number, from, block.first);
        self.expected = Some(block.number + u64::from(block.count));
        self.cursor = Cursor::at(block.last.successor().max(from));
        Ok(())
    }

    fn add_part(&mut self, part: &StoredSlice, from: MessageId, wanted: Wanted) -> Result<(), StoreError> {
        if part.last < from || part.first >= self.stop {
            return Ok(());
        }
        let partition = self.partition;
        let damaged = |error| StoreError::Damaged {
            path: format!("partition {partition}").into(),
            reason: format!("messages from {} on cannot be read: {error}", part.first),
        };
        match within(part, from, self.stop).map_err(damaged)? {
            Some(slice) if wanted == Wanted::All => self.push(slice),
            Some(slice) => {
                slice.runs(|message| self.filter.wants(message)).map_err(damaged)?.into_iter().for_each(|run| self.push(run))
            }
            None => {}
        }
        Ok(())
    }

    fn push(&mut self, slice: StoredSlice) {
        self.buffered_messages = self.buffered_messages.saturating_add(slice.count);
        self.buffered_bytes += slice.bytes.len();
        self.buffer.push_back(slice);
    }

    /// Returns the next messages: at most this many, and at most this many bytes unless the first alone is larger.
    pub fn take(&mut self, messages: u32, bytes: usize) -> Result<Vec<StoredSlice>, StoreError> {
        let mut taken = Vec::new();
        let (mut messages_left, mut bytes_left) = (messages, bytes);
        while messages_left > 0 {
            let Some(slice) = self.buffer.pop_front() else { break };
            let (count, len) = (slice.count, slice.bytes.len());
            if !taken.is_empty() && (bytes_left == 0 || first_len(&slice) > bytes_left) {
                self.buffer.push_front(slice);
                break;
            }
            let (front, rest) = slice.split_front(messages_left, bytes_left).map_err(|error| StoreError::Damaged {
                path: format!("partition {}", self.partition).into(),
                reason: error.to_string(),
            })?;
            self.buffered_messages = self.buffered_messages.saturating_sub(count);
            self.buffered_bytes = self.buffered_bytes.saturating_sub(len);
            messages_left -= front.count.min(messages_left);
            bytes_left = bytes_left.saturating_sub(front.bytes.len());
            taken.push(front);
            if let Some(rest) = rest {
                self.put_back_slice(rest);
                break;
            }
        }
        if taken.iter().map(|slice| slice.bytes.len()).sum::<usize>() < self.copy_below {
            taken.iter_mut().for_each(detach);
        }
        if self.buffered_bytes < self.copy_below {
            self.buffer.iter_mut().for_each(detach);
            self.copy_below = if self.buffered_bytes < MIN_PINNED_BYTES { 0 } else { self.buffered_bytes / COLD_BATCH_RATIO };
        }
        if self.buffer.is_empty() {
            self.buffer.shrink_to(KEPT_SLICES);
        }
        Ok(taken)
    }

    fn put_back_slice(&mut self, slice: StoredSlice) {
        self.buffered_messages = self.buffered_messages.saturating_add(slice.count);
        self.buffered_bytes += slice.bytes.len();
        self.buffer.push_front(slice);
    }
}

fn detach(slice: &mut StoredSlice) {
    slice.bytes = Bytes::copy_from_slice(&slice.bytes);
}

/// The messages with ids in `from..stop`. Parses no further than the last boundary that falls inside the slice.
fn within(part: &StoredSlice, from: MessageId, stop: MessageId) -> Result<Option<StoredSlice>, WireError> {
    let mut slice = part.clone();
    if part.first < from {
        let mut skipped = 0;
        for message in part.messages() {
            let message = message?;
            slice.first = message.id;
            if message.id >= from {
                break;
            }
            skipped += message.raw.len();
            slice.count = slice.count.saturating_sub(1);
        }
        slice.bytes = part.bytes.slice(skipped..);
    }
    if slice.last >= stop {
        let count = slice.messages().take_while(|message| !message.as_ref().is_ok_and(|message| message.id >= stop)).count();
        (slice, _) = slice.split_front(u32::try_from(count).unwrap_or(u32::MAX), usize::MAX)?;
    }
    Ok((from..stop).contains(&slice.first).then_some(slice))
}

fn first_len(slice: &StoredSlice) -> usize {
    match slice.messages().next() {
        Some(Ok(message)) => message.raw.len(),
        _ => slice.bytes.len(),
    }
}
