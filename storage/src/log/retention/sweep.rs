//! Decides what the periodic sweep does with a log.

use super::Command;
use crate::log::state::LogState;

/// What a sweep has to do with one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expired {
    Nothing,
    /// All segments of a lower epoch.
    Below(u64),
    /// Everything.
    All,
}

/// Which segments have expired, given the epoch of each and the arrival of the last block up to its end, the oldest first. A segment
/// never outlives a later one: a block that came while the clock was far ahead does not keep its file for ever.
pub(super) fn expired(segments: &[(u64, i64)], newest_has_blocks: bool, is_expired: impl Fn(i64) -> bool) -> Expired {
    let last_expired = segments.iter().rposition(|(_, last_arrival_ms)| is_expired(*last_arrival_ms));
    match last_expired {
        None => Expired::Nothing,
        Some(n) if n + 1 == segments.len() && newest_has_blocks => Expired::All,
        Some(n) => match segments.get((n + 1).min(segments.len() - 1)) {
            Some((epoch, _)) if segments.len() > 1 => Expired::Below(*epoch),
            _ => Expired::Nothing,
        },
    }
}

/// The retention work that is due, if any. Does no I/O.
pub(in crate::log) fn due_command(log: &LogState) -> Option<Command> {
    let now_ms = log.shared.expiry_now_ms();
    let segments = log.segments.all();
    let newest_has_blocks = segments.last().is_some_and(|newest| newest.has_blocks());
    let arrivals: Vec<_> = segments.iter().map(|segment| (segment.epoch, segment.last_arrival_ms())).collect();
    match expired(&arrivals, newest_has_blocks, |arrival_ms| log.is_expired(arrival_ms, now_ms)) {
        Expired::All => Some(Command::ExpireAll),
        Expired::Below(epoch) => Some(Command::ExpireBelow(epoch)),
        Expired::Nothing => (!log.unsaved_trims().is_empty()).then_some(Command::SaveTrims),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn before_100(ms: i64) -> bool {
        ms < 100
    }

    #[test]
    fn segments_go_from_the_oldest_on_and_the_newest_only_with_all_others() {
        assert_eq!(expired(&[], false, before_100), Expired::Nothing);
        assert_eq!(expired(&[(1, 100), (2, 200)], true, before_100), Expired::Nothing);
        assert_eq!(expired(&[(1, 50), (2, 99), (3, 100), (7, 200)], true, before_100), Expired::Below(3));
        assert_eq!(expired(&[(1, 50), (2, 99)], true, before_100), Expired::All);
        assert_eq!(expired(&[(2, 99)], true, before_100), Expired::All);
        assert_eq!(expired(&[(1, 50), (2, 99)], false, before_100), Expired::Below(2));
        assert_eq!(expired(&[(2, 99)], false, before_100), Expired::Nothing);
    }

    #[test]
    fn a_segment_from_the_future_goes_with_the_ones_behind_it() {
        assert_eq!(expired(&[(1, i64::MAX), (2, 50), (3, 100)], true, before_100), Expired::Below(3));
        assert_eq!(expired(&[(1, 50), (2, i64::MAX), (3, 100)], true, before_100), Expired::Below(2));
    }
}
