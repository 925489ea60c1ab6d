//! Decides what the periodic sweep does with a log.

use super::held;
use crate::expiry::JUMP_MS;
use crate::log::state::LogState;
use crate::log::state::partition::Overdue;

/// A log with more segments than this has held or recent messages in its older ones, so ending the newest would free nothing.
const MAX_SEGMENTS_TO_AGE: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expired {
    Nothing,
    /// All segments of a lower epoch.
    Below(u64),
    All,
}

/// When the blocks of a segment arrived.
#[derive(Clone, Copy, Debug)]
struct Arrivals {
    epoch: u64,
    last_ms: i64,
    latest_ms: i64,
}

/// Which segments of a log are past the TTL. Does no I/O.
pub(super) fn overdue_segments(log: &LogState, overdue: Overdue) -> Expired {
    let segments = log.segments.all();
    let newest_has_blocks = segments.last().is_some_and(|newest| newest.has_blocks());
    let arrivals: Vec<_> = segments
        .iter()
        .map(|s| Arrivals { epoch: s.epoch, last_ms: s.last_arrival_ms(), latest_ms: s.latest_arrival_ms() })
        .collect();
    expired(&arrivals, newest_has_blocks, overdue.before_ms..=log.shared.now().latest_ms.saturating_add(JUMP_MS))
}

/// A block whose arrival is in `live` keeps its segment and all later ones. A block from the future goes with the first expired block
/// after it, or a clock that was once far ahead would keep every later file forever.
fn expired(segments: &[Arrivals], newest_has_blocks: bool, live: std::ops::RangeInclusive<i64>) -> Expired {
    let removable = segments.iter().take_while(|segment| !live.contains(&segment.latest_ms)).enumerate();
    match removable.filter(|(_, segment)| segment.last_ms < *live.start()).map(|(n, _)| n).last() {
        None => Expired::Nothing,
        Some(n) if n + 1 == segments.len() && newest_has_blocks => Expired::All,
        Some(n) => match segments.get((n + 1).min(segments.len() - 1)) {
            Some(kept) if segments.len() > 1 => Expired::Below(kept.epoch),
            _ => Expired::Nothing,
        },
    }
}

/// Whether [`Command::Expire`](super::Command::Expire) has anything to do. Does no I/O.
pub(crate) fn is_expiry_due(log: &LogState) -> bool {
    let has_overdue = overdue_segments(log, log.overdue()) != Expired::Nothing;
    (has_overdue && !held::is_blocked(log)) || !log.unsaved_trims().is_empty()
}

/// Has the next put start a new segment if the newest has expired messages. A slow queue would otherwise keep them until the segment is
/// full, which can take months. Does no I/O.
pub(crate) fn age_newest_segment(log: &LogState) {
    let segments = log.segments.all();
    if let Some(newest) = segments.last().filter(|_| segments.len() <= MAX_SEGMENTS_TO_AGE) {
        newest.note_cutoff(log.overdue().before_ms);
    }
}

/// Whether the oldest segments have expired and may be removed, while later ones stay. Does no I/O.
pub(crate) fn has_expired_front(log: &LogState) -> bool {
    let overdue = log.overdue();
    overdue.may_delete && matches!(overdue_segments(log, overdue), Expired::Below(_)) && !held::is_blocked(log)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Arrivals from 100 to 1000 are live.
    fn decide(segments: &[(u64, i64)], newest_has_blocks: bool) -> Expired {
        let arrivals: Vec<_> = segments.iter().map(|&(epoch, ms)| Arrivals { epoch, last_ms: ms, latest_ms: ms }).collect();
        expired(&arrivals, newest_has_blocks, 100..=1000)
    }

    #[test]
    fn segments_go_from_the_oldest_on_and_the_newest_only_with_all_others() {
        assert_eq!(decide(&[], false), Expired::Nothing);
        assert_eq!(decide(&[(1, 100), (2, 200)], true), Expired::Nothing);
        assert_eq!(decide(&[(1, 50), (2, 99), (3, 100), (7, 200)], true), Expired::Below(3));
        assert_eq!(decide(&[(1, 50), (2, 99)], true), Expired::All);
        assert_eq!(decide(&[(2, 99)], true), Expired::All);
        assert_eq!(decide(&[(1, 50), (2, 99)], false), Expired::Below(2));
        assert_eq!(decide(&[(2, 99)], false), Expired::Nothing);
    }

    #[test]
    fn a_segment_from_the_future_goes_with_later_ones() {
        assert_eq!(decide(&[(1, i64::MAX), (2, 50), (3, 100)], true), Expired::Below(3));
        assert_eq!(decide(&[(1, 50), (2, i64::MAX), (3, 100)], true), Expired::Below(2));
    }

    #[test]
    fn a_block_from_the_past_takes_no_live_one_with_it() {
        assert_eq!(decide(&[(1, 50), (2, 500), (3, 50)], true), Expired::Below(2));
        assert_eq!(expired(&[Arrivals { epoch: 1, last_ms: 50, latest_ms: 500 }], true, 100..=1000), Expired::Nothing);
    }
}
