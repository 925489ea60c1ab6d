//! The results of streams that have ended. A worker reports them on every new stream, until a push shows that their owner has them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::finished::Finished;

/// A partition may never push to this worker again, so its results are dropped after a time that outlasts most outages.
const LIFETIME: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    results: Finished,
    /// The partitions that may have results, so that most pushes need no search.
    partitions: BTreeSet<i16>,
    /// Counts the additions, to tell whether a registration has missed one.
    pub(super) version: u64,
}

impl Unconfirmed {
    pub(super) fn add(&mut self, results: Finished, now: Instant) {
        self.version += 1;
        self.partitions.extend(results.partitions());
        self.results.append(results, now);
    }

    pub(super) fn current(&mut self, now: Instant) -> &Finished {
        self.results.expire(LIFETIME, now);
        &self.results
    }

    pub(super) fn take_partition(&mut self, partition: i16, now: Instant) -> Option<Finished> {
        self.results.expire(LIFETIME, now);
        self.partitions.remove(&partition).then(|| self.results.take_partition(partition))
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::id::MessageId;

    use super::super::finished::{Answered, Origin};
    use super::super::frames::Answer;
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
}
