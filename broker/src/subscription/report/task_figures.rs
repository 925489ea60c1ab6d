//! Counts jobs by task, with one lock for each result. Until it is enabled, it takes no memory and counts nothing.
//!
//! An attempt counts as failed if it failed, was rejected, timed out or lost its worker. Busy and deferred ones do not count, nor does an
//! unanswered call with jobs of several tasks. The run time lasts from the push to the result, and jobs that share a call get equal parts.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hqueue_delivery::{Topic, TopicId, TopicRuns};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::store::StoreError;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::call::short;
use super::call_log::Calls;
use super::entry::ErrorSource;
use super::history::StoredRunTimes;
use super::task_table::{TaskError, TaskRow, TaskTable};
use crate::memory::{Budget, Tenant};
use crate::problem::trend::TaskTrend;
use crate::subscription::outcome::Outcome;
use crate::time::Moment;

/// The topics of a call, and how much of it has been counted.
#[derive(Debug, Default)]
pub struct CallTally {
    topics: TopicRuns,
    finished: u32,
    micros: u64,
    /// How long the call had run at its latest result.
    pub age: Duration,
}

impl CallTally {
    pub const fn new(topics: TopicRuns) -> Self {
        Self { topics, finished: 0, micros: 0, age: Duration::ZERO }
    }

    /// The topics of the next jobs, each with the length of its run.
    pub fn next_topics(&self, jobs: u32) -> impl Iterator<Item = (TopicId, u32)> {
        self.topics.within(self.finished..self.finished + jobs)
    }

    fn uncounted_micros(&self) -> u64 {
        u64::try_from(self.age.as_micros()).unwrap_or(u64::MAX).saturating_sub(self.micros)
    }

    /// The task of the next `count` messages, if they have the same.
    fn sole_task(&self, count: u32) -> Option<TopicId> {
        let (topic, run) = self.next_topics(count).next()?;
        (run == count).then_some(topic)
    }
}

#[derive(Debug, Default)]
pub struct TaskFigures(OnceLock<Box<Mutex<TaskTable>>>);

impl TaskFigures {
    pub fn enable(&self, budget: &Budget) {
        self.0.get_or_init(|| Box::new(Mutex::new(TaskTable::new(budget.count(Tenant::BROKER, 0), Instant::now()))));
    }

    pub fn is_enabled(&self) -> bool {
        self.0.get().is_some()
    }

    fn table(&self) -> Option<MutexGuard<'_, TaskTable>> {
        let mut table = self.0.get()?.lock();
        table.advance(Instant::now());
        Some(table)
    }

    pub fn rows(&self) -> Vec<TaskRow> {
        self.table().map(|table| table.rows()).unwrap_or_default()
    }

    pub fn declare(&self, tasks: &BTreeMap<TopicId, &Arc<Topic>>) {
        if let Some(mut table) = self.table() {
            table.declare(tasks);
        }
    }

    /// Prepares for counting a topic that may not be declared.
    pub fn admit(&self, topic: &[u8]) -> TopicId {
        self.table().map_or_else(|| TopicId::of(topic), |mut table| table.admit(topic))
    }

    /// Reads the topics of a call that does not know them: a redrive, or one to a consumer without a list of tasks.
    pub fn read_topics(&self, tally: &mut CallTally, slices: &[StoredSlice]) {
        if tally.topics.messages() > 0 {
            return;
        }
        let Some(mut table) = self.table() else { return };
        let mut previous = None;
        for message in slices.iter().flat_map(StoredSlice::messages).flatten() {
            let id = match previous {
                Some((topic, id)) if topic == message.topic => id,
                _ => table.admit(message.topic),
            };
            previous = Some((message.topic, id));
            tally.topics.push(id);
        }
    }

    /// Counts the next jobs of a call. They share its time equally, also with the job after them if that has started.
    pub fn count_finished(&self, tally: &mut CallTally, jobs: u32, has_next_started: bool) {
        let Some(mut table) = self.table() else { return };
        let each = tally.uncounted_micros() / (u64::from(jobs) + u64::from(has_next_started)).max(1);
        for (topic, count) in tally.next_topics(jobs) {
            let TaskRow { counts, run_times, .. } = table.row(topic);
            run_times.note(count.into(), Duration::from_micros(each));
            counts.finished += u64::from(count);
            counts.run_micros += each * u64::from(count);
        }
        tally.finished += jobs;
        tally.micros += each * u64::from(jobs);
    }

    /// Counts the end of a call that leaves these many jobs unfinished, of which `first` is the partition and id of the first.
    pub fn count_unfinished(&self, tally: &CallTally, jobs: u32, first: (i16, MessageId), outcome: &Outcome) {
        if matches!(outcome, Outcome::Consumed(_) | Outcome::GivenBack | Outcome::Unsent(_)) {
            return;
        }
        // Without an answer, any of the jobs may be to blame. Their retries are smaller calls, which show the task.
        let is_unanswered = matches!(outcome, Outcome::Overrun(_) | Outcome::Lost(_) | Outcome::Doubtful { .. });
        let Some(topic) = tally.sole_task(if is_unanswered { jobs } else { 1 }) else { return };
        let Some(mut table) = self.table() else { return };
        let row = table.row(topic);
        row.counts.run_micros += tally.uncounted_micros();
        if is_unanswered || matches!(outcome, Outcome::Failed(_) | Outcome::Rejected(_)) {
            let (partition, id) = first;
            let text = short(outcome.error().unwrap_or_default());
            row.counts.failed += 1;
            row.last_error = Some(Arc::new(TaskError { text, at: Moment::now(), partition, id }));
        }
    }

    /// The partitions of the tasks' last errors.
    pub(super) fn failed_partitions(&self) -> Vec<i16> {
        let Some(mut table) = self.table() else { return Vec::new() };
        table.last_errors().flatten().map(|error| error.partition).collect()
    }

    pub(super) fn forget_errors(&self, is_gone: impl Fn(ErrorSource) -> bool) {
        let Some(mut table) = self.table() else { return };
        for error in table.last_errors() {
            error.take_if(|error| {
                is_gone(ErrorSource { partition: error.partition, last: error.id, has_letter: true, at: error.at })
            });
        }
    }

    /// Replaces the figures of the other brokers, which are listed by the hashes of the tasks' names.
    pub fn learn(&self, elsewhere: &BTreeMap<u64, TaskTrend>) {
        if let Some(mut table) = self.table() {
            table.learn(elsewhere);
        }
    }

    /// Reads the run times of new tasks from the history, and stores those that have changed. It does no I/O if there are neither.
    pub async fn sync_run_times(&self, calls: &Calls, is_last_chance: bool) -> Result<(), StoreError> {
        let Some(journal) = calls.journal() else { return Ok(()) };
        let to_store = |table: &TaskTable| table.run_times_to_store(Instant::now(), is_last_chance);
        if !self.table().is_some_and(|table| table.lacks_stored_run_times() || to_store(&table).is_some()) {
            return Ok(());
        }
        let stored = StoredRunTimes::read(journal, calls.id()).await?;
        let changed = self.table().and_then(|mut table| {
            table.recall_run_times(&stored.tasks);
            to_store(&table)
        });
        let Some(changed) = changed else { return Ok(()) };
        stored.update(journal, changed.clone()).await?;
        if let Some(mut table) = self.table() {
            table.note_stored_run_times(&changed, Instant::now());
        }
        Ok(())
    }

    pub fn count_skipped(&self, topic: TopicId, jobs: u64) {
        if let Some(mut table) = self.table() {
            table.row(topic).counts.skipped += jobs;
        }
    }

    pub fn count_duplicates(&self, topic: TopicId, jobs: u64) {
        if let Some(mut table) = self.table() {
            table.row(topic).counts.duplicates += jobs;
        }
    }

    pub fn count_dead(&self, topic: TopicId) {
        if let Some(mut table) = self.table() {
            table.row(topic).counts.dead += 1;
        }
    }
}
