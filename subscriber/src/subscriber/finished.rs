//! A bounded list of a worker's results, from which a broker learns what it had not stored.
//!
//! Dropping a result is always safe, because its job is then repeated. A wrong one would lose a job. On the wire, ids are a sequence of runs:
//!
//! ```text
//! | timestamp: i64 | first sequence number: i16 | count: u16 |      big-endian
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use hqueue_protocol::generated::{TFinishedJobs, TPushFailure};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::text::shortened;

use super::frames::Answer;
use crate::consume_error::{BatchError, ConsumeError};

/// Keeps a list to a few megabytes.
const MAX_IDS: usize = 100_000;
/// A failure with its reason takes about as much room as this many ids.
const FAILURE_WEIGHT: usize = 25;
/// This is enough to recognize the error in a dead letter.
const MAX_REASON_BYTES: usize = 256;
/// Leaves a quarter of a frame for the rest of a registration.
pub(super) const MAX_REPORT_BYTES: usize = 768 << 10;
/// The encoded sizes of a run, of a `TFinishedJobs` without runs, of a failure's fields without the reason's text, and of a frame with
/// an empty list.
const RUN_BYTES: usize = 12;
const HEADER_BYTES: usize = 24;
const FAILURE_BYTES: usize = 21;
const LIST_BYTES: usize = 9;

/// The partition and the epoch of a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) partition: i16,
    pub(super) epoch: i64,
}

/// The messages that an answer counts from.
#[derive(Debug)]
pub(super) struct Answered<I> {
    pub(super) origin: Origin,
    pub(super) ids: I,
    /// The attempt of the first message. Any others are at their first.
    pub(super) attempt: u32,
}

#[derive(Debug)]
struct Failure {
    kind: TPushFailure,
    attempt: i32,
    reason: String,
}

impl Failure {
    /// Returns `None` unless the answer costs a message an attempt.
    fn of(answer: &Answer, first_attempt: u32) -> Option<Self> {
        let Answer::Failed { failure: BatchError { consumed, error }, .. } = answer else { return None };
        let (kind, reason) = match error {
            ConsumeError::Failed(reason) => (TPushFailure::FAILED, reason),
            ConsumeError::Rejected(reason) => (TPushFailure::REJECTED, reason),
            ConsumeError::Busy | ConsumeError::Unavailable(_) | ConsumeError::RetryAfter { .. } => return None,
        };
        let attempt = if *consumed == 0 { i32::try_from(first_attempt).ok()? } else { 1 };
        Some(Self { kind, attempt, reason: shortened(reason, MAX_REASON_BYTES).into_owned() })
    }
}

/// Consecutive ids that were consumed, or a single one that failed.
#[derive(Debug)]
struct Run {
    added: Instant,
    origin: Origin,
    first: MessageId,
    count: u16,
    failure: Option<Box<Failure>>,
}

impl Run {
    fn weight(&self) -> usize {
        if self.failure.is_some() { FAILURE_WEIGHT } else { self.count.into() }
    }

    fn is_followed_by(&self, id: MessageId) -> bool {
        id.timestamp == self.first.timestamp && self.first.sequence.checked_add_unsigned(self.count) == Some(id.sequence)
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.first.timestamp.to_be_bytes());
        out.extend(self.first.sequence.to_be_bytes());
        out.extend(self.count.to_be_bytes());
    }
}

#[derive(Debug, Default)]
pub(super) struct Finished {
    /// The oldest comes first.
    runs: VecDeque<Run>,
    weight: usize,
}

impl Finished {
    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// The partition of each result, with repeats.
    pub(super) fn partitions(&self) -> impl Iterator<Item = i16> {
        self.runs.iter().map(|run| run.origin.partition)
    }

    /// The partitions and ids of the results that are younger than `age`.
    pub(super) fn younger_than(&self, age: Duration, now: Instant) -> impl Iterator<Item = (i16, MessageId)> {
        self.runs.iter().filter(move |run| now - run.added < age).flat_map(|run| {
            let sequences = (run.first.sequence..=i16::MAX).take(run.count.into());
            sequences.map(move |sequence| (run.origin.partition, MessageId::new(run.first.timestamp, sequence)))
        })
    }

    /// Adds the messages that `answer` reports as consumed, failed or rejected.
    pub(super) fn record(&mut self, messages: Answered<impl Iterator<Item = MessageId>>, answer: &Answer, now: Instant) {
        let Answered { origin, mut ids, attempt } = messages;
        let mut consumed = ids.by_ref().take(answer.consumed()).peekable();
        while let Some(first) = consumed.next() {
            let mut run = Run { added: now, origin, first, count: 1, failure: None };
            while consumed.next_if(|id| run.is_followed_by(*id)).is_some() {
                run.count += 1;
            }
            self.push(run);
        }
        if let Some(failure) = Failure::of(answer, attempt)
            && let Some(first) = ids.next()
        {
            self.push(Run { added: now, origin, first, count: 1, failure: Some(Box::new(failure)) });
        }
    }

    /// Takes over the results of another list. Their age counts from `now`.
    pub(super) fn append(&mut self, other: Self, now: Instant) {
        for run in other.runs {
            self.push(Run { added: now, ..run });
        }
    }

    pub(super) fn take_partition(&mut self, partition: i16) -> Self {
        let mut taken = Self::default();
        for run in std::mem::take(self).runs {
            if run.origin.partition == partition {
                taken.push(run);
            } else {
                self.push(run);
            }
        }
        taken
    }

    pub(super) fn expire(&mut self, max_age: Duration, now: Instant) {
        while self.runs.front().is_some_and(|run| now - run.added > max_age) {
            self.drop_oldest();
        }
    }

    fn push(&mut self, run: Run) {
        self.weight += run.weight();
        self.runs.push_back(run);
        while self.weight > MAX_IDS {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        self.weight -= self.runs.pop_front().map_or(0, |run| run.weight());
    }

    /// The newest results that fit in `max_bytes`.
    pub(super) fn to_wire(&self, max_bytes: usize) -> Vec<TFinishedJobs> {
        let mut consumed: BTreeMap<Origin, Vec<u8>> = BTreeMap::new();
        let mut report = Vec::new();
        for run in self.runs.iter().skip(self.excess(max_bytes)) {
            if let Some(Failure { kind, attempt, reason }) = run.failure.as_deref() {
                let mut id = Vec::new();
                run.write(&mut id);
                report.push(TFinishedJobs::new(
                    run.origin.partition,
                    run.origin.epoch,
                    id,
                    kind.0,
                    *attempt,
                    reason.clone(),
                    None,
                ));
            } else {
                run.write(consumed.entry(run.origin).or_default());
            }
        }
        for (origin, runs) in consumed {
            report.push(TFinishedJobs::new(origin.partition, origin.epoch, runs, None, None, None, None));
        }
        report
    }

    /// How many of the oldest runs must be left out for the others to fit.
    fn excess(&self, max_bytes: usize) -> usize {
        let mut origins = BTreeSet::new();
        let mut bytes = LIST_BYTES;
        for (index, run) in self.runs.iter().enumerate().rev() {
            bytes += RUN_BYTES;
            if let Some(failure) = &run.failure {
                bytes += HEADER_BYTES + FAILURE_BYTES + failure.reason.len();
            } else if origins.insert(run.origin) {
                bytes += HEADER_BYTES;
            }
            if bytes > max_bytes {
                return index + 1;
            }
        }
        0
    }
}

#[cfg(test)]
mod tests {
    use bytes::Buf;

    use super::super::frames::ConsumerFrames;
    use super::*;

    fn record(list: &mut Finished, ids: impl IntoIterator<Item = (i64, i16)>, answer: &Answer, now: Instant) {
        let ids = ids.into_iter().map(|(timestamp, sequence)| MessageId::new(timestamp, sequence));
        list.record(Answered { origin: Origin { partition: 3, epoch: 7 }, ids, attempt: 4 }, answer, now);
    }

    fn runs(jobs: &TFinishedJobs) -> Vec<(i64, i16, u16)> {
        let read = |mut run: &[u8]| (run.get_i64(), run.get_i16(), run.get_u16());
        jobs.runs.as_ref().unwrap().chunks(RUN_BYTES).map(read).collect()
    }

    #[test]
    fn only_consumed_messages_form_runs() {
        let mut list = Finished::default();
        let now = Instant::now();
        record(&mut list, [(1, 0), (1, 1), (1, 3), (2, 4), (2, 5)], &Answer::Kept { consumed: 4, kept: 1 }, now);
        record(&mut list, [(2, 5)], &Answer::declined(ConsumeError::Busy), now);
        record(&mut list, [(2, 6)], &Answer::GIVEN_BACK, now);
        let report: Vec<_> = list.to_wire(MAX_REPORT_BYTES).iter().map(runs).collect();
        assert_eq!(report, [[(1, 0, 2), (1, 3, 1), (2, 4, 1)]]);
    }

    #[test]
    fn a_failure_has_the_attempt_of_its_own_message_and_a_short_reason() {
        for (index, attempt) in [(0_u8, 4), (1, 1)] {
            let mut list = Finished::default();
            let failure = ConsumeError::rejected("€".repeat(100)).at(index.into());
            record(&mut list, [(1, 0), (1, 1), (1, 2)], &Answer::Failed { failure, trace: None }, Instant::now());
            let failed = &list.to_wire(MAX_REPORT_BYTES)[0];
            assert_eq!(runs(failed), [(1, i16::from(index), 1)]);
            assert_eq!(failed.failure, Some(TPushFailure::REJECTED.0));
            assert_eq!(failed.attempt, Some(attempt));
            assert_eq!(failed.reason, Some(format!("{0}…{0}", "€".repeat(42))));
        }
    }

    #[test]
    fn the_oldest_results_make_room_in_the_list_and_in_a_frame() {
        let mut list = Finished::default();
        let now = Instant::now();
        record(&mut list, (0..).map(|timestamp| (timestamp, 0)), &Answer::Consumed(MAX_IDS), now);
        record(&mut list, [(100_000, 0)], &Answer::declined(ConsumeError::failed("no")), now);
        assert_eq!(runs(&list.to_wire(usize::MAX)[1])[0], (25, 0, 1));

        let report = list.to_wire(MAX_REPORT_BYTES);
        assert_eq!(runs(&report[1]).last(), Some(&(99_999, 0, 1)));
        let mut frames = ConsumerFrames::default();
        frames.report_finished(&report);
        let bytes = frames.encode().next().unwrap().len();
        assert!(bytes <= MAX_REPORT_BYTES && bytes + RUN_BYTES > MAX_REPORT_BYTES, "{bytes}");
    }

    #[test]
    fn a_result_ages_from_when_it_joined_its_list() {
        let start = Instant::now();
        let seconds = Duration::from_secs;
        let mut list = Finished::default();
        let mut other = Finished::default();
        record(&mut list, [(1, 0)], &Answer::Consumed(1), start);
        record(&mut other, [(2, 0)], &Answer::Consumed(1), start);
        list.append(other, start + seconds(10));
        list.expire(seconds(15), start + seconds(16));
        assert_eq!(runs(&list.to_wire(MAX_REPORT_BYTES)[0]), [(2, 0, 1)]);
        list.expire(seconds(15), start + seconds(26));
        assert!(list.is_empty());
    }
}
