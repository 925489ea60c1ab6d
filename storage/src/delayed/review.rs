//! Brings back the schedules that a wrong clock has put off.
//!
//! If a schedule is due much later than its rule allows, either the clock was ahead when it was stored, or the clock is behind now. The
//! two look the same, so the schedule gets a *tentative* time by the present clock, and keeps its former time in [`Kind::Unplanned`].
//! When the tentative time has passed, the `renewal` module confirms it, unless the clock has meanwhile returned to the former time.

use super::entry::{DelayedPut, Kind, Timing};
use super::handle::Handle;
use super::recurrence::Recurrence;
use super::renewal::insert_moved;
use super::rows::{Rows, State, Update};
use super::schedule::GROUP_BYTES;
use crate::store::StoreError;

/// A schedule waits out a smaller error, and so repeats nothing. A clock that was set in the wrong time zone is off by more, even after
/// the 10 minutes for which its correction is doubted.
const TOLERANCE_MS: i64 = 30 * 60_000;
/// Each schedule that moves costs a read, and due puts wait for a whole page.
const PAGE: usize = 256;

/// A pass over the schedules of a partition, which starts when the clock turns out to have gone back.
#[derive(Debug, Default)]
pub(super) struct Review {
    /// The highest reading of a clock since the last pass started.
    highest_ms: i64,
    /// Where the pass continues.
    from: Option<Handle>,
    had_turn: bool,
}

impl Review {
    pub(super) fn new(state: &State) -> Self {
        Self { highest_ms: state.highest_clock_ms(), ..Self::default() }
    }

    pub(super) fn follow_clock(&mut self, state: &State, now_ms: i64) {
        if now_ms.saturating_add(TOLERANCE_MS) < self.highest_ms {
            self.from = (state.totals.schedules > 0).then_some(state.head);
            self.highest_ms = now_ms;
        }
        self.highest_ms = self.highest_ms.max(now_ms);
    }

    pub(super) const fn is_running(&self) -> bool {
        self.from.is_some()
    }

    /// Whether the next step belongs to the pass. It alternates with releases, so that neither holds up the other.
    pub(super) const fn take_turn(&mut self, is_release_due: bool) -> bool {
        self.had_turn = self.is_running() && !(self.had_turn && is_release_due);
        self.had_turn
    }

    /// Adds the moves of the next page to `update`. Returns the result of `reserve`, which must be kept until they are written.
    pub(super) async fn step<F: Future>(
        &mut self,
        rows: &Rows,
        update: &mut Update,
        now_ms: i64,
        reserve: impl FnOnce(usize) -> F,
    ) -> Result<Option<F::Output>, StoreError> {
        let Some(from) = self.from else { return Ok(None) };
        let mut moves = Vec::new();
        let mut bytes = 0;
        let mut rest = None;
        for put in rows.schedules(from, PAGE).await? {
            let handle = put.handle;
            if let Some(time) = tentative_time(&put, now_ms) {
                if bytes > 0 && bytes + put.bytes as usize > GROUP_BYTES {
                    break;
                }
                bytes += put.bytes as usize;
                moves.push((put, time));
            }
            rest = Some(handle.next_in(handle.partition));
        }
        // A message is in memory with its old and its new headers.
        let memory = if moves.is_empty() { None } else { Some(reserve(2 * bytes).await) };
        for (put, (due_ms, kind)) in moves {
            let body = rows.bodies(std::slice::from_ref(&put)).await?.pop().ok_or_else(|| rows.damaged())?;
            update.remove(&put);
            let handle = update.next_handle(due_ms, now_ms);
            insert_moved(update, DelayedPut { handle, kind, ..put }, body).ok_or_else(|| rows.damaged())?;
        }
        self.from = rest;
        Ok(memory)
    }
}

/// The due time and the kind that a schedule should have instead of its own, if it has been put off.
pub(super) fn tentative_time(put: &DelayedPut, now_ms: i64) -> Option<(i64, Kind)> {
    let Timing { recurrence, start } = put.timing()?;
    let former_ms = put.handle.due_ms;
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
