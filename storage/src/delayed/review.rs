//! Corrects the due times of schedules after a wrong clock, or after a change to the rules of their time zone.
//!
//! If a schedule is due much later than its rule allows, either the clock was ahead when it was stored, or the clock is behind now. The
//! two look the same, so the schedule gets a *tentative* time by the present clock, and keeps its former time in [`Kind::Unplanned`].
//! When the tentative time has passed, the `renewal` module confirms it, unless the clock has meanwhile returned to the former time.

use super::entry::{DelayedPut, Kind, Timing};
use super::handle::Handle;
use super::moves::Moves;
use super::recurrence::Recurrence;
use super::rows::{Rows, State};
use super::{last_run, zones};
use crate::store::StoreError;

/// A schedule waits out a smaller error, and so repeats nothing. A clock that was set in the wrong time zone is off by more, even after
/// the 10 minutes for which its correction is doubted.
const TOLERANCE_MS: i64 = 30 * 60_000;
/// Each schedule that moves costs a read, and due puts wait for a whole page.
const PAGE: usize = 256;

/// A pass over the schedules of a partition. It starts when they are loaded, since the rules by which they were stored are unknown, and
/// again when a zone changes or the clock turns out to have gone back.
#[derive(Debug, Default)]
pub(super) struct Review {
    /// The highest reading of a clock since it last went back.
    highest_ms: i64,
    /// The pass also looks for schedules that were put off.
    has_gone_back: bool,
    /// The result of [`zones::changes`] when the last pass started.
    zone_changes: Option<u64>,
    /// Where the pass continues.
    from: Option<Handle>,
    had_turn: bool,
}

impl Review {
    pub(super) fn new(state: &State) -> Self {
        Self { highest_ms: state.highest_clock_ms(), ..Self::default() }
    }

    /// Starts a pass if one is needed.
    pub(super) fn follow(&mut self, state: &State, now_ms: i64) {
        let has_gone_back = now_ms.saturating_add(TOLERANCE_MS) < self.highest_ms;
        self.highest_ms = if has_gone_back { now_ms } else { self.highest_ms.max(now_ms) };
        // Without schedules, the count is needed only once: an outdated one costs a pass when the first is added.
        if state.totals.schedules == 0 && self.zone_changes.is_some() {
            return;
        }
        let zone_changes = Some(zones::changes());
        if state.totals.schedules > 0 && (has_gone_back || zone_changes != self.zone_changes) {
            self.from = Some(state.head);
            self.has_gone_back |= has_gone_back;
        }
        self.zone_changes = zone_changes;
    }

    pub(super) const fn is_running(&self) -> bool {
        self.from.is_some()
    }

    /// Whether the next step belongs to the pass. Once that is past the schedules that are due, it alternates with releases, so that
    /// neither holds up the other.
    pub(super) fn take_turn(&mut self, is_release_due: bool, now_ms: i64) -> bool {
        self.had_turn = self.from.is_some_and(|from| from.due_ms < now_ms || !(self.had_turn && is_release_due));
        self.had_turn
    }

    /// The moves of the next page.
    pub(super) async fn step(&mut self, rows: &Rows, now_ms: i64) -> Result<Moves, StoreError> {
        let mut moves = Moves::default();
        let Some(from) = self.from else { return Ok(moves) };
        let mut page = rows.schedules(from, PAGE).await?;
        let mut rest = page.get(PAGE - 1).map(|last| last.handle.next_in(from.partition));
        let clock_ms = self.has_gone_back.then_some(now_ms);
        // A suspended schedule is corrected when it resumes.
        page.retain(|put| put.suspension.is_none() && corrected_time(put, clock_ms).is_some());
        last_run::look_up(rows, page.iter_mut()).await?;
        for put in page {
            if !moves.has_room_for(&put) {
                rest = Some(put.handle);
                break;
            }
            if let Some((due_ms, kind)) = corrected_time(&put, clock_ms) {
                moves.reschedule(put, due_ms, kind);
            }
        }
        self.from = rest;
        self.has_gone_back &= rest.is_some();
        Ok(moves)
    }
}

/// The due time and the kind that a schedule should have instead of its own. Without `now_ms`, only its zone is checked.
pub(super) fn corrected_time(put: &DelayedPut, now_ms: Option<i64>) -> Option<(i64, Kind)> {
    now_ms.and_then(|now_ms| tentative_time(put, now_ms)).or_else(|| Some((time_in_zone(put)?, put.kind)))
}

/// The due time by the present rules of the schedule's zone, if it was computed by others.
fn time_in_zone(put: &DelayedPut) -> Option<i64> {
    let recurrence = put.recurrence().filter(|_| !put.is_unplanned())?;
    let nearest_ms = recurrence.corrected(put.due_ms())?;
    // If the rule matches every few hours, the nearest match may be the occurrence that has just run.
    let after_last_run = put.last_run.and_then(|run| recurrence.successor(run.handle.due_ms, 0).ok());
    Some(nearest_ms.max(after_last_run.unwrap_or(nearest_ms)))
}

/// The time by the present clock, if the schedule has been put off.
fn tentative_time(put: &DelayedPut, now_ms: i64) -> Option<(i64, Kind)> {
    let Timing { recurrence, start } = put.timing()?;
    let former_ms = put.due_ms();
    let after_ms = start.passed_by(now_ms);
    // The schedule must still count as put off at its tentative time, or that time would not be confirmed.
    let tolerated_ms = start.passed_by(after_ms).saturating_add(TOLERANCE_MS);
    if former_ms <= tolerated_ms {
        return None;
    }
    let (rhythm_ms, before_former_ms) = match recurrence {
        Recurrence::Every { ms } => (former_ms % ms - ms, former_ms - ms),
        Recurrence::Cron { .. } => (after_ms, former_ms - 1),
    };
    let due_ms = recurrence.next(rhythm_ms, after_ms).ok()?;
    // If only one occurrence is missing, it is the one that the wrong clock released early.
    let is_put_off = recurrence.next(due_ms, tolerated_ms).ok()? < former_ms;
    let kind = if put.is_unplanned() { put.kind } else { Kind::Unplanned(before_former_ms) };
    is_put_off.then_some((due_ms, kind))
}
