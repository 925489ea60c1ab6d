//! How many unfinished jobs each task has in a partition.
//!
//! Lanes know only some of their jobs' tasks, so a report has the jobs counted once (`task_load`). Reads and endings then keep the counts
//! right. Jobs that leave with an unknown task, as by expiry, make them drift until the next count.

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_delivery::{Topic, TopicId};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use crate::subscription::report::MAX_TASK_ROWS;
use crate::time::Moment;

#[derive(Clone, Debug)]
pub(super) struct TaskTotal {
    /// `None` for the tasks that have no row.
    pub(super) topic: Option<Arc<Topic>>,
    pub(super) unfinished: u64,
    /// None of these jobs was stored before this.
    pub(super) since: Option<Moment>,
}

/// After a count, the next one waits this many times as long, so that steady expiry costs 2% of a core at most.
const REST_FACTOR: u32 = 50;

#[derive(Debug)]
pub(super) struct TaskCounts {
    tasks: BTreeMap<Option<TopicId>, Row>,
    counted_to: MessageId,
    /// The counted jobs that delivery has not read.
    unread: u64,
    stage: Stage,
}

#[derive(Debug, Default)]
struct Row {
    topic: Option<Arc<Topic>>,
    /// Negative while a job has ended that the count has yet to reach.
    jobs: i64,
    /// When the oldest job was stored that has been added since the task had none.
    since: Option<Moment>,
}

#[derive(Debug)]
enum Stage {
    Counting { began: Instant, earlier: Option<Vec<TaskTotal>> },
    Counted { rests_until: Instant },
}

impl TaskCounts {
    /// The caller has to add the unfinished jobs up to `read_to`. Until then, reports get the `earlier` totals.
    pub fn new(read_to: MessageId, earlier: Option<Vec<TaskTotal>>) -> Self {
        Self { tasks: BTreeMap::new(), counted_to: read_to, unread: 0, stage: Stage::Counting { began: Instant::now(), earlier } }
    }

    pub(super) fn finish_count(&mut self) {
        if let Stage::Counting { began, .. } = self.stage {
            self.stage = Stage::Counted { rests_until: Instant::now() + began.elapsed() * REST_FACTOR };
        }
    }

    pub(super) const fn counted_to(&self) -> MessageId {
        self.counted_to
    }

    /// Whether to count again, if delivery has read this many unfinished jobs.
    pub fn is_outdated(&self, unfinished: u64) -> bool {
        let sum: u64 = self.tasks.values().map(|row| row.jobs.unsigned_abs()).sum();
        matches!(self.stage, Stage::Counted { rests_until } if rests_until <= Instant::now()) && sum != unfinished + self.unread
    }

    pub(super) fn totals(&self) -> Option<Vec<TaskTotal>> {
        if let Stage::Counting { earlier, .. } = &self.stage {
            return earlier.clone();
        }
        let total = |row: &Row| TaskTotal { topic: row.topic.clone(), unfinished: row.jobs.unsigned_abs(), since: row.since };
        Some(self.tasks.values().filter(|row| row.jobs > 0).map(total).collect())
    }

    /// Adds jobs that have the id `first` or later ones.
    pub fn add(&mut self, name: &[u8], jobs: u64, first: MessageId) {
        let task = self.row_of(TopicId::of(name));
        let row = self.tasks.entry(task).or_default();
        if row.topic.is_none() {
            row.topic = task.map(|_| Topic::new(name));
        }
        // During a count, a row can be zero although its task has jobs.
        if row.jobs == 0 && matches!(self.stage, Stage::Counted { .. }) {
            row.since = None;
        }
        row.since = row.since.into_iter().chain([Moment(first.timestamp)]).min();
        row.jobs = row.jobs.saturating_add_unsigned(jobs);
    }

    pub fn remove(&mut self, task: TopicId, jobs: u64) {
        let row = self.tasks.entry(self.row_of(task)).or_default();
        row.jobs = row.jobs.saturating_sub_unsigned(jobs);
    }

    /// Adds the jobs after this id, and returns their number.
    pub(super) fn add_after(&mut self, after: MessageId, slices: &[StoredSlice]) -> u64 {
        let messages = slices.iter().filter(|slice| slice.last > after).flat_map(StoredSlice::messages).flatten();
        let mut messages = messages.filter(|message| message.id > after).map(|message| (message.id, message.topic)).peekable();
        let mut added = 0;
        while let Some((first, topic)) = messages.next() {
            let jobs = 1 + std::iter::from_fn(|| messages.next_if(|(_, next)| *next == topic)).count() as u64;
            self.add(topic, jobs, first);
            added += jobs;
        }
        added
    }

    /// Adds the new ones among these messages, which are all that the subscriber has up to `to`.
    pub fn extend(&mut self, slices: &[StoredSlice], to: MessageId) {
        self.unread += self.add_after(self.counted_to, slices);
        self.counted_to = self.counted_to.max(to);
    }

    /// The same for a read by delivery.
    pub(super) fn on_read(&mut self, slices: &[StoredSlice], to: MessageId) {
        self.extend(slices, to);
        self.forget_unread(if to == self.counted_to {
            u64::MAX
        } else {
            slices.iter().map(|slice| u64::from(slice.count)).sum()
        });
    }

    pub(super) const fn forget_unread(&mut self, jobs: u64) {
        self.unread = self.unread.saturating_sub(jobs);
    }

    fn row_of(&self, task: TopicId) -> Option<TopicId> {
        (self.tasks.len() < MAX_TASK_ROWS || self.tasks.contains_key(&Some(task))).then_some(task)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_as_old_as_its_first_job_since_it_had_none() {
        let id = |timestamp| MessageId { timestamp, sequence: 0 };
        let since = |counts: &TaskCounts| counts.totals().unwrap()[0].since;
        let task = TopicId::of(b"mail");
        let mut counts = TaskCounts::new(id(20), None);
        counts.add(b"mail", 1, id(10));
        // This job ends before the count reaches it.
        counts.remove(task, 1);
        counts.add(b"mail", 1, id(20));
        counts.finish_count();
        counts.add(b"mail", 1, id(30));
        assert_eq!(since(&counts), Some(Moment(10)));
        counts.remove(task, 2);
        counts.add(b"mail", 1, id(40));
        assert_eq!(since(&counts), Some(Moment(40)));
    }
}
