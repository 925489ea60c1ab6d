//! Turns a free slot into the next call, or into the read that has to come before it.

use hqueue_metadata::Ordering;

use crate::call::Capacity;
use crate::choose::{self, CallLimits, Covers, Leader, Occurrences, Plan, Policy, Room, Selector, Step};
use crate::fail::RetryState;
use crate::lanes::{Bodies, Calls, Classes, LaneId, Lanes, Pacer};
use crate::read::{Cursor, ReloadDepth, reload};
use crate::record::Record;
use crate::redrive::Redrives;
use crate::tasks::Recipient;

/// The parts of the state machine that a call is made from.
#[derive(Debug)]
pub struct Dispatch<'a> {
    pub lanes: &'a mut Lanes,
    pub bodies: &'a mut Bodies,
    pub calls: &'a mut Calls,
    pub retry: &'a mut RetryState,
    pub redrives: Option<&'a mut Redrives>,
    pub occurrences: &'a mut Occurrences,
    pub covers: &'a Covers,
    pub reload_depth: &'a mut ReloadDepth,
    pub policy: &'a Policy,
    pub record: Option<&'a Record>,
    pub cursor: &'a Cursor,
    pub pacer: Option<&'a Pacer>,
    pub allowance: usize,
    pub span: u64,
    pub capacity: Capacity,
    /// The partition may have unread messages, and the phase allows reading them.
    pub can_read: bool,
}

/// Whether [`Dispatch::look`] may add offers to a partition's bid.
pub fn is_bid_incomplete(room: Room<'_>, retry: &RetryState, can_read: bool) -> bool {
    let lanes = room.lanes;
    let has_common = !retry.open_classes(None, lanes.rules().now).and(lanes.index().common().classes()).is_empty();
    if has_common && lanes.is_sorted_by_task() {
        return true;
    } else if !can_read {
        return false;
    }
    let can_send = has_common || choose::ready_topics(lanes, retry).next().is_some();
    let is_read_in_background = can_send && room.cursor.has_unread();
    !is_read_in_background && room.wanted_by_key(can_send) > 0
}

impl Dispatch<'_> {
    /// The next step toward a complete bid.
    pub fn look(self) -> Option<Step> {
        let can_send = choose::is_ready(self.lanes, self.retry) || choose::ready_topics(self.lanes, self.retry).next().is_some();
        let wanted = if self.can_read { self.room().wanted_before_call(can_send) } else { 0 };
        if wanted > 0 {
            return Some(Step::Read(wanted));
        }
        let open = self.retry.open_classes(None, self.lanes.rules().now);
        let detachable = self.room().detachable(self.capacity.connections);
        let id = choose::label_ready(self.lanes, self.bodies, open, detachable)?;
        if self.room().is_fast() && choose::is_ahead_of_line(self.lanes, id) {
            return None;
        }
        self.reload(id, open)
    }

    pub fn next_call(mut self, recipient: Recipient<'_>) -> Option<Step> {
        let Self { capacity, pacer, .. } = self;
        let is_fast = self.room().is_fast();
        let selector = Selector { lanes: self.lanes, retry: self.retry, record: self.record };
        let newest = if capacity.prefers_newest { selector.newest_leader() } else { None };
        let due = newest.or_else(|| selector.next_leader(recipient, self.calls));
        let substitute = |due| {
            if is_fast { selector.shortcut(due, recipient.tasks) } else { selector.latecomer(due, recipient.tasks) }
        };
        let leader = due.and_then(substitute).or(due);
        let wanted = if self.can_read { self.room().wanted(leader, capacity, self.bodies.bytes()) } else { 0 };
        let detachable = self.room().detachable(capacity.connections);
        let covers = Some(self.covers);
        let limits = CallLimits { capacity, window: self.policy.window, detachable, is_fast, pacer, recipient, covers };
        // Without shares, redriven and ordinary messages take turns.
        let is_redrive_due = recipient.grant.map_or(!self.calls.was_last_redelivery(), |grant| grant.share.is_redrive);
        if let Some(redrives) = &mut self.redrives
            && (is_redrive_due || (leader.is_none() && wanted == 0))
            && let Some(step) = redrives.next_step(self.calls, limits)
        {
            return Some(step);
        }
        if wanted > 0 {
            return Some(Step::Read(wanted));
        }
        let leader = leader?;
        if !self.bodies.has(leader.lane.first()) {
            let Leader { id, company, .. } = leader;
            return self.reload(id, company);
        }
        let may_be_missed = recipient.wall_ms.is_some() && !self.room().is_last_of_subject(leader.lane, self.can_read);
        let occurrences = may_be_missed.then_some(self.occurrences);
        let plan = Plan::new(self.calls.next_id(), leader, self.lanes, self.bodies, self.retry, limits, occurrences)?;
        plan.carry_out(self.lanes, self.bodies, self.retry, self.calls)
    }

    /// Asks for the bodies of a lane, and of the nearby lanes in `company`.
    fn reload(self, id: LaneId, company: Classes) -> Option<Step> {
        let lane = self.lanes.get(id)?;
        let takes_turns = self.policy.ordering == Ordering::Key && !self.room().is_fast();
        let turn = self.capacity.brief_messages.min(self.capacity.messages);
        let depth = self.reload_depth.next(self.lanes, takes_turns.then_some(turn));
        // Further bodies would be dropped again while their lanes wait.
        let is_single = lane.is_isolated() || (lane.key.is_some() && self.pacer.is_some_and(Pacer::is_slow));
        // The messages between cached ones may be those of the stored lanes that are loaded next.
        let has_stored = self.record.is_some_and(|record| record.has_absent_clean(self.lanes));
        let cached = (!has_stored).then_some(&*self.bodies);
        Some(Step::Reload(reload::range(self.lanes, cached, (id, lane), company, if is_single { 1 } else { depth })))
    }

    fn room(&self) -> Room<'_> {
        let Self { policy, record, cursor, allowance, span, .. } = *self;
        Room { policy, lanes: self.lanes, record, cursor, allowance, span }
    }
}
