//! Keeps the successes of an epoch valid after a command has replaced it without repeating any finished job.
//!
//! A backup needs a new epoch so that later results do not count for the copy. A retry needs one so that the job's earlier failure is not
//! taken for that of its next run. Neither makes a success wrong. If the broker crashed a moment later and ignored the results of the
//! replaced epoch, every job that had just succeeded would run again.

use std::collections::VecDeque;

use hqueue_protocol::id::MessageId;

use crate::epoch::Epoch;
use crate::ids::{Ordinal, ordinal};

/// They take 1 KB of the checkpoint. Forgetting one can only cause repeats, and not of a job that is slow enough to be listed.
const MAX_PREDECESSORS: usize = 32;

/// Oldest first, each with the newest message that it has sent.
#[derive(Debug, Default)]
pub(super) struct Predecessors(VecDeque<(Epoch, MessageId)>);

impl Predecessors {
    /// `last` is the newest id of the log. Later ids may belong to other messages, if the log has lost its end.
    pub(super) fn new(stored: &[(u64, MessageId)], last: MessageId) -> Self {
        Self(stored.iter().map(|(token, sent_to)| (Epoch::from_bits(*token), last.min(*sent_to))).collect())
    }

    pub(super) fn to_store(&self) -> Vec<(u64, MessageId)> {
        self.0.iter().map(|(epoch, sent_to)| (epoch.to_bits(), *sent_to)).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(&mut self, epoch: Epoch, sent_to: MessageId) {
        if self.0.len() >= MAX_PREDECESSORS {
            self.0.pop_front();
        }
        self.0.push_back((epoch, sent_to));
    }

    pub(super) fn covers(&self, epoch: Epoch, id: MessageId) -> bool {
        self.0.iter().any(|(own, sent_to)| *own == epoch && id <= *sent_to)
    }

    #[inline]
    pub(super) fn forget_passed(&mut self, checkpoint: Ordinal) {
        while self.0.front().is_some_and(|(_, sent_to)| ordinal(*sent_to) <= checkpoint) {
            self.0.pop_front();
        }
    }
}
