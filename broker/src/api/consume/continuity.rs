//! Tells a consumer that stores its own position whether messages were removed before it could read them.
//!
//! Ids are not consecutive, so a position alone does not show a gap. Each fetch therefore returns a [`Mark`], which the consumer passes
//! to the next one. The broker keeps no state, so this works across restarts and handovers.

use std::sync::Arc;

use hqueue_protocol::filter::Filter;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::store::{Committed, StoreError};

use crate::catalog::Queue;
use crate::partition::MessageScanner;
use crate::time::Moment;
use crate::wire::to_i64;

/// What a consumer knows about the first message at or after its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    Unknown,
    /// Its id is the position itself.
    Stored,
    /// It has this running number, or will have.
    Number(u64),
}

impl Mark {
    pub fn decode(field: Option<i64>) -> Option<Self> {
        match field? {
            ..=0 => None,
            1 => Some(Self::Unknown),
            2 => Some(Self::Stored),
            value => Some(Self::Number(value.unsigned_abs() - 3)),
        }
    }

    pub fn encode(self) -> i64 {
        match self {
            Self::Unknown => 1,
            Self::Stored => 2,
            Self::Number(number) => to_i64(number).saturating_add(3),
        }
    }
}

/// The fields of a `TFetched` that answer a mark.
#[derive(Clone, Copy, Debug, Default)]
pub struct Continuity {
    pub mark: Option<i64>,
    pub gaps: Option<i64>,
    pub caught_up_ms: Option<i64>,
    pub remaining: Option<i64>,
}

/// The state of a partition just before a fetch reads it.
pub struct GapCheck<'a> {
    queue: &'a Queue,
    partition: i16,
    from: MessageId,
    mark: Mark,
    now_ms: i64,
    committed: Committed,
}

impl<'a> GapCheck<'a> {
    /// `scanner` has not read anything yet. If it starts at a checkpoint, it may know its running number already.
    pub fn begin(queue: &'a Queue, partition: i16, mark: Mark, scanner: &mut MessageScanner) -> Result<Self, StoreError> {
        let (now_ms, committed) = (Moment::now().0, queue.store.committed(partition)?);
        // A mark from before a restore can be ahead of the partition, where it would hide later gaps.
        let mark = if matches!(mark, Mark::Number(number) if number > committed.next_number) { Mark::Unknown } else { mark };
        let (from, mark) = (scanner.scanned_to(), scanner.number().map_or(mark, Mark::Number));
        if let Mark::Number(number) = mark {
            scanner.reset(from, Some(number));
        }
        Ok(Self { queue, partition, from, mark, now_ms, committed })
    }

    /// Returns where to continue after `taken`. `at_end` says whether the scanner has read to the end of the partition.
    pub async fn finish(
        self,
        mut scanner: MessageScanner,
        taken: &[StoredSlice],
        at_end: bool,
    ) -> Result<(MessageId, Continuity), StoreError> {
        let is_numbered = matches!(self.mark, Mark::Number(_));
        // Gaps in the read-ahead count too, because the next running number is already past them.
        let mut gaps = scanner.take_holes().iter().filter(|(start, _)| is_numbered || *start > self.from).count();
        if self.mark == Mark::Stored && !self.starts_at_position(taken) && !self.is_still_stored().await? {
            gaps += 1;
        }
        let (mut next, mut number) = (scanner.scanned_to(), scanner.number());
        let following = scanner.take(1, usize::MAX)?.first().map(|slice| slice.first);
        let is_caught_up = at_end && following.is_none();
        if is_caught_up {
            gaps += usize::from(number.is_some_and(|number| number < self.committed.next_number));
            number = number.max(Some(self.committed.next_number));
            next = self.committed.last.map_or(next, |last| next.max(last.successor()));
        }
        let mark = match (number, following) {
            (Some(number), _) => Mark::Number(number),
            (None, Some(_)) => Mark::Stored,
            (None, None) if next == self.from && gaps == 0 => self.mark,
            (None, None) => Mark::Unknown,
        };
        let continuity = Continuity {
            mark: Some(mark.encode()),
            gaps: (gaps > 0).then(|| to_i64(gaps)),
            caught_up_ms: is_caught_up.then_some(self.now_ms),
            remaining: number.map(|number| to_i64(self.committed.next_number.saturating_sub(number))),
        };
        Ok((following.unwrap_or(next), continuity))
    }

    fn starts_at_position(&self, slices: &[StoredSlice]) -> bool {
        slices.first().is_some_and(|slice| slice.first == self.from)
    }

    /// Reads without a filter, because the consumer may have changed its own.
    async fn is_still_stored(&self) -> Result<bool, StoreError> {
        let (store, all) = (Arc::clone(&self.queue.store), self.queue.filter(Vec::new(), Filter::default()));
        let mut scanner = MessageScanner::new(store, self.partition, all, self.from, self.from.successor());
        Ok(self.starts_at_position(scanner.next_message().await?.as_slice()))
    }
}
