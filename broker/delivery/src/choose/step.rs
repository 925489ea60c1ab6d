//! What becomes of the lane that the selector has chosen: it leads a call, waits for its topic, or loses a stale job.

use std::ops::RangeInclusive;

use hqueue_protocol::id::MessageId;

use super::gather::{CallLimits, gather};
use super::label::label;
use super::missed::{Occurrences, Successor};
use super::screen::{Finding, Screen};
use super::selector::Leader;
use crate::call::{CallId, Request};
use crate::ending::How;
use crate::fail::RetryState;
use crate::ids::{Ordinal, Run, id_of};
use crate::lanes::{Bodies, Calls, Classes, LaneId, Lanes, LeaderChoice, OpenCall};
use crate::tasks::{Stale, TaskPolicy};

/// A decision that has not changed the lanes yet.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly every plan is a call, and none is stored")]
pub enum Plan {
    Call { request: Request, call: OpenCall, turn: LeaderChoice },
    Wait(LaneId),
    Skip(LaneId, Run, How),
    Search(Ordinal),
}

/// What a free slot has led to. The actions with the same names describe them.
#[derive(Debug)]
pub enum Step {
    Send(Request),
    Again,
    Search(MessageId),
    Read(u32),
    Reload(RangeInclusive<MessageId>),
}

impl Plan {
    /// The leader's first body must be there. `occurrences` is `None` if its first message is known to have no later occurrence.
    pub fn new(
        id: CallId,
        leader: Leader<'_>,
        lanes: &Lanes,
        bodies: &mut Bodies,
        retry: &RetryState,
        limits: CallLimits<'_>,
        occurrences: Option<&mut Occurrences>,
    ) -> Option<Self> {
        // Its task decides which throttle applies.
        if Classes::THROTTLED.has(leader.lane.class) && leader.lane.topic.is_none() && retry.outages().has_failing_tasks() {
            return Some(Self::Wait(leader.id));
        }
        let mut policy = TaskPolicy::default();
        let head = leader.lane.backlog.head();
        let screen = Screen::new(lanes, limits.recipient);
        if let Some(screen) = screen {
            let first = Run { count: 1, ..head };
            let alike = || screen.examine(head, bodies).map(|(_, count)| Run { count, ..head });
            policy = match screen.examine(first, bodies)?.0 {
                Finding::Send(policy) => policy,
                Finding::Wait => return Some(Self::Wait(leader.id)),
                Finding::Expired(topic) => return Some(Self::Skip(leader.id, alike()?, How::Stale(Stale::Expired, topic))),
                Finding::SendIfLatest(policy, topic, schedule) => {
                    match occurrences.map(|all| all.successor(schedule, head.first)) {
                        Some(Successor::Found) => return Some(Self::Skip(leader.id, first, How::Stale(Stale::Missed, topic))),
                        Some(Successor::Unknown(from)) => return Some(Self::Search(from)),
                        Some(Successor::None) | None => policy,
                    }
                }
            };
        }
        if let Some(covers) = limits.covers.filter(|covers| covers.may_cover(leader.id, leader.lane))
            && let Some((mut run, topic)) = covers.duplicates(leader.id, head, bodies, limits.recipient.replayed)
        {
            if let Some(screen) = screen {
                // One of the later ones may be cancelled, and has to end as such.
                run.count = screen.examine(run, bodies)?.1;
            }
            return Some(Self::Skip(leader.id, run, How::Stale(Stale::Duplicate, topic)));
        }
        let (request, call) = gather(id, leader, lanes, bodies, retry, limits, policy)?;
        Some(Self::Call { request, call, turn: leader.turn })
    }

    pub fn carry_out(self, lanes: &mut Lanes, bodies: &mut Bodies, retry: &mut RetryState, calls: &mut Calls) -> Option<Step> {
        Some(match self {
            Self::Call { request, call, turn } => {
                retry.on_call(lanes.get(call.leader)?, call.id, call.began);
                lanes.take_turn(call.next_turn.pool, turn);
                calls.begin(call, lanes);
                Step::Send(request)
            }
            Self::Wait(id) => {
                label(lanes, bodies, id)?;
                Step::Again
            }
            Self::Skip(id, run, how) => {
                bodies.take(run.first, run.count, usize::MAX);
                lanes.finish(id, run.end(), |_, _| ());
                lanes.note_discarded(how, run);
                Step::Again
            }
            Self::Search(from) => Step::Search(id_of(from)),
        })
    }
}
