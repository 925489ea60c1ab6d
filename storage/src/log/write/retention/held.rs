//! Keeps the segments that have held messages, although they are past the TTL.

use hqueue_protocol::id::MessageId;

use super::marks_before;
use super::sweep::Expired;
use crate::log::format::table::PartitionMark;
use crate::log::state::LogState;
use crate::log::state::health::Failure;
use crate::log::state::partition::HeldMessage;

/// Returns the part of the `overdue` segments that comes before the first one with a held message. It reads the header of each
/// segment that goes, and one more.
pub(super) fn spare(log: &LogState, overdue: Expired) -> Result<Expired, Failure> {
    if overdue == Expired::Nothing || is_blocked(log) {
        return Ok(Expired::Nothing);
    }
    let Some(mut held) = find_held(log, &log.marks()) else { return Ok(overdue) };
    let (mut expired, mut is_held) = (Expired::Nothing, overdue == Expired::All);
    for segment in log.segments.all().iter().skip(1) {
        if matches!(overdue, Expired::Below(epoch) if segment.epoch > epoch) {
            break;
        }
        let Some(marks) = marks_before(log, segment)? else { continue };
        if let Some(earlier) = find_held(log, &marks) {
            (held, is_held) = (earlier, true);
            break;
        }
        expired = Expired::Below(segment.epoch);
    }
    *log.blocking.lock() = (is_held && expired == Expired::Nothing).then_some(held);
    Ok(expired)
}

/// Whether the message that kept the oldest segment the last time still does. Does no I/O.
pub(super) fn is_blocked(log: &LogState) -> bool {
    let blocking = *log.blocking.lock();
    blocking.is_some_and(|(partition, id)| is_held(log, partition, id))
}

/// Finds a partition whose last message before these marks is held.
fn find_held(log: &LogState, marks: &[(i16, PartitionMark)]) -> Option<HeldMessage> {
    let mut last_messages = marks.iter().filter_map(|(partition, mark)| Some((*partition, mark.committed.last?)));
    last_messages.find(|(partition, id)| is_held(log, *partition, *id))
}

fn is_held(log: &LogState, partition: i16, id: MessageId) -> bool {
    id >= log.spec.holds.get(partition) && Some(id) > log.mark(partition).trim.last
}
