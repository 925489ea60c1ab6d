//! Fills a call with the messages of its leading lane, and of the lanes that may join it.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use hqueue_metadata::Ordering;
use smallvec::{SmallVec, smallvec};

use super::screen::{Finding, Screen};
use super::selector::Leader;
use super::unique::{Covers, first_unique};
use crate::call::{CallId, Capacity, Request};
use crate::fail::RetryState;
use crate::ids::{Ordinal, Run, id_of};
use crate::lanes::{
    Bodies, CallState, Class, Classes, Group, Groups, History, Kind, Lane, LaneId, Lanes, NextTurn, OpenCall, Pacer, Pool,
};
use crate::tasks::{Recipient, Share, TaskPolicy};
use crate::topic_runs::TopicRuns;

/// How many lanes of a class are passed over because they cannot join a call, which bounds the time to build one.
const MAX_PASSED: usize = 64;

/// What limits the size of a call, apart from earlier replies.
#[derive(Clone, Copy, Debug)]
pub struct CallLimits<'a> {
    pub capacity: Capacity,
    /// The number of messages that all calls share.
    pub window: u32,
    /// The most runs that it takes from parallel lanes, each of which needs a lane of its own.
    pub detachable: usize,
    /// See [`Room::is_fast`](super::Room::is_fast).
    pub is_fast: bool,
    pub pacer: Option<&'a Pacer>,
    pub recipient: Recipient<'a>,
    /// `None` if unique jobs are sent like any others.
    pub covers: Option<&'a Covers>,
}

/// A lane that is being added to a call.
struct Member<'a> {
    id: LaneId,
    lane: &'a Lane,
    /// The index of its next run.
    index: usize,
    /// The id after the last message that was taken, or 0.
    taken_to: Ordinal,
    /// How many more messages it may add, and the id at which it has to stop.
    left: u32,
    limit: Ordinal,
}

impl Member<'_> {
    fn next_run(&mut self) -> Option<Run> {
        let mut run = self.lane.backlog.front().get(self.index)?.from(self.taken_to);
        if run.count == 0 {
            self.index += 1;
            run = *self.lane.backlog.front().get(self.index)?;
        }
        run.count = run.count_below(self.limit).min(self.left);
        (run.count > 0).then_some(run)
    }
}

/// The first id of each member's next run, and the member's index. A call with one lane never needs the heap.
struct Merge {
    current: Option<Reverse<(Ordinal, usize)>>,
    others: BinaryHeap<Reverse<(Ordinal, usize)>>,
}

impl Merge {
    /// Removes the oldest run.
    fn pop(&mut self) -> Option<Reverse<(Ordinal, usize)>> {
        let current = self.current.take();
        if current.as_ref() >= self.others.peek() {
            return current;
        }
        self.others.extend(current);
        self.others.pop()
    }
}

/// Puts a call together. The leader's first body must be there, and `task` is the policy of that message.
pub fn gather(
    id: CallId,
    leader: Leader<'_>,
    lanes: &Lanes,
    bodies: &mut Bodies,
    retry: &RetryState,
    limits: CallLimits<'_>,
    task: TaskPolicy,
) -> Option<(Request, OpenCall)> {
    let CallLimits { capacity, window, mut detachable, .. } = limits;
    let mut messages = batch_limit(leader, lanes, retry, limits);
    // A call counts toward one task's share, so it takes no lanes from the other pools.
    let pool = lanes.pool_of(leader.lane);
    let mut max_lanes = messages as usize;
    if lanes.rules().ordering == Ordering::Key {
        // A call locks its keys, so leave enough keys and messages for the other connections.
        let index = lanes.index();
        let running =
            index.tally().lanes_in_flight - index.tally().detached_in_flight + index.groups().map_or(0, Groups::running);
        let keys = ready_keys(leader, lanes, limits) + running;
        messages = messages.min(window.div_ceil(shares(capacity)));
        max_lanes = keys.div_ceil(shares(capacity) as usize).min(messages as usize).div_ceil(capacity.parts as usize);
    }
    let mut members = members(leader, lanes, pool, max_lanes, messages, limits);
    let mut firsts = members.iter().enumerate().map(|(at, member)| Reverse((member.lane.first(), at)));
    let mut next = Merge { current: firsts.next(), others: firsts.collect() };
    let trouble = leader.lane.trouble().unwrap_or_default();
    let mut request = Request { call: id, attempts: trouble.attempts, suspicion: trouble.suspicion, ..Request::default() };
    request.share = Share { task: leader.lane.topic_id(), is_redrive: false };
    let round = lanes.index().pool(leader.pool)?.turns().round();
    let round = if leader.turn.begins_round { round.next() } else { round };
    let mut call = OpenCall {
        id,
        state: CallState::Sent,
        began: lanes.rules().now,
        epoch: None,
        parts: SmallVec::new(),
        topics: TopicRuns::default(),
        lanes: SmallVec::new(),
        groups: SmallVec::new(),
        leader: leader.id,
        next_turn: NextTurn { pool: leader.pool, round: round.next() },
        is_redelivery: false,
        is_late: false,
    };
    request.slices.reserve_exact(members.len());
    let mut bytes = capacity.bytes;
    let mut next_offset = 0;
    let mut taken = 0;
    let screen = Screen::new(lanes, limits.recipient);
    while messages > 0
        && detachable > 0
        && let Some(Reverse((_, at))) = next.pop()
    {
        let Some(member) = members.get_mut(at) else { break };
        let Some(mut run) = member.next_run() else { continue };
        run.count = run.count.min(messages);
        if let Some(screen) = screen {
            request.topics.truncate(taken);
            let note = |topic| {
                if limits.recipient.tasks.is_some() {
                    request.topics.push(topic);
                }
            };
            run.count = match screen.examine_each(run, bodies, note) {
                Some((Finding::Send(policy), count)) if policy == task => count,
                _ if run.first == leader.lane.first() => 1,
                _ => continue,
            };
        }
        if let Some(unique) = limits.covers.and_then(|_| first_unique(member.lane, run, bodies)) {
            request.has_unique = true;
            member.limit = unique + 1;
            run = run.below(member.limit);
        }
        let Some(slice) = bodies.take(run.first, run.count, bytes) else { continue };
        // A message that exceeds the byte limit is sent alone.
        if slice.bytes.len() > bytes && !request.slices.is_empty() {
            bodies.insert(slice);
            break;
        }
        if run.start.offset != next_offset
            && let Some(previous) = request.slices.last()
        {
            request.gaps.push(previous.last.successor()..=id_of(run.start.after));
        }
        next_offset = run.start.offset + u64::from(slice.count);
        messages -= slice.count;
        taken += slice.count;
        detachable -= usize::from(member.lane.kind == Kind::Parallel);
        bytes = bytes.saturating_sub(slice.bytes.len());
        member.left -= slice.count;
        member.taken_to = run.first + u64::from(slice.count);
        call.parts.push((run.first, member.taken_to));
        request.slices.push(slice);
        next.current = member.next_run().map(|run| Reverse((run.first, at)));
    }
    request.topics.truncate(taken);
    call.topics.clone_from(&request.topics);
    call.lanes = members.iter().filter(|member| member.taken_to > 0).map(|member| (member.id, member.taken_to)).collect();
    (!request.slices.is_empty()).then_some((request, call))
}

/// How many keys are divided among the connections. Those of other tasks count only if large batches matter more than short waits.
fn ready_keys(leader: Leader<'_>, lanes: &Lanes, limits: CallLimits<'_>) -> usize {
    let has_line = !leader.company.and(Classes::LINE).is_empty();
    let classes = if has_line { leader.company.or(Classes::LINE) } else { leader.company };
    if limits.is_fast {
        lanes.pools_for(limits.recipient.tasks).map(|(_, pool)| pool.files().count_all(classes)).sum()
    } else {
        lanes.pool_of(leader.lane).files().count_all(classes)
    }
}

/// Into how many calls the ready messages are divided. It is a few more than there are connections, so that none runs out.
const fn shares(capacity: Capacity) -> u32 {
    capacity.connections + capacity.connections / 4 + 1
}

/// The same for the ready messages of this lane's group, which has some of its calls already.
fn shares_of_group(id: LaneId, lanes: &Lanes, capacity: Capacity) -> u32 {
    let group = Group::of(id);
    let free = |groups: &Groups| shares(capacity).min(groups.limit(group)).saturating_sub(groups.calls(group));
    lanes.index().groups().map_or(1, free).max(1).saturating_mul(capacity.parts)
}

/// The leader, and the oldest later lanes that may join it. The lanes of its own group do not count toward `max_lanes`.
fn members<'a>(
    leader: Leader<'a>,
    lanes: &'a Lanes,
    pool: &'a Pool,
    max_lanes: usize,
    messages: u32,
    limits: CallLimits<'_>,
) -> SmallVec<[Member<'a>; 1]> {
    let pacer_of = |lane: &Lane| limits.pacer.filter(|_| lane.key.is_some());
    let is_charged_now = |lane: &Lane| pacer_of(lane).is_some() && lane.has_group();
    let is_suspect = leader.lane.history() == History::Suspect;
    let may_join =
        |lane: &Lane| !lane.is_isolated() && !is_charged_now(lane) && (lane.history() == History::Suspect) == is_suspect;
    // A backlog must not join the call of a quiet key, which would wait for all of it.
    let outweighs = |lane: &Lane| lane.class == Class::NEW && lane.has_backlog() && leader.lane.is_quiet();
    // A duplicate is skipped only when its lane leads.
    let may_be_skipped = |id: LaneId, lane: &Lane| limits.covers.is_some_and(|covers| covers.may_cover(id, lane));
    let others = if is_charged_now(leader.lane) { 0 } else { max_lanes.saturating_sub(1) };
    let mut chosen: SmallVec<[_; 1]> = smallvec![(leader.id, leader.lane)];
    for class in leader.company.iter().filter(|class| others > 0 && *class != Class::FAILED) {
        let later = lanes.filed_in(pool, class, leader.lane.order + 1).take(others + MAX_PASSED);
        chosen.extend(later.filter(|(id, lane)| may_join(lane) && !outweighs(lane) && !may_be_skipped(*id, lane)).take(others));
    }
    chosen.sort_unstable_by_key(|(_, lane)| lane.order);
    chosen.truncate(others + 1);
    if leader.lane.is_side() && messages > 1 {
        let shares = shares_of_group(leader.id, lanes, limits.capacity) as usize;
        let siblings = lanes.siblings(leader.id, leader.lane).filter(|(_, lane)| lane.is_side());
        let share = siblings.clone().take(shares.saturating_mul(messages as usize - 1)).count() / shares;
        chosen.extend(siblings.take(share).filter(|(id, lane)| may_join(lane) && !may_be_skipped(*id, lane)));
    }
    let member = |(id, lane): (LaneId, &'a Lane)| {
        let limit = match &lane.setback {
            Some(setback) if is_suspect => setback.suspect_to,
            _ => Ordinal::MAX,
        };
        let mut left = pacer_of(lane).map_or(u32::MAX, Pacer::group);
        if matches!(lane.kind, Kind::Parallel | Kind::Detached) {
            let ready = u32::try_from(lane.backlog.count()).unwrap_or(u32::MAX);
            left = left.min(ready.div_ceil(shares_of_group(id, lanes, limits.capacity)));
        }
        Member { id, lane, index: 0, taken_to: 0, left, limit }
    };
    chosen.into_iter().map(member).collect()
}

fn batch_limit(leader: Leader<'_>, lanes: &Lanes, retry: &RetryState, limits: CallLimits<'_>) -> u32 {
    let capacity = limits.capacity;
    let has_rivals = !leader.turn.ready.and(Classes::LINE.or(Classes::RETRIES)).is_empty() || capacity.prefers_newest;
    let is_contended = lanes.rules().ordering == Ordering::Key && (has_rivals || leader.lane.has_backlog());
    let brief = match limits.pacer {
        // A key's wait starts only when the call ends, unless it leads the call.
        Some(pacer) => pacer.group().max(capacity.brief_messages / 2),
        // Other keys need a free connection soon.
        None if is_contended => capacity.brief_messages,
        None => u32::MAX,
    };
    let limit = capacity.messages.min(retry.batch_limit(leader.lane, capacity.connections)).min(brief);
    if lanes.rules().ordering != Ordering::None || capacity.parts == 1 {
        return limit.max(1);
    }
    let quiet = u32::try_from(lanes.index().tally().quiet_messages).unwrap_or(u32::MAX);
    let ready = if leader.lane.history() == History::Clean { limit.min(quiet) } else { limit };
    ready.div_ceil(capacity.parts).max(1)
}
