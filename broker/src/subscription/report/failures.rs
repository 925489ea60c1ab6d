//! The latest unsuccessful calls of a broker. They have memory of their own, so that successful calls never displace them.
//!
//! Delivery looks here for the error and the stack trace of a message, because it cannot wait for the history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;

use super::attempt::{Attempt, AttemptFilter, AttemptOutcome};
use super::fair_log::FairLog;

/// The allocator's overhead for a failure, and its place in the log.
const OVERHEAD_BYTES: usize = 96;
/// A stack trace is as large as ten failures, so traces get only one part in this many of the memory.
const TRACE_SHARE: usize = 4;
/// The same for the traces of dead letters that are not stored yet. It is enough for a burst of several hundred.
const HELD_SHARE: usize = 2;

/// A failure in memory, which may lose its trace before it is evicted.
#[derive(Debug)]
struct Kept {
    /// Without the trace.
    attempt: Attempt,
    trace: Mutex<Option<String>>,
    /// It was read from the history, so its range of ids may include messages of other calls.
    is_recalled: bool,
}

impl Kept {
    fn bytes(&self) -> usize {
        OVERHEAD_BYTES + size_of::<Self>() + self.attempt.heap_bytes()
    }

    /// The failure is counted again, because the log of traces keeps it alive.
    fn bytes_with_trace(&self) -> usize {
        self.bytes() + self.trace.lock().as_ref().map_or(0, String::len)
    }

    fn with_trace(&self) -> Attempt {
        Attempt { trace: self.trace.lock().clone(), ..self.attempt.clone() }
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

/// The key of a subscription is a number that no other one has had.
#[derive(Debug)]
pub(super) struct Failures {
    max_bytes: usize,
    state: Mutex<State>,
    held_bytes: Arc<AtomicUsize>,
}

#[derive(Debug, Default)]
struct State {
    log: FairLog<u64, Arc<Kept>>,
    bytes: usize,
    /// The failures that still have a trace.
    traced: FairLog<u64, Arc<Kept>>,
    traced_bytes: usize,
}

impl State {
    fn push(&mut self, key: u64, mut attempt: Attempt, is_recalled: bool, max_bytes: usize) {
        let trace = attempt.trace.take();
        let has_trace = trace.is_some();
        let failure = Arc::new(Kept { attempt, trace: Mutex::new(trace), is_recalled });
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
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { max_bytes, state: Mutex::default(), held_bytes: Arc::default() }
    }

    pub(super) fn add(&self, key: u64, attempt: Attempt) {
        self.state.lock().push(key, attempt, false, self.room());
    }

    /// Adds those of these stored failures that are later than what is known about their messages.
    pub(super) fn recall(&self, key: u64, mut stored: Vec<Attempt>) {
        let mut state = self.state.lock();
        let mut latest = BTreeMap::new();
        for Kept { attempt, trace, .. } in state.log.newest_first(&key).map(|failure| &**failure) {
            latest.entry((attempt.partition, attempt.first)).or_insert_with(|| (attempt.ended_ms, trace.lock().is_some()));
        }
        stored.retain(|attempt| {
            let known = latest.get(&(attempt.partition, attempt.first));
            known.is_none_or(|known| *known < (attempt.ended_ms, attempt.trace.is_some()))
        });
        stored.sort_by_key(Attempt::cursor);
        for attempt in stored {
            state.push(key, attempt, true, self.room());
        }
    }

    fn room(&self) -> usize {
        self.max_bytes - self.held_bytes.load(Relaxed)
    }

    /// The matching calls that this broker has made, newest first.
    pub(super) fn find(&self, key: u64, filter: &AttemptFilter, limit: usize) -> Vec<Attempt> {
        let state = self.state.lock();
        let matches = state.log.newest_first(&key).filter(|failure| !failure.is_recalled && filter.matches(&failure.attempt));
        matches.take(limit).map(|failure| failure.with_trace()).collect()
    }

    pub(super) fn last_failures(&self, key: u64, messages: &BTreeSet<(i16, MessageId)>) -> BTreeMap<(i16, MessageId), Attempt> {
        let mut found = BTreeMap::new();
        for failure in self.state.lock().log.newest_first(&key) {
            let attempt = &failure.attempt;
            let message = (attempt.partition, attempt.first.into());
            if attempt.error.is_some() && messages.contains(&message) {
                found.entry(message).or_insert_with(|| attempt.clone());
            }
        }
        found
    }

    pub(super) fn last_failed_runs(
        &self,
        key: u64,
        partition: i16,
        is_wanted: impl Fn(MessageId) -> bool,
    ) -> BTreeMap<MessageId, Attempt> {
        let mut found = BTreeMap::new();
        for failure in self.state.lock().log.newest_first(&key) {
            let attempt = &failure.attempt;
            if attempt.partition == partition && attempt.outcome == AttemptOutcome::Failed && is_wanted(attempt.first.into()) {
                found.entry(attempt.first.into()).or_insert_with(|| failure.with_trace());
            }
        }
        found
    }

    /// The trace of the latest failed call that this message has led.
    pub(super) fn last_trace(&self, key: u64, partition: i16, id: MessageId) -> Option<String> {
        let state = self.state.lock();
        let last = state.log.newest_first(&key).find(|failure| {
            let attempt = &failure.attempt;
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

    pub(super) fn partitions(&self, key: u64) -> BTreeSet<i16> {
        self.state.lock().log.newest_first(&key).map(|failure| failure.attempt.partition).collect()
    }

    pub(super) fn remove(&self, key: u64, is_gone: impl Fn(&Attempt) -> bool) {
        let mut state = self.state.lock();
        let is_gone = |failure: &Arc<Kept>| is_gone(&failure.attempt);
        let traced: usize = state.traced.remove(&key, is_gone).iter().map(|failure| failure.bytes_with_trace()).sum();
        state.traced_bytes -= traced;
        let freed: usize = state.log.remove(&key, is_gone).iter().map(|failure| failure.bytes()).sum();
        state.bytes -= freed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(found: &[Attempt]) -> Vec<u32> {
        found.iter().map(|attempt| attempt.number).collect()
    }

    #[test]
    fn a_flood_is_bounded_and_spares_other_subscribers() {
        let failures = Failures::new(20_000);
        failures.add(0, Attempt { number: 7, ..Attempt::default() });
        for number in 0..1000 {
            failures.add(1, Attempt { number, ..Attempt::default() });
        }
        let [quiet, noisy] = [0, 1].map(|key| numbers(&failures.find(key, &AttemptFilter::default(), usize::MAX)));
        assert!(quiet == [7] && noisy.len() < 100 && noisy[0] == 999, "{quiet:?} {noisy:?}");
    }

    #[test]
    fn only_the_newest_failures_keep_their_traces() {
        let failures = Failures::new(20_000);
        for number in 0..30 {
            failures.add(0, Attempt { number, trace: Some("x".repeat(2000)), ..Attempt::default() });
        }
        let mut found = failures.find(0, &AttemptFilter::default(), usize::MAX);
        assert_eq!(found.len(), 30);
        found.retain(|attempt| attempt.trace.is_some());
        assert_eq!(numbers(&found), [29, 28]);
    }

    #[test]
    fn a_recalled_failure_counts_only_if_it_is_later_and_is_never_listed() {
        let failures = Failures::new(100_000);
        let at = |ended_ms: i64| Attempt { ended_ms, trace: Some(ended_ms.to_string()), ..Attempt::default() };
        let last_trace = || failures.last_trace(0, 0, at(0).first.into()).unwrap();
        failures.add(0, at(2));
        failures.recall(0, vec![Attempt { trace: None, ..at(2) }, at(1)]);
        assert_eq!(last_trace(), "2");
        failures.recall(0, vec![at(4), at(3)]);
        assert_eq!(last_trace(), "4");
        assert_eq!(failures.find(0, &AttemptFilter::default(), 9), [at(2)]);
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
