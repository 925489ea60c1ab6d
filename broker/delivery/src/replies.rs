//! Applies a consumer's reply to the messages of its call.

use std::time::Duration;

use hqueue_metadata::Ordering;

use super::bodies::Bodies;
use super::calls::OpenCall;
use super::event::Reply;
use super::ids::Ordinal;
use super::lanes::{History, Lane, Lanes, Wait, Wake};
use super::pacer::Pacer;
use super::poison::Poison;
use super::retry::RetryState;

/// A handler that always asks for no wait must not cause a busy loop.
const MIN_POSTPONE: Duration = Duration::from_millis(10);
/// Keeps a nonsensical time within the range of an `Instant`.
const MAX_POSTPONE: Duration = Duration::from_secs(365 * 24 * 3600);

/// The parts of the state machine that a reply can change.
#[derive(Debug)]
pub struct Replies<'a> {
    pub lanes: &'a mut Lanes,
    pub bodies: &'a mut Bodies,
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

/// The wait that a handler has asked for.
pub fn postponement(wait: Duration) -> Duration {
    wait.clamp(MIN_POSTPONE, MAX_POSTPONE)
}

impl Replies<'_> {
    /// `time_left` is what remains of the first message's TTL.
    pub fn apply(&mut self, mut call: OpenCall, reply: Reply, error: &str, time_left: Duration) {
        let rest = match reply {
            Reply::All => {
                let head = call.head(self.lanes).and_then(|id| self.lanes.get(id));
                self.retry.on_success(head.map_or(History::Clean, Lane::history));
                self.finish_below(&mut call, Ordinal::MAX);
                return;
            }
            Reply::First(count) => {
                self.acknowledge(&mut call, count);
                Rest::UNAFFECTED
            }
            Reply::Inconclusive => Rest::UNAFFECTED,
            _ => self.decline_first(&mut call, reply, error, time_left).unwrap_or(Rest::UNAFFECTED),
        };
        for (id, to) in call.lanes {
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
    }

    /// Finishes the first `count` messages of a call.
    pub fn acknowledge(&mut self, call: &mut OpenCall, count: u32) {
        self.retry.reset();
        self.finish_below(call, call.id_after(count).unwrap_or(Ordinal::MAX));
    }

    /// Takes back all but the first `count` messages of a call.
    pub fn keep(&mut self, call: &mut OpenCall, count: u32) {
        let Some(limit) = call.id_after(count) else { return };
        call.parts.retain_mut(|(first, end)| {
            *end = limit.min(*end);
            first < end
        });
        call.lanes.retain_mut(|(id, to)| {
            if *to <= limit {
                return true;
            }
            if let Some(rest) = self.lanes.split(*id, limit) {
                self.lanes.adjust(rest, |lane| lane.flight = None);
            }
            let kept = self.lanes.adjust(*id, |lane| {
                let last = lane.backlog.front().iter().take_while(|run| run.first < limit).last();
                lane.flight = last.map(|run| run.end().min(limit));
                lane.flight
            });
            kept.flatten().inspect(|end| *to = *end).is_some()
        });
    }

    fn finish_below(&mut self, call: &mut OpenCall, limit: Ordinal) {
        let now = self.lanes.rules.now;
        for &(id, to) in &call.lanes {
            self.lanes.finish(id, to.min(limit), |lane, count| {
                lane.flight.take_if(|_| to <= limit);
                // The handler may have reached the other keys only at the end of the call.
                let seen = if id == call.leader { call.began } else { now };
                self.pacer.iter_mut().for_each(|pacer| pacer.charge(id, lane, count, seen));
            });
        }
        call.drop_below(limit);
    }

    /// Applies a reply that is about the call's first message.
    fn decline_first(&mut self, call: &mut OpenCall, reply: Reply, error: &str, time_left: Duration) -> Option<Rest> {
        let id = call.head(self.lanes)?;
        let first = self.lanes.get(id)?.first();
        let is_alone = call.messages() == 1;
        if !is_alone && matches!(reply, Reply::Deferred(_) | Reply::Rejected) {
            self.retry.on_declined(call.messages());
        }
        let is_crash = matches!(reply, Reply::Failed(failure) if failure.is_crash);
        if is_crash && !is_alone && self.lanes.get(id)?.history() == History::Suspect {
            self.retry.on_crash_in_search(call.messages());
        }
        if let Some(rest) = self.lanes.split(id, first + 1) {
            let (_, to) = call.lanes.iter_mut().find(|(other, _)| *other == id)?;
            let end = std::mem::replace(to, first + 1);
            call.lanes.push((rest, end));
        }
        let Self { lanes, retry, pacer, poison, .. } = self;
        let now = lanes.rules.now;
        let may_overtake = lanes.rules.ordering != Ordering::Partition;
        let seen = if id == call.leader { call.began } else { now };
        lanes.update(id, |lane| {
            pacer.iter_mut().for_each(|pacer| pacer.charge(id, lane, 1, seen));
            if reply == Reply::Deferred(Duration::ZERO) && !is_alone {
                retry.search_again();
                return Rest::SUSPECT;
            }
            let was_suspect = lane.history() == History::Suspect;
            let trouble = lane.setback().trouble.get_or_insert_default();
            let (wait, history, rest) = match reply {
                Reply::Busy { has_evidence } => {
                    let wait = Some(retry.on_busy(trouble, has_evidence, now));
                    // It may be about one message, so a batch that keeps getting it is split if the others could overtake.
                    let is_split = may_overtake && (trouble.deferrals > 1 || was_suspect);
                    if is_split {
                        retry.isolate(trouble);
                    }
                    let history = if is_split { History::Suspect } else { History::Deferred };
                    (None, history, Rest { history, wait })
                }
                Reply::Deferred(wait) => {
                    trouble.is_postponed = true;
                    (Some(Wait::new(now + postponement(wait), Wake::default())), History::Deferred, Rest::UNAFFECTED)
                }
                Reply::Failed(failure) => (Some(retry.on_failure(trouble, failure, now)), History::Suspect, Rest::SUSPECT),
                Reply::Lost => {
                    retry.on_loss(trouble, now);
                    (None, History::Suspect, Rest::SUSPECT)
                }
                Reply::KeptApart => (Some(retry.apart_wait(now)), History::Suspect, Rest::UNAFFECTED),
                _ => {
                    trouble.attempts = trouble.attempts.saturating_add(1);
                    (None, History::Suspect, Rest::UNAFFECTED)
                }
            };
            // Unless rejected, a message is only poison once it has failed alone.
            let is_poison = matches!(reply, Reply::Failed(failure) if failure.is_attempt && is_alone)
                && trouble.attempts >= poison.max_attempts;
            lane.mark(history, first + 1);
            if is_poison || reply == Reply::Rejected {
                poison.give_up(lane, !is_poison, error);
            } else if let Some(wait) = wait {
                begin_wait(lane, Wait { outlasts_message: wait.until - now > time_left, ..wait });
            }
            rest
        })
    }
}

fn begin_wait(lane: &mut Lane, wait: Wait) {
    let woken = lane.trouble().map(|trouble| trouble.woken).unwrap_or_default();
    lane.setback().wait = Some(Wait { wake: wait.wake.without(woken), ..wait });
}
