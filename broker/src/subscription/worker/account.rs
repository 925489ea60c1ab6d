//! Turns the state machine's account of how messages end into the counters, the figures by task and the history.
//!
//! This happens under the lock of the event itself, so no checkpoint or record can show a message as finished before it is entered here.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_delivery::{Applied, Ending, Finished, How, IdRanges, Letter, Loss, Proof, Reply, Stale, TopicId};
use hqueue_metadata::Discards;
use hqueue_protocol::id::MessageId;

use super::context::WorkerContext;
use crate::subscription::checkpoint::CheckpointState;
use crate::subscription::outcome::{AcceptedRequest, BrokenRequest, Exchange, Outcome};
use crate::subscription::report::{Call, CallTally, InFlightCall, Mover, What};
use crate::time::Moment;

/// What the worker knows about an event, and the state machine does not.
pub(super) enum Circumstances<'a, 'r> {
    None,
    /// The report is taken when it is entered.
    Call(&'a mut Option<CallReport<'r>>),
    Claim(&'a Applied),
    Letter(&'a Letter, TopicId),
    Move(Mover),
}

/// The result of a call that this broker has made or adopted.
pub(super) struct CallReport<'a> {
    pub(super) call: Call,
    pub(super) outcome: &'a Outcome,
    /// Both may include requests that another report of the same call covers.
    pub(super) accepted: Vec<AcceptedRequest>,
    pub(super) broken: Vec<BrokenRequest>,
    pub(super) tally: &'a mut CallTally,
    /// The call goes on with further messages.
    pub(super) is_partial: bool,
    /// The consumer stops at the first message that it does not consume.
    pub(super) is_one_by_one: bool,
}

#[derive(Debug)]
pub(super) struct EndingRecorder {
    context: Arc<WorkerContext>,
    partition: i16,
    /// The expired and the damaged messages that have yet to be logged. Many scans can share one line.
    unlogged: (u64, u64),
    /// The checkpoint before the first of them.
    lost_after: MessageId,
    /// The jobs that the latest step of a turn has skipped, until the turn takes them.
    pub(super) stale: Vec<(RangeInclusive<MessageId>, Stale)>,
}

impl EndingRecorder {
    pub(super) const fn new(context: Arc<WorkerContext>, partition: i16) -> Self {
        Self { context, partition, unlogged: (0, 0), lost_after: MessageId::MIN, stale: Vec::new() }
    }

    pub(super) fn enter(&mut self, ending: Ending, circumstances: &mut Circumstances<'_, '_>, checkpoint: &mut CheckpointState) {
        match (ending.how, circumstances) {
            (How::Gone(why), _) => self.enter_gone(ending, why, checkpoint),
            (How::Excluded, _) => self.enter_skipped(ending, Mover::Filter, checkpoint),
            // Their work is done, so they count as no loss.
            (How::Stale(Stale::Duplicate, task), _) => {
                self.context.reporter.tasks.count_duplicates(task, ending.messages);
                self.context.note(self.partition, What::Skipped { by: Mover::Task(Stale::Duplicate), ids: ending.ids });
            }
            (How::Stale(why, task), _) => {
                self.context.reporter.tasks.count_skipped(task, ending.messages);
                self.stale.extend(ending.ids.iter().map(|ids| (ids.clone(), why)));
                self.enter_skipped(ending, Mover::Task(why), checkpoint);
            }
            (How::Cancelled(task), _) => {
                self.context.reporter.tasks.count_skipped(task, ending.messages);
                self.enter_skipped(ending, Mover::Cancel, checkpoint);
            }
            // A pull consumer has read these messages itself.
            (How::Passed, Circumstances::Move(Mover::Commit)) => {}
            (How::Passed, Circumstances::Move(by)) => self.enter_skipped(ending, *by, checkpoint),
            (How::Passed, _) => self.enter_skipped(ending, Mover::Seek, checkpoint),
            (How::Dead, Circumstances::Letter(letter, topic)) => self.enter_dead(letter, *topic),
            (_, Circumstances::Claim(applied)) => self.enter_claimed(ending, applied),
            (_, Circumstances::Call(report)) => {
                if let Some(report) = report.take() {
                    self.enter_call(ending, report);
                }
            }
            // The call was never sent.
            _ => {}
        }
    }

    pub(super) fn enter_interrupted(&self, call: &InFlightCall, to: MessageId) {
        let starts = std::iter::once(call.first).chain(call.gaps.iter().map(|gap| gap.end().successor()));
        let ends = call.gaps.iter().map(|gap| gap.start().predecessor()).chain([call.last]);
        let ranges = starts.zip(ends).map(|(start, end)| start.max(call.first)..=end.min(call.last).min(to));
        let ids = ranges.filter(|range| !range.is_empty()).collect();
        self.context.note(self.partition, What::Skipped { by: Mover::Interruption, ids });
    }

    /// The same for jobs that a worker may be running without a call.
    pub(super) fn enter_interrupted_jobs(&self, messages: impl Iterator<Item = MessageId>) {
        let mut ids: IdRanges = messages.map(|id| id..=id).collect();
        ids.dedup();
        if !ids.is_empty() {
            self.context.note(self.partition, What::Skipped { by: Mover::Interruption, ids });
        }
    }

    pub(super) fn is_logged(&self) -> bool {
        self.unlogged == (0, 0)
    }

    pub(super) fn log_losses(&mut self) {
        if !self.is_logged() {
            let (expired, damaged) = std::mem::take(&mut self.unlogged);
            self.context.reporter.log_missing(self.partition, self.lost_after, expired, damaged);
        }
    }

    fn enter_call(&self, ending: Ending, report: CallReport<'_>) {
        let CallReport { mut call, outcome, mut accepted, broken, tally, is_partial, is_one_by_one } = report;
        let reporter = &self.context.reporter;
        let jobs = u32::try_from(ending.messages).unwrap_or(u32::MAX);
        if ending.how == How::Declined {
            reporter.tasks.count_unfinished(tally, jobs, (self.partition, call.first), outcome);
        } else {
            if let Some(error) = call.acknowledged_error() {
                reporter.tasks.count_unfinished(tally, jobs, (self.partition, call.first), &Outcome::Failed(error.to_owned()));
            } else {
                reporter.tasks.count_finished(tally, jobs, is_partial);
            }
            // A message that is sent once more has been counted before.
            if !call.is_redelivery {
                reporter.counters.delivered.fetch_add(ending.messages, Relaxed);
            }
        }
        call.ids = tried(ending, outcome, is_one_by_one);
        for request in broken.into_iter().filter(|request| (call.first..=call.last).contains(&request.first)) {
            let ended = request.ended;
            reporter.calls.note_at(self.partition, What::Call(call.broken_part(request)), ended);
        }
        accepted.retain(|request| call.first <= request.id && Some(request.id) <= call.consumed_to);
        if accepted.is_empty() {
            return self.context.note(self.partition, What::Call(call));
        }
        for request in accepted {
            reporter.calls.note_at(self.partition, What::Call(call.part(request)), request.ended);
        }
    }

    fn enter_claimed(&self, ending: Ending, applied: &Applied) {
        let flight = InFlightCall {
            messages: u32::try_from(ending.messages).unwrap_or(u32::MAX),
            attempts: applied.attempts,
            ..reported_flight(applied.first, &ending.ids, &applied.source)
        };
        let outcome = outcome_of(applied);
        let mut call = Call::ended(flight, &outcome, is_attempt(applied.reply), &[], reported_exchange(&applied.source));
        if is_from_former_owner(applied) {
            call.details = None;
        } else if ending.how == How::Consumed {
            self.context.reporter.counters.delivered.fetch_add(ending.messages, Relaxed);
        }
        call.is_reported = true;
        call.ids = tried(ending, &outcome, false);
        self.context.note(self.partition, What::Call(call));
    }

    fn enter_dead(&self, letter: &Letter, topic: TopicId) {
        let Letter { id, attempts, error } = letter;
        self.context.reporter.counters.dead_lettered.fetch_add(1, Relaxed);
        self.context.reporter.tasks.count_dead(topic);
        self.context.note(self.partition, What::Buried { id: *id, attempts: *attempts, error: Box::from(&**error) });
    }

    fn enter_skipped(&self, ending: Ending, by: Mover, checkpoint: &mut CheckpointState) {
        store(checkpoint, ending.messages, add_skipped);
        if !ending.ids.is_empty() {
            self.context.note(self.partition, What::Skipped { by, ids: ending.ids });
        }
    }

    fn enter_gone(&mut self, ending: Ending, why: Loss, checkpoint: &mut CheckpointState) {
        if self.is_logged() {
            self.lost_after = checkpoint.current().id;
        }
        let counters = &self.context.reporter.counters;
        let (expired, damaged) = &mut self.unlogged;
        match why {
            Loss::Expired => {
                store(checkpoint, ending.messages, |discards, messages| {
                    discards.expired = discards.expired.saturating_add(messages);
                    discards.expired_at = Moment::now().0;
                });
                counters.expired.fetch_add(ending.messages, Relaxed);
                *expired += ending.messages;
            }
            Loss::Damaged => {
                counters.damaged.fetch_add(ending.messages, Relaxed);
                *damaged += ending.messages;
            }
            Loss::Truncated => store(checkpoint, ending.messages, add_skipped),
            Loss::Hidden => return,
        }
        for ids in ending.ids {
            self.context.note(self.partition, What::Missed { from: *ids.start(), to: ids.end().successor() });
        }
    }
}

/// Stands in for a call of which only the result is known.
pub(super) fn reported_flight(first: MessageId, ids: &IdRanges, result: &Finished) -> InFlightCall {
    let between = ids.iter().zip(ids.iter().skip(1));
    InFlightCall {
        first,
        last: ids.last().map_or(first, |ids| *ids.end()),
        gaps: between.map(|(earlier, later)| earlier.end().successor()..=later.start().predecessor()).collect(),
        messages: 1,
        endpoint: result.worker.clone().unwrap_or_default(),
        began: Moment::now(),
        attempts: 0,
        is_redelivery: false,
    }
}

pub(super) fn reported_exchange(result: &Finished) -> Exchange {
    Exchange { succeeded_to: result.has_succeeded.then_some(MessageId::MAX), ..Exchange::default() }
}

/// Whether a reply uses up an attempt of its first message.
pub(super) const fn is_attempt(reply: Reply) -> bool {
    match reply {
        Reply::All | Reply::First(_) | Reply::Rejected => true,
        Reply::Failed(failure) => failure.is_attempt,
        Reply::Busy { .. } | Reply::Deferred(_) | Reply::Inconclusive | Reply::Lost | Reply::KeptApart => false,
    }
}

/// A former owner has counted and listed its calls itself, and reports add up all brokers.
pub(super) fn is_from_former_owner(applied: &Applied) -> bool {
    matches!(applied.source.proof, Proof::Token(_))
}

pub(super) fn outcome_of(applied: &Applied) -> Outcome {
    let error = applied.source.error.to_string();
    let reason = (!error.is_empty()).then(|| error.clone());
    match applied.reply {
        // A claim applies a success to one message at a time.
        Reply::All | Reply::First(_) => Outcome::Consumed(1),
        Reply::Failed(_) => Outcome::Failed(error),
        Reply::Rejected => Outcome::Rejected(error),
        Reply::Lost => Outcome::Lost(error),
        Reply::Deferred(after) => Outcome::Deferred { reason, after },
        Reply::Busy { .. } => Outcome::Busy { reason, wait: None },
        Reply::KeptApart | Reply::Inconclusive => Outcome::GivenBack,
    }
}

/// The messages that an outcome applies to.
fn tried(ending: Ending, outcome: &Outcome, is_one_by_one: bool) -> IdRanges {
    let is_about_first = is_one_by_one || matches!(outcome, Outcome::Rejected(_) | Outcome::Deferred { .. });
    match ending.ids.first() {
        Some(ids) if ending.how == How::Declined && is_about_first => [*ids.start()..=*ids.start()].into(),
        _ => ending.ids,
    }
}

/// Adds to one of the counts that the checkpoint stores.
fn store(checkpoint: &mut CheckpointState, messages: u64, add: impl FnOnce(&mut Discards, u64)) {
    if messages > 0 {
        let mut past = checkpoint.past();
        add(&mut past.discards, messages);
        checkpoint.set_past(past);
        checkpoint.touch();
    }
}

const fn add_skipped(discards: &mut Discards, messages: u64) {
    discards.skipped = discards.skipped.saturating_add(messages);
}
