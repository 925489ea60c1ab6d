//! Notes what happens to a subscription's messages, and reads it back for `explain` and `attempts`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::key_hash;
use hqueue_protocol::log_gate::LogGate;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::attempt::{Attempt, AttemptFilter, AttemptOutcome, keep_newest};
use super::call::{Call, short};
use super::entry::{ErrorSource, LogEntry, ORDERS_PER_MS, What};
use super::failures::{Failures, HeldTrace};
use super::history::{Journal, Noted, SubscriberId, Thinning, Unstored, list_calls};
use super::job_watch::{JobWatch, WatchedJobs};
use super::recent::{MAX_CALL_RUNS, Recent};
use crate::refusal::Refusal;
use crate::time::Moment;

/// The most events of one message that are taken from memory.
const MAX_REPORTED: usize = 100;
/// The history gets this many stack traces of a subscriber per interval. Those of a flood are mostly alike, and would take ten times
/// the space of their messages.
const STORED_TRACES: u32 = 200;
const TRACE_INTERVAL: Duration = Duration::from_secs(600);
/// Beyond those, each task gets one per this time, so that a flood of one does not hide another's.
const TRICKLE_MS: i64 = 10_000;
/// Tasks share these by their hashes. That rarely costs a trace, and bounds a broker to about a hundred per second.
const TRICKLE_SLOTS: u64 = 1024;
/// The failures of a partition that a new owner reads. The memory for all partitions has room for a few times as many.
const RECALLED: usize = 1000;
/// A broker may take thousands of subscriptions over at once, and has to leave the store's connections to puts.
const CONCURRENT_RECALLS: usize = 4;

/// What the subscriptions of a broker share.
#[derive(Debug)]
pub struct CallLog {
    failures: Failures,
    recalls: Semaphore,
    state: Mutex<State>,
    lives: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    recent: Recent,
    thinning: Thinning,
    last_order: i64,
    /// When each slot last had a trace stored.
    trickles: BTreeMap<u64, Moment>,
}

impl State {
    fn admits_trickle(&mut self, life: u64, what: &What, at: Moment) -> bool {
        let What::Call(Call { details: Some(details), .. }) = what else { return false };
        let slot = key_hash(details.topic.as_deref().unwrap_or_default().as_bytes()).wrapping_add(life) % TRICKLE_SLOTS;
        let is_due = self.trickles.get(&slot).is_none_or(|last| !(0..TRICKLE_MS).contains(&at.0.saturating_sub(last.0)));
        if is_due {
            self.trickles.insert(slot, at);
        }
        is_due
    }
}

impl CallLog {
    #[must_use]
    pub fn new(failure_bytes: usize) -> Self {
        Self {
            failures: Failures::new(failure_bytes),
            recalls: Semaphore::new(CONCURRENT_RECALLS),
            state: Mutex::default(),
            lives: AtomicU64::default(),
        }
    }
}

/// One subscription's part of the log.
#[derive(Debug)]
pub struct Calls {
    log: Arc<CallLog>,
    journal: Option<Arc<Journal>>,
    keeps_history: AtomicBool,
    /// The order of its latest entry in the journal.
    last_order: AtomicI64,
    /// Distinguishes this subscription from earlier ones of its name.
    life: u64,
    subscriber: Arc<str>,
    created: Mutex<Option<i64>>,
    stored_traces: LogGate,
    watched: Arc<WatchedJobs>,
}

impl Calls {
    #[must_use]
    pub fn new(log: &Arc<CallLog>, journal: Option<Arc<Journal>>, subscriber: Arc<str>) -> Self {
        Self {
            log: Arc::clone(log),
            journal,
            keeps_history: false.into(),
            last_order: 0.into(),
            life: log.lives.fetch_add(1, Relaxed),
            subscriber,
            created: Mutex::default(),
            stored_traces: LogGate::new(TRACE_INTERVAL),
            watched: Arc::default(),
        }
    }

    /// The field `created` of the subscriber's record, once that has been read.
    #[must_use]
    pub fn created(&self) -> Option<i64> {
        *self.created.lock()
    }

    pub fn set_created(&self, created: i64) {
        let former = self.created.lock().replace(created);
        // Another broker may have deleted the subscriber and added one of its name, between two readings of the record.
        if former.is_some_and(|former| former != created) {
            self.forget();
        }
    }

    pub fn id(&self) -> SubscriberId {
        SubscriberId::new(&self.subscriber, self.created().unwrap_or(0))
    }

    pub fn set_keeps_history(&self, keeps_history: bool) {
        self.keeps_history.store(keeps_history, Relaxed);
    }

    pub fn keeps_history(&self) -> bool {
        self.keeps_history.load(Relaxed)
    }

    /// Returns `None` if the subscriber has no history.
    pub(super) fn journal(&self) -> Option<&Journal> {
        self.journal.as_deref().filter(|_| self.keeps_history())
    }

    pub fn note(&self, partition: i16, what: What) {
        self.note_at(partition, what, Moment::now());
    }

    /// `at` may be earlier than the entries before it, because the requests of a call are noted when it ends.
    pub fn note_at(&self, partition: i16, mut what: What, at: Moment) {
        let mut is_stored = self.keeps_history();
        let mut trace = None;
        match &mut what {
            What::Call(call) if !call.is_delivered() && !call.is_cut_off() => {
                trace = self.note_failure(partition, call, at);
                is_stored = true;
            }
            What::Buried { error, .. } => *error = short(error),
            _ => {}
        }
        let mut state = self.log.state.lock();
        let order = at.0.saturating_mul(ORDERS_PER_MS).max(state.last_order.saturating_add(1));
        state.last_order = order;
        if let Some(journal) = self.journal.as_ref().filter(|_| what.is_evidence())
            && let subscriber = self.id()
            && state.thinning.admits(subscriber, partition, &what)
            && is_stored
        {
            let trace = trace
                .filter(|_| self.stored_traces.pass_up_to(STORED_TRACES).is_some() || state.admits_trickle(self.life, &what, at));
            if journal.add(Noted { partition, subscriber, entry: LogEntry { at, order, what: copy_to_store(&mut what, trace) } })
            {
                self.last_order.store(order, Relaxed);
            }
        }
        let watched = self.watched.span_of(&what);
        state.recent.push(self.life, partition, LogEntry { at, order, what });
        drop(state);
        if let Some(span) = watched {
            self.watched.wake(partition, span);
        }
    }

    /// Follows what is noted about a message from now on.
    pub fn watch(&self, partition: i16, id: MessageId) -> JobWatch {
        self.watched.watch(partition, id)
    }

    /// Takes the stack trace out of the call.
    fn note_failure(&self, partition: i16, call: &mut Call, at: Moment) -> Option<String> {
        call.leave_out_untried();
        if let Some(attempt) = call.to_attempt(partition, at) {
            self.log.failures.add(self.life, attempt);
        }
        call.trace.take()
    }

    /// Reads the failures that a former owner of the partition has stored. If that fails, their errors are missing until they recur.
    pub async fn recall(&self, partition: i16) {
        let Some(journal) = &self.journal else { return };
        let _permit = self.log.recalls.acquire().await;
        let filter = AttemptFilter {
            outcomes: vec![AttemptOutcome::Failed, AttemptOutcome::Rejected, AttemptOutcome::Busy],
            partition: Some(partition),
            is_cut_off: Some(false),
            ..AttemptFilter::default()
        };
        let mut stored = Vec::new();
        if list_calls(journal, self.id(), vec![partition], &filter, RECALLED, &mut stored).await.is_ok() {
            stored.retain(|attempt| !attempt.ends_search);
            self.remember(stored);
        }
    }

    /// Makes failures that are in the history known to delivery.
    pub fn remember(&self, stored: Vec<Attempt>) {
        self.log.failures.recall(self.life, stored);
    }

    /// What has been noted so far and has yet to be stored.
    pub fn unstored(&self) -> Option<Unstored> {
        self.journal.as_ref()?.unstored(self.last_order.load(Relaxed))
    }

    /// Waits briefly until that is stored. Call this before writing progress, so that a crash leaves no finished message unexplained.
    pub async fn store(&self) {
        if let Some(unstored) = self.unstored() {
            Box::pin(unstored.store()).await;
        }
    }

    /// The events of a message, oldest first: those in memory together with these stored ones.
    #[must_use]
    pub fn of(&self, partition: i16, id: MessageId, stored: &[LogEntry]) -> Vec<LogEntry> {
        // An imported failure may repeat an entry, with more detail.
        let mut stored = stored.to_vec();
        stored.sort_by_key(|entry| entry.what.heap_bytes());
        let mut events: BTreeMap<i64, LogEntry> = stored.into_iter().map(|entry| (entry.order, entry)).collect();
        let state = self.log.state.lock();
        let recent = state.recent.newest_first(&self.life).filter(|(of, entry)| *of == partition && entry.what.touches(id));
        for (_, entry) in recent.take(MAX_REPORTED) {
            // A stored call has the exact ids.
            events.entry(entry.order).or_insert_with(|| entry.clone());
        }
        drop(state);
        let mut events: Vec<LogEntry> = events.into_values().collect();
        let filter = AttemptFilter { partition: Some(partition), id: Some(id.into()), ..AttemptFilter::default() };
        for attempt in self.log.failures.find(self.life, &filter, MAX_REPORTED) {
            add_failure(&mut events, attempt);
        }
        drop_repeated_reports(&mut events, id);
        events
    }

    /// The error of the latest failed call that each of these messages has led, if it is still known.
    #[must_use]
    pub fn last_errors(&self, messages: &BTreeSet<(i16, MessageId)>) -> BTreeMap<(i16, MessageId), String> {
        self.last_failures(messages).into_iter().filter_map(|(message, attempt)| Some((message, attempt.error?))).collect()
    }

    /// Those calls themselves, without their stack traces.
    #[must_use]
    pub fn last_failures(&self, messages: &BTreeSet<(i16, MessageId)>) -> BTreeMap<(i16, MessageId), Attempt> {
        self.log.failures.last_failures(self.life, messages)
    }

    /// The last failure of each wanted message that has one, with its stack trace. A busy reply is not a failure.
    #[must_use]
    pub fn last_failed_runs(&self, partition: i16, is_wanted: impl Fn(MessageId) -> bool) -> BTreeMap<MessageId, Attempt> {
        self.log.failures.last_failed_runs(self.life, partition, is_wanted)
    }

    /// The stack trace of a message's last failure, if it is still known.
    #[must_use]
    pub fn last_trace(&self, partition: i16, id: MessageId) -> Option<String> {
        self.log.failures.last_trace(self.life, partition, id)
    }

    /// Keeps that trace from being evicted, if there is room.
    #[must_use]
    pub fn hold_trace(&self, partition: i16, id: MessageId) -> Option<HeldTrace> {
        self.log.failures.hold(self.last_trace(partition, id)?)
    }

    /// The newest `limit` matching failures in memory, followed by about as many successes and calls that were cut off.
    fn attempts(&self, filter: &AttemptFilter, limit: usize) -> Vec<Attempt> {
        // The clock may have stepped back between two failures.
        let mut attempts = self.log.failures.find(self.life, filter, usize::MAX);
        keep_newest(&mut attempts, limit);
        let enough = attempts.len() + limit;
        let state = self.log.state.lock();
        let mut oldest_ms = i64::MAX;
        for (partition, entry) in state.recent.newest_first(&self.life) {
            // No entry's time is ahead of its order, so the remaining calls are all older than those on the page.
            if attempts.len() >= enough && entry.order / ORDERS_PER_MS < oldest_ms {
                break;
            }
            let Some(attempt) = entry.to_attempt(*partition) else { continue };
            if (attempt.outcome == AttemptOutcome::Delivered || attempt.is_cut_off) && filter.matches(&attempt) {
                if attempts.len() < enough {
                    oldest_ms = oldest_ms.min(attempt.ended_ms);
                }
                attempts.push(attempt);
            }
        }
        attempts
    }

    /// The newest `limit` matches from memory and from the history of these partitions.
    pub async fn list(&self, partitions: Vec<i16>, filter: &AttemptFilter, limit: usize) -> Result<Vec<Attempt>, Refusal> {
        let mut attempts = self.attempts(filter, limit);
        if let Some(journal) = &self.journal {
            list_calls(journal, self.id(), partitions, filter, limit, &mut attempts).await?;
        }
        keep_newest(&mut attempts, limit);
        Ok(attempts)
    }

    /// The partitions of the errors that are in memory.
    pub(super) fn failed_partitions(&self) -> BTreeSet<i16> {
        let mut partitions = self.log.failures.partitions(self.life);
        let state = self.log.state.lock();
        let errors = state.recent.newest_first(&self.life).filter_map(|(partition, entry)| entry.error_source(*partition));
        partitions.extend(errors.map(|error| error.partition));
        partitions
    }

    pub(super) fn forget_errors(&self, is_gone: impl Fn(ErrorSource) -> bool) {
        self.log.failures.remove(self.life, |attempt| is_gone(attempt.into()));
        self.log.state.lock().recent.remove(self.life, |(partition, entry)| entry.error_source(*partition).is_some_and(&is_gone));
    }

    fn forget(&self) {
        self.log.failures.remove(self.life, |_| true);
        self.log.state.lock().recent.remove(self.life, |_| true);
    }
}

impl Drop for Calls {
    fn drop(&mut self) {
        self.forget();
    }
}

/// The history needs no gaps, and memory keeps no long list of runs, so neither list of a large call is copied.
fn copy_to_store(what: &mut What, trace: Option<String>) -> What {
    let What::Call(call) = what else { return what.clone() };
    let gaps = std::mem::take(&mut call.gaps);
    let ids = if call.ids.len() > MAX_CALL_RUNS { std::mem::take(&mut call.ids) } else { call.ids.clone() };
    let stored = Call { ids, trace, ..call.clone() };
    call.gaps = gaps;
    What::Call(stored)
}

/// Gives a failed call its stack trace, or adds it if nothing else has kept it.
fn add_failure(events: &mut Vec<LogEntry>, attempt: Attempt) {
    let at = Moment(attempt.ended_ms);
    let same = events.iter_mut().find_map(|event| match &mut event.what {
        What::Call(call) if event.at == at && !call.is_delivered() => Some(call),
        _ => None,
    });
    if let Some(call) = same {
        call.trace = attempt.trace.or_else(|| call.trace.take());
        return;
    }
    let order = at.0.saturating_mul(ORDERS_PER_MS);
    let place = events.partition_point(|event| event.order < order);
    events.insert(place, LogEntry { at, order, what: What::Call(Call::from_failure(attempt)) });
}

/// A result that was reported after a takeover may already be known from the broker that made the call.
fn drop_repeated_reports(events: &mut Vec<LogEntry>, id: MessageId) {
    let mut has_succeeded = false;
    let mut failed_attempts = BTreeSet::new();
    events.retain(|event| match &event.what {
        What::Call(call) if call.applies_to(id) == Some(false) => true,
        What::Call(call) if call.consumed_to >= Some(id) => !(std::mem::replace(&mut has_succeeded, true) && call.is_reported),
        What::Call(call) if call.consumed_to.is_none() => failed_attempts.insert(call.attempt) || !call.is_reported,
        What::Buried { .. } => {
            has_succeeded = false;
            true
        }
        _ => true,
    });
}
