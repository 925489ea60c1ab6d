//! The attempts that did not succeed. They have memory of their own, so that successful calls never displace them.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use uuid::Uuid;

use super::attempt::{Attempt, AttemptFilter};
use super::fair_log::FairLog;

/// The allocator's overhead for a failure, and its place in the log.
const OVERHEAD_BYTES: usize = 96;

/// The uid of a queue, and the name of a subscriber.
pub type SubscriberKey = (Uuid, Arc<str>);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FailedCall {
    pub queue: Uuid,
    pub subscriber: String,
    pub attempt: Attempt,
}

impl FailedCall {
    fn bytes(&self) -> usize {
        OVERHEAD_BYTES + size_of::<Self>() + self.subscriber.len() + self.attempt.heap_bytes()
    }
}

/// The default keeps nothing.
#[derive(Debug, Default)]
pub struct Failures {
    pub(super) max_bytes: usize,
    pub(super) changed: Notify,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    log: FairLog<SubscriberKey, Arc<FailedCall>>,
    bytes: usize,
    /// How many of the log's pushes were taken to be saved. `None` if the saved copy has to be replaced.
    saved: Option<u64>,
}

impl State {
    fn push(&mut self, failure: Arc<FailedCall>, max_bytes: usize) {
        self.bytes += failure.bytes();
        self.log.push(&(failure.queue, failure.subscriber.as_str().into()), failure);
        while self.bytes > max_bytes
            && let Some(evicted) = self.log.evict()
        {
            self.bytes -= evicted.bytes();
        }
    }
}

impl Failures {
    pub fn new(max_bytes: usize) -> Self {
        Self { max_bytes, ..Self::default() }
    }

    pub(super) fn add(&self, (queue, subscriber): &SubscriberKey, attempt: Attempt) {
        let failure = Arc::new(FailedCall { queue: *queue, subscriber: subscriber.to_string(), attempt });
        self.state.lock().push(failure, self.max_bytes);
        self.changed.notify_one();
    }

    /// Returns the newest matches first.
    pub(super) fn find(&self, key: &SubscriberKey, filter: &AttemptFilter, limit: usize) -> Vec<Attempt> {
        let state = self.state.lock();
        let attempts = state.log.newest_first(key).map(|failure| &failure.attempt);
        attempts.filter(|attempt| filter.matches(attempt)).take(limit).cloned().collect()
    }

    pub(super) fn forget(&self, key: &SubscriberKey) {
        let mut state = self.state.lock();
        let freed: usize = state.log.remove(key).iter().map(|failure| failure.bytes()).sum();
        if freed > 0 {
            (state.bytes, state.saved) = (state.bytes - freed, None);
            self.changed.notify_one();
        }
    }

    /// Inserts the failures of an earlier run before those of this one.
    pub(super) fn restore(&self, earlier: impl Iterator<Item = FailedCall>) {
        let mut restored = State::default();
        earlier.for_each(|failure| restored.push(Arc::new(failure), self.max_bytes));
        let mut state = self.state.lock();
        state.log.since(0).for_each(|failure| restored.push(Arc::clone(failure), self.max_bytes));
        *state = restored;
    }

    /// Returns the failures to save, and whether they replace the saved ones.
    pub(super) fn take_unsaved(&self, must_replace: bool) -> (Vec<Arc<FailedCall>>, bool) {
        let state = &mut *self.state.lock();
        let saved = state.saved.replace(state.log.pushed()).filter(|_| !must_replace);
        (state.log.since(saved.unwrap_or(0)).cloned().collect(), saved.is_none())
    }
}
