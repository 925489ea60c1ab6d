//! Suspends the schedules that have been removed from the workers' code, and deletes them after a week.
//!
//! A schedule is *marked* while or after a worker declares it, and any put that replaces it removes the mark. Only marked schedules are
//! suspended, so those that an application or an operator has stored are never touched.
//!
//! Whenever the workers change, a pass first marks the declared schedules, and then visits the marked ones. It reads no others.

use bytes::Bytes;

use super::declarations::{Declarations, Verdict};
use super::entry::DelayedPut;
use super::last_run;
use super::moves::Moves;
use super::name::{NameDigest, PutName};
use super::review::corrected_time;
use super::rows::{MARK, NEVER, Rows, Update};
use crate::expiry::GuardedTime;
use crate::store::StoreError;

/// Long enough to notice a deployment that has dropped a schedule by mistake, and to roll it back.
const DELETED_AFTER_MS: i64 = 7 * 86_400_000;
/// Each schedule costs a lookup, and due puts wait for a whole page.
const PAGE: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SuspensionEvent {
    Suspended,
    Resumed,
    Deleted,
}

#[derive(Debug)]
pub(super) struct Suspensions {
    /// That of the declarations when the last pass started.
    version: u64,
    /// The declared names that the pass has not looked up yet.
    to_mark: Vec<NameDigest>,
    /// The row of the marks at which the pass continues.
    from: Option<Bytes>,
    next_deletion_ms: i64,
    had_turn: bool,
    /// What the latest step has changed.
    events: Vec<(PutName, SuspensionEvent)>,
}

impl Suspensions {
    pub(super) const fn new() -> Self {
        Self { version: 0, to_mark: Vec::new(), from: None, next_deletion_ms: NEVER, had_turn: false, events: Vec::new() }
    }

    /// When the next step is due.
    pub(super) fn next_step_ms(&self, declarations: &Declarations) -> i64 {
        if self.from.is_some() || self.version != declarations.version() { 0 } else { self.next_deletion_ms }
    }

    /// Whether the next step belongs to a pass. It alternates with releases, so that neither holds up the other.
    pub(super) fn take_turn(&mut self, declarations: &Declarations, is_release_due: bool, now_ms: i64) -> bool {
        self.had_turn = self.next_step_ms(declarations) < now_ms && !(self.had_turn && is_release_due);
        self.had_turn
    }

    pub(super) fn take_events(&mut self) -> Vec<(PutName, SuspensionEvent)> {
        std::mem::take(&mut self.events)
    }

    /// Starts or continues a pass. Returns the moves of its next page, and adds the other changes to `update`.
    pub(super) async fn step(
        &mut self,
        rows: &Rows,
        declarations: &Declarations,
        update: &mut Update,
        now: &GuardedTime,
    ) -> Result<Moves, StoreError> {
        self.events.clear();
        let Some(from) = self.from.clone() else {
            self.version = declarations.version();
            self.to_mark = declarations.names();
            self.from = Some(Bytes::from_static(&[MARK]));
            self.next_deletion_ms = NEVER;
            return Ok(Moves::default());
        };
        if self.to_mark.is_empty() {
            return self.visit_marked(rows, declarations, update, from, now).await;
        }
        let rest = self.to_mark.len().saturating_sub(PAGE);
        mark(rows, declarations, update, self.to_mark.split_at(rest).1).await?;
        self.to_mark.truncate(rest);
        self.to_mark.shrink_to_fit();
        Ok(Moves::default())
    }

    async fn visit_marked(
        &mut self,
        rows: &Rows,
        declarations: &Declarations,
        update: &mut Update,
        from: Bytes,
        now: &GuardedTime,
    ) -> Result<Moves, StoreError> {
        let marks = rows.scan(from..Bytes::from_static(&[MARK + 1]), PAGE).await?;
        let mut rest = marks.get(PAGE - 1).map(|(last, _)| [&last[..], &[0]].concat().into());
        let names: Vec<_> = marks.iter().filter_map(|(key, _)| NameDigest::of_row_key(key)).collect();
        let mut puts = rows.with_digests(&names).await?;
        last_run::look_up(rows, puts.iter_mut().flatten()).await?;
        let mut moves = Moves::default();
        for (name, put) in names.into_iter().zip(puts) {
            let Some(put) = put.filter(|put| put.recurrence().is_some()) else {
                update.set_mark(name, false);
                continue;
            };
            let Some(event) = self.decide(&put, declarations.verdict(name, &put.topic), now) else { continue };
            if !moves.has_room_for(&put) {
                rest = Some(name.row_key(MARK));
                break;
            }
            self.events.extend(put.name().map(|name| (name.clone(), event)));
            match event {
                SuspensionEvent::Suspended => moves.suspend(put, now.latest_ms),
                SuspensionEvent::Resumed => {
                    let (due_ms, kind) = corrected_time(&put, Some(now.latest_ms)).unwrap_or_else(|| (put.due_ms(), put.kind));
                    moves.reschedule(put, due_ms, kind);
                }
                SuspensionEvent::Deleted => update.discard(&put),
            }
        }
        self.from = rest;
        Ok(moves)
    }

    /// What has to happen to a marked schedule now. Notes when one that stays is to be deleted.
    fn decide(&mut self, put: &DelayedPut, verdict: Verdict, now: &GuardedTime) -> Option<SuspensionEvent> {
        let since_ms = put.suspended_at_ms();
        match verdict {
            // Its service may only be down.
            Verdict::NoWorker => None,
            Verdict::Marked | Verdict::Wanted => since_ms.map(|_| SuspensionEvent::Resumed),
            Verdict::Dropped => {
                let deletion_ms = since_ms.unwrap_or(now.latest_ms).saturating_add(DELETED_AFTER_MS);
                if deletion_ms <= now.earliest_ms {
                    return Some(SuspensionEvent::Deleted);
                }
                self.next_deletion_ms = self.next_deletion_ms.min(deletion_ms);
                since_ms.is_none().then_some(SuspensionEvent::Suspended)
            }
        }
    }
}

/// Marks those of the declared schedules that are in this partition. A mark that exists is not written again.
async fn mark(rows: &Rows, declarations: &Declarations, update: &mut Update, names: &[NameDigest]) -> Result<(), StoreError> {
    let mut declared = Vec::new();
    for (name, put) in names.iter().zip(rows.with_digests(names).await?) {
        if put.is_some_and(|put| put.recurrence().is_some() && declarations.verdict(*name, &put.topic) == Verdict::Marked) {
            declared.push(*name);
        }
    }
    let marks = rows.get_many(declared.iter().map(|name| name.row_key(MARK)).collect()).await?;
    for (name, mark) in declared.into_iter().zip(marks) {
        if mark.is_none() {
            update.set_mark(name, true);
        }
    }
    Ok(())
}
