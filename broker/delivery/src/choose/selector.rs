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
//!
//! The lanes of all pools that the endpoint takes compete as if they were in one.

use tokio::time::Instant;

use crate::fail::RetryState;
use crate::lanes::{Calls, Class, Classes, Group, Groups, History, Lane, LaneId, Lanes, OpenCall, Pool, RANK_GAP};
use crate::tasks::{TaskList, TopicId};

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
    pub fn next_leader<'a>(
        &self,
        lanes: &'a Lanes,
        retry: &RetryState,
        calls: u32,
        is_flood: bool,
        tasks: Option<&TaskList>,
    ) -> Option<Leader<'a>> {
        let pools = lanes.pools_for(tasks);
        let mut ready = retry.open_classes(lanes.rules().now).and(classes_of(&pools));
        if self.has_retried && !ready.without(Classes::RETRIES).is_empty() {
            ready = ready.without(Classes::RETRIES);
        }
        let oldest_up_to = |rank: u8| {
            let classes = ready.iter().filter(|class| class.rank() <= rank);
            let firsts = |class| pools.iter().filter_map(move |pool| Some((pool.files().iter(class, 0).next()?.0, class, *pool)));
            classes.flat_map(firsts).min_by_key(|(order, ..)| *order)
        };
        let oldest = oldest_up_to(u8::MAX);
        let oldest_idle = oldest.map(|(order, ..)| order);
        let busy = lanes.index().groups().and_then(|groups| next_busy(groups, &pools, ready, oldest_idle, calls));
        let (class, id, overtakes) = if let Some((class, id)) = busy {
            (class, id, false)
        } else {
            let mut next = oldest?;
            while self.overtakes < MAX_OVERTAKES
                && let Some(smaller) = overtaking_rank(next.1, is_flood).and_then(oldest_up_to)
            {
                next = smaller;
            }
            let (_, class, pool) = next;
            let (_, id) = pool.files().iter(class, 0).nth(retry.choose(class, || pool.files().count(class)))?;
            (class, id, class != oldest?.1)
        };
        let front = lanes.get(id)?;
        let id = if !front.has_group() {
            id
        } else if class.is_ranked() {
            oldest_member(&pools, Group::of(id))?
        } else {
            let members = lanes.pool_of(front).groups()?.members(Group::of(id), class, 0);
            members.clone().nth(retry.choose(class, || members.count()))?.1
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

/// Whether a lane that waits for no topic could be sent now.
#[inline]
pub fn is_ready(lanes: &Lanes, retry: &RetryState) -> bool {
    !retry.open_classes(lanes.rules().now).and(lanes.index().common().classes()).is_empty()
}

/// The topics whose pools have a lane that could be sent now, to an endpoint that takes it.
pub fn ready_topics<'a>(lanes: &'a Lanes, retry: &RetryState) -> impl Iterator<Item = TopicId> + use<'a> {
    let open = retry.open_classes(lanes.rules().now);
    let served = lanes.index().topics().served(lanes.roster());
    served.filter(move |waiting| !open.and(waiting.pool.classes()).is_empty()).map(|waiting| waiting.topic.id)
}

/// When a lane that only the throttle holds back can be sent.
pub fn throttled_until(lanes: &Lanes, retry: &RetryState) -> Option<Instant> {
    retry.deadline(classes_of(&lanes.pools_for(None)), lanes.rules().now)
}

#[inline]
fn classes_of(pools: &[&Pool]) -> Classes {
    pools.iter().fold(Classes::default(), |classes, pool| classes.or(pool.classes()))
}

/// The front of a group with calls, if it goes next. `oldest_idle` is the order of the oldest ready lane without a call.
fn next_busy(groups: &Groups, pools: &[&Pool], ready: Classes, oldest_idle: Option<u64>, calls: u32) -> Option<(Class, LaneId)> {
    // One list for each pool, oldest first.
    let fronts = |class| {
        let busy = pools.iter().filter_map(|pool| pool.groups()).map(Groups::busy);
        busy.map(move |busy| busy.iter(class, 0).map(move |(order, id)| (order, class, id)))
    };
    let calls_of = |id| groups.calls(Group::of(id));
    let Some(oldest_idle) = oldest_idle else {
        let (_, class, id) = ready.iter().flat_map(fronts).flatten().min_by_key(|(order, _, id)| (calls_of(*id), *order))?;
        return Some((class, id));
    };
    let (order, class, id) = ready.without(Classes::RETRIES).iter().flat_map(fronts).filter_map(|mut list| list.next()).min()?;
    let is_below_share = calls_of(id) <= calls / (u32::from(MAX_OVERTAKES) + 1);
    (order < oldest_idle && is_below_share).then_some((class, id))
}

/// Messages that were given back or have waited for their topic go before the later ones of their group, whatever their ranks.
fn oldest_member(pools: &[&Pool], group: Group) -> Option<LaneId> {
    let oldest = |groups: &Groups| {
        groups.classes(group).and(Classes::RANKED).iter().filter_map(|class| groups.members(group, class, 0).next()).min()
    };
    pools.iter().filter_map(|pool| oldest(pool.groups()?)).min().map(|(_, id)| id)
}

/// The newest lane that is ready and has not failed. It is the least likely to hang.
pub fn newest_leader<'a>(lanes: &'a Lanes, retry: &RetryState) -> Option<Leader<'a>> {
    let ready = retry.open_classes(lanes.rules().now).and(lanes.index().classes());
    let newest = ready.iter().filter_map(|class| lanes.index().filed(class, 0).next_back());
    let newest = newest.filter_map(|(order, id)| Some((order, id, lanes.get(id)?)));
    let (_, id, lane) = newest.filter(|(.., lane)| lane.history() != History::Suspect).max_by_key(|(order, ..)| *order)?;
    Some(Leader { id, lane, overtakes: true, company: Classes::default().with(lane.class) })
}

/// The highest rank that overtakes the lanes of a class.
fn overtaking_rank(class: Class, is_flood: bool) -> Option<u8> {
    let rank = class.rank();
    rank.checked_sub(RANK_GAP).or((is_flood && rank > 0).then_some(0))
}
