//! Takes the jobs that were skipped or cancelled out of their lanes. Skipped jobs become dead letters.
//!
//! Lanes have only ids, so these jobs cannot all be found at once. Their selection or id is stored with the checkpoint instead, until that has
//! passed them. `choose/screen.rs` keeps them out of every call, and `choose/label.rs` condemns those whose turn has come.
//!
//! Their turn may be far off, so the caller also looks for them in the log and [sweeps](sweep) them out of their lanes. A job that a
//! sweep misses or leaves is still never sent.
//!
//! A cancelled job ends at once if it can. One that is behind another job or a dead letter is condemned like a skipped one, and the caller
//! finds it cancelled when it is about to store the letter. A selection leaves a job in a call alone, so that its success counts even
//! after a restart.

use std::collections::BTreeSet;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;

use super::poison::{SKIPPED, condemn};
use super::single::{self, Reach};
use crate::ending::How;
use crate::ids::Run;
use crate::ids::{Ordinal, ordinal};
use crate::lanes::{Calls, LaneId, Lanes};
use crate::tasks::TopicId;

/// The patches of this many lanes may exceed the memory, by about a megabyte.
const MAX_SEARCHES: usize = 32;

/// What taking jobs from the middle of their lanes may cost.
#[derive(Clone, Copy, Debug)]
pub struct SweepLimits {
    /// The memory that all lanes may take.
    pub allowance: usize,
    /// The size of the lanes that have to be stored in one write.
    pub linked_bytes: usize,
}

/// The result of a [`Demand::Sweep`](crate::Demand::Sweep).
#[derive(Clone, Debug, Default)]
pub struct Swept {
    /// It has condemned or ended a job.
    pub has_condemned: bool,
    /// The messages for which the demand has to be repeated.
    pub left: Vec<MessageId>,
    /// Some of them wait for a scan of [`Rows::Needed`](crate::Rows::Needed). Otherwise they wait for a write.
    pub needs_scan: bool,
    /// The cancelled jobs that may finish their calls. They need another sweep afterwards.
    pub running: Vec<MessageId>,
}

/// Condemns the skipped ones among these ascending messages.
pub fn sweep(lanes: &mut Lanes, calls: &mut Calls, messages: &[StoredMessage<'_>], limits: SweepLimits) -> Swept {
    let mut swept = Swept::default();
    let mut waiting = BTreeSet::new();
    let mut searches = 0;
    for message in messages {
        let Some((id, _)) = single::holder(lanes, message).filter(|_| lanes.skips().covers(message)) else { continue };
        let at = ordinal(message.id);
        let is_cancelled = lanes.skips().cancels(message);
        if is_cancelled && end_if_first(lanes, id, message) {
            swept.has_condemned = true;
            continue;
        }
        let Some(lane) = lanes.get(id) else { continue };
        if at < lane.dead_to() {
            continue;
        } else if is_cancelled && lane.flight > Some(at) && !lanes.skips().cancels_id(message.id) {
            swept.running.push(message.id);
            continue;
        } else if waiting.contains(&id) {
            swept.left.push(message.id);
            continue;
        }
        let is_next = lane.backlog.first_from(lane.dead_to()) == Some(at) && lane.backlog.is_known_to_hold(at);
        if !is_cancelled && (is_next || at < lanes.skips().cover_of(lane)) {
            condemn_front(lanes, id, at + 1);
            swept.has_condemned = true;
            continue;
        }
        let tally = lanes.index().tally();
        let reach = single::reach(lane, at);
        let may_proceed = match reach {
            Reach::Ready => tally.linked_bytes < limits.linked_bytes,
            Reach::Front => true,
            // Without linked lanes, a write would free no patch.
            Reach::Piece => searches < MAX_SEARCHES && (tally.bytes < limits.allowance || tally.linked_bytes == 0),
            Reach::Write => false,
        };
        if may_proceed {
            single::interrupt(lanes, calls, message);
        }
        if may_proceed && reach == Reach::Ready {
            if is_cancelled && let Some((own, _)) = lanes.at(at) {
                end_if_first(lanes, own, message);
            }
            swept.has_condemned = true;
        } else {
            searches += usize::from(reach == Reach::Piece);
            swept.needs_scan |= may_proceed;
            swept.left.push(message.id);
            waiting.insert(id);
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

/// Ends a cancelled job if it is the first of a lane that is in no call.
fn end_if_first(lanes: &mut Lanes, id: LaneId, message: &StoredMessage<'_>) -> bool {
    let at = ordinal(message.id);
    let first = lanes.get(id).filter(|lane| lane.flight.is_none()).and_then(|lane| lane.backlog.front().front().copied());
    let Some(run) = first.filter(|run| run.first == at) else { return false };
    finish_cancelled(lanes, id, run.below(at + 1), TopicId::of(message.topic));
    true
}

/// Ends the first jobs of a lane, which are cancelled and have this topic.
pub fn finish_cancelled(lanes: &mut Lanes, id: LaneId, run: Run, topic: TopicId) {
    lanes.finish(id, run.end(), |_, _| ());
    lanes.note_discarded(How::Cancelled(topic), run);
}
