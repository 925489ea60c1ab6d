//! The tasks and workers in a subscriber's status.

use hqueue_protocol::generated::{TTaskStatus, TWorkerStatus};
use serde::Serialize;

use crate::text::{escaped, job_id_of_text};
use crate::workload::Workload;

/// The figures of one task. The counters start at zero when a broker starts.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct TaskStatus {
    /// Backslashes and unprintable bytes are escaped. Absent for the sum of the tasks that have no entry of their own.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    finished: i64,
    /// Attempts that failed or timed out.
    failed: i64,
    /// Jobs that became dead letters.
    dead: i64,
    /// Jobs that the task's `expires` or `missed` has skipped.
    skipped: i64,
    /// Unique jobs that were skipped, because an equal one had done their work.
    duplicates: i64,
    /// Absent if the jobs could not all be counted, as when a partition is offline.
    #[serde(skip_serializing_if = "Option::is_none")]
    workload: Option<Workload>,
    /// The time that all attempts ran.
    run_seconds: f64,
    /// In the last five minutes.
    recent_finished: i64,
    /// In the last five minutes.
    recent_failed: i64,
    /// The dead letters that are stored now.
    dead_letters: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error_time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error_partition: Option<i16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error_job_id: Option<String>,
}

impl From<TTaskStatus> for TaskStatus {
    fn from(task: TTaskStatus) -> Self {
        Self {
            topic: task.topic.map(|topic| escaped(&topic).into_owned()),
            finished: task.finished.unwrap_or_default(),
            failed: task.failed.unwrap_or_default(),
            dead: task.dead.unwrap_or_default(),
            skipped: task.skipped.unwrap_or_default(),
            duplicates: task.duplicates.unwrap_or_default(),
            workload: task.workload.map(Workload::from),
            run_seconds: task.run_micros.unwrap_or_default() as f64 / 1e6,
            recent_finished: task.recent_finished.unwrap_or_default(),
            recent_failed: task.recent_failed.unwrap_or_default(),
            dead_letters: task.dead_letters.unwrap_or_default(),
            last_error: task.last_error,
            last_error_time: task.last_error_time,
            last_error_partition: task.last_error_partition,
            last_error_job_id: job_id_of_text(task.last_error_partition, task.last_error_i_d.as_deref()),
            last_error_id: task.last_error_i_d,
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct WorkerStatus {
    /// As in `endpoints`.
    name: String,
    slots: i32,
    /// The slots that are in use.
    running: i32,
    /// Absent if it takes every topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    tasks: Option<Vec<String>>,
    /// How long it has had no free slot and finished nothing. Absent while it has a free slot.
    #[serde(skip_serializing_if = "Option::is_none")]
    full_seconds: Option<f64>,
    /// An opaque value that the entries of one process share.
    #[serde(skip_serializing_if = "Option::is_none")]
    process: Option<String>,
    /// True if these are a task's own slots, and absent otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    own_slots: Option<bool>,
}

impl From<TWorkerStatus> for WorkerStatus {
    fn from(worker: TWorkerStatus) -> Self {
        Self {
            name: worker.name.unwrap_or_default(),
            slots: worker.slots.unwrap_or_default(),
            running: worker.running.unwrap_or_default(),
            tasks: worker.tasks.map(|tasks| tasks.iter().map(|topic| escaped(topic).into_owned()).collect()),
            full_seconds: worker.full_ms.map(|ms| ms as f64 / 1e3),
            process: worker.process,
            own_slots: worker.own_slots,
        }
    }
}
