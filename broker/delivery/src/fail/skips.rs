//! Makes dead letters of the jobs that an operator has skipped by task.
//!
//! Lanes have only ids, so these jobs cannot all be found at once. Their selection is stored with the checkpoint instead, until that has
//! passed them. `choose/screen.rs` keeps them out of every call, and `choose/label.rs` condemns those whose turn has come.
//!
//! Their turn may be far off, so the caller also looks for them in the log and [sweeps](sweep) them out of their lanes. A job that a
//! sweep misses or leaves is still never sent.

use hqueue_protocol::stored::StoredMessage;

use super::poison::{SKIPPED, condemn};
use super::single::{self, Reach};
use crate::ids::{Ordinal, ordinal};
use crate::lanes::{Calls, LaneId, Lanes, RUN_BYTES};

/// Taking a job from the middle of a backlog visits its runs. At this size, that costs about as much as the job's dead letter.
const MAX_SEARCHED_BYTES: usize = 4096 * RUN_BYTES;

/// The result of a [`Demand::Sweep`](crate::Demand::Sweep).
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Swept {
    pub has_condemned: bool,
    /// The demand has to be repeated after a scan of [`Rows::Needed`](crate::Rows::Needed).
    pub needs_scan: bool,
}

/// Condemns the skipped ones among these ascending messages. They leave their lanes only while that keeps the next write within
/// `max_linked_bytes`.
pub fn sweep(lanes: &mut Lanes, calls: &mut Calls, messages: &[StoredMessage<'_>], max_linked_bytes: usize) -> Swept {
    let mut swept = Swept::default();
    for message in messages {
        let Some((id, lane)) = single::holder(lanes, message).filter(|_| lanes.skips().covers(message)) else { continue };
        let at = ordinal(message.id);
        if at < lane.dead_to() {
            continue;
        }
        let backlog = &lane.backlog;
        let next = backlog.first_from(lane.dead_to()).filter(|next| *next >= lane.dead_to());
        let is_next_loaded = next.is_some_and(|next| backlog.is_known_to_hold(next));
        let can_leave = single::reach(lane, at) == Reach::Ready
            && backlog.bytes() <= MAX_SEARCHED_BYTES
            && lanes.index().tally().linked_bytes < max_linked_bytes;
        if at < lanes.skips().cover_of(lane) || (is_next_loaded && next == Some(at)) {
            condemn_front(lanes, id, at + 1);
            swept.has_condemned = true;
        } else if let Some(next) = next.filter(|_| !is_next_loaded) {
            lanes.adjust(id, |lane| lane.needed_to = lane.needed_to.max(next + 1));
            swept.needs_scan = true;
        } else if can_leave {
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
