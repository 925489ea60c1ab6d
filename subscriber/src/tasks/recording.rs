//! Stands in for the broker in an application's unit tests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use hqueue_protocol::JobId;
use hqueue_protocol::key::KEY_HEADER;
use hqueue_protocol::stored::is_tracing_header;
use parking_lot::Mutex;

use super::options::key_of_name;
use super::put::JobPut;
use super::{JobCounts, JobOptions, ListedJob};
use crate::{Error, ErrorCode, IfPending, JobState, JobStatus, MessageId, Published};

/// The calls to the [`Tasks`](super::Tasks) that [`Tasks::recording`](super::Tasks::recording) has returned. No job runs, and a named
/// one stays pending until it is cancelled. So a job's status is queued or scheduled, and skipped once it is cancelled or replaced.
#[derive(Clone, Debug)]
pub struct Recording(Arc<Mutex<Calls>>);

#[derive(Debug, Default)]
struct Calls {
    jobs: Vec<RecordedJob>,
    cancels: Vec<RecordedCancel>,
    /// The receipts of the pending jobs, by key and name.
    pending: BTreeMap<(String, String), Published>,
    /// The first job for each key and idempotency key. Like a broker, this keeps delayed jobs apart.
    idempotent: BTreeMap<(String, String, bool), (Content, Published)>,
    /// The state of each job id.
    states: BTreeMap<String, JobState>,
    /// The ids that belong to schedules, which can be cancelled only by name.
    schedules: BTreeSet<String>,
    /// The id of each stored job, and its index in `jobs`.
    stored: Vec<(String, usize)>,
    /// `None` stands for all tasks.
    paused: BTreeSet<Option<String>>,
}

/// What a repeat of an idempotency key must not change.
#[derive(Debug, PartialEq, Eq)]
struct Content {
    task: &'static str,
    value: Bytes,
    headers: BTreeMap<String, Bytes>,
    due: [Option<i64>; 2],
}

impl Content {
    fn of(put: &JobPut) -> Self {
        let headers = put.message.headers.iter().filter(|(name, _)| name != KEY_HEADER && !is_tracing_header(name));
        let due = [put.publish.0.delay_ms, put.publish.0.deliver_at_ms];
        Self { task: put.task, value: put.message.value.clone(), headers: headers.cloned().collect(), due }
    }
}

impl Calls {
    fn receipt_for(&mut self, put: &JobPut) -> Result<Published, Error> {
        let options = &put.options;
        let name = options.identity().map(|(key, name)| (key.to_owned(), name.to_owned()));
        let once = options.idempotency_key.clone().map(|key| (put.key.clone(), key, options.has_time()));
        let kept = name.as_ref().filter(|_| options.if_pending == IfPending::Keep).and_then(|name| self.pending.get(name));
        let repeated = once.as_ref().and_then(|once| self.idempotent.get(once));
        if repeated.is_some_and(|(content, _)| *content != Content::of(put)) {
            let message = "the idempotency key was already used for different content".to_owned();
            return Err(Error::Refused { code: ErrorCode::Invalid, message });
        }
        if let Some(original) = kept.or(repeated.map(|(_, receipt)| receipt)) {
            return Ok(Published { duplicate: true, replaced: false, ..original.clone() });
        }
        let number = i64::try_from(self.jobs.len()).unwrap_or(i64::MAX);
        let is_delayed = options.has_time() || options.name.is_some();
        let receipt = Published {
            ids: if is_delayed { Vec::new() } else { vec![MessageId::new(number, 0)] },
            handle: is_delayed.then(|| format!("recorded-{number}")),
            replaced: name.as_ref().is_some_and(|name| self.cancel(name)),
            ..Published::default()
        };
        self.states.insert(receipt.job_id(), if is_delayed { JobState::Scheduled } else { JobState::Queued });
        self.stored.push((receipt.job_id(), self.jobs.len()));
        self.schedules.extend(options.is_schedule().then(|| receipt.job_id()));
        self.pending.extend(name.map(|name| (name, receipt.clone())));
        self.idempotent.extend(once.map(|once| (once, (Content::of(put), receipt.clone()))));
        Ok(receipt)
    }

    fn cancel(&mut self, name: &(String, String)) -> bool {
        let Some(receipt) = self.pending.remove(name) else { return false };
        self.states.insert(receipt.job_id(), JobState::Skipped);
        true
    }
}

/// An enqueued job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordedJob {
    pub task: String,
    /// The JSON object that a worker would get.
    pub arguments: serde_json::Value,
    pub options: JobOptions,
    /// It was passed to `enqueue_in` or `outbox_statements`.
    pub in_transaction: bool,
}

/// A call of `cancel`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordedCancel {
    pub name: String,
    pub key: Option<String>,
}

impl Recording {
    pub(super) fn new() -> Self {
        Self(Arc::default())
    }

    /// Every enqueue in order, including those that were replaced or cancelled.
    #[must_use]
    pub fn jobs(&self) -> Vec<RecordedJob> {
        self.0.lock().jobs.clone()
    }

    /// Every cancel by name, in order. A cancel by id shows in the job's [status](super::Tasks::status).
    #[must_use]
    pub fn cancels(&self) -> Vec<RecordedCancel> {
        self.0.lock().cancels.clone()
    }

    pub(super) fn enqueue(&self, put: &JobPut, in_transaction: bool) -> Result<Published, Error> {
        let JobPut { options, message, .. } = put;
        let arguments = serde_json::from_slice(&message.value).map_err(|error| Error::Invalid(error.to_string()))?;
        let mut calls = self.0.lock();
        let published = calls.receipt_for(put)?;
        calls.jobs.push(RecordedJob { task: put.task.to_owned(), arguments, options: options.clone(), in_transaction });
        Ok(published)
    }

    pub(super) fn status(&self, job_id: &str) -> JobStatus {
        let state = self.0.lock().states.get(job_id).copied().unwrap_or(JobState::Unknown);
        let reason = match state {
            JobState::Skipped => Some("cancelled".to_owned()),
            JobState::Unknown => Some("not_found".to_owned()),
            _ => None,
        };
        JobStatus { job_id: job_id.to_owned(), state, reason, ..JobStatus::default() }
    }

    pub(super) fn list(&self, state: Option<JobState>, task: Option<&str>, key: Option<&str>) -> Vec<ListedJob> {
        let stored = self.0.lock().stored.clone();
        let jobs = self.jobs();
        let describe = |(job_id, index): (String, usize)| {
            let RecordedJob { task, arguments, options, .. } = jobs.get(index)?.clone();
            let arguments = Some(arguments.to_string());
            Some(ListedJob { status: self.status(&job_id), task, key: options.key, arguments, queued_at_ms: None })
        };
        let is_selected = |job: &ListedJob| {
            state.is_none_or(|state| state == job.status.state)
                && task.is_none_or(|task| task == job.task)
                && key.is_none_or(|key| key == job.key.as_deref().unwrap_or_default())
        };
        stored.into_iter().filter_map(describe).filter(is_selected).collect()
    }

    pub(super) fn counts(&self, task: Option<&str>) -> JobCounts {
        let jobs = self.list(None, task, None);
        let calls = self.0.lock();
        let single = jobs.iter().filter(|job| !calls.schedules.contains(&job.status.job_id));
        let count = |state| single.clone().filter(|job| job.status.state == state).count() as u64;
        JobCounts {
            scheduled: task.is_none().then(|| count(JobState::Scheduled)),
            queued: count(JobState::Queued),
            is_paused: calls.paused.iter().any(|paused| paused.is_none() || paused.as_deref() == task),
            ..JobCounts::default()
        }
    }

    pub(super) fn set_paused(&self, task: Option<&str>, is_paused: bool) {
        let paused = &mut self.0.lock().paused;
        let task = task.map(str::to_owned);
        if is_paused {
            paused.insert(task);
        } else {
            paused.remove(&task);
        }
    }

    pub(super) fn cancel_job(&self, job_id: &str) -> Result<bool, Error> {
        let mut calls = self.0.lock();
        match calls.states.get(job_id) {
            None => match job_id.parse::<JobId>() {
                Ok(_) => Ok(false),
                Err(error) => Err(Error::Refused { code: ErrorCode::Invalid, message: error.to_string() }),
            },
            Some(JobState::Scheduled) if calls.schedules.contains(job_id) => {
                let message = format!("job {job_id} is the next run of a schedule: cancel the schedule by its name");
                Err(Error::Refused { code: ErrorCode::WrongState, message })
            }
            Some(_) => {
                calls.states.insert(job_id.to_owned(), JobState::Skipped);
                calls.pending.retain(|_, receipt| receipt.job_id() != job_id);
                Ok(true)
            }
        }
    }

    pub(super) fn cancel(&self, name: &str, key: Option<&str>) -> bool {
        let mut calls = self.0.lock();
        calls.cancels.push(RecordedCancel { name: name.to_owned(), key: key.map(str::to_owned) });
        calls.cancel(&(key_of_name(name, key).to_owned(), name.to_owned()))
    }
}
