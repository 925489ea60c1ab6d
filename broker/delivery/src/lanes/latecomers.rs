//! Remembers the keys that have most recently got another message while they waited for their first turn.
//!
//! Such keys normally go oldest first, which takes long if thousands became active together. Then the latest ones get every other turn.
//! That serves a customer who arrives after the crowd, and a password reset that is ordered after its user's newsletter. Each task has
//! its own list, so a flood of one does not push out the few jobs of another.

use std::collections::{BTreeMap, VecDeque};

use super::naming::LaneId;
use crate::tasks::TopicId;

/// Enough for the jobs that a quiet task gets between two turns, and few enough that the end of a flood gains little.
const PER_TASK: usize = 8;

/// By the task of the new message, newest first. A key stays listed after its turn, until later ones push it out.
#[derive(Debug, Default)]
pub struct Latecomers(BTreeMap<Option<TopicId>, VecDeque<LaneId>>);

impl Latecomers {
    pub(super) fn add(&mut self, task: Option<TopicId>, id: LaneId) {
        let latest = self.0.entry(task).or_default();
        if !latest.contains(&id) {
            latest.truncate(PER_TASK - 1);
            latest.push_front(id);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = LaneId> + '_ {
        self.0.values().flatten().copied()
    }

    /// The newest waiting key of the task that has the fewest.
    pub fn next(&self, is_waiting: impl Fn(LaneId) -> bool) -> Option<LaneId> {
        let ranked = self.0.values().filter_map(|latest| {
            let mut waiting = latest.iter().copied().filter(|id| is_waiting(*id));
            let newest = waiting.next()?;
            Some((waiting.count(), newest))
        });
        ranked.min().map(|(_, id)| id)
    }
}
