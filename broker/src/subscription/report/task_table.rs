//! The bounded table of one subscriber's tasks.
//!
//! A task that a worker declares has a row from then on. Another topic gets one when it is first sent or dead-lettered, but only while
//! half of the room is free. A row that is neither declared nor used is removed after an hour.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Topic, TopicId};
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use crate::memory::{Reservation, cost};
use crate::problem::trend::{Outcomes, RunTimes, TaskTrend};
use crate::time::Moment;

/// Large applications have several hundred tasks.
pub const MAX_TASK_ROWS: usize = 1000;
const MINUTE: Duration = Duration::from_secs(60);
/// Includes the current minute. Long enough to see a few retries, and short enough for a repair to show soon.
const RECENT_MINUTES: usize = 5;
/// Longer than a deployment, and as long as the console's charts.
const IDLE_MINUTES: u32 = 60;
/// Run times that have changed only a little are stored this often, so that they do not expire with older messages.
const RENEWAL: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskCounts {
    pub finished: u64,
    pub failed: u64,
    pub dead: u64,
    pub skipped: u64,
    pub duplicates: u64,
    pub run_micros: u64,
}

#[derive(Debug)]
pub struct TaskError {
    pub text: Box<str>,
    pub at: Moment,
    pub partition: i16,
    pub id: MessageId,
}

#[derive(Clone, Debug, Default)]
pub struct TaskRow {
    /// `None` for the sum of the topics without a row.
    pub topic: Option<Arc<Topic>>,
    pub counts: TaskCounts,
    pub last_error: Option<Arc<TaskError>>,
    pub(super) run_times: RunTimes,
    /// What the history has of them, or `None` until that has been read.
    stored_run_times: Option<RunTimes>,
    /// The sum of what the other brokers last reported.
    pub elsewhere: TaskTrend,
    /// The counts at the start of each recent minute, the latest first.
    earlier: [TaskCounts; RECENT_MINUTES],
    is_declared: bool,
    idle_minutes: u32,
}

impl TaskRow {
    pub fn name(&self) -> Option<&[u8]> {
        self.topic.as_ref().map(|topic| &*topic.name)
    }

    /// The attempts that have recently finished, and those that have failed.
    pub const fn recent(&self) -> (u64, u64) {
        let [.., oldest] = &self.earlier;
        (self.counts.finished - oldest.finished, self.counts.failed - oldest.failed)
    }

    /// This broker's part, without its overdue jobs.
    pub fn trend(&self) -> TaskTrend {
        let since = |start: &TaskCounts| Outcomes {
            finished: self.counts.finished - start.finished,
            failed: self.counts.failed - start.failed,
            skipped: self.counts.skipped - start.skipped,
        };
        let [_, previous, .., oldest] = &self.earlier;
        TaskTrend { recent: since(oldest), latest: since(previous), run_times: self.run_times, overdue: 0 }
    }

    fn end_minute(&mut self) {
        if self.trend().latest.finished > 0 || self.elsewhere.latest.finished > 0 {
            self.run_times.fade();
        }
        let is_idle = !self.is_declared && self.earlier.first() == Some(&self.counts);
        self.idle_minutes = if is_idle { self.idle_minutes.saturating_add(1) } else { 0 };
        self.earlier.rotate_right(1);
        let [latest, ..] = &mut self.earlier;
        *latest = self.counts;
    }
}

#[derive(Debug)]
pub(super) struct TaskTable {
    rows: BTreeMap<TopicId, TaskRow>,
    rest: TaskRow,
    minute_ends: Instant,
    renewal_due: Instant,
    memory: Reservation,
}

impl TaskTable {
    pub(super) fn new(memory: Reservation, now: Instant) -> Self {
        Self { rows: BTreeMap::new(), rest: TaskRow::default(), minute_ends: now + MINUTE, renewal_due: now + RENEWAL, memory }
    }

    pub(super) fn advance(&mut self, now: Instant) {
        while now >= self.minute_ends {
            self.minute_ends += MINUTE;
            for row in self.rows.values_mut().chain([&mut self.rest]) {
                row.end_minute();
            }
            self.rows.retain(|_, row| row.idle_minutes < IDLE_MINUTES);
            self.memory.shrink_to(self.rows.len() * cost::TASK_ROW);
        }
    }

    /// Sets the tasks of all workers. If there is no room, they take the rows of other topics, the longest idle first.
    pub(super) fn declare(&mut self, tasks: &BTreeMap<TopicId, &Arc<Topic>>) {
        let mut spare = Vec::new();
        for (id, row) in &mut self.rows {
            row.is_declared = tasks.contains_key(id);
            if row.is_declared {
                row.idle_minutes = 0;
            } else {
                spare.push((row.idle_minutes, Reverse(row.counts.finished), *id));
            }
        }
        spare.sort_unstable();
        for (id, topic) in tasks {
            if self.rows.contains_key(id) {
                continue;
            }
            if !self.reserve_row() {
                let Some((.., displaced)) = spare.pop() else { return };
                self.rows.remove(&displaced);
            }
            self.rows.insert(*id, TaskRow { topic: Some(Arc::clone(topic)), is_declared: true, ..TaskRow::default() });
        }
    }

    /// Gives a topic a row, if there is room for one that is not declared.
    pub(super) fn admit(&mut self, topic: &[u8]) -> TopicId {
        let id = TopicId::of(topic);
        if let Some(row) = self.rows.get_mut(&id) {
            row.idle_minutes = 0;
        } else if !topic.is_empty() && self.is_half_free() && self.reserve_row() {
            self.rows.insert(id, TaskRow { topic: Some(Topic::new(topic)), ..TaskRow::default() });
        }
        id
    }

    fn is_half_free(&self) -> bool {
        let budget = self.memory.budget();
        self.rows.len() < MAX_TASK_ROWS / 2 && budget.used() < budget.max() / 2
    }

    fn reserve_row(&mut self) -> bool {
        self.rows.len() < MAX_TASK_ROWS && self.memory.try_set((self.rows.len() + 1) * cost::TASK_ROW)
    }

    pub(super) fn row(&mut self, topic: TopicId) -> &mut TaskRow {
        self.rows.get_mut(&topic).unwrap_or(&mut self.rest)
    }

    pub(super) fn last_errors(&mut self) -> impl Iterator<Item = &mut Option<Arc<TaskError>>> {
        self.rows.values_mut().chain([&mut self.rest]).map(|row| &mut row.last_error)
    }

    pub(super) fn learn(&mut self, elsewhere: &BTreeMap<u64, TaskTrend>) {
        for (id, row) in &mut self.rows {
            row.elsewhere = elsewhere.get(&id.0).copied().unwrap_or_default();
            row.run_times.include(row.elsewhere.run_times);
        }
    }

    /// Whether a task's run times have yet to be read from the history.
    pub(super) fn lacks_stored_run_times(&self) -> bool {
        self.rows.values().any(|row| row.stored_run_times.is_none())
    }

    pub(super) fn recall_run_times(&mut self, stored: &BTreeMap<TopicId, RunTimes>) {
        for (id, row) in self.rows.iter_mut().filter(|(_, row)| row.stored_run_times.is_none()) {
            let times = stored.get(id).copied().unwrap_or_default();
            row.run_times.include(times);
            row.stored_run_times = Some(times);
        }
    }

    /// The run times of all tasks, if they should be stored now. A longer limit cannot wait, because the stored one would raise false alarms.
    pub(super) fn run_times_to_store(&self, now: Instant, is_last_chance: bool) -> Option<BTreeMap<TopicId, RunTimes>> {
        let known = self.rows.iter().filter_map(|(id, row)| Some((*id, row.run_times, row.stored_run_times?)));
        let is_due = known.clone().any(|(_, times, stored)| {
            times.overdue_after() > stored.overdue_after() || (times != stored && (is_last_chance || now >= self.renewal_due))
        });
        is_due.then(|| known.filter(|(_, times, _)| times.runs > 0).map(|(id, times, _)| (id, times)).collect())
    }

    pub(super) fn note_stored_run_times(&mut self, stored: &BTreeMap<TopicId, RunTimes>, now: Instant) {
        self.renewal_due = now + RENEWAL;
        for (id, times) in stored {
            self.rows.entry(*id).and_modify(|row| row.stored_run_times = Some(*times));
        }
    }

    pub(super) fn rows(&self) -> Vec<TaskRow> {
        let rest = Some(&self.rest).filter(|rest| rest.counts != TaskCounts::default());
        self.rows.values().chain(rest).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::{Budget, Share, Tenant};

    fn declare(table: &mut TaskTable, names: &[&str]) {
        let topics: Vec<_> = names.iter().map(|name| Topic::new(name.as_bytes())).collect();
        table.declare(&topics.iter().map(|topic| (topic.id, topic)).collect());
    }

    #[test]
    fn failures_stop_being_recent_and_a_row_outlasts_a_deployment() {
        let budget = Budget::new(4 * cost::TASK_ROW, Share::All);
        let start = Instant::now();
        let mut table = TaskTable::new(budget.count(Tenant::BROKER, 0), start);
        declare(&mut table, &["a"]);
        table.row(TopicId::of(b"a")).counts.failed += 1;
        for (minutes, failed) in [(4, 1), (5, 0), (100, 0)] {
            table.advance(start + MINUTE * minutes);
            assert_eq!(table.rows()[0].recent(), (0, failed));
        }
        declare(&mut table, &[]);
        table.advance(start + MINUTE * 159);
        assert_eq!(table.rows()[0].counts.failed, 1);
        table.advance(start + MINUTE * 160);
        assert_eq!((table.rows().len(), budget.used()), (0, 0));
    }

    #[test]
    fn run_times_are_stored_when_their_limit_rises_and_otherwise_rarely() {
        let budget = Budget::new(4 * cost::TASK_ROW, Share::All);
        let start = Instant::now();
        let mut table = TaskTable::new(budget.count(Tenant::BROKER, 0), start);
        declare(&mut table, &["a"]);
        let task = TopicId::of(b"a");
        let earlier = RunTimes { runs: 9, longest: MINUTE };
        table.row(task).run_times.note(5, Duration::from_secs(1));
        assert_eq!(table.run_times_to_store(start, true), None);
        table.recall_run_times(&[(task, earlier)].into());
        assert_eq!(table.row(task).run_times, earlier);

        table.row(task).run_times.note(1, MINUTE);
        assert_eq!(table.run_times_to_store(start, false), None);
        assert!(table.run_times_to_store(start, true).is_some() && table.run_times_to_store(start + RENEWAL, false).is_some());
        table.row(task).run_times.note(1, 2 * MINUTE);
        let stored = table.run_times_to_store(start, false).unwrap();
        table.note_stored_run_times(&stored, start);
        assert_eq!(table.run_times_to_store(start + RENEWAL, true), None);
    }

    #[test]
    fn other_topics_take_half_of_the_memory_and_give_way_to_tasks() {
        let budget = Budget::new(4 * cost::TASK_ROW, Share::All);
        let mut table = TaskTable::new(budget.count(Tenant::BROKER, 0), Instant::now());
        for junk in 0..10 {
            let id = table.admit(&[junk]);
            table.row(id).counts.dead += 1;
        }
        assert_eq!((table.rows.len(), table.rest.counts.dead), (2, 8));
        declare(&mut table, &["a", "b", "c", "d", "e"]);
        assert!(table.rows.len() == 4 && table.rows.values().all(|row| row.is_declared));
    }
}
