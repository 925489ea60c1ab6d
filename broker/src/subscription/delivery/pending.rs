//! The messages of a partition that have been read but are not finished.
//!
//! Only ids and states are essential. Bodies are a cache: they can be evicted at any time and are reloaded from the store, which is
//! also how a message that expires between two attempts is noticed.

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use super::CallId;
use super::key_set::KeySet;

/// A point between two messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The id before this point.
    pub id: MessageId,
    /// The running number of the message after it, if known.
    pub number: Option<u64>,
}

/// Consecutive output of the scanner.
#[derive(Debug)]
pub struct Chunk {
    pub slices: Vec<StoredSlice>,
    /// Every matching message up to here is in this chunk or an earlier one.
    pub end: Position,
    /// Messages may have been skipped, so running numbers cannot be derived from `end`.
    pub is_filtered: bool,
    /// The running number after the messages that were found to be expired.
    pub expired_to: Option<u64>,
}

/// The delivery state of an unfinished message.
///
/// ```text
///            +------------------ Backoff <--+ failed, busy
///            v                              |
/// read --> Ready --> InFlight --------------+--> consumed
///            ^                              |
///            +--- resume ------- Blocked <--+--> DeadLettering --> stored
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageState {
    Ready,
    InFlight(CallId),
    /// `unanswered`: the last call got no reply, so a new endpoint may be tried at once.
    Backoff {
        until: Instant,
        unanswered: bool,
    },
    DeadLettering,
    Blocked,
}

/// The worst result of the calls that have carried a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum History {
    Clean,
    /// The consumer was busy.
    Deferred,
    /// The call failed, possibly because of this message.
    Suspect,
}

/// Adjacent messages with the same key and state.
#[derive(Clone, Debug)]
pub struct Run {
    pub first: MessageId,
    pub last: MessageId,
    pub count: u32,
    /// The number of messages read before this run.
    pub offset: u64,
    /// The checkpoint once every earlier run is finished.
    pub start: Position,
    /// The hash of the ordering key, or 0.
    pub key: u64,
    /// It has an ordering key, and no earlier run has the same one.
    pub is_first_of_key: bool,
    /// The key itself, kept for runs that have led a call.
    pub key_name: Option<Box<[u8]>>,
    pub body: Option<Bytes>,
    pub state: MessageState,
    pub history: History,
    /// Failed attempts. A run that has any is a single message.
    pub attempts: u32,
}

impl Run {
    pub fn slice(&self) -> Option<StoredSlice> {
        Some(StoredSlice { bytes: self.body.clone()?, count: self.count, first: self.first, last: self.last })
    }

    pub fn loaded_bytes(&self) -> usize {
        self.body.as_ref().map_or(0, Bytes::len)
    }

    /// Drops the first `count` messages, of which `last` is the last.
    fn advance(&mut self, count: u32, last: MessageId, next: MessageId) {
        self.first = next;
        self.count = self.count.saturating_sub(count);
        self.offset += u64::from(count);
        self.start = Position { id: last, number: self.start.number.map(|number| number + u64::from(count)) };
    }
}

/// Unfinished runs in id order. Everything else up to `end` is finished.
#[derive(Debug)]
pub struct Pending {
    runs: Vec<Run>,
    end: Position,
    end_offset: u64,
    is_filtered: bool,
}

impl Pending {
    pub const fn new(start: Position) -> Self {
        Self { runs: Vec::new(), end: start, end_offset: 0, is_filtered: false }
    }

    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    pub fn runs_mut(&mut self) -> &mut [Run] {
        &mut self.runs
    }

    /// Where reading continues.
    pub const fn end(&self) -> Position {
        self.end
    }

    /// Messages from the oldest unfinished one to the last one read.
    pub fn span(&self) -> u64 {
        self.runs.first().map_or(0, |run| self.end_offset - run.offset)
    }

    pub fn checkpoint(&self) -> Position {
        let Some(oldest) = self.runs.first() else { return self.end };
        // The number is used to count expired messages, and must not include any that were finished out of order.
        let is_contiguous = self.runs.iter().map(|run| u64::from(run.count)).sum::<u64>() == self.span();
        Position { number: oldest.start.number.filter(|_| is_contiguous), ..oldest.start }
    }

    pub fn set_checkpoint_number(&mut self, number: Option<u64>) {
        self.runs.first_mut().map_or(&mut self.end, |run| &mut run.start).number = number;
    }

    /// Adds a chunk whose slices each have a single key.
    pub fn append(&mut self, chunk: Chunk, key_of: impl Fn(&StoredSlice) -> u64) {
        self.is_filtered = chunk.is_filtered;
        self.end.number = if chunk.is_filtered {
            chunk.expired_to.or(self.end.number)
        } else {
            chunk.end.number.and_then(|end| end.checked_sub(chunk.slices.iter().map(|slice| u64::from(slice.count)).sum()))
        };
        self.runs.reserve_exact(chunk.slices.len());
        for slice in chunk.slices {
            let StoredSlice { first, last, count, .. } = slice;
            self.runs.push(Run {
                first,
                last,
                count,
                offset: self.end_offset,
                start: self.end,
                key: key_of(&slice),
                is_first_of_key: false,
                key_name: None,
                body: Some(slice.bytes),
                state: MessageState::Ready,
                history: History::Clean,
                attempts: 0,
            });
            self.end_offset += u64::from(count);
            self.end =
                Position { id: last, number: self.end.number.filter(|_| !chunk.is_filtered).map(|n| n + u64::from(count)) };
        }
        self.end = Position { id: chunk.end.id.max(self.end.id), ..chunk.end };
        self.mark_first_of_keys();
    }

    fn mark_first_of_keys(&mut self) {
        let mut seen = KeySet::default();
        for run in &mut self.runs {
            run.is_first_of_key = run.key != 0 && seen.insert(run.key);
        }
    }

    /// Removes the runs that are finished.
    pub fn finish(&mut self, mut is_finished: impl FnMut(&Run) -> bool) {
        let mut released = KeySet::default();
        self.runs.retain_mut(|run| {
            let is_kept = !is_finished(run);
            if !is_kept && run.is_first_of_key {
                released.insert(run.key);
            } else if is_kept && !run.is_first_of_key && !released.is_empty() {
                run.is_first_of_key = released.remove(&run.key);
            }
            is_kept
        });
        if self.runs.is_empty() {
            self.runs.shrink_to(1);
        }
    }

    /// Splits a loaded run so that it fits the limits. It keeps at least one message.
    pub fn split_to_fit(&mut self, index: usize, messages: u32, bytes: usize) {
        let oversized = self.runs.get(index).filter(|run| run.count > messages || run.loaded_bytes() > bytes);
        if let Some(Ok((front, Some(rest)))) = oversized.and_then(Run::slice).map(|slice| slice.split_front(messages, bytes)) {
            self.split(index, front.count, front.last, rest.first, front.bytes.len());
        }
    }

    /// Ends a run after the first `count` messages of a call with these `ids`, and returns its index.
    pub fn split_call(&mut self, ids: &[MessageId], count: u32) -> Option<usize> {
        let (front, rest) = ids.split_at_checked(count as usize)?;
        let last = *front.last()?;
        let index = self.runs.partition_point(|run| run.last < last);
        let run = self.runs.get(index)?;
        if run.last > last {
            let kept = front.len() - front.partition_point(|id| *id < run.first);
            self.split(index, u32::try_from(kept).ok()?, last, *rest.first()?, 0);
        }
        Some(index)
    }

    fn split(&mut self, index: usize, count: u32, last: MessageId, next: MessageId, bytes: usize) {
        let Some(front) = self.runs.get_mut(index) else { return };
        let mut rest = Run { is_first_of_key: false, ..front.clone() };
        rest.advance(count, last, next);
        rest.start.number.take_if(|_| self.is_filtered);
        rest.body = front.body.as_mut().map(|body| body.split_off(bytes));
        (front.count, front.last) = (count, last);
        self.runs.insert(index + 1, rest);
    }

    /// Restores evicted bodies from a scan that started at `from`. Returns how many messages no longer exist.
    pub fn reload(&mut self, from: MessageId, chunk: Chunk) -> u64 {
        let mut slices = chunk.slices;
        slices.reverse();
        let mut lost = 0;
        for mut run in std::mem::take(&mut self.runs) {
            let is_evicted = run.body.is_none() && matches!(run.state, MessageState::Ready | MessageState::Backoff { .. });
            if !is_evicted || !(from..=chunk.end.id).contains(&run.first) {
                self.runs.push(run);
                continue;
            }
            while pop_before(&mut slices, run.first).is_some() {}
            // The store may slice the messages differently than it did the first time.
            while let Some(StoredSlice { bytes, count, first, last }) = pop_before(&mut slices, run.last.successor()) {
                self.runs.push(Run { first, last, count, body: Some(bytes), ..run.clone() });
                run.advance(count, last, last.successor());
                run.start.number = None;
            }
            if run.last > chunk.end.id {
                self.runs.push(Run { first: chunk.end.id.successor(), ..run });
            } else {
                lost += u64::from(run.count);
            }
        }
        self.mark_first_of_keys();
        lost
    }
}

/// Takes the next messages with ids below `end` from a stack of slices.
fn pop_before(stack: &mut Vec<StoredSlice>, end: MessageId) -> Option<StoredSlice> {
    let slice = stack.pop_if(|slice| slice.first < end)?;
    if slice.last < end {
        return Some(slice);
    }
    let count = slice.messages().flatten().take_while(|message| message.id < end).count();
    let (front, rest) = slice.split_front(u32::try_from(count).ok()?, usize::MAX).ok()?;
    stack.extend(rest);
    Some(front)
}
