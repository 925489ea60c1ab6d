//! Makes dead letters of the jobs that an operator has skipped by task.
//!
//! Lanes have only ids, so these jobs cannot all be found at once. Their selection is stored with the checkpoint instead, until that has
//! passed them. `choose/screen.rs` keeps them out of every call, and `choose/label.rs` condemns those whose turn has come.
//!
//! Their turn may be far off, so the caller also looks for them in the log and [sweeps](sweep) them out of their lanes. A job that a
//! sweep misses or leaves is still never sent.

use std::collections::BTreeSet;

use hqueue_protocol::stored::StoredMessage;

use super::poison::{SKIPPED, condemn};
use super::single::{self, MAX_REWRITTEN, Reach};
use crate::ids::{Ordinal, ordinal};
use crate::lanes::{Calls, LaneId, Lanes, RUN_BYTES};

/// What taking jobs from the middle of their lanes may cost.
#[derive(Clone, Copy, Debug)]
pub struct SweepLimits {
    /// The memory that all lanes may take.
    pub allowance: usize,
    /// The size of the lanes that have to be stored in one write.
    pub linked_bytes: usize,
}

/// The result of a [`Demand::Sweep`](crate::Demand::Sweep).
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Swept {
    pub has_condemned: bool,
    /// The demand has to be repeated after a scan of [`Rows::Needed`](crate::Rows::Needed).
    pub needs_scan: bool,
}

/// Condemns the skipped ones among these ascending messages.
pub fn sweep(lanes: &mut Lanes, calls: &mut Calls, messages: &[StoredMessage<'_>], limits: SweepLimits) -> Swept {
    let mut swept = Swept::default();
    // This stays below the level at which an eviction would drop the loaded runs again.
    let mut room = ((limits.allowance / 4 * 3).saturating_sub(lanes.index().tally().bytes) / RUN_BYTES) as u64;
    let mut loading = BTreeSet::new();
    for message in messages {
        let Some((id, lane)) = single::holder(lanes, message).filter(|_| lanes.skips().covers(message)) else { continue };
        let at = ordinal(message.id);
        if at < lane.dead_to() || loading.contains(&id) {
            continue;
        }
        let backlog = &lane.backlog;
        let next = backlog.first_from(lane.dead_to()).filter(|next| *next >= lane.dead_to());
        let is_next_loaded = next.is_some_and(|next| backlog.is_known_to_hold(next));
        let reach = single::reach(lane, at);
        let can_leave = backlog.count() <= MAX_REWRITTEN && lanes.index().tally().linked_bytes < limits.linked_bytes;
        if at < lanes.skips().cover_of(lane) || (is_next_loaded && next == Some(at)) {
            condemn_front(lanes, id, at + 1);
            swept.has_condemned = true;
        } else if let Some(next) = next.filter(|_| !is_next_loaded) {
            lanes.adjust(id, |lane| lane.needed_to = lane.needed_to.max(next + 1));
            swept.needs_scan = true;
        } else if let Reach::Load(to) = reach
            && can_leave
            && (lane.needed_to >= to || backlog.count() <= room)
        {
            room = room.saturating_sub(backlog.count());
            loading.insert(id);
            lanes.adjust(id, |lane| lane.needed_to = lane.needed_to.max(to));
            swept.needs_scan = true;
        } else if reach == Reach::Ready && can_leave {
            lanes.adjust(id, |lane| lane.needed_to = 0);
            swept.has_condemned |= single::condemn_alone(lanes, calls, false, id, at).is_some();
        }
    }
    swept
}

/// Condemns a lane's messages below `to`, and the later ones that are known to be skipped too.
pub fn condemn_front(lanes: &mut Lanes, id: LaneId, to: Ordinal) {
    let Some(lane) = lanes.get(id) else { return };
    let to = to.max(lanes.skips().cover_of(lane));
    let end = lane.backlog.run_of(to - 1).map(|run| run.from(to).start).or_else(|| lane.backlog.mark_below(to));
    lanes.update(id, |lane| condemn(lane, to, SKIPPED));
    // Otherwise a new filter could add other messages below `to`.
    lanes.touch(end.unwrap_or_default());
}
