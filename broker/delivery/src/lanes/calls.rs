//! The calls in flight.

use hqueue_protocol::id::MessageId;
use smallvec::SmallVec;
use tokio::time::Instant;

use super::detach::{detach, split};
use super::groups::GroupEvent;
use super::lane::Kind;
use super::line::NextTurn;
use super::naming::{Group, LaneId};
use super::set::Lanes;
use crate::call::CallId;
use crate::call_table::CallTable;
use crate::epoch::Epoch;
use crate::ids::{Mark, Ordinal, id_of};
use crate::topic_runs::TopicRuns;

/// A job that can outlast its call, so that the checkpoint has to list it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    /// `None` stands for all messages of its call, or for any message if it has no call.
    pub message: Option<MessageId>,
    /// False if the worker has several messages in the push, and may not have started this one.
    pub is_running: bool,
    pub worker: u64,
    /// The epoch of its push, under which its worker reports it.
    pub epoch: Option<Epoch>,
}

#[derive(Debug)]
pub enum CallState {
    /// The next owner does not wait for it beyond the grace period.
    Sent,
    /// A worker has held it for a while, or is awaited with it.
    Running(Job),
    /// A worker runs these messages, which are ahead of the stored progress. The call's own messages only wait for that job to end.
    Ahead { ids: Box<[MessageId]>, job: Option<Job> },
}

/// A call with unfinished messages.
#[derive(Debug)]
pub struct OpenCall {
    pub id: CallId,
    pub state: CallState,
    pub began: Instant,
    /// The epoch of its push. An adopted job keeps the one that it began in.
    pub epoch: Option<Epoch>,
    /// The ids of its messages, as ascending ranges.
    pub parts: SmallVec<[(Ordinal, Ordinal); 1]>,
    /// The topics of its messages, if they were chosen by the tasks of a worker.
    pub topics: TopicRuns,
    /// Its lanes, each with the id after its last message in the call.
    pub lanes: SmallVec<[(LaneId, Ordinal); 1]>,
    /// The groups of its lanes, in ascending order. It counts as one call of each.
    pub groups: SmallVec<[Group; 2]>,
    /// The lane that led it when it began.
    pub leader: LaneId,
    pub next_turn: NextTurn,
    /// Its lanes are those of the redriven messages.
    pub is_redelivery: bool,
    pub is_late: bool,
}

#[derive(Debug, Default)]
pub struct Calls {
    tracked: CallTable<OpenCall>,
    last: CallId,
    was_last_redelivery: bool,
    /// Includes the untracked calls.
    count: u32,
    /// The calls up to this one began before a seek, and no longer affect the checkpoint.
    untracked_to: CallId,
    untracked: u32,
    /// The ordinary ones among them, which have no lanes any more.
    obsolete: Vec<OpenCall>,
    has_job_change: bool,
}

impl CallState {
    pub const fn job(&self) -> Option<Job> {
        match *self {
            Self::Sent => None,
            Self::Running(job) => Some(job),
            Self::Ahead { job, .. } => job,
        }
    }
}

impl OpenCall {
    pub fn messages(&self) -> u64 {
        self.parts.iter().map(|(first, end)| end - first).sum()
    }

    /// A job for each message that its worker has.
    pub fn jobs(&self) -> SmallVec<[Job; 1]> {
        let Some(job) = self.state.job() else { return SmallVec::new() };
        let with = |id| Job { message: Some(id), ..job };
        match &self.state {
            _ if job.message.is_some() => [job].into(),
            CallState::Ahead { ids, .. } => ids.iter().copied().map(with).collect(),
            _ => self.parts.iter().flat_map(|(first, end)| *first..*end).map(id_of).map(with).collect(),
        }
    }

    /// The id of the message that follows the first `count`, if there is one.
    pub fn id_after(&self, count: u32) -> Option<Ordinal> {
        let mut left = u64::from(count);
        for (first, end) in &self.parts {
            if left < end - first {
                return Some(first + left);
            }
            left -= end - first;
        }
        None
    }

    pub fn drop_below(&mut self, limit: Ordinal) {
        let finished = self.parts.partition_point(|(_, end)| *end <= limit);
        self.parts.drain(..finished);
        if let Some((first, _)) = self.parts.first_mut() {
            *first = limit.max(*first);
        }
        self.lanes.retain(|(_, to)| *to > limit);
    }

    /// Leaves it only its first `count` messages. Returns the id of the next one, if it had more.
    pub fn truncate(&mut self, count: u32) -> Option<Ordinal> {
        let limit = self.id_after(count)?;
        self.topics.truncate(count);
        self.parts.retain_mut(|(first, end)| {
            *end = limit.min(*end);
            first < end
        });
        Some(limit)
    }

    /// Stops counting for the groups that it has no more messages of.
    pub fn leave_groups(&mut self, lanes: &mut Lanes) {
        if self.groups.is_empty() {
            return;
        }
        let mut left: Vec<Group> = self.lanes.iter().map(|(id, _)| Group::of(*id)).collect();
        left.sort_unstable();
        self.groups.retain(|group| {
            let stays = left.binary_search(group).is_ok();
            if !stays {
                lanes.note(*group, GroupEvent::CallEnded { was_late: self.is_late });
            }
            stays
        });
    }

    /// The lane of its first message.
    pub fn head(&self, lanes: &Lanes) -> Option<LaneId> {
        let (first, _) = self.parts.first()?;
        self.lanes.iter().map(|(id, _)| *id).find(|id| lanes.get(*id).is_some_and(|lane| lane.first() == *first))
    }
}

impl Calls {
    pub const fn count(&self) -> u32 {
        self.count
    }

    pub const fn has_untracked(&self) -> bool {
        self.untracked > 0
    }

    pub const fn untracked_to(&self) -> CallId {
        self.untracked_to
    }

    pub const fn was_last_redelivery(&self) -> bool {
        self.was_last_redelivery
    }

    pub fn is_redelivery(&self, id: CallId) -> bool {
        self.tracked.get(id).is_some_and(|call| call.is_redelivery)
    }

    pub fn iter(&self) -> impl Iterator<Item = &OpenCall> {
        self.tracked.values()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut OpenCall> {
        self.tracked.values_mut()
    }

    pub const fn next_id(&self) -> CallId {
        self.last + 1
    }

    /// Begins the call that has the [next id](Self::next_id), and marks its lanes as in flight.
    pub fn begin(&mut self, mut call: OpenCall, lanes: &mut Lanes) {
        for (id, to) in std::mem::take(&mut call.lanes) {
            let Some(lane) = lanes.get(id) else { continue };
            if lane.has_group() {
                call.groups.push(Group::of(id));
            }
            if lane.kind == Kind::Parallel {
                call.lanes.extend(detach(lanes, id, to, true));
                continue;
            } else if lane.kind.is_loose() {
                split(lanes, id, to);
            }
            call.lanes.push((id, to));
            lanes.adjust(id, |lane| {
                lane.flight = Some(to);
                if let Some(setback) = &mut lane.setback {
                    setback.wait = None;
                }
            });
        }
        call.groups.sort_unstable();
        call.groups.dedup();
        for group in &call.groups {
            lanes.note(*group, GroupEvent::CallBegan);
        }
        self.last += 1;
        self.was_last_redelivery = call.is_redelivery;
        self.count += 1;
        self.tracked.insert(call.id, call);
    }

    pub fn get_mut(&mut self, id: CallId) -> Option<&mut OpenCall> {
        self.tracked.get_mut(id)
    }

    pub fn obsolete(&self) -> &[OpenCall] {
        &self.obsolete
    }

    pub fn obsolete_mut(&mut self, id: CallId) -> Option<&mut OpenCall> {
        self.obsolete.iter_mut().find(|call| call.id == id)
    }

    /// Finds a call, whether or not it is obsolete.
    pub fn find(&self, id: CallId) -> Option<&OpenCall> {
        self.tracked.get(id).or_else(|| self.obsolete.iter().find(|call| call.id == id))
    }

    /// The point after the newest message of these lanes that is in a call.
    pub fn sent_to(&self, lanes: &Lanes) -> Mark {
        let members = self.tracked.values().filter(|call| !call.is_redelivery).flat_map(|call| &call.lanes);
        members.filter_map(|(id, to)| lanes.get(*id)?.backlog.mark_below(*to)).max().unwrap_or_default()
    }

    pub fn jobs(&self) -> impl Iterator<Item = Job> {
        self.tracked.values().chain(&self.obsolete).flat_map(OpenCall::jobs)
    }

    pub fn job_of(&self, id: CallId) -> Option<Job> {
        self.find(id)?.state.job()
    }

    pub fn set_epoch(&mut self, id: CallId, epoch: Option<Epoch>) {
        if let Some(call) = self.tracked.get_mut(id) {
            call.epoch = epoch;
        }
    }

    /// Says which worker has a call in flight. Redriven messages are finished, so their jobs are not listed.
    pub fn set_job(&mut self, id: CallId, next: Option<Job>) {
        let former = self.job_of(id);
        match self.tracked.get_mut(id).or_else(|| self.obsolete.iter_mut().find(|call| call.id == id)) {
            Some(OpenCall { state: CallState::Ahead { job, .. }, .. }) => *job = next,
            Some(call) => call.state = next.map_or(CallState::Sent, CallState::Running),
            None => return,
        }
        self.has_job_change |= former != next;
    }

    /// Whether the [jobs](Self::jobs) have changed since this was last asked.
    pub fn take_job_change(&mut self) -> bool {
        std::mem::take(&mut self.has_job_change)
    }

    pub fn end(&mut self, id: CallId) -> Option<OpenCall> {
        self.count -= 1;
        if id <= self.untracked_to {
            self.untracked -= 1;
            self.set_job(id, None);
            self.obsolete.retain(|call| call.id != id);
        }
        let call = self.tracked.remove(id)?;
        self.has_job_change |= call.state.job().is_some();
        Some(call)
    }

    pub fn untrack_all(&mut self) {
        for call in std::mem::take(&mut self.tracked).into_values() {
            if call.is_redelivery {
                self.tracked.insert(call.id, call);
            } else {
                self.obsolete.push(OpenCall { lanes: SmallVec::new(), groups: SmallVec::new(), ..call });
            }
        }
        self.untracked_to = self.last;
        self.untracked = self.count;
    }

    /// Checks that the ordinary or the redriven lanes in flight are exactly those of the calls.
    #[cfg(any(test, feature = "checks"))]
    pub fn check(&self, lanes: &Lanes, is_redelivery: bool) -> Result<(), &'static str> {
        let calls = self.tracked.values().filter(|call| call.is_redelivery == is_redelivery);
        let mut counts = std::collections::BTreeMap::new();
        for group in calls.clone().flat_map(|call| &call.groups) {
            *counts.entry(*group).or_insert(0) += 1;
        }
        if let Some(groups) = lanes.index().groups()
            && (groups.running() != counts.len() || counts.iter().any(|(group, calls)| groups.own_calls(*group) != *calls))
        {
            return Err("the calls of a group are miscounted");
        }
        let mut members = calls.flat_map(|call| &call.lanes);
        let is_complete = members.clone().count() == lanes.index().tally().lanes_in_flight;
        let is_marked = members.all(|(id, to)| lanes.get(*id).is_some_and(|lane| lane.flight == Some(*to)));
        if is_complete && is_marked { Ok(()) } else { Err("the lanes in flight differ from those of the calls") }
    }
}
