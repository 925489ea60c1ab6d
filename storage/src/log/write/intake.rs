//! The front of a queue's log: gives ids, and gathers what waits for the next group.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{PutBatch, StoredSlice, TopicTable};
use tokio::sync::oneshot;

use super::answer::Answer;
use crate::dedup::{Receipt, Skipped, Tag};
use crate::log::shared::compressor::Compressing;
use crate::store::{IdRun, IdRuns, StoreError};

/// A clock that is further behind the last id is reported. Milliseconds.
const CLOCK_BEHIND_MS: i64 = 60_000;

/// Held under the log's short lock.
#[derive(Debug)]
pub(super) struct Intake {
    pub(super) is_closed: bool,
    /// The last id given, committed or not, and the floor; by partition.
    last_ids: Vec<Option<MessageId>>,
    pub(super) waiting: Waiting,
    pub(super) unanswered: Unanswered,
    /// A thread is at work on this log, or is about to be.
    pub(super) committing: bool,
    /// When it was last asked whether a group can be committed at once.
    pub(super) last_look: Option<Instant>,
    /// When it was last reported that the clock is behind, by the monotonic clock.
    clock_reported_ms: Option<i64>,
}

/// What the next group consists of.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    pub(super) parts: Vec<WaitingPart>,
    pub(super) commands: Vec<(Command, oneshot::Sender<Result<(), StoreError>>)>,
}

/// Work that runs between two groups.
#[derive(Debug)]
pub(crate) enum Command {
    Truncate,
    /// Persist the trims that readers made in memory.
    SaveTrims,
    /// Remove the segments that have expired, or hide them during the grace period after a start.
    Expire,
    /// Recycle the removed segments that readers have released.
    Reclaim,
}

/// One batch.
#[derive(Debug)]
pub(super) struct WaitingPart {
    pub(super) partition: i16,
    pub(super) slice: StoredSlice,
    pub(super) topics: TopicTable,
    pub(super) answer: Answer,
    pub(super) tagged: Option<Box<Tagged>>,
    /// If this is set, the batch becomes a block of its own.
    pub(super) compressing: Option<Compressing>,
}

#[derive(Debug)]
pub(super) struct Tagged {
    pub(super) tag: Tag,
    pub(super) receipt: Receipt,
}

/// Counts the bytes that wait or are being written. They are subtracted before the answer, so a caller that retries finds room.
#[derive(Clone, Debug, Default)]
pub(super) struct Unanswered(Arc<AtomicUsize>);

impl Unanswered {
    pub(super) fn bytes(&self) -> usize {
        self.0.load(Relaxed)
    }

    pub(super) fn answer(&self, bytes: usize, answers: impl IntoIterator<Item = Answer>, outcome: &Result<(), StoreError>) {
        self.0.fetch_sub(bytes, Relaxed);
        answers.into_iter().for_each(|answer| answer.send(outcome.clone()));
    }

    pub(super) fn skip(&self, parts: Vec<(WaitingPart, Skipped)>) {
        for (part, why) in parts {
            self.0.fetch_sub(part.slice.bytes.len(), Relaxed);
            part.answer.skip(why);
        }
    }

    pub(super) fn reject(&self, parts: Vec<WaitingPart>, error_for_size: impl Fn(u64) -> StoreError) {
        for part in parts {
            let len = part.slice.bytes.len();
            self.answer(len, [part.answer], &Err(error_for_size(len as u64)));
        }
    }
}

impl Waiting {
    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.commands.is_empty()
    }
}

impl Intake {
    pub(super) fn new(last_ids: Vec<Option<MessageId>>) -> Self {
        Self {
            is_closed: false,
            last_ids,
            waiting: Waiting::default(),
            unanswered: Unanswered::default(),
            committing: false,
            last_look: None,
            clock_reported_ms: None,
        }
    }

    pub(super) fn last_ids(&self) -> Vec<Option<MessageId>> {
        self.last_ids.clone()
    }

    pub(super) fn grow(&mut self, partitions: i16) {
        self.last_ids.resize(self.last_ids.len().max(partitions.unsigned_abs().into()), None);
    }

    /// New ids of the partition will be above `floor`.
    pub(super) fn raise_ids(&mut self, partition: i16, floor: MessageId) {
        if let Some(last) = self.last_ids.get_mut(partition.unsigned_abs() as usize) {
            *last = (*last).max(Some(floor));
        }
    }

    /// Gives a batch its ids. `None` if the partition has no ids left, which takes a floor at the end of time.
    pub(super) fn seal(&mut self, partition: i16, batch: PutBatch, now_ms: i64) -> Option<(StoredSlice, IdRuns)> {
        let last = self.last_ids.get_mut(partition.unsigned_abs() as usize)?;
        let runs = id_runs(*last, now_ms, batch.count())?;
        let mut next = *last;
        let slice = batch.seal(partition, || {
            let id = MessageId::next(next, now_ms);
            next = Some(id);
            id
        })?;
        *last = next;
        Some((slice, runs))
    }

    pub(super) fn add(&mut self, part: WaitingPart) {
        self.unanswered.0.fetch_add(part.slice.bytes.len(), Relaxed);
        self.waiting.parts.push(part);
    }

    /// By how many milliseconds the clock is behind the last id of the partition, if that is to be reported: it is more than a minute,
    /// and nothing was reported for a minute of the monotonic clock.
    pub(super) fn clock_behind(&mut self, partition: i16, now_ms: i64, monotonic_ms: impl FnOnce() -> i64) -> Option<i64> {
        let last = self.last_ids.get(partition.unsigned_abs() as usize).copied().flatten()?;
        let behind_ms = Some(last.timestamp.saturating_sub(now_ms)).filter(|behind_ms| *behind_ms > CLOCK_BEHIND_MS)?;
        let monotonic_ms = monotonic_ms();
        let is_new = |reported_ms| monotonic_ms.saturating_sub(reported_ms) > CLOCK_BEHIND_MS;
        self.clock_reported_ms.is_none_or(is_new).then(|| {
            self.clock_reported_ms = Some(monotonic_ms);
            behind_ms
        })
    }
}

/// The ids of `count` messages behind `last`. `None` if there are not so many.
fn id_runs(last: Option<MessageId>, now_ms: i64, count: usize) -> Option<IdRuns> {
    let mut runs = IdRuns::default();
    let mut left = count;
    let mut first = MessageId::next(last, now_ms);
    while left > 0 {
        if last.is_some_and(|last| first <= last) {
            return None;
        }
        let room = usize::from(first.sequence.abs_diff(i16::MAX)) + 1;
        let taken = left.min(room);
        runs.0.push(IdRun { first, count: u16::try_from(taken).unwrap_or(u16::MAX) });
        left -= taken;
        let end = MessageId::new(first.timestamp, i16::MAX);
        first = end.successor();
        if left > 0 && first <= end {
            return None;
        }
    }
    Some(runs)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn runs_are_the_ids_that_are_given(
            last in proptest::option::of((0i64..3, any::<u8>())), now_ms in -1i64..3, count in 0usize..70_000,
        ) {
            let last = last.map(|(ms, n)| MessageId::new(ms, i16::MAX - i16::from(n)));
            let mut next = last;
            let wanted: Vec<MessageId> = (0..count).map(|_| {
                let id = MessageId::next(next, now_ms);
                next = Some(id);
                id
            }).collect();
            prop_assert_eq!(id_runs(last, now_ms, count).unwrap().iter().collect::<Vec<_>>(), wanted);
        }
    }

    #[test]
    fn ids_end_at_the_end_of_time_and_never_repeat() {
        let end = MessageId::new(i64::MAX, i16::MAX - 1);
        assert!(id_runs(Some(end), 0, 1).is_some());
        assert_eq!(id_runs(Some(end), 0, 2), None);
        assert_eq!(id_runs(Some(MessageId::MAX), 0, 1), None);
    }

    #[test]
    fn a_clock_that_falls_behind_is_reported_once_a_minute() {
        let mut intake = Intake::new(vec![Some(MessageId::new(100_000, 0)), None]);
        assert_eq!(intake.clock_behind(0, 50_000, || 0), None);
        assert_eq!(intake.clock_behind(0, 39_999, || 10), Some(60_001));
        assert_eq!(intake.clock_behind(1, 39_999, || 20), None);
        assert_eq!(intake.clock_behind(0, 39_999, || 60_010), None);
        assert_eq!(intake.clock_behind(0, 0, || 60_011), Some(100_000));
    }
}
