//! The attempts that did not succeed. They have memory of their own, so that successful calls never displace them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::key_hash;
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
pub struct FailedCall {
    pub queue: Uuid,
    pub subscriber: String,
    /// The field `created` of the subscriber's record. A failure without it is listed for every subscriber of that name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subscriber_created: Option<i64>,
    pub attempt: Attempt,
}

impl FailedCall {
    /// Part of its key in a shared store.
    fn stable_hash(&self) -> u64 {
        key_hash(format!("{} {} {}", self.subscriber, MessageId::from(self.attempt.first), self.attempt.number).as_bytes())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// This broker has made the call, and keeps it in its file.
    Own,
    /// It was loaded from a shared store.
    Copy,
}

/// A failure in memory, which may lose its trace before it is evicted.
#[derive(Debug)]
pub struct Kept {
    /// Without the trace.
    call: FailedCall,
    trace: Mutex<Option<String>>,
    origin: Origin,
    /// Tells it from the other failures of its partition and millisecond.
    pub hash: u64,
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

    pub fn has_trace(&self) -> bool {
        self.trace.lock().is_some()
    }

    pub const fn ended_ms(&self) -> i64 {
        self.call.attempt.ended_ms
    }

    pub fn to_saved(&self) -> FailedCall {
        FailedCall { subscriber: self.call.subscriber.clone(), attempt: self.attempt(), ..self.call }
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
    /// Wakes the task that loads and saves the rows of a shared store.
    pub store_outdated: Notify,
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
    /// Leaves out the failures of earlier subscribers with the same name. A deletion cannot reach those that are in the file of a
    /// stopped broker, or in rows that nobody has loaded yet.
    fn newest_first(&self, key: &SubscriberKey, created: Option<i64>) -> impl Iterator<Item = &Arc<Kept>> {
        self.log.newest_first(key).filter(move |failure| failure.call.subscriber_created.is_none_or(|its| Some(its) == created))
    }

    fn push(&mut self, mut call: FailedCall, origin: Origin, max_bytes: usize) {
        let key: SubscriberKey = (call.queue, call.subscriber.as_str().into());
        let trace = call.attempt.trace.take();
        let has_trace = trace.is_some();
        let failure = Arc::new(Kept { hash: call.stable_hash(), call, trace: Mutex::new(trace), origin });
        let add_to = |log: &mut FairLog<SubscriberKey, Arc<Kept>>| match origin {
            Origin::Own => log.push(&key, Arc::clone(&failure)),
            Origin::Copy => log.insert(&key, Arc::clone(&failure), |other| other.ended_ms() <= failure.ended_ms()),
        };
        if has_trace {
            self.traced_bytes += failure.bytes_with_trace();
            add_to(&mut self.traced);
        }
        while self.traced_bytes > max_bytes / TRACE_SHARE
            && let Some(evicted) = self.traced.evict()
        {
            self.traced_bytes -= evicted.bytes_with_trace();
            *evicted.trace.lock() = None;
        }
        self.bytes += failure.bytes();
        add_to(&mut self.log);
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

    pub(super) fn add(&self, (queue, subscriber): &SubscriberKey, subscriber_created: Option<i64>, attempt: Attempt) {
        let failure = FailedCall { queue: *queue, subscriber: subscriber.to_string(), subscriber_created, attempt };
        self.state.lock().push(failure, Origin::Own, self.max_bytes - self.held_bytes.load(Relaxed));
        self.changed.notify_one();
        self.store_outdated.notify_one();
    }

    /// Adds a failure from a shared store. It may evict others, whose rows then have to go.
    pub fn add_copy(&self, failure: FailedCall) {
        self.state.lock().push(failure, Origin::Copy, self.max_bytes - self.held_bytes.load(Relaxed));
        self.store_outdated.notify_one();
    }

    pub fn by_partition(&self, queue: Uuid) -> BTreeMap<i16, Vec<Arc<Kept>>> {
        let mut partitions = BTreeMap::<_, Vec<_>>::new();
        for failure in
            self.state.lock().log.starting_at((queue, Arc::default())).take_while(|failure| failure.call.queue == queue)
        {
            partitions.entry(failure.call.attempt.partition).or_default().push(Arc::clone(failure));
        }
        partitions
    }

    /// Returns the newest matches first.
    pub(super) fn find(&self, key: &SubscriberKey, created: Option<i64>, filter: &AttemptFilter, limit: usize) -> Vec<Attempt> {
        let state = self.state.lock();
        let matches = state.newest_first(key, created).filter(|failure| filter.matches(&failure.call.attempt));
        matches.take(limit).map(|failure| failure.attempt()).collect()
    }

    pub(super) fn last_failures(
        &self,
        key: &SubscriberKey,
        created: Option<i64>,
        messages: &BTreeSet<(i16, MessageId)>,
    ) -> BTreeMap<(i16, MessageId), Attempt> {
        let mut found = BTreeMap::new();
        for failure in self.state.lock().newest_first(key, created) {
            let attempt = &failure.call.attempt;
            let message = (attempt.partition, attempt.first.into());
            if attempt.error.is_some() && messages.contains(&message) {
                found.entry(message).or_insert_with(|| attempt.clone());
            }
        }
        found
    }

    pub(super) fn last_failed_runs(
        &self,
        key: &SubscriberKey,
        created: Option<i64>,
        partition: i16,
        is_wanted: impl Fn(MessageId) -> bool,
    ) -> BTreeMap<MessageId, Attempt> {
        let mut found = BTreeMap::new();
        for failure in self.state.lock().newest_first(key, created) {
            let attempt = &failure.call.attempt;
            if attempt.partition == partition && attempt.outcome == AttemptOutcome::Failed && is_wanted(attempt.first.into()) {
                found.entry(attempt.first.into()).or_insert_with(|| failure.attempt());
            }
        }
        found
    }

    /// The trace of the latest failed call that this message has led.
    pub(super) fn last_trace(&self, key: &SubscriberKey, created: Option<i64>, partition: i16, id: MessageId) -> Option<String> {
        let state = self.state.lock();
        let last = state.newest_first(key, created).find(|failure| {
            let attempt = &failure.call.attempt;
            attempt.partition == partition && MessageId::from(attempt.first) == id && attempt.outcome != AttemptOutcome::Busy
        })?;
        last.trace.lock().clone()
    }

    /// Returns `None` if too many are held already.
    #[allow(deprecated, reason = "`try_update` needs Rust 1.95")]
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
            self.store_outdated.notify_one();
            self.changed.notify_one();
        }
    }

    /// Inserts the failures of an earlier run before those of this one.
    pub(super) fn restore(&self, earlier: impl Iterator<Item = FailedCall>) {
        let mut restored = State::default();
        for failure in earlier {
            restored.push(failure, Origin::Own, self.max_bytes);
        }
        let mut state = self.state.lock();
        for failure in state.log.since(0) {
            restored.push(failure.to_saved(), failure.origin, self.max_bytes);
        }
        *state = restored;
    }

    /// Returns the failures to save, and whether they replace the saved ones.
    pub(super) fn take_unsaved(&self, must_replace: bool) -> (Vec<Arc<Kept>>, bool) {
        let state = &mut *self.state.lock();
        let saved = if must_replace { None } else { state.saved };
        state.saved = Some(state.log.pushed());
        (state.log.since(saved.unwrap_or(0)).filter(|failure| failure.origin == Origin::Own).cloned().collect(), saved.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_listed_in_order_but_not_saved_in_the_file() {
        let failures = Failures::new(100_000);
        let key: SubscriberKey = (Uuid::nil(), "s".into());
        let at = |ended_ms| Attempt { ended_ms, ..Attempt::default() };
        failures.add(&key, None, at(2));
        for ended_ms in [3, 1] {
            failures.add_copy(FailedCall {
                queue: key.0,
                subscriber: "s".to_owned(),
                subscriber_created: None,
                attempt: at(ended_ms),
            });
        }
        assert_eq!(failures.find(&key, None, &AttemptFilter::default(), 9), [3, 2, 1].map(at));
        assert_eq!(failures.take_unsaved(true).0.len(), 1);
    }

    #[test]
    fn held_traces_are_bounded_and_return_their_memory() {
        let failures = Failures::new(100_000);
        for _ in 0..2 {
            let held: Vec<_> = (0..100).filter_map(|_| failures.hold("x".repeat(4000))).collect();
            assert_eq!(held.len(), 12);
        }
    }
}
