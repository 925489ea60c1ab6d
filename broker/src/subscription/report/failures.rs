//! The attempts that did not succeed. They have memory of their own, so that successful calls never displace them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use uuid::Uuid;

use super::attempt::{Attempt, AttemptFilter, AttemptOutcome};
use super::fair_log::FairLog;

/// The allocator's overhead for a failure, and its place in the log.
const OVERHEAD_BYTES: usize = 96;
/// A stack trace is as large as ten failures, so traces get only one part in this many of the memory.
const TRACE_SHARE: usize = 4;
/// The same for the traces of dead letters that are not stored yet. It is enough for a burst of several hundred.
const HELD_SHARE: usize = 2;

/// The uid of a queue, and the name of a subscriber.
pub type SubscriberKey = (Uuid, Arc<str>);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FailedCall {
    pub queue: Uuid,
    pub subscriber: String,
    pub attempt: Attempt,
}

/// A failure in memory, which may lose its trace before it is evicted.
#[derive(Debug)]
pub(super) struct Kept {
    /// Without the trace.
    call: FailedCall,
    trace: Mutex<Option<String>>,
}

impl Kept {
    fn bytes(&self) -> usize {
        OVERHEAD_BYTES + size_of::<Self>() + self.call.subscriber.len() + self.call.attempt.heap_bytes()
    }

    /// The failure is counted again, because the log of traces keeps it alive.
    fn bytes_with_trace(&self) -> usize {
        self.bytes() + self.trace.lock().as_ref().map_or(0, String::len)
    }

    fn attempt(&self) -> Attempt {
        Attempt { trace: self.trace.lock().clone(), ..self.call.attempt.clone() }
    }

    pub(super) fn to_saved(&self) -> FailedCall {
        FailedCall { queue: self.call.queue, subscriber: self.call.subscriber.clone(), attempt: self.attempt() }
    }
}

/// A stack trace that later failures do not evict. It takes their memory until it is dropped.
#[derive(Debug)]
pub struct HeldTrace {
    text: String,
    held_bytes: Arc<AtomicUsize>,
}

impl HeldTrace {
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl Drop for HeldTrace {
    fn drop(&mut self) {
        self.held_bytes.fetch_sub(OVERHEAD_BYTES + self.text.len(), Relaxed);
    }
}

/// The default keeps nothing.
#[derive(Debug, Default)]
pub struct Failures {
    pub(super) max_bytes: usize,
    pub(super) changed: Notify,
    state: Mutex<State>,
    held_bytes: Arc<AtomicUsize>,
}

#[derive(Debug, Default)]
struct State {
    log: FairLog<SubscriberKey, Arc<Kept>>,
    bytes: usize,
    /// The failures that still have a trace.
    traced: FairLog<SubscriberKey, Arc<Kept>>,
    traced_bytes: usize,
    /// How many of the log's pushes were taken to be saved. `None` if the saved copy has to be replaced.
    saved: Option<u64>,
}

impl State {
    fn push(&mut self, mut call: FailedCall, max_bytes: usize) {
        let key = (call.queue, call.subscriber.as_str().into());
        let trace = call.attempt.trace.take();
        let has_trace = trace.is_some();
        let failure = Arc::new(Kept { call, trace: Mutex::new(trace) });
        if has_trace {
            self.traced_bytes += failure.bytes_with_trace();
            self.traced.push(&key, Arc::clone(&failure));
        }
        while self.traced_bytes > max_bytes / TRACE_SHARE
            && let Some(evicted) = self.traced.evict()
        {
            self.traced_bytes -= evicted.bytes_with_trace();
            *evicted.trace.lock() = None;
        }
        self.bytes += failure.bytes();
        self.log.push(&key, failure);
        while self.bytes + self.traced_bytes > max_bytes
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
        let failure = FailedCall { queue: *queue, subscriber: subscriber.to_string(), attempt };
        self.state.lock().push(failure, self.max_bytes - self.held_bytes.load(Relaxed));
        self.changed.notify_one();
    }

    /// Returns the newest matches first.
    pub(super) fn find(&self, key: &SubscriberKey, filter: &AttemptFilter, limit: usize) -> Vec<Attempt> {
        let state = self.state.lock();
        let matches = state.log.newest_first(key).filter(|failure| filter.matches(&failure.call.attempt));
        matches.take(limit).map(|failure| failure.attempt()).collect()
    }

    pub(super) fn last_failures(
        &self,
        key: &SubscriberKey,
        messages: &BTreeSet<(i16, MessageId)>,
    ) -> BTreeMap<(i16, MessageId), Attempt> {
        let mut found = BTreeMap::new();
        for failure in self.state.lock().log.newest_first(key) {
            let attempt = &failure.call.attempt;
            let message = (attempt.partition, attempt.first.into());
            if attempt.error.is_some() && messages.contains(&message) {
                found.entry(message).or_insert_with(|| attempt.clone());
            }
        }
        found
    }

    /// The trace of the latest failed call that this message has led.
    pub(super) fn last_trace(&self, key: &SubscriberKey, partition: i16, id: MessageId) -> Option<String> {
        let state = self.state.lock();
        let last = state.log.newest_first(key).find(|failure| {
            let attempt = &failure.call.attempt;
            attempt.partition == partition && MessageId::from(attempt.first) == id && attempt.outcome != AttemptOutcome::Busy
        })?;
        last.trace.lock().clone()
    }

    /// Returns `None` if too many are held already.
    pub(super) fn hold(&self, text: String) -> Option<HeldTrace> {
        let add = |held| Some(held + OVERHEAD_BYTES + text.len()).filter(|total| *total <= self.max_bytes / HELD_SHARE);
        self.held_bytes.fetch_update(Relaxed, Relaxed, add).ok()?;
        Some(HeldTrace { text, held_bytes: Arc::clone(&self.held_bytes) })
    }

    pub(super) fn forget(&self, key: &SubscriberKey) {
        let mut state = self.state.lock();
        let traced: usize = state.traced.remove(key).iter().map(|failure| failure.bytes_with_trace()).sum();
        state.traced_bytes -= traced;
        let freed: usize = state.log.remove(key).iter().map(|failure| failure.bytes()).sum();
        if freed > 0 {
            state.bytes -= freed;
            state.saved = None;
            self.changed.notify_one();
        }
    }

    /// Inserts the failures of an earlier run before those of this one.
    pub(super) fn restore(&self, earlier: impl Iterator<Item = FailedCall>) {
        let mut restored = State::default();
        for failure in earlier {
            restored.push(failure, self.max_bytes);
        }
        let mut state = self.state.lock();
        for failure in state.log.since(0) {
            restored.push(failure.to_saved(), self.max_bytes);
        }
        *state = restored;
    }

    /// Returns the failures to save, and whether they replace the saved ones.
    pub(super) fn take_unsaved(&self, must_replace: bool) -> (Vec<Arc<Kept>>, bool) {
        let state = &mut *self.state.lock();
        let saved = if must_replace { None } else { state.saved };
        state.saved = Some(state.log.pushed());
        (state.log.since(saved.unwrap_or(0)).cloned().collect(), saved.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_traces_are_bounded_and_return_their_memory() {
        let failures = Failures::new(100_000);
        for _ in 0..2 {
            let held: Vec<_> = (0..100).filter_map(|_| failures.hold("x".repeat(4000))).collect();
            assert_eq!(held.len(), 12);
        }
    }
}
