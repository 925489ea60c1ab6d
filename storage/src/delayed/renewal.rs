//! Stores the next occurrence of a schedule, in the write that removes the released one.

use bytes::Bytes;
use hqueue_protocol::stored::StoredSlice;

use super::entry::{DelayedPut, Kind, Timing, to_u32};
use super::handle::Handle;
use super::last_run::LastRun;
use super::recurrence::{BadRecurrence, Recurrence};
use super::rows::Update;
use super::stamp::stamp;

/// How often a schedule that cannot be evaluated is tried again. No cron expression is due more often.
const RETRY_MS: i64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Renewals {
    /// The last schedule that this broker could not evaluate, for example because it does not know its time zone.
    unplanned: Option<(Handle, BadRecurrence)>,
    /// Schedules that are due together usually have the same rule, so the last result is kept.
    evaluated: Option<Evaluation>,
}

#[derive(Debug)]
struct Evaluation {
    recurrence: Recurrence,
    last_ms: i64,
    after_ms: i64,
    next_ms: i64,
}

impl Renewals {
    /// Inserts the successor of `put`, whose messages are `body`, and returns its handle. Returns `None` if the rows are damaged.
    pub(super) fn renew(&mut self, update: &mut Update, put: &DelayedPut, body: Bytes, now_ms: i64) -> Option<Handle> {
        let Timing { recurrence, start } = put.timing()?;
        let due_ms = put.handle.due_ms;
        let after_ms = match put.kind {
            // The occurrences since then are still owed.
            Kind::Unplanned(after_ms) => after_ms,
            _ => due_ms.max(now_ms),
        };
        // If the clock has returned to the former time, it was behind when the schedule was moved, and the former time is right.
        let is_confirmed =
            put.is_tentative() && recurrence.next(due_ms, start.passed_by(now_ms)).is_ok_and(|next_ms| next_ms <= after_ms);
        let next = match put.kind {
            Kind::Unplanned(_) if is_confirmed => Ok(due_ms),
            Kind::Unplanned(_) => recurrence.next(after_ms, after_ms),
            _ => self.successor(recurrence, due_ms, after_ms),
        };
        let (handle, kind) = match next {
            Ok(due_ms) => {
                self.unplanned.take_if(|(unplanned, _)| *unplanned == put.handle);
                (update.next_handle(due_ms, now_ms), Kind::Absolute)
            }
            Err(reason) => {
                let handle = update.next_handle(now_ms.saturating_add(RETRY_MS), now_ms);
                self.unplanned = Some((handle, reason));
                // The time of an attempt must not be taken for a tentative occurrence.
                (handle, Kind::Unplanned(after_ms.min(handle.due_ms - 1)))
            }
        };
        // An unplanned schedule is renewed without a release.
        let last_run = (!put.is_unplanned()).then_some(LastRun { handle: put.handle, released_ms: now_ms });
        insert_moved(update, DelayedPut { handle, kind, last_run, ..put.clone() }, body)?;
        Some(handle)
    }

    fn successor(&mut self, recurrence: &Recurrence, last_ms: i64, after_ms: i64) -> Result<i64, BadRecurrence> {
        let is_same = |known: &&Evaluation| (known.last_ms, known.after_ms, &known.recurrence) == (last_ms, after_ms, recurrence);
        if let Some(known) = self.evaluated.as_ref().filter(is_same) {
            return Ok(known.next_ms);
        }
        let next_ms = recurrence.successor(last_ms, after_ms)?;
        self.evaluated = Some(Evaluation { recurrence: recurrence.clone(), last_ms, after_ms, next_ms });
        Ok(next_ms)
    }

    /// Describes a schedule that is waiting for its next attempt. One that was not tried again has been cancelled or replaced.
    pub(super) fn error(&self, now_ms: i64) -> Option<String> {
        let (handle, reason) = self.unplanned.as_ref().filter(|(handle, _)| now_ms < handle.due_ms + RETRY_MS / 4)?;
        Some(format!("the next time of schedule {handle} cannot be computed, so it waits while the others go on: {reason}"))
    }
}

/// Inserts a schedule that has got a new handle. Returns `None` if `body` is damaged.
pub(super) fn insert_moved(update: &mut Update, put: DelayedPut, body: Bytes) -> Option<()> {
    let body = stamp(StoredSlice::from_stored(body).ok()??.messages(), put.handle, put.label.as_deref()).ok()?;
    update.insert(&DelayedPut { bytes: to_u32(body.len()), ..put }, body);
    Some(())
}
