//! Keeps a key within its order, limit and rate while it has both ordinary and redriven messages.

use crate::lanes::{Group, GroupEvent, LaneId, Lanes, Pacer};

/// Decides which of a key's two lanes goes first, and gives both the same pace. Returns false once the redriven one is empty.
///
/// The redriven lane goes first, unless the ordinary one is in a call or was deferred by the handler. A backoff does not hold it up.
pub fn share_key(name: LaneId, redriven: &mut Lanes, ordinary: &mut Lanes, pacer: Option<&Pacer>) -> bool {
    let now = ordinary.rules().now;
    let has_offers = redriven.get(name).is_some_and(|lane| !lane.backlog.is_empty());
    let is_busy = ordinary.get(name).is_some_and(|lane| lane.flight.is_some() || !lane.is_resolved || lane.is_postponed(now));
    let sent_by = |lanes: &Lanes| lanes.get(name)?.sent;
    let sent = sent_by(redriven).max(sent_by(ordinary)).max(pacer.and_then(|pacer| pacer.sent(name)));
    for (lanes, is_lent) in [(redriven, has_offers && is_busy), (ordinary, has_offers)] {
        if lanes.get(name).is_some_and(|lane| lane.is_lent != is_lent || lane.sent != sent) {
            lanes.adjust(name, |lane| {
                lane.is_lent = is_lent;
                lane.sent = sent;
            });
        }
    }
    has_offers
}

/// Tells `lanes` about the calls that a parallel key or topic has in the `other` set.
pub fn share_limit(group: Group, lanes: &mut Lanes, other: &Lanes, pacer: Option<&Pacer>) {
    let calls = other.index().groups().map_or(0, |groups| groups.own_calls(group));
    let known = lanes.index().groups().map_or(0, |groups| groups.calls(group) - groups.own_calls(group));
    if calls != known {
        lanes.note(group, GroupEvent::OtherCalls(calls));
    }
    if let Some(pacer) = pacer {
        pacer.hold_back(group, lanes);
    }
}
