//! What becomes of the lane that the selector has chosen: it leads a call, waits for its topic, or loses a stale job.

use hqueue_protocol::id::MessageId;

use super::gather::{CallLimits, gather};
use super::missed::{Occurrences, Successor};
use super::screen::{Finding, Screen, await_topic};
use super::selector::{Leader, Selector};
use crate::call::{CallId, Request};
use crate::ending::How;
use crate::fail::RetryState;
use crate::ids::{Ordinal, Run, id_of};
use crate::lanes::{Bodies, Calls, LaneId, Lanes, OpenCall};
use crate::tasks::{Stale, TaskPolicy, TopicId};

/// A decision that has not changed the lanes yet.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly every plan is a call, and none is stored")]
pub enum Plan {
    Call { request: Request, call: OpenCall, overtakes: bool },
    Wait(LaneId, Run, TopicId),
    Skip(LaneId, Run, Stale),
    Search(Ordinal),
}

/// A decision that was carried out. The actions with the same names describe them.
#[derive(Debug)]
pub enum Step {
    Send(Request),
    Again,
    Search(MessageId),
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
        let mut policy = TaskPolicy::default();
        if let Some(screen) = Screen::new(lanes, limits.recipient) {
            let head = leader.lane.backlog.head();
            let first = Run { count: 1, ..head };
            let alike = || screen.examine(head, bodies).map(|(_, count)| Run { count, ..head });
            policy = match screen.examine(first, bodies)?.0 {
                Finding::Send(policy) => policy,
                Finding::Wait(topic) => return Some(Self::Wait(leader.id, alike()?, topic)),
                Finding::Expired => return Some(Self::Skip(leader.id, alike()?, Stale::Expired)),
                Finding::SendIfLatest(policy, schedule) => match occurrences.map(|all| all.successor(schedule, head.first)) {
                    Some(Successor::Found) => return Some(Self::Skip(leader.id, first, Stale::Missed)),
                    Some(Successor::Unknown(from)) => return Some(Self::Search(from)),
                    Some(Successor::None) | None => policy,
                },
            };
        }
        let (request, call) = gather(id, leader, lanes, bodies, retry, limits, policy)?;
        Some(Self::Call { request, call, overtakes: leader.overtakes })
    }

    pub fn carry_out(
        self,
        selector: &mut Selector,
        lanes: &mut Lanes,
        bodies: &mut Bodies,
        retry: &mut RetryState,
        calls: &mut Calls,
    ) -> Option<Step> {
        Some(match self {
            Self::Call { request, call, overtakes } => {
                selector.start(call, overtakes, lanes, retry, calls);
                Step::Send(request)
            }
            Self::Wait(id, run, topic) => {
                await_topic(lanes, bodies, id, run, topic)?;
                Step::Again
            }
            Self::Skip(id, run, why) => {
                bodies.take(run.first, run.count, usize::MAX);
                lanes.finish(id, run.end(), |_, _| ());
                lanes.note_discarded(How::Stale(why), run);
                Step::Again
            }
            Self::Search(from) => Step::Search(id_of(from)),
        })
    }
}
