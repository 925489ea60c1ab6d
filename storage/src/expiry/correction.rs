//! Records the periods in which the wall clock was behind.
//!
//! Jumps divide a process's life into periods. When the clock jumps forward, the timestamps of all earlier periods turn out to be too
//! low by that much. Stored timestamps are never rewritten. Readers apply a correction instead, so a jump that is taken back leaves no
//! trace.

/// The wall clock has jumped if it moves against the elapsed time by more than this many milliseconds.
pub const JUMP_MS: i64 = 60_000;

/// Only this many of the latest corrections are kept.
pub(super) const MAX_CORRECTIONS: usize = 16;
/// Every reading of the clock copies this many offsets. Delays from earlier periods follow the corrections, and may end late.
const MAX_OFFSETS: usize = 8;
/// The two clocks are read one after the other, so their difference varies. A delay may end this much later for that.
const JITTER_MS: i64 = 50;

/// A period in which a clock was behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Correction {
    /// What the wrong clock showed at the start of the period. This also identifies the period.
    pub start_ms: i64,
    /// What it showed at the end.
    pub end_ms: i64,
    pub behind_ms: i64,
}

impl Correction {
    pub(super) const NONE: Self = Self { start_ms: 0, end_ms: 0, behind_ms: 0 };

    /// The true time at the end of the period.
    pub(crate) const fn corrected_at_ms(&self) -> i64 {
        self.end_ms.saturating_add(self.behind_ms)
    }

    /// No timestamp of the period is lower, even after a step back that was too small to be a jump.
    pub(crate) const fn lowest_ms(&self) -> i64 {
        self.start_ms.saturating_sub(JUMP_MS)
    }

    /// Lowers a cutoff so that it passes no timestamp of the period whose true time is at or after it.
    pub(super) fn lower(&self, cutoff_ms: i64) -> i64 {
        if cutoff_ms > self.corrected_at_ms() {
            return cutoff_ms;
        }
        cutoff_ms.saturating_sub(self.behind_ms).max(self.lowest_ms()).min(cutoff_ms)
    }
}

/// What this process has measured with its monotonic clock: how the timestamps of its own periods relate to the guarded time.
///
/// Unlike a correction, this can bring a due time forward. It is not stored, because another process cannot tell which clock was right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Offsets {
    /// The start of each ended period, and how far its clock is behind that of the current one.
    ended: [Option<(i64, i64)>; MAX_OFFSETS],
    /// How far the current period's clock is ahead of the guarded time. It stays the same from one reading to the next.
    doubt_ms: i64,
}

impl Offsets {
    pub(super) const NONE: Self = Self { ended: [None; MAX_OFFSETS], doubt_ms: 0 };

    /// What turns a timestamp of `period` into guarded time, if that is a period of this process.
    pub(super) fn shift_ms(&self, period: i64, current: i64) -> Option<i64> {
        let ended = || self.ended.iter().flatten().find(|(start_ms, _)| *start_ms == period).map(|(_, behind_ms)| *behind_ms);
        let shift_ms = if period == current { 0 } else { ended()? }.saturating_sub(self.doubt_ms);
        Some(if shift_ms.saturating_abs() > JUMP_MS { shift_ms } else { 0 })
    }
}

/// The periods of this process, and the corrections that apply to its store.
#[derive(Debug)]
pub(super) struct Periods {
    /// The start of the current period.
    pub(super) start_ms: i64,
    /// The corrections from this process and from others, oldest first and padded with [`Correction::NONE`].
    pub(super) corrections: [Correction; MAX_CORRECTIONS],
    pub(super) offsets: Offsets,
    /// The earlier periods of this process, including those in which the clock was right or ahead.
    ended: Vec<Correction>,
    /// The difference between timestamps and the elapsed time at the last reading.
    offset_ms: i64,
}

impl Periods {
    pub(super) const fn starting(wall_ms: i64, elapsed_ms: i64) -> Self {
        Self {
            start_ms: wall_ms,
            corrections: [Correction::NONE; MAX_CORRECTIONS],
            offsets: Offsets::NONE,
            ended: Vec::new(),
            offset_ms: wall_ms.saturating_sub(elapsed_ms),
        }
    }

    /// Takes the timestamp that new data gets now. Returns true if it starts a new period.
    pub(super) fn observe(&mut self, stamp_ms: i64, elapsed_ms: i64) -> bool {
        let offset_ms = stamp_ms.saturating_sub(elapsed_ms);
        let step_ms = offset_ms.saturating_sub(self.offset_ms);
        self.offset_ms = offset_ms;
        if step_ms.saturating_abs() <= JUMP_MS {
            return false;
        }
        self.ended.push(Correction { start_ms: self.start_ms, end_ms: stamp_ms.saturating_sub(step_ms), behind_ms: 0 });
        self.ended.iter_mut().for_each(|period| period.behind_ms = period.behind_ms.saturating_add(step_ms));
        self.start_ms = stamp_ms;
        self.merge(self.corrections.to_vec());
        self.ended.drain(..self.ended.len().saturating_sub(MAX_CORRECTIONS));
        let mut latest = self.ended.iter().rev().map(|period| (period.start_ms, period.behind_ms));
        self.offsets.ended = std::array::from_fn(|_| latest.next());
        true
    }

    /// Takes the distance between the two candidates for the time. It is never overstated, which would end a delay early.
    pub(super) fn observe_doubt(&mut self, doubt_ms: i64) {
        if !(0..=JITTER_MS).contains(&doubt_ms.saturating_sub(self.offsets.doubt_ms)) {
            self.offsets.doubt_ms = doubt_ms;
        }
    }

    /// Replaces the corrections with `known`, except for the periods of this process, and returns the result.
    pub(super) fn merge(&mut self, mut known: Vec<Correction>) -> Vec<Correction> {
        known.retain(|other| self.ended.iter().all(|own| own.start_ms != other.start_ms));
        known.extend(&self.ended);
        known.retain(|period| period.behind_ms > JUMP_MS);
        known.sort_unstable_by_key(|period| (period.corrected_at_ms(), period.start_ms));
        known.drain(..known.len().saturating_sub(MAX_CORRECTIONS));
        self.corrections = std::array::from_fn(|index| known.get(index).copied().unwrap_or(Correction::NONE));
        known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    #[test]
    fn jumps_add_up_and_can_be_taken_back() {
        let mut periods = Periods::starting(0, 0);
        let mut stored = vec![Correction { start_ms: -9 * HOUR, end_ms: -8 * HOUR, behind_ms: 7 * HOUR }];
        for (hour, behind) in [(1, &[7, 1][..]), (3, &[7, 3, 2]), (0, &[7])] {
            periods.observe(hour * HOUR, 0);
            stored = periods.merge(stored);
            assert_eq!(stored.iter().map(|period| period.behind_ms / HOUR).collect::<Vec<_>>(), behind);
        }
    }

    #[test]
    fn a_cutoff_waits_before_the_period_and_then_passes_through_it() {
        let period = Correction { start_ms: 10 * HOUR, end_ms: 12 * HOUR, behind_ms: 8 * HOUR };
        let lowered = [9, 15, 19, 20, 21].map(|hour| period.lower(hour * HOUR));
        assert_eq!(lowered, [9 * HOUR, 10 * HOUR - JUMP_MS, 11 * HOUR, 12 * HOUR, 21 * HOUR]);
    }
}
