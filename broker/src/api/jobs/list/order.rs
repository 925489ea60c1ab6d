//! The order of a list. Jobs are sorted by the ids of their messages, and then by partition, so one number is a position in all of them.

use std::ops::Range;

use hqueue_protocol::id::MessageId;

use crate::peer::job_calls::{Candidate, Candidates, ListedState, Rank};

/// A sequence number is a non-negative `i16`, and so is a partition.
const PER_I16: i128 = 1 << 15;
/// Every rank lies between this and its negative.
pub(super) const MAX_RANK: Rank = (i64::MAX as i128 + 1) * PER_I16 * PER_I16;

#[derive(Clone, Copy, Debug)]
pub(super) struct Order {
    pub is_newest_first: bool,
}

impl Order {
    pub const fn of(state: ListedState) -> Self {
        Self { is_newest_first: matches!(state, ListedState::Dead | ListedState::Succeeded | ListedState::Skipped) }
    }

    pub fn rank(self, partition: i16, id: MessageId) -> Rank {
        let position = (i128::from(id.timestamp) * PER_I16 + i128::from(id.sequence)) * PER_I16 + i128::from(partition);
        if self.is_newest_first { -position } else { position }
    }

    pub fn rank_of(self, job: &Candidate) -> Rank {
        self.rank(job.partition, job.id)
    }

    /// The ids of a partition whose ranks are at least `start`.
    pub fn ids_from(self, partition: i16, start: Rank) -> Range<MessageId> {
        let position = if self.is_newest_first { 1 - start } else { start };
        // The first id whose position is at least that.
        let ordinal = (position - i128::from(partition) + PER_I16 - 1).div_euclid(PER_I16).max(0);
        let sequence = i16::try_from(ordinal % PER_I16).unwrap_or_default();
        let id = i64::try_from(ordinal / PER_I16).map_or(MessageId::MAX, |timestamp| MessageId::new(timestamp, sequence));
        if self.is_newest_first { MessageId::MIN..id } else { id..MessageId::MAX }
    }

    /// Joins the parts as far as all of them have been searched, and keeps the first `limit` jobs in order.
    pub fn merge(self, parts: impl IntoIterator<Item = Candidates>, limit: usize) -> Candidates {
        let mut all = Candidates::default();
        for part in parts {
            all.jobs.extend(part.jobs);
            all.end = all.end.into_iter().chain(part.end).min();
        }
        all.jobs.retain(|job| all.end.is_none_or(|end| self.rank_of(job) < end));
        all.jobs.sort_by_key(|job| self.rank_of(job));
        all.jobs.dedup_by_key(|job| self.rank_of(job));
        all.end = all.jobs.get(limit).map(|job| self.rank_of(job)).or(all.end);
        all.jobs.truncate(limit);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ids_from_a_rank_are_exactly_those_that_reach_it() {
        let ids = [MessageId::new(5, 0), MessageId::new(5, 1), MessageId::new(5, i16::MAX), MessageId::new(6, 0)];
        let places: Vec<_> = ids.into_iter().flat_map(|id| [0, 1, i16::MAX - 1].map(|partition| (partition, id))).collect();
        for order in [Order { is_newest_first: false }, Order { is_newest_first: true }] {
            let ranks = places.iter().flat_map(|(partition, id)| [0, 1].map(|step| order.rank(*partition, *id) + step));
            for start in ranks.chain([-MAX_RANK, MAX_RANK]) {
                for (partition, id) in &places {
                    assert_eq!(order.ids_from(*partition, start).contains(id), order.rank(*partition, *id) >= start);
                }
            }
        }
    }
}
