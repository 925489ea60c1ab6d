//! A broker's recent calls, for `explain` and `attempts`.
//!
//! There is one entry per call, however many messages it carried, and one for anything else that moves a checkpoint. All subscriptions
//! share the log fairly, and it is empty after a restart. Calls that did not succeed are also kept in [`Failures`], which is saved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hqueue_delivery::Stale;
use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;

use super::attempt::{Attempt, AttemptFilter, AttemptOutcome};
use super::call::{Call, IdRanges};
use super::failures::{FailedCall, Failures, HeldTrace, SubscriberKey};
use super::fair_log::FairLog;
use crate::partition::TopicFilter;
use crate::time::Moment;

/// The log keeps this many calls, and at most as many other events.
const KEPT: usize = 10_000;
/// With many subscribers it keeps more calls, so that each can show a page of them.
const KEPT_PER_SUBSCRIBER: usize = 10;
/// Bounds the memory of calls whose messages were not adjacent.
const KEPT_GAPS: usize = 100_000;
/// The most events that are reported for one message.
const MAX_REPORTED: usize = 100;

#[derive(Debug, Default)]
pub struct CallLog {
    pub failures: Arc<Failures>,
    recent: Mutex<Recent>,
    lives: AtomicU64,
}

#[derive(Debug, Default)]
struct Recent {
    /// The key is [`Calls::life`].
    events: FairLog<u64, Entry>,
    calls: usize,
    others: usize,
    gaps: usize,
}

#[derive(Debug)]
struct Entry {
    /// `None` means all.
    partition: Option<i16>,
    event: LogEntry,
}

/// Something has happened.
#[derive(Clone, Debug)]
pub struct LogEntry {
    pub at: Moment,
    pub what: What,
}

#[derive(Clone, Debug)]
pub enum What {
    /// A call has ended.
    Call(Call),
    /// Every message in these ranges that the subscriber wanted was unfinished, and has been skipped.
    Skipped { by: Mover, ids: IdRanges },
    /// The checkpoint was moved. Some of the messages that it has passed may have been finished before.
    Moved { by: Mover, from: MessageId, to: MessageId },
    /// A message became a dead letter.
    Buried { id: MessageId, attempts: u32, error: Box<str> },
    /// Messages from `from` on and before `to` were not there when they were to be read.
    Missed { from: MessageId, to: MessageId },
    /// This filter has been replaced. Later filters apply only after `to`, and to the messages that were unfinished.
    Topics { before: TopicFilter, to: MessageId },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mover {
    /// A command.
    Seek,
    /// A consumer that pulls.
    Commit,
    /// Somebody wrote the checkpoint's node.
    Hand,
    /// A new filter.
    Filter,
    /// A task's policy has skipped these jobs, whether or not the checkpoint could follow.
    Task(Stale),
}

impl CallLog {
    #[must_use]
    pub fn new(failure_bytes: usize) -> Self {
        Self { failures: Arc::new(Failures::new(failure_bytes)), ..Self::default() }
    }
}

impl Recent {
    fn push(&mut self, life: u64, entry: Entry) {
        *self.count_of(&entry) += 1;
        self.gaps += entry.event.what.gaps();
        self.events.push(&life, entry);
        let kept_calls = KEPT.max(self.events.keys() * KEPT_PER_SUBSCRIBER);
        while (self.calls > kept_calls || self.others > KEPT || self.gaps > KEPT_GAPS)
            && let Some(evicted) = self.events.evict()
        {
            self.release(&evicted);
        }
    }

    const fn release(&mut self, entry: &Entry) {
        *self.count_of(entry) -= 1;
        self.gaps -= entry.event.what.gaps();
    }

    const fn count_of(&mut self, entry: &Entry) -> &mut usize {
        if entry.event.what.is_call() { &mut self.calls } else { &mut self.others }
    }
}

impl What {
    const fn gaps(&self) -> usize {
        if let Self::Call(call) = self { call.gaps.len() } else { 0 }
    }

    const fn is_call(&self) -> bool {
        matches!(self, Self::Call(_))
    }

    /// It may have to do with the message of this id.
    fn touches(&self, id: MessageId) -> bool {
        match self {
            Self::Call(call) => (call.first..=call.last).contains(&id) && !call.gaps.iter().any(|gap| gap.contains(&id)),
            Self::Moved { from, to, .. } => *from.min(to) < id && id <= *from.max(to),
            Self::Buried { id: buried, .. } => *buried == id,
            Self::Skipped { ids, .. } => ids.iter().any(|range| range.contains(&id)),
            Self::Missed { from, to } => (*from..*to).contains(&id),
            Self::Topics { .. } => true,
        }
    }
}

/// One subscription's part of the log.
#[derive(Debug)]
pub struct Calls {
    log: Arc<CallLog>,
    /// Distinguishes this subscription from earlier ones of its name.
    life: u64,
    subscriber: SubscriberKey,
    created: Mutex<Option<i64>>,
}

impl Calls {
    #[must_use]
    pub fn new(log: &Arc<CallLog>, subscriber: SubscriberKey) -> Self {
        Self { log: Arc::clone(log), life: log.lives.fetch_add(1, Ordering::Relaxed), subscriber, created: Mutex::default() }
    }

    /// The field `created` of the subscriber's record, once that has been read.
    #[must_use]
    pub fn created(&self) -> Option<i64> {
        *self.created.lock()
    }

    pub fn set_created(&self, created: i64) {
        *self.created.lock() = Some(created);
    }

    /// Records an event in one partition, or with `None` in all.
    pub fn note(&self, partition: Option<i16>, mut what: What) {
        let at = Moment::now();
        if let (What::Call(call), Some(partition)) = (&mut what, partition)
            && let Some(details) = call.details.take_if(|details| details.outcome != AttemptOutcome::Delivered)
        {
            let trace = call.trace.take();
            self.log.failures.add(
                &self.subscriber,
                self.created(),
                Attempt { trace, ..call.to_attempt(&details, partition, at) },
            );
        }
        self.log.recent.lock().push(self.life, Entry { partition, event: LogEntry { at, what } });
    }

    /// The known events of a message, oldest first.
    #[must_use]
    pub fn of(&self, partition: i16, id: MessageId) -> Vec<LogEntry> {
        let recent = self.log.recent.lock();
        let is_its = |entry: &&Entry| entry.partition.is_none_or(|p| p == partition) && entry.event.what.touches(id);
        let entries = recent.events.newest_first(&self.life).filter(is_its).take(MAX_REPORTED);
        let mut events: Vec<LogEntry> = entries.map(|entry| entry.event.clone()).collect();
        drop(recent);
        events.reverse();
        let filter = AttemptFilter { partition: Some(partition), id: Some(id.into()), ..AttemptFilter::default() };
        let mut forgotten = Vec::new();
        for attempt in self.log.failures.find(&self.subscriber, self.created(), &filter, MAX_REPORTED).into_iter().rev() {
            let at = Moment(attempt.ended_ms);
            let same = events.iter_mut().find_map(|event| match &mut event.what {
                What::Call(call) if event.at == at && call.consumed_to.is_none() => Some(call),
                _ => None,
            });
            match same {
                Some(call) => call.trace = attempt.trace,
                None => forgotten.push(LogEntry { at, what: What::Call(Call::from_failure(attempt)) }),
            }
        }
        // The log loses its oldest entries first, so these came before those that it has.
        forgotten.extend(events);
        forgotten
    }

    /// The error of the latest failed call that each of these messages has led, if it is still known.
    #[must_use]
    pub fn last_errors(&self, messages: &BTreeSet<(i16, MessageId)>) -> BTreeMap<(i16, MessageId), String> {
        self.last_failures(messages).into_iter().filter_map(|(message, attempt)| Some((message, attempt.error?))).collect()
    }

    /// Those calls themselves, without their stack traces.
    #[must_use]
    pub fn last_failures(&self, messages: &BTreeSet<(i16, MessageId)>) -> BTreeMap<(i16, MessageId), Attempt> {
        self.log.failures.last_failures(&self.subscriber, self.created(), messages)
    }

    /// The stack trace of a message's last failure, if it is still known.
    #[must_use]
    pub fn last_trace(&self, partition: i16, id: MessageId) -> Option<String> {
        self.log.failures.last_trace(&self.subscriber, self.created(), partition, id)
    }

    /// Keeps that trace from being evicted, if there is room.
    #[must_use]
    pub fn hold_trace(&self, partition: i16, id: MessageId) -> Option<HeldTrace> {
        self.log.failures.hold(self.last_trace(partition, id)?)
    }

    /// The newest `limit` matching failures, followed by as many successes.
    #[must_use]
    pub fn attempts(&self, filter: &AttemptFilter, limit: usize) -> Vec<Attempt> {
        let mut attempts = self.log.failures.find(&self.subscriber, self.created(), filter, limit);
        let recent = self.log.recent.lock();
        let delivered = recent.events.newest_first(&self.life).filter_map(|entry| {
            let What::Call(call) = &entry.event.what else { return None };
            Some(call.to_attempt(call.details.as_ref()?, entry.partition?, entry.event.at))
        });
        attempts.extend(delivered.filter(|attempt| filter.matches(attempt)).take(limit));
        attempts
    }

    /// Adds a failure of a call that another broker has made.
    pub fn add_copy(&self, attempt: Attempt) {
        let (queue, subscriber) = &self.subscriber;
        self.log.failures.add_copy(FailedCall {
            queue: *queue,
            subscriber: subscriber.to_string(),
            subscriber_created: self.created(),
            attempt,
        });
    }

    /// Discards the failures of a deleted subscriber, whose name may be reused.
    pub fn forget(&self) {
        self.log.failures.forget(&self.subscriber);
    }
}

impl Drop for Calls {
    fn drop(&mut self) {
        let mut recent = self.log.recent.lock();
        for entry in &recent.events.remove(&self.life) {
            recent.release(entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::call::CallResult;
    use super::*;

    fn id(ms: i64) -> MessageId {
        MessageId::new(ms, 0)
    }

    fn call(first: i64, last: i64) -> What {
        What::Call(Call {
            ids: Default::default(),
            is_reported: false,
            first: id(first),
            last: id(last),
            gaps: Vec::new(),
            consumed_to: Some(id(last)),
            endpoint: "a:1".into(),
            attempt: 1,
            result: CallResult::Consumed,
            is_redelivery: false,
            details: None,
            trace: None,
        })
    }

    #[test]
    fn the_last_calls_are_kept_and_no_more() {
        let log = Arc::new(CallLog::default());
        let calls = Calls::new(&log, SubscriberKey::default());
        let kept = i64::try_from(KEPT).unwrap();
        for ms in 0..kept + 5 {
            calls.note(Some(0), call(ms, ms));
            // Others do not push calls out.
            calls.note(Some(0), What::Buried { id: id(ms), attempts: 1, error: "no".into() });
        }
        let ring = log.recent.lock();
        assert_eq!((ring.calls, ring.events.since(0).count()), (KEPT, 2 * KEPT));
        drop(ring);
        assert!(calls.of(0, id(4)).is_empty());
        assert_eq!(calls.of(0, id(5)).len(), 2);
        for _ in 0..3 * KEPT {
            calls.note(Some(0), What::Buried { id: id(1), attempts: 1, error: "no".into() });
        }
        let ring = log.recent.lock();
        assert!(ring.others <= KEPT, "nor do events without calls pile up");
    }

    #[test]
    fn everybody_sees_what_is_theirs() {
        let log = Arc::new(CallLog::default());
        let one = Calls::new(&log, SubscriberKey::default());
        let other = Calls::new(&log, SubscriberKey::default());
        one.note(Some(3), call(10, 20));
        one.note(Some(3), What::Moved { by: Mover::Seek, from: id(20), to: id(12) });
        one.note(None, What::Topics { before: TopicFilter::default(), to: MessageId::MAX });
        let kinds = |calls: &Calls, partition, ms| calls.of(partition, id(ms)).len();
        assert_eq!((kinds(&one, 3, 9), kinds(&one, 3, 10), kinds(&one, 3, 12), kinds(&one, 3, 13)), (1, 2, 2, 3));
        assert_eq!((kinds(&one, 3, 20), kinds(&one, 3, 21), kinds(&one, 2, 15), kinds(&other, 3, 15)), (3, 1, 1, 0));
    }
}
