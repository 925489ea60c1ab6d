//! Chooses the key that leads the next call. `shares.rs` has chosen the task and the partition.
//!
//! The key with the fewest calls goes first. Those without a call take turns, as `lanes/turns.rs` describes. If none of them is in the
//! line, a parallel key that has less than the line's share of the calls takes the line's turns. Otherwise a stream of unique keys
//! would leave it with a single call.

use crate::fail::RetryState;
use crate::lanes::{Calls, Class, Classes, Group, History, Lane, LaneId, Lanes, LeaderChoice, List, MAX_PASSES, Pool};
use crate::record::Record;
use crate::tasks::{Recipient, TaskList, TopicId};

/// With fewer new keys than this, the last of them has its turn soon enough.
const MIN_CROWD: usize = 32;

/// The lane that leads a call.
#[derive(Clone, Copy, Debug)]
pub struct Leader<'a> {
    pub id: LaneId,
    pub lane: &'a Lane,
    /// The pool whose turn it takes.
    pub pool: Option<TopicId>,
    pub turn: LeaderChoice,
    /// The classes whose lanes may share its call.
    pub company: Classes,
}

#[derive(Clone, Copy, Debug)]
pub struct Selector<'a> {
    pub lanes: &'a Lanes,
    pub retry: &'a RetryState,
    pub record: Option<&'a Record>,
}

/// A lane that could lead the call, and the number of calls that its key has.
#[derive(Clone, Copy, Debug)]
struct Candidate {
    id: LaneId,
    class: Class,
    calls: u32,
}

impl<'a> Selector<'a> {
    pub fn next_leader(self, recipient: Recipient<'_>, calls: &Calls) -> Option<Leader<'a>> {
        let leader_in = |topic| self.leader_in(topic, calls.count(), recipient.tasks);
        let granted = recipient.grant.map(|grant| grant.share.task).filter(|topic| self.takes(recipient.tasks, *topic));
        granted.and_then(leader_in).or_else(|| {
            // A message that is tried again and again stays the oldest, so it yields every other call.
            let yields = |leader: &Leader<'_>| leader.turn.list == List::Retries && calls.next_id().is_multiple_of(2);
            let leaders = self.lanes.pools_for(recipient.tasks).filter_map(|(topic, _)| leader_in(topic));
            leaders.min_by_key(|leader| (yields(leader), leader.lane.order))
        })
    }

    /// The newest lane that is ready and has not failed. It is the least likely to hang.
    pub fn newest_leader(self) -> Option<Leader<'a>> {
        let index = self.lanes.index();
        let ready = self.open_classes(None).and(index.classes());
        let newest = ready.iter().filter_map(|class| index.filed(class, 0).next_back());
        let newest = newest.filter_map(|(order, id)| Some((order, id, self.lanes.get(id)?)));
        let (_, id, lane) = newest.filter(|(.., lane)| lane.history() != History::Suspect).max_by_key(|(order, ..)| *order)?;
        let turn = LeaderChoice { list: List::Single, ready, begins_round: false, is_shortcut: false };
        Some(Leader { id, lane, pool: None, turn, company: Classes::of(lane.class) })
    }

    /// Replaces every other leader from a crowd of new keys with one that has just got a message, as `lanes/latecomers.rs` explains.
    pub fn latecomer(self, leader: Leader<'a>, tasks: Option<&TaskList>) -> Option<Leader<'a>> {
        let pool = self.lanes.index().pool(leader.pool)?;
        let is_crowded = || pool.files().count(Class::NEW) >= MIN_CROWD || self.has_absent(leader.pool, Class::NEW);
        if leader.turn.list != List::New || !pool.turns().is_latecomer_due() || !is_crowded() {
            return None;
        }
        let is_waiting = |id| self.lanes.get(id).is_some_and(|lane| pool.files().contains(Class::NEW, lane.order, id));
        let front = Candidate { id: self.lanes.latecomers().next(is_waiting)?, class: Class::NEW, calls: 0 };
        let id = self.member_to_send(pool, front, tasks)?;
        Some(Leader { id, lane: self.lanes.get(id)?, ..leader })
    }

    /// Replaces a leader from the line with the line's oldest key. For a fast subscriber, this keeps
    /// the keys close enough in the log that one read serves them all.
    pub fn shortcut(self, leader: Leader<'a>, tasks: Option<&TaskList>) -> Option<Leader<'a>> {
        let pool = self.lanes.index().pool(leader.pool)?;
        if leader.turn.list != List::Line || !pool.turns().allows_shortcut() {
            return None;
        }
        let oldest = self.oldest_idle(pool, Classes::LINE.and(self.open_classes(leader.pool)))?;
        let id = self.member_to_send(pool, oldest, tasks)?;
        let lane = self.lanes.get(id)?;
        if id == leader.id {
            return None;
        }
        let turn = LeaderChoice { begins_round: false, is_shortcut: true, ..leader.turn };
        let company = leader.company.or(Classes::LINE);
        Some(Leader { id, lane, turn, company, ..leader })
    }

    fn open_classes(self, pool: Option<TopicId>) -> Classes {
        self.retry.open_classes(pool, self.lanes.rules().now)
    }

    fn takes(self, tasks: Option<&TaskList>, pool: Option<TopicId>) -> bool {
        let Some(topic) = pool else { return true };
        self.lanes.roster().why_unserved(topic).is_none() && tasks.is_none_or(|tasks| tasks.contains_key(&topic))
    }

    /// `calls` is the number of the partition's calls in flight.
    fn leader_in(self, topic: Option<TopicId>, calls: u32, tasks: Option<&TaskList>) -> Option<Leader<'a>> {
        let pool = self.lanes.index().pool(topic)?;
        let ready = self.open_classes(topic).and(pool.classes());
        let (list, chosen) = self.choose(pool, ready, calls)?;
        let round = pool.turns().round();
        // A topic's jobs without a key have one lane, which need not take turns with itself.
        let is_in_line = chosen.calls == 0 || Group::of(chosen.id).is_key();
        let begins_round = is_in_line && chosen.class == round.next().class() && !self.has_absent(topic, round.class());
        let company = match list {
            List::Single | List::New => ready.without(Classes::LINE).without(Classes::RETRIES),
            List::Line => ready.without(Classes::LINE).with(chosen.class),
            List::Retries => ready.without(Classes::of(round.next().class())),
        };
        let id = self.member_to_send(pool, chosen, tasks)?;
        let turn = LeaderChoice { list, ready, begins_round, is_shortcut: false };
        Some(Leader { id, lane: self.lanes.get(id)?, pool: topic, turn, company })
    }

    fn choose(self, pool: &Pool, ready: Classes, calls: u32) -> Option<(List, Candidate)> {
        let idle = ready.and(pool.files().classes());
        let has_fresh = !idle.without(Classes::RETRIES).is_empty();
        let share = calls / (u32::from(MAX_PASSES) + 1);
        let may_go_busy =
            idle.and(Classes::LINE).is_empty() && pool.turns().next_list(idle.or(Classes::LINE)) == Some(List::Line);
        if may_go_busy
            && let Some(busy) = least_busy(pool, if idle.is_empty() { ready } else { ready.without(Classes::RETRIES) })
            && (!has_fresh || busy.calls <= share)
        {
            return Some((if Classes::RETRIES.has(busy.class) { List::Retries } else { List::Line }, busy));
        }
        let list = pool.turns().next_list(idle)?;
        let this_round = pool.turns().round().class();
        let classes = if list == List::Line && idle.has(this_round) { Classes::of(this_round) } else { list.classes().and(idle) };
        Some((list, self.oldest_idle(pool, classes)?))
    }

    fn oldest_idle(self, pool: &Pool, classes: Classes) -> Option<Candidate> {
        let files = pool.files();
        let ((_, first), class) = classes.iter().filter_map(|class| Some((files.iter(class, 0).next()?, class))).min()?;
        let (_, id) = files.iter(class, 0).nth(self.retry.choose(self.lanes, first, class, || files.count(class)))?;
        Some(Candidate { id, class, calls: 0 })
    }

    /// A parallel key's messages start oldest first, even if they have waited in different pools.
    fn member_to_send(self, pool: &Pool, front: Candidate, tasks: Option<&TaskList>) -> Option<LaneId> {
        let group = Group::of(front.id);
        if !self.lanes.get(front.id)?.has_group() {
            return Some(front.id);
        } else if !front.class.is_clean() {
            let members = pool.groups()?.members(group, front.class, 0);
            return members
                .clone()
                .nth(self.retry.choose(self.lanes, front.id, front.class, || members.count()))
                .map(|(_, id)| id);
        }
        let index = self.lanes.index();
        let pools = index.pools_of(group).filter(|topic| self.takes(tasks, *topic));
        pools.filter_map(|topic| index.pool(topic)?.groups()?.members(group, front.class, 0).next()).min().map(|(_, id)| id)
    }

    fn has_absent(self, pool: Option<TopicId>, class: Class) -> bool {
        match pool {
            Some(topic) => self.lanes.index().topics().get(topic).is_some_and(|waiting| waiting.absent.contains_key(&class)),
            None => self.record.is_some_and(|record| record.absent().count(class) > 0),
        }
    }
}

/// The front of the parallel key or topic with the fewest calls, among those that have any. Retries and other messages alternate.
fn least_busy(pool: &Pool, ready: Classes) -> Option<Candidate> {
    let groups = pool.groups()?;
    let turns = pool.turns();
    let fronts = ready.iter().flat_map(|class| groups.busy().iter(class, 0).map(move |(order, id)| (order, class, id)));
    let ranked = fronts.map(|(order, class, id)| {
        let repeats_kind = Classes::RETRIES.has(class) == turns.has_retried();
        let has_had_turn = class == turns.round().next().class();
        (groups.calls(Group::of(id)), repeats_kind, has_had_turn, order, class, id)
    });
    ranked.min().map(|(calls, .., class, id)| Candidate { id, class, calls })
}
