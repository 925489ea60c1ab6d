//! One partition in memory: what is committed, what of it is gone, and its newest blocks.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use hqueue_protocol::id::MessageId;

use crate::holds::Cutoff;
use crate::log::format::header::LogPosition;
use crate::log::format::table::{PartitionMark, Trim};
use crate::store::{Block, MissingReason, TailRead};
use crate::tails::shrink_list;

/// Which blocks are past the TTL at some moment, and what may be done with them. They expire unless they are held.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Overdue {
    pub(crate) before_ms: i64,
    /// Otherwise they are only hidden.
    pub(crate) may_delete: bool,
}

/// The same for one partition, with its hold.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expiry {
    pub(crate) cutoff: Cutoff,
    pub(crate) may_delete: bool,
}

impl Expiry {
    pub(crate) fn covers(self, last: MessageId, arrival_ms: i64) -> bool {
        self.cutoff.covers(last, arrival_ms)
    }
}

/// A partition and one of its held messages.
pub(crate) type HeldMessage = (i16, MessageId);

/// An expired front that may not be deleted yet. It spares readers the walk over it, and is never stored.
#[derive(Clone, Copy, Debug)]
struct Hidden {
    trim: Trim,
    /// No hidden block arrived later. They all reappear if the clock is corrected so that this time has not expired, or one of them is held.
    latest_arrival_ms: i64,
}

/// Held under a lock of its own, so that readers of one partition meet nobody else.
#[derive(Debug, Default)]
pub(crate) struct Partition {
    pub(crate) mark: PartitionMark,
    /// The trim that the log has on the disk.
    pub(crate) durable_trim: u64,
    /// The running number of the last truncation that is known.
    pub(crate) truncated_below: u64,
    hidden: Option<Hidden>,
    /// The highest id of a message that is not in `tail`.
    below: Option<MessageId>,
    tail: VecDeque<TailBlock>,
    /// Bytes of the messages of all partitions of the queue that are there.
    live_bytes: Arc<AtomicU64>,
    /// Messages at or above are still needed; `None`: nobody has said, all are.
    pub(crate) keep_from: Option<MessageId>,
}

/// A block in memory and its place on the disk.
#[derive(Clone, Debug)]
pub(crate) struct TailBlock {
    pub(crate) block: Arc<Block>,
    pub(crate) at: LogPosition,
    /// Bytes of all messages of the partition up to the end of the block.
    pub(crate) end_bytes: u64,
}

impl Partition {
    /// As it was found on the disk. `live_bytes` is that of the queue.
    pub(crate) fn found(mark: PartitionMark, live_bytes: Arc<AtomicU64>) -> Self {
        live_bytes.fetch_add(mark.live_bytes(), Relaxed);
        let (durable_trim, below) = (mark.trim.number, mark.committed.last);
        let truncated_below = if mark.trim.why == MissingReason::Truncated { mark.trim.number } else { 0 };
        Self { mark, durable_trim, truncated_below, hidden: None, below, tail: VecDeque::new(), live_bytes, keep_from: None }
    }

    /// Takes over what the partition had only in memory before its log was reopened.
    pub(crate) fn inherit(&mut self, old: &Self) {
        self.keep_from = old.keep_from;
        self.truncated_below = self.truncated_below.max(old.truncated_below);
        if old.mark.trim.number <= self.mark.committed.next_number {
            self.trim(old.mark.trim);
        }
    }

    /// A block is committed: it can be read from now on.
    pub(crate) fn publish(&mut self, block: Arc<Block>, at: LogPosition) {
        self.mark.committed.last = Some(block.last);
        self.mark.committed.next_number = block.number + u64::from(block.count);
        self.mark.bytes += block.byte_len() as u64;
        self.live_bytes.fetch_add(block.byte_len() as u64, Relaxed);
        let end_bytes = self.mark.bytes;
        self.tail.push_back(TailBlock { block, at, end_bytes });
    }

    /// Lets go of the oldest block if it is the one of that number or an older one.
    pub(crate) fn evict(&mut self, number: u64) {
        if self.tail.front().is_some_and(|front| front.block.number <= number)
            && let Some(front) = self.tail.pop_front()
        {
            self.below = self.below.max(Some(front.block.last));
            shrink_list(&mut self.tail);
        }
    }

    /// The front up to `trim` is gone. Returns how many messages that are more than before.
    pub(crate) fn trim(&mut self, trim: Trim) -> u64 {
        let more = trim.number.saturating_sub(self.mark.trim.number);
        if more > 0 {
            let live_before = self.mark.live_bytes();
            self.mark.trim = trim;
            if trim.why == MissingReason::Truncated {
                self.truncated_below = trim.number;
            }
            self.live_bytes.fetch_sub(live_before.saturating_sub(self.mark.live_bytes()), Relaxed);
            while self.tail.front().is_some_and(|front| front.block.number < trim.number) {
                self.tail.pop_front();
            }
            shrink_list(&mut self.tail);
            self.below = self.below.max(trim.last);
        }
        more
    }

    /// The mark as readers see it, with the hidden front trimmed.
    pub(crate) fn visible_mark(&self, expiry: Expiry) -> PartitionMark {
        PartitionMark { trim: self.hidden(expiry).map_or(self.mark.trim, |hidden| hidden.trim), ..self.mark }
    }

    /// Trims or hides the expired messages up to `end`, if no visible message precedes them. They start at the running number `first`
    /// and arrived by `arrival_ms`. Returns how many messages were trimmed.
    pub(crate) fn expire(&mut self, first: u64, end: Trim, arrival_ms: i64, expiry: Expiry) -> u64 {
        let front = self.visible_mark(expiry).trim.number;
        if (first..end.number).contains(&front) {
            let latest_arrival_ms = self.hidden(expiry).map_or(arrival_ms, |hidden| hidden.latest_arrival_ms.max(arrival_ms));
            self.hidden = Some(Hidden { trim: end, latest_arrival_ms });
        }
        self.trim_hidden(expiry)
    }

    /// Trims the hidden front if that is allowed by now. Returns the number of messages.
    pub(crate) fn trim_hidden(&mut self, expiry: Expiry) -> u64 {
        let Some(hidden) = self.hidden(expiry).filter(|_| expiry.may_delete) else { return 0 };
        self.trim(hidden.trim)
    }

    fn hidden(&self, expiry: Expiry) -> Option<Hidden> {
        let is_expired = |hidden: &Hidden| hidden.trim.last.is_some_and(|last| expiry.covers(last, hidden.latest_arrival_ms));
        self.hidden.filter(|hidden| hidden.trim.number > self.mark.trim.number && is_expired(hidden))
    }

    /// The blocks in memory from the one that holds the first message at or above `from`; `None` if they begin too late.
    pub(crate) fn tail_from(&self, from: MessageId) -> Option<impl Iterator<Item = &TailBlock>> {
        if self.below.is_some_and(|below| from <= below) {
            return None;
        }
        // Most readers are near the end, and each step of a binary search over the whole tail is a cache miss.
        let is_read = |entry: &TailBlock| entry.block.last < from;
        let unread = self.tail.iter().rev().take(4).position(is_read);
        let start = unread.map_or_else(|| self.tail.partition_point(is_read), |unread| self.tail.len() - unread);
        Some(self.tail.range(start..))
    }

    pub(crate) fn read_tail(&self, from: MessageId, max_bytes: usize, is_expired: impl Fn(&Block) -> bool) -> TailRead {
        if self.mark.committed.last.is_none_or(|last| from > last) {
            return TailRead::End;
        }
        let Some(tail) = self.tail_from(from) else { return TailRead::Cold };
        let mut blocks = Vec::new();
        let mut bytes = 0usize;
        for entry in tail {
            bytes = bytes.saturating_add(entry.block.byte_len());
            if is_expired(&entry.block) || (!blocks.is_empty() && bytes > max_bytes) {
                break;
            }
            blocks.push(Arc::clone(&entry.block));
        }
        // What has expired is told by the other way of reading.
        if blocks.is_empty() { TailRead::Cold } else { TailRead::Blocks(blocks) }
    }
}
