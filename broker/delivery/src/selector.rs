//! The rule for the next call.
//!
//! The oldest message goes first, unless a lane with a much smaller backlog is ready. Then the same rule applies among those lanes.
//! The oldest message still gets a fixed share of the calls, so no lane starves. Lanes of a similar size thus advance through the log
//! together, and one read serves them all.
//!
//! A message that is tried again and again stays the oldest, so the call after a retry goes to the other lanes, if any is ready.
//!
//! During a flood, a key with a single message overtakes every backlog. A flood on many keys takes long to build up large ones.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use hqueue_metadata::Ordering;
use smallvec::{SmallVec, smallvec};

use super::bodies::Bodies;
use super::calls::OpenCall;
use super::event::{CallId, Capacity, Request};
use super::ids::{Ordinal, Run, id_of};
use super::lanes::{Class, Classes, History, Lane, LaneId, Lanes, RANK_GAP};
use super::pacer::Pacer;
use super::retry::RetryState;

/// The most calls in a row that overtake the oldest message.
const MAX_OVERTAKES: u8 = 7;
/// How many lanes of a class are passed over because they cannot join a call, which bounds the time to build one.
const MAX_PASSED: usize = 64;

/// The lane that leads a call.
#[derive(Clone, Copy, Debug)]
pub struct Head<'a> {
    pub id: LaneId,
    pub lane: &'a Lane,
    /// It goes before an older lane with a larger backlog.
    pub overtakes: bool,
    /// The classes whose lanes may share its call.
    pub company: Classes,
}

#[derive(Debug)]
pub struct Selector {
    pub retry: RetryState,
    /// Set with `--rate-per-key`.
    pub pacer: Option<Box<Pacer>>,
    /// The end of the messages that a worker gave back, and their number. They may be slow, so they are spread over all connections.
    pub given_back: Option<(Ordinal, u32)>,
    overtakes: u8,
    /// A retry has led the last call.
    has_retried: bool,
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
        Some(run).filter(|run| run.count > 0)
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

impl Selector {
    pub const fn new(retry: RetryState) -> Self {
        Self { retry, pacer: None, given_back: None, overtakes: 0, has_retried: false }
    }

    /// The classes that have a lane which could be sent now.
    pub fn ready(&self, lanes: &Lanes) -> Classes {
        self.retry.open_classes(lanes.rules.now).and(lanes.index().classes())
    }

    pub fn next_head<'a>(&self, lanes: &'a Lanes, is_flood: bool) -> Option<Head<'a>> {
        let mut ready = self.ready(lanes);
        if self.has_retried && !ready.without(Classes::RETRIES).is_empty() {
            ready = ready.without(Classes::RETRIES);
        }
        let index = lanes.index();
        let oldest_up_to = |rank: u8| {
            let classes = ready.iter().filter(|class| class.rank() <= rank);
            classes.filter_map(|class| Some((index.filed(class, 0).next()?, class))).min().map(|(_, class)| class)
        };
        let oldest = oldest_up_to(u8::MAX)?;
        let mut class = oldest;
        while let Some(smaller) =
            overtaking_rank(class, is_flood).filter(|_| self.overtakes < MAX_OVERTAKES).and_then(oldest_up_to)
        {
            class = smaller;
        }
        let (_, id) = index.filed(class, 0).nth(self.retry.choose(class, index.count(class)))?;
        // A backlog must not join the call of a much smaller one, which would wait for all of it.
        let company = ready.iter().filter(|other| overtaking_rank(*other, is_flood) < Some(class.rank())).collect();
        Some(Head { id, lane: lanes.get(id)?, overtakes: class != oldest, company })
    }

    /// The newest lane that is ready and has not failed. It is the least likely to hang.
    pub fn newest_head<'a>(&self, lanes: &'a Lanes) -> Option<Head<'a>> {
        let newest = self.ready(lanes).iter().filter_map(|class| lanes.index().filed(class, 0).next_back());
        let newest = newest.filter_map(|(order, id)| Some((order, id, lanes.get(id)?)));
        let (_, id, lane) = newest.filter(|(.., lane)| lane.history() != History::Suspect).max_by_key(|(order, ..)| *order)?;
        Some(Head { id, lane, overtakes: true, company: Classes::default().with(lane.class) })
    }

    /// The most messages of one key in a call.
    pub fn messages_per_key(&self) -> u32 {
        self.pacer.as_ref().map_or(u32::MAX, |pacer| pacer.group())
    }

    /// Puts a call together. The head's first body must be there. `window` is the number of messages that all calls share.
    pub fn gather(
        &self,
        id: CallId,
        head: Head<'_>,
        lanes: &Lanes,
        bodies: &mut Bodies,
        capacity: Capacity,
        window: u32,
    ) -> (Request, OpenCall) {
        let mut messages = self.batch_limit(head, lanes, capacity);
        let mut max_lanes = messages as usize;
        if lanes.rules.ordering == Ordering::Key {
            // A call locks its keys, so leave enough keys and messages for the other connections.
            let shares = capacity.connections + capacity.connections / 4 + 1;
            let keys = lanes.index().count_all(head.company) + lanes.index().tally().lanes_in_flight;
            messages = messages.min(window.div_ceil(shares));
            max_lanes = keys.div_ceil(shares as usize).min(messages as usize).div_ceil(capacity.parts as usize);
        }
        let mut members = self.members(head, lanes, max_lanes);
        let mut firsts = members.iter().enumerate().map(|(at, member)| Reverse((member.lane.first(), at)));
        let mut next = Merge { current: firsts.next(), others: firsts.collect() };
        let trouble = head.lane.trouble().unwrap_or_default();
        let mut request = Request { call: id, attempts: trouble.attempts, suspicion: trouble.suspicion, ..Request::default() };
        let mut call = OpenCall { id, began: lanes.rules.now, parts: SmallVec::new(), lanes: SmallVec::new(), leader: head.id };
        request.slices.reserve_exact(members.len());
        let mut bytes = capacity.bytes;
        let mut next_offset = 0;
        while let Some(Reverse((_, at))) = next.pop().filter(|_| messages > 0) {
            let Some(member) = members.get_mut(at) else { break };
            let Some(run) = member.next_run() else { continue };
            let Some(slice) = bodies.take(run.first, run.count.min(messages), bytes) else { continue };
            // A message that exceeds the byte limit is sent alone.
            if slice.bytes.len() > bytes && !request.slices.is_empty() {
                bodies.insert(slice);
                break;
            }
            if let Some(previous) = request.slices.last().filter(|_| run.start.offset != next_offset) {
                request.gaps.push(previous.last.successor()..=id_of(run.start.after));
            }
            next_offset = run.start.offset + u64::from(slice.count);
            messages -= slice.count;
            bytes = bytes.saturating_sub(slice.bytes.len());
            member.left -= slice.count;
            member.taken_to = run.first + u64::from(slice.count);
            call.parts.push((run.first, member.taken_to));
            request.slices.push(slice);
            next.current = member.next_run().map(|run| Reverse((run.first, at)));
        }
        call.lanes = members.iter().filter(|member| member.taken_to > 0).map(|member| (member.id, member.taken_to)).collect();
        (request, call)
    }

    /// Marks the lanes of a call that `gather` has put together.
    pub fn start(&mut self, call: &OpenCall, overtakes: bool, lanes: &mut Lanes) {
        let class = lanes.get(call.leader).map_or(Class::FIRST, |lane| lane.class);
        self.retry.on_call(class, call.id, call.began);
        self.has_retried = Classes::RETRIES.has(class);
        if overtakes {
            self.overtakes = self.overtakes.saturating_add(1);
        } else if !self.has_retried {
            // A retry does not use up the share of the oldest backlog.
            self.overtakes = 0;
        }
        take_off(call, lanes);
    }

    /// The head, and the oldest later lanes that may join it.
    fn members<'a>(&self, head: Head<'a>, lanes: &'a Lanes, max_lanes: usize) -> SmallVec<[Member<'a>; 1]> {
        let is_suspect = head.lane.history() == History::Suspect;
        let may_join = |lane: &Lane| !lane.is_isolated() && (lane.history() == History::Suspect) == is_suspect;
        let others = max_lanes.saturating_sub(1);
        let mut chosen: SmallVec<[_; 1]> = smallvec![(head.id, head.lane)];
        for class in head.company.iter().filter(|class| others > 0 && *class != Class::FAILED) {
            let later = lanes.filed(class, head.lane.order + 1).take(others + MAX_PASSED);
            chosen.extend(later.filter(|(_, lane)| may_join(lane)).take(others));
        }
        chosen.sort_unstable_by_key(|(_, lane)| lane.order);
        chosen.truncate(others + 1);
        let member = |(id, lane): (LaneId, &'a Lane)| {
            let suspect_to = lane.setback.as_ref().filter(|_| is_suspect).map(|setback| setback.suspect_to);
            Member { id, lane, index: 0, taken_to: 0, left: self.messages_per_key(), limit: suspect_to.unwrap_or(Ordinal::MAX) }
        };
        chosen.into_iter().map(member).collect()
    }

    fn batch_limit(&self, head: Head<'_>, lanes: &Lanes, capacity: Capacity) -> u32 {
        let given_back = self.given_back.filter(|(end, _)| head.lane.first() < *end);
        let spread = given_back.map_or(u32::MAX, |(_, count)| count.div_ceil(capacity.connections));
        let is_contended = lanes.rules.ordering == Ordering::Key && (head.overtakes || head.lane.rank >= RANK_GAP);
        let brief = match &self.pacer {
            // A key's wait starts only when the call ends, unless it leads the call.
            Some(pacer) => pacer.group().max(capacity.brief_messages / 2),
            // Other keys need a free connection soon.
            None if is_contended => capacity.brief_messages,
            None => u32::MAX,
        };
        let limit = capacity.messages.min(self.retry.batch_limit(head.lane)).min(spread).min(brief);
        if lanes.rules.ordering != Ordering::None || capacity.parts == 1 {
            return limit.max(1);
        }
        let quiet = u32::try_from(lanes.index().tally().quiet_messages).unwrap_or(u32::MAX);
        let ready = if head.lane.history() == History::Clean { limit.min(quiet) } else { limit };
        ready.div_ceil(capacity.parts).max(1)
    }
}

/// The highest rank that overtakes the lanes of a class.
fn overtaking_rank(class: Class, is_flood: bool) -> Option<u8> {
    let rank = class.rank();
    rank.checked_sub(RANK_GAP).or((is_flood && rank > 0).then_some(0))
}

/// Marks the lanes of a call as in flight.
pub fn take_off(call: &OpenCall, lanes: &mut Lanes) {
    for &(id, to) in &call.lanes {
        lanes.split(id, to);
        lanes.adjust(id, |lane| {
            lane.flight = Some(to);
            lane.setback.iter_mut().for_each(|setback| setback.wait = None);
        });
    }
}
