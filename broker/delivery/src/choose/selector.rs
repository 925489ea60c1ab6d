//! The rule for the next call.
//!
//! The oldest message goes first, unless a lane with a much smaller backlog is ready. Then the same rule applies among those lanes.
//! The oldest message still gets a fixed share of the calls, so no lane starves. Lanes of a similar size thus advance through the log
//! together, and one read serves them all.
//!
//! A message that is tried again and again stays the oldest, so the call after a retry goes to the other lanes, if any is ready.
//!
//! During a flood, a key with a single message overtakes every backlog. A flood on many keys takes long to build up large ones.
//!
//! All this is about lanes without a call. If none is ready, the call goes to the parallel key or topic that has the fewest. The one with
//! the oldest message keeps its share of the calls in flight, so that a backlog of unique keys does not leave it with a single one.

use crate::fail::RetryState;
use crate::lanes::{Calls, Class, Classes, Group, Groups, History, Lane, LaneId, Lanes, OpenCall, RANK_GAP};

/// The most calls in a row that overtake the oldest message.
const MAX_OVERTAKES: u8 = 7;

/// The lane that leads a call.
#[derive(Clone, Copy, Debug)]
pub struct Leader<'a> {
    pub id: LaneId,
    pub lane: &'a Lane,
    /// It goes before an older lane with a larger backlog.
    pub overtakes: bool,
    /// The classes whose lanes may share its call.
    pub company: Classes,
}

#[derive(Debug, Default)]
pub struct Selector {
    overtakes: u8,
    /// A retry has led the last call.
    has_retried: bool,
}

impl Selector {
    /// `calls` is the number of calls in flight.
    pub fn next_leader<'a>(&self, lanes: &'a Lanes, retry: &RetryState, calls: u32, is_flood: bool) -> Option<Leader<'a>> {
        let mut ready = ready(lanes, retry);
        if self.has_retried && !ready.without(Classes::RETRIES).is_empty() {
            ready = ready.without(Classes::RETRIES);
        }
        let index = lanes.index();
        let oldest_up_to = |rank: u8| {
            let classes = ready.iter().filter(|class| class.rank() <= rank);
            classes.filter_map(|class| Some((index.filed(class, 0).next()?.0, class))).min()
        };
        let oldest = oldest_up_to(u8::MAX);
        let busy = index.groups().and_then(|groups| next_busy(groups, ready, oldest.map(|(order, _)| order), calls));
        let (class, id, overtakes) = if let Some((class, id)) = busy {
            (class, id, false)
        } else {
            let (_, oldest) = oldest?;
            let mut class = oldest;
            while self.overtakes < MAX_OVERTAKES
                && let Some((_, smaller)) = overtaking_rank(class, is_flood).and_then(oldest_up_to)
            {
                class = smaller;
            }
            let (_, id) = index.filed(class, 0).nth(retry.choose(class, || index.count(class)))?;
            (class, id, class != oldest)
        };
        let id = match index.groups() {
            Some(groups) if lanes.get(id)?.has_group() => next_member(groups, Group::of(id), class, retry)?,
            _ => id,
        };
        // A backlog must not join the call of a much smaller one, which would wait for all of it.
        let company = ready.iter().filter(|other| overtaking_rank(*other, is_flood) < Some(class.rank())).collect();
        Some(Leader { id, lane: lanes.get(id)?, overtakes, company })
    }

    /// Begins a call that `gather` has put together.
    pub fn start(&mut self, call: OpenCall, overtakes: bool, lanes: &mut Lanes, retry: &mut RetryState, calls: &mut Calls) {
        let class = lanes.get(call.leader).map_or(Class::FIRST, |lane| lane.class);
        retry.on_call(class, call.id, call.began);
        self.has_retried = Classes::RETRIES.has(class);
        if overtakes {
            self.overtakes = self.overtakes.saturating_add(1);
        } else if !self.has_retried {
            // A retry does not use up the share of the oldest backlog.
            self.overtakes = 0;
        }
        calls.begin(call, lanes);
    }
}

/// The classes that have a lane which could be sent now.
pub fn ready(lanes: &Lanes, retry: &RetryState) -> Classes {
    let busy = lanes.index().groups().map(|groups| groups.busy().classes()).unwrap_or_default();
    retry.open_classes(lanes.rules().now).and(lanes.index().classes().or(busy))
}

/// The front of a group with calls, if it goes next. `oldest_idle` is the order of the oldest ready lane without a call.
fn next_busy(groups: &Groups, ready: Classes, oldest_idle: Option<u64>, calls: u32) -> Option<(Class, LaneId)> {
    let fronts = |class| groups.busy().iter(class, 0).map(move |(order, id)| (order, class, id));
    let calls_of = |id| groups.calls(Group::of(id));
    let Some(oldest_idle) = oldest_idle else {
        let (_, class, id) = ready.iter().flat_map(fronts).min_by_key(|(order, _, id)| (calls_of(*id), *order))?;
        return Some((class, id));
    };
    let (order, class, id) = ready.without(Classes::RETRIES).iter().filter_map(|class| fronts(class).next()).min()?;
    let is_below_share = calls_of(id) <= calls / (u32::from(MAX_OVERTAKES) + 1);
    (order < oldest_idle && is_below_share).then_some((class, id))
}

/// The lane that takes a group's turn, which its front of this class has got.
fn next_member(groups: &Groups, group: Group, class: Class, retry: &RetryState) -> Option<LaneId> {
    let member = if class.is_ranked() {
        // Messages that were given back go before the later ones, whatever their ranks.
        groups.classes(group).and(Classes::RANKED).iter().filter_map(|class| groups.members(group, class, 0).next()).min()
    } else {
        groups.members(group, class, 0).nth(retry.choose(class, || groups.members(group, class, 0).count()))
    };
    member.map(|(_, id)| id)
}

/// The newest lane that is ready and has not failed. It is the least likely to hang.
pub fn newest_leader<'a>(lanes: &'a Lanes, retry: &RetryState) -> Option<Leader<'a>> {
    let newest = ready(lanes, retry).iter().filter_map(|class| lanes.index().filed(class, 0).next_back());
    let newest = newest.filter_map(|(order, id)| Some((order, id, lanes.get(id)?)));
    let (_, id, lane) = newest.filter(|(.., lane)| lane.history() != History::Suspect).max_by_key(|(order, ..)| *order)?;
    Some(Leader { id, lane, overtakes: true, company: Classes::default().with(lane.class) })
}

/// The highest rank that overtakes the lanes of a class.
fn overtaking_rank(class: Class, is_flood: bool) -> Option<u8> {
    let rank = class.rank();
    rank.checked_sub(RANK_GAP).or((is_flood && rank > 0).then_some(0))
}
