//! Finds the puts that are due next.
//!
//! Rows are sorted by their stored due time. A delay that was counted by a clock that has jumped ends earlier or later, by its *shift*.
//! Puts with the same shift are still in order, so there is one cursor for each shift, and the earliest cursor goes first.

use std::collections::BTreeMap;

use super::entry::{DelayedPut, Kind};
use super::handle::Handle;
use super::origins::Shift;
use super::rows::{NEVER, Rows};
use crate::store::StoreError;

#[derive(Debug, Default)]
pub(super) struct ReleaseOrder {
    shifts: Vec<Shift>,
    /// For each shift, a position before which no put has it. Without shifts this is empty, and the head is the only cursor.
    cursors: BTreeMap<i64, Handle>,
}

impl ReleaseOrder {
    pub(super) fn set_shifts(&mut self, shifts: Vec<Shift>, head: Handle) {
        if shifts != self.shifts {
            self.cursors = shifts.iter().flat_map(|(_, shift_ms)| [(0, head), (*shift_ms, head)]).collect();
            self.shifts = shifts;
        }
    }

    /// Whether puts may be released in another order than that of their rows.
    pub(super) fn is_shifted(&self) -> bool {
        !self.shifts.is_empty()
    }

    /// Makes sure that a new or changed put at this position is found.
    pub(super) fn rewind(&mut self, to: Handle) {
        self.cursors.values_mut().for_each(|cursor| *cursor = to.min(*cursor));
    }

    /// No put is due earlier.
    pub(super) fn next_due_ms(&self, head: Handle) -> i64 {
        self.candidates(head).min().map_or(head.due_ms, |(due_ms, ..)| due_ms)
    }

    /// Returns up to `limit` consecutive puts that are due. The work is bounded, so a call may only advance a cursor and return none.
    pub(super) async fn due(
        &mut self,
        rows: &Rows,
        head: Handle,
        now_ms: i64,
        limit: usize,
    ) -> Result<Vec<DelayedPut>, StoreError> {
        let Some((_, shift_ms, from)) = self.candidates(head).min() else { return rows.puts(head, now_ms, limit).await };
        let mut puts = rows.puts(from, now_ms.saturating_sub(shift_ms).max(0), limit).await?;
        let rest = puts.last().map_or(from, |last| last.handle.next_in(from.partition));
        puts.drain(..puts.iter().take_while(|put| self.shift_of(put) != shift_ms).count());
        let cursor = match puts.first() {
            Some(first) => first.handle,
            None => rows.puts(rest, NEVER, 1).await?.pop().map_or(Handle { due_ms: NEVER, ..from }, |next| next.handle),
        };
        self.cursors.insert(shift_ms, cursor);
        let others = self.candidates(head).filter(|(_, other, _)| *other != shift_ms);
        let until_ms = others.min().map_or(NEVER, |(due_ms, ..)| due_ms).saturating_sub(shift_ms);
        puts.truncate(puts.iter().take_while(|put| self.shift_of(put) == shift_ms && put.handle.due_ms <= until_ms).count());
        Ok(puts)
    }

    /// The true due time, the shift and the position of each cursor.
    fn candidates(&self, head: Handle) -> impl Iterator<Item = (i64, i64, Handle)> {
        self.cursors.iter().map(move |(shift_ms, cursor)| {
            let position = head.max(*cursor);
            let due_ms = if position.due_ms == NEVER { NEVER } else { position.due_ms.saturating_add(*shift_ms) };
            (due_ms, *shift_ms, position)
        })
    }

    fn shift_of(&self, put: &DelayedPut) -> i64 {
        let shift =
            self.shifts.iter().find(|(sequences, _)| put.kind == Kind::Relative && sequences.contains(&put.handle.sequence));
        shift.map_or(0, |(_, shift_ms)| *shift_ms)
    }
}
