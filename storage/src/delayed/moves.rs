//! Gives pending schedules other positions without releasing them.

use super::entry::{DelayedPut, Kind, Suspension};
use super::handle::Handle;
use super::renewal::insert_moved;
use super::rows::{Rows, Update};
use super::schedule::GROUP_BYTES;
use crate::store::StoreError;

/// The position of suspended schedules, in the year 6429. It is after every time that a rule can match.
const SUSPENDED_MS: i64 = (1 << 47) - 1;

/// The moves of one write. A schedule that is added must have its last run, or that is lost.
#[derive(Debug, Default)]
pub(super) struct Moves {
    /// Each schedule as it is stored, and as it will be apart from its sequence number.
    moves: Vec<(DelayedPut, DelayedPut)>,
    bytes: usize,
}

impl Moves {
    pub(super) const fn has_room_for(&self, put: &DelayedPut) -> bool {
        self.bytes == 0 || self.bytes + put.bytes as usize <= GROUP_BYTES
    }

    /// This also ends a suspension.
    pub(super) fn reschedule(&mut self, put: DelayedPut, due_ms: i64, kind: Kind) {
        let moved = DelayedPut { handle: Handle { due_ms, ..put.handle }, kind, suspension: None, ..put.clone() };
        self.add(put, moved);
    }

    pub(super) fn suspend(&mut self, put: DelayedPut, now_ms: i64) {
        let suspension = Some(Suspension { due_ms: put.handle.due_ms, since_ms: now_ms });
        let moved = DelayedPut { handle: Handle { due_ms: SUSPENDED_MS, ..put.handle }, suspension, ..put.clone() };
        self.add(put, moved);
    }

    fn add(&mut self, put: DelayedPut, moved: DelayedPut) {
        self.bytes += put.bytes as usize;
        self.moves.push((put, moved));
    }

    /// Returns the result of `reserve`, which must be kept until the update is written.
    pub(super) async fn add_to<F: Future>(
        self,
        update: &mut Update,
        rows: &Rows,
        now_ms: i64,
        reserve: impl FnOnce(usize) -> F,
    ) -> Result<Option<F::Output>, StoreError> {
        // A message is in memory with its old and its new headers.
        let memory = if self.moves.is_empty() { None } else { Some(reserve(2 * self.bytes).await) };
        for (put, moved) in self.moves {
            let body = rows.bodies(std::slice::from_ref(&put)).await?.pop().ok_or_else(|| rows.damaged())?;
            update.remove(&put);
            let handle = update.next_handle(moved.handle.due_ms, now_ms);
            insert_moved(update, DelayedPut { handle, ..moved }, body).ok_or_else(|| rows.damaged())?;
        }
        Ok(memory)
    }
}
