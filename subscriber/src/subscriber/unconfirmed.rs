//! The results of streams that have ended. A worker reports them on every new stream, until a push shows that their owner has them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use hqueue_protocol::id::MessageId;

use super::finished::{Answered, Finished};
use super::frames::Answer;
use super::outbox::KEEP_RECENT;

/// A partition may never push to this worker again, so its results are dropped after this much time with an open stream.
const LIFETIME: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    results: Finished,
    /// The partitions that may have results, so that most pushes need no search.
    partitions: BTreeSet<i16>,
    /// Counts the additions, to tell whether a registration has missed one.
    pub(super) version: u64,
    /// Since when no stream has been open.
    paused_at: Option<Instant>,
    /// The total length of the earlier pauses.
    paused_for: Duration,
}

impl Unconfirmed {
    /// The time by which results age. It stands still while no stream is open.
    fn clock(&self, now: Instant) -> Instant {
        self.paused_at.unwrap_or(now).checked_sub(self.paused_for).unwrap_or(now)
    }

    pub(super) fn pause(&mut self, now: Instant) {
        self.paused_at.get_or_insert(now);
    }

    pub(super) fn resume(&mut self, now: Instant) {
        if let Some(at) = self.paused_at.take() {
            self.paused_for += now - at;
        }
    }

    pub(super) fn add(&mut self, results: Finished, now: Instant) {
        self.version += 1;
        self.partitions.extend(results.partitions());
        self.results.append(results, self.clock(now));
    }

    /// Keeps the answer to a named job, which may outlast its name. A stream that is being opened still gets it under that name.
    pub(super) fn add_answer(&mut self, messages: Answered<impl Iterator<Item = MessageId>>, answer: &Answer, now: Instant) {
        self.partitions.insert(messages.origin.partition);
        self.results.record(messages, answer, self.clock(now));
    }

    pub(super) fn current(&mut self, now: Instant) -> &Finished {
        self.results.expire(LIFETIME, self.clock(now));
        &self.results
    }

    /// The messages whose results no broker has had for long enough to store them.
    pub(super) fn unreported(&self, now: Instant) -> impl Iterator<Item = (i16, MessageId)> {
        self.results.younger_than(KEEP_RECENT, self.clock(now))
    }

    pub(super) fn take_partition(&mut self, partition: i16, now: Instant) -> Option<Finished> {
        self.results.expire(LIFETIME, self.clock(now));
        self.partitions.remove(&partition).then(|| self.results.take_partition(partition))
    }
}

#[cfg(test)]
mod tests {
    use super::super::finished::Origin;
    use super::*;

    #[test]
    fn results_stay_until_their_partition_pushes_or_ten_minutes_pass() {
        let now = Instant::now();
        let mut results = Finished::default();
        for partition in [0, 1] {
            let messages = Answered { origin: Origin { partition, epoch: 7 }, ids: [MessageId::MIN].into_iter(), attempt: 1 };
            results.record(messages, &Answer::Consumed(1), now);
        }
        let mut unconfirmed = Unconfirmed::default();
        unconfirmed.add(results, now);
        assert!(unconfirmed.take_partition(1, now).unwrap().partitions().eq([1_i16]));
        assert!(unconfirmed.take_partition(1, now).is_none());
        assert!(unconfirmed.current(now + Duration::from_secs(599)).partitions().eq([0_i16]));
        assert!(unconfirmed.current(now + Duration::from_secs(601)).is_empty());
    }

    #[test]
    fn results_age_only_while_a_stream_is_open() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let job = |partition| Answered { origin: Origin { partition, epoch: 7 }, ids: [MessageId::MIN].into_iter(), attempt: 1 };
        let mut unconfirmed = Unconfirmed::default();
        unconfirmed.add_answer(job(0), &Answer::Consumed(1), start);
        unconfirmed.pause(at(100));
        unconfirmed.add_answer(job(1), &Answer::Consumed(1), at(1000));
        assert!(unconfirmed.unreported(at(5000)).eq([(1_i16, MessageId::MIN)]));
        unconfirmed.resume(at(5000));
        assert!(unconfirmed.current(at(5499)).partitions().eq([0_i16, 1]));
        assert!(unconfirmed.current(at(5599)).partitions().eq([1_i16]));
        assert!(unconfirmed.current(at(5601)).is_empty());
    }
}
