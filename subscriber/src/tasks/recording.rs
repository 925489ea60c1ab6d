//! Stands in for the broker in an application's unit tests.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use super::JobOptions;
use super::options::key_of_name;
use super::put::JobPut;
use crate::{Error, IfPending, MessageId, Published};

/// The calls to the [`Tasks`](super::Tasks) that [`Tasks::recording`](super::Tasks::recording) has returned. No job runs, and a named
/// one stays pending until it is cancelled.
#[derive(Clone, Debug)]
pub struct Recording(Arc<Mutex<Calls>>);

#[derive(Debug, Default)]
struct Calls {
    jobs: Vec<RecordedJob>,
    cancels: Vec<RecordedCancel>,
    /// The keys and names of the pending jobs.
    pending: BTreeSet<(String, String)>,
    /// The key and the idempotency key of each job that had one.
    idempotent: BTreeSet<(String, String)>,
}

/// An enqueued job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordedJob {
    pub task: String,
    /// The JSON object that a worker would get.
    pub arguments: serde_json::Value,
    pub options: JobOptions,
    /// It was passed to `enqueue_in`.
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

    /// Every cancel in order.
    #[must_use]
    pub fn cancels(&self) -> Vec<RecordedCancel> {
        self.0.lock().cancels.clone()
    }

    pub(super) fn enqueue(&self, put: &JobPut, in_transaction: bool) -> Result<Published, Error> {
        let JobPut { options, message, .. } = put;
        let arguments = serde_json::from_slice(&message.value).map_err(|error| Error::Invalid(error.to_string()))?;
        let mut calls = self.0.lock();
        let was_pending = options.identity().is_some_and(|(key, name)| !calls.pending.insert((key.to_owned(), name.to_owned())));
        let is_repeat = options.idempotency_key.clone().is_some_and(|key| !calls.idempotent.insert((put.key.clone(), key)));
        let is_delayed = options.has_time() || options.name.is_some();
        let published = Published {
            ids: if is_delayed { Vec::new() } else { vec![MessageId::MIN] },
            handle: is_delayed.then(|| format!("recorded-{}", calls.jobs.len())),
            duplicate: is_repeat || (was_pending && options.if_pending == IfPending::Keep),
            replaced: was_pending && options.if_pending == IfPending::Replace,
            ..Published::default()
        };
        calls.jobs.push(RecordedJob { task: put.task.to_owned(), arguments, options: options.clone(), in_transaction });
        Ok(published)
    }

    pub(super) fn cancel(&self, name: &str, key: Option<&str>) -> bool {
        let mut calls = self.0.lock();
        calls.cancels.push(RecordedCancel { name: name.to_owned(), key: key.map(str::to_owned) });
        calls.pending.remove(&(key_of_name(name, key).to_owned(), name.to_owned()))
    }
}
