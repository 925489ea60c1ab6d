//! Applies a consumer's reply to the messages of its call, whether they are ordinary or redriven.

use std::time::Duration;

use hqueue_metadata::Ordering;
use tokio::time::Instant;

use super::poison::Poison;
use super::retry::{RetryState, Task};
use crate::call::{CallId, Reply};
use crate::ids::Ordinal;
use crate::lanes::{
    Bodies, Calls, FailureCounts, Group, GroupEvent, History, Kind, Lane, Lanes, OpenCall, Pacer, Wait, Wake, detach,
    requeue_group,
};
use crate::tasks::TaskPolicy;

/// A handler that always asks for no wait must not cause a busy loop.
const MIN_POSTPONE: Duration = Duration::from_millis(10);
/// Keeps a nonsensical time within the range of an `Instant`.
const MAX_POSTPONE: Duration = Duration::from_secs(365 * 24 * 3600);

/// The parts of the state machine that a reply can change.
#[derive(Debug)]
pub struct Replies<'a> {
    pub lanes: &'a mut Lanes,
    pub bodies: &'a mut Bodies,
    pub calls: &'a mut Calls,
    pub retry: &'a mut RetryState,
    pub pacer: Option<&'a mut Pacer>,
    pub poison: Poison,
}

/// What an unsuccessful call means for its messages after the first.
#[derive(Clone, Copy, Debug)]
struct Rest {
    history: History,
    wait: Option<Wait>,
}

impl Rest {
    const UNAFFECTED: Self = Self { history: History::Clean, wait: None };
    const SUSPECT: Self = Self { history: History::Suspect, wait: None };
}

/// What an unsuccessful call means for its first message, and for the rest.
#[derive(Clone, Copy, Debug)]
struct Effect {
    history: History,
    wait: Option<Wait>,
    rest: Rest,
}

impl Replies<'_> {
    /// `time_left` is what remains of the first message's TTL, and `task` is its policy.
    pub fn apply(&mut self, id: CallId, reply: Reply, error: &str, time_left: Duration, task: &TaskPolicy) {
        self.retry.outages_mut().end_call(id);
        let Some(mut call) = self.calls.end(id) else { return };
        let rest = match reply {
            Reply::All => {
                let head = call.head(self.lanes).and_then(|id| self.lanes.get(id));
                self.retry.on_consumed(&call, u32::MAX, self.lanes);
                self.retry.on_success(head.map_or(History::Clean, Lane::history));
                finish(&mut call, u32::MAX, self.lanes, self.pacer.as_deref_mut());
                return;
            }
            Reply::First(count) => {
                self.retry.on_consumed(&call, count, self.lanes);
                finish(&mut call, count, self.lanes, self.pacer.as_deref_mut());
                Rest::UNAFFECTED
            }
            Reply::Inconclusive => Rest::UNAFFECTED,
            // A redriven message gets one attempt. After a failed batch, each of its messages gets that alone.
            Reply::Failed(_) if call.is_redelivery && call.messages() > 1 => {
                self.retry.send_singly(self.lanes.index().tally().messages);
                self.decline_first(&mut call, Reply::Deferred(Duration::ZERO), error, time_left, task).unwrap_or(Rest::SUSPECT)
            }
            _ => self.decline_first(&mut call, reply, error, time_left, task).unwrap_or(Rest::UNAFFECTED),
        };
        for (id, to) in call.lanes.drain(..) {
            self.lanes.update(id, |lane| {
                lane.flight = None;
                lane.mark(rest.history, to);
                if let Some(wait) = rest.wait {
                    begin_wait(lane, wait);
                }
            });
            if let Some(lane) = self.lanes.get(id).filter(|lane| lane.setback.is_some() && !lane.class.is_ready()) {
                self.bodies.forget(lane.backlog.loaded());
            }
        }
        call.leave_groups(self.lanes);
    }

    /// Finishes the first `count` messages of a call.
    pub fn acknowledge(&mut self, id: CallId, count: u32) {
        if let Some(call) = self.calls.obsolete_mut(id) {
            call.drop_below(call.id_after(count).unwrap_or(Ordinal::MAX));
        }
        let Some(call) = self.calls.get_mut(id) else { return };
        self.retry.on_consumed(call, count, self.lanes);
        finish(call, count, self.lanes, self.pacer.as_deref_mut());
    }

    pub fn note_late(&mut self, id: CallId) {
        let Some(call) = self.calls.get_mut(id).filter(|call| !call.is_late) else { return };
        call.is_late = true;
        for group in &call.groups {
            self.lanes.note(*group, GroupEvent::CallIsLate);
        }
    }

    /// Takes back all but the first `count` messages of a call.
    pub fn keep(&mut self, id: CallId, count: u32) {
        if let Some(call) = self.calls.obsolete_mut(id) {
            call.truncate(count);
        }
        let Some(call) = self.calls.get_mut(id) else { return };
        if self.lanes.rules().ordering != Ordering::Partition {
            let returned = u32::try_from(call.messages()).unwrap_or(u32::MAX).saturating_sub(count);
            self.retry.on_given_back(call.parts.last().map_or(0, |(_, end)| *end), returned);
        }
        let Some(limit) = call.truncate(count) else { return };
        // An interrupted or expired message may have left an ordered lane, which has to wait for as long as its handler runs.
        let expired_below = self.lanes.rules().expired_below;
        let is_aside = |lane: &Lane| lane.kind == Kind::Loose && lane.first() < lane.dead_to().max(expired_below).min(limit);
        let keeps_aside = call.lanes.iter().filter_map(|(id, _)| self.lanes.get(*id)).any(is_aside);
        call.lanes.retain_mut(|(id, to)| {
            if *to <= limit {
                return true;
            }
            if let Some(rest) = detach::split(self.lanes, *id, limit) {
                self.lanes.adjust(rest, |lane| lane.flight = None);
            }
            let kept = self.lanes.adjust(*id, |lane| {
                let last = lane.backlog.front().iter().take_while(|run| run.first < limit).last();
                let is_held = keeps_aside && !lane.kind.is_loose();
                lane.flight = if is_held { Some(limit) } else { last.map(|run| run.end().min(limit)) };
                lane.flight
            });
            let Some(end) = kept.flatten() else { return false };
            *to = end;
            true
        });
        call.leave_groups(self.lanes);
    }

    /// Applies a reply that is about the call's first message.
    fn decline_first(
        &mut self,
        call: &mut OpenCall,
        reply: Reply,
        error: &str,
        time_left: Duration,
        task: &TaskPolicy,
    ) -> Option<Rest> {
        let id = call.head(self.lanes)?;
        let first = self.lanes.get(id)?.first();
        let is_alone = call.messages() == 1;
        if !is_alone && matches!(reply, Reply::Deferred(_) | Reply::Rejected) {
            self.retry.on_declined(call.messages());
        }
        let is_crash = matches!(reply, Reply::Failed(failure) if failure.is_crash);
        if is_crash && !is_alone && self.lanes.get(id)?.history() == History::Suspect {
            self.retry.send_singly(call.messages());
        }
        if let Some(rest) = detach::split(self.lanes, id, first + 1) {
            let (_, to) = call.lanes.iter_mut().find(|(other, _)| *other == id)?;
            let end = std::mem::replace(to, first + 1);
            call.lanes.push((rest, end));
        }
        let Self { lanes, retry, pacer, poison, .. } = self;
        let now = lanes.rules().now;
        let may_overtake = lanes.rules().ordering != Ordering::Partition;
        let seen = if id == call.leader { call.began } else { now };
        let poison = if call.is_redelivery { *poison } else { poison.for_task(task) };
        let task = Task { topic: retry.task_of(call, lanes), policy: task };
        let rest = lanes.update(id, |lane| {
            if reply == Reply::Deferred(Duration::ZERO) && !is_alone {
                retry.search_again();
                return Rest::SUSPECT;
            }
            let was_suspect = lane.history() == History::Suspect;
            let trouble = lane.setback().trouble.get_or_insert_default();
            let Effect { history, wait, rest } = effect_of(reply, trouble, retry, task, may_overtake, was_suspect, now);
            // Unless rejected, a message is only poison once it has failed alone.
            let is_poison = matches!(reply, Reply::Failed(failure) if failure.is_attempt && is_alone)
                && poison.limit.is_last(trouble.attempts);
            lane.mark(history, first + 1);
            if is_poison || reply == Reply::Rejected {
                poison.give_up(lane, !is_poison, error);
            } else if let Some(wait) = wait {
                begin_wait(lane, wait.outlasting(wait.until - now > time_left));
            }
            rest
        });
        if let Some(pacer) = pacer {
            lanes.update(id, |lane| pacer.charge(id, lane, 1, seen));
        }
        if lanes.get(id).is_some_and(Lane::has_group) {
            requeue_group(lanes, Group::of(id), call.next_turn);
        }
        rest
    }
}

/// Finishes the first `count` messages of a call, and takes them out of it.
fn finish(call: &mut OpenCall, count: u32, lanes: &mut Lanes, mut pacer: Option<&mut Pacer>) {
    let limit = call.id_after(count).unwrap_or(Ordinal::MAX);
    let now = lanes.rules().now;
    let mut requeued = None;
    for &(id, to) in &call.lanes {
        let mut served = None;
        lanes.finish(id, to.min(limit), |lane, count| {
            if count > 0 {
                lane.round = Some(call.next_turn.round);
                served = lane.has_group().then_some(Group::of(id));
            }
            if to <= limit {
                lane.flight = None;
            }
            // The handler may have reached the other keys only at the end of the call.
            let seen = if id == call.leader { call.began } else { now };
            if let Some(pacer) = &mut pacer {
                pacer.charge(id, lane, count, seen);
            }
        });
        if let Some(group) = served
            && requeued.replace(group) != served
        {
            requeue_group(lanes, group, call.next_turn);
        }
    }
    call.drop_below(limit);
    call.topics.skip(count);
    call.leave_groups(lanes);
}

/// Counts a reply against the message that has led its call, and chooses the waits.
fn effect_of(
    reply: Reply,
    trouble: &mut FailureCounts,
    retry: &mut RetryState,
    task: Task<'_>,
    may_overtake: bool,
    was_suspect: bool,
    now: Instant,
) -> Effect {
    match reply {
        Reply::Failed(failure) => {
            let backoff = retry.on_failure(trouble, failure, task, now);
            let Some(asked) = failure.retry_after else {
                return Effect { history: History::Suspect, wait: Some(backoff), rest: Rest::SUSPECT };
            };
            let wait = backoff.at_least(now + asked.wait.min(MAX_POSTPONE));
            trouble.has_own_backoff |= wait.until > backoff.until;
            let rest = Rest { wait: asked.is_for_batch.then_some(wait), ..Rest::SUSPECT };
            Effect { history: History::Suspect, wait: Some(wait), rest }
        }
        Reply::Rejected => {
            trouble.attempts = trouble.attempts.saturating_add(1);
            Effect { history: History::Suspect, wait: None, rest: Rest::UNAFFECTED }
        }
        Reply::Busy { has_evidence } => {
            let wait = Some(retry.on_busy(trouble, has_evidence, task.topic, now));
            // It may be about one message, so a batch that keeps getting it is split if the others could overtake.
            let is_split = may_overtake && (trouble.deferrals > 1 || was_suspect);
            if is_split {
                retry.isolate(trouble);
            }
            let history = if is_split { History::Suspect } else { History::Deferred };
            Effect { history, wait: None, rest: Rest { history, wait } }
        }
        Reply::Deferred(wait) => {
            trouble.is_postponed = true;
            let wait = Wait::new(now + wait.clamp(MIN_POSTPONE, MAX_POSTPONE), Wake::default());
            Effect { history: History::Deferred, wait: Some(wait), rest: Rest::UNAFFECTED }
        }
        Reply::Lost => {
            retry.on_loss(trouble, now);
            Effect { history: History::Suspect, wait: None, rest: Rest::SUSPECT }
        }
        Reply::KeptApart => Effect { history: History::Suspect, wait: Some(retry.apart_wait(now)), rest: Rest::UNAFFECTED },
        Reply::All | Reply::First(_) | Reply::Inconclusive => {
            Effect { history: History::Clean, wait: None, rest: Rest::UNAFFECTED }
        }
    }
}

fn begin_wait(lane: &mut Lane, wait: Wait) {
    let woken = lane.trouble().map(|trouble| trouble.woken).unwrap_or_default();
    lane.setback().wait = Some(wait.unless_woken(woken));
}
