//! The tasks and workers of a subscription.

use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::generated::{TTaskStatus, TWorkerStatus, TWorkload};
use hqueue_protocol::id::MessageId;

use super::workload::Workload;

/// The figures of one task. The counters start at zero when a broker starts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskReport {
    /// `None` for the sum of the tasks that have no report of their own.
    pub topic: Option<Bytes>,
    pub finished: i64,
    /// Attempts that failed or timed out.
    pub failed: i64,
    /// Jobs that became dead letters.
    pub dead: i64,
    /// Jobs that the task's `expires` or `missed` has skipped.
    pub skipped: i64,
    /// Unique jobs that were skipped, because an equal one had done their work.
    pub duplicates: i64,
    /// `None` if the jobs could not all be counted, as when a partition is offline.
    pub workload: Option<TaskWorkload>,
    /// The time that all attempts ran.
    pub run_time: Duration,
    /// In the last five minutes.
    pub recent_finished: i64,
    /// In the last five minutes.
    pub recent_failed: i64,
    /// The dead letters that are stored now.
    pub dead_letters: i64,
    pub last_error: Option<String>,
    /// In RFC 3339.
    pub last_error_time: Option<String>,
    /// The partition and id of the job that had the last error.
    pub last_failed_job: Option<(i16, MessageId)>,
}

/// The unfinished jobs of one task, divided like those of a [`Workload`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskWorkload {
    pub ready: i64,
    pub running: i64,
    pub waiting: i64,
    /// How long the oldest ready job has been due.
    pub ready_for: Duration,
}

/// A consumer that is attached with a number of slots.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkerReport {
    /// As in the subscription's endpoints.
    pub name: String,
    pub slots: i32,
    /// The slots that are in use.
    pub running: i32,
    /// `None` if it takes every topic.
    pub tasks: Option<Vec<Bytes>>,
    /// How long it has had no free slot and finished nothing. `None` while it has a free slot.
    pub full_for: Option<Duration>,
    /// An opaque value that the entries of one process share.
    pub process: String,
    /// Whether these are a task's own slots.
    pub own_slots: bool,
}

impl TaskReport {
    pub(super) fn read(task: TTaskStatus) -> Self {
        Self {
            topic: task.topic.map(Bytes::from),
            finished: task.finished.unwrap_or_default(),
            failed: task.failed.unwrap_or_default(),
            dead: task.dead.unwrap_or_default(),
            skipped: task.skipped.unwrap_or_default(),
            duplicates: task.duplicates.unwrap_or_default(),
            workload: task.workload.map(TaskWorkload::read),
            run_time: Duration::from_micros(task.run_micros.unwrap_or_default().unsigned_abs()),
            recent_finished: task.recent_finished.unwrap_or_default(),
            recent_failed: task.recent_failed.unwrap_or_default(),
            dead_letters: task.dead_letters.unwrap_or_default(),
            last_error: task.last_error,
            last_error_time: task.last_error_time,
            last_failed_job: task.last_error_partition.zip(task.last_error_i_d.and_then(|id| id.parse().ok())),
        }
    }
}

impl TaskWorkload {
    fn read(workload: TWorkload) -> Self {
        let Workload { ready, running, waiting, ready_seconds } = Workload::read(workload);
        Self { ready, running, waiting, ready_for: Duration::try_from_secs_f64(ready_seconds).unwrap_or_default() }
    }
}

impl WorkerReport {
    pub(super) fn read(worker: TWorkerStatus) -> Self {
        Self {
            name: worker.name.unwrap_or_default(),
            slots: worker.slots.unwrap_or_default(),
            running: worker.running.unwrap_or_default(),
            tasks: worker.tasks.map(|tasks| tasks.into_iter().map(Bytes::from).collect()),
            full_for: worker.full_ms.map(|ms| Duration::from_millis(ms.unsigned_abs())),
            process: worker.process.unwrap_or_default(),
            own_slots: worker.own_slots.unwrap_or_default(),
        }
    }
}
