//! Decides what becomes of each put of a group, and collects the changes of their one write.

use std::collections::HashMap;

use super::declarations::{Declarations, Verdict};
use super::entry::{DelayedPut, Kind, Label, to_u32};
use super::handle::Handle;
use super::idempotency::KnownKeys;
use super::last_run;
use super::name::PutName;
use super::name_rule::{NameOutcome, NameRequest, NameUse};
use super::put::{MAX_PUT_BYTES, NewPut, PutChain, Rejection, Scheduled};
use super::recurrence::{Recurrence, Start};
use super::review::corrected_time;
use super::rows::{Rows, State, Update};
use super::stamp::stamp;
use crate::store::StoreError;

/// The body, the entry, and the two rows of an idempotency key.
const ROWS_PER_PUT: usize = 4;

#[derive(Debug)]
pub(super) struct Intake<'a> {
    pub(super) update: Update,
    declarations: &'a Declarations,
    keys: KnownKeys,
    /// The pending puts that the group's names refer to, including those of the group itself.
    names: HashMap<PutName, DelayedPut>,
    now_ms: i64,
    /// The time with which the stored expiry of a key is compared.
    key_time_ms: i64,
}

impl<'a> Intake<'a> {
    /// Looks up the idempotency keys and the names of `puts`.
    pub(super) async fn read(
        rows: &Rows,
        declarations: &'a Declarations,
        state: State,
        puts: &[NewPut],
        now_ms: i64,
        key_time_ms: i64,
    ) -> Result<Self, StoreError> {
        let keys = KnownKeys::read(rows, puts.iter().filter_map(|put| put.key).collect()).await?;
        let mut wanted = Vec::new();
        if state.totals.named > 0 {
            wanted.extend(puts.iter().filter_map(|put| put.label.as_ref()).map(|label| &label.name));
        }
        let mut found = rows.named(&wanted).await?;
        last_run::look_up(rows, found.iter_mut().flatten()).await?;
        let names = found.into_iter().flatten().filter_map(|put| Some((put.name()?.clone(), put))).collect();
        let mut update = Update::of(state);
        update.changes.reserve(puts.len() * ROWS_PER_PUT + 1);
        Ok(Self { update, declarations, keys, names, now_ms, key_time_ms })
    }

    /// A put that is rejected or a duplicate removes nothing. `admit` is asked for the bytes by which the pending ones grow.
    pub(super) fn add(&mut self, mut put: NewPut, admit: &mut impl FnMut(u64) -> bool) -> Result<Scheduled, Rejection> {
        let chain = put.chain.take();
        if chain.as_ref().is_some_and(PutChain::has_failed) {
            return Err(Rejection::EarlierFailed);
        }
        self.decide(put, admit).inspect_err(|_| chain.iter().for_each(PutChain::fail))
    }

    fn decide(&mut self, put: NewPut, admit: &mut impl FnMut(u64) -> bool) -> Result<Scheduled, Rejection> {
        let NewPut { due_ms, batch, key, period, declared_ms, mut label, keeps_pending, needs_pending, is_in_job_queue, .. } =
            put;
        if let Some(earlier) = key.and_then(|key| self.keys.find(key, self.key_time_ms)) {
            return repeat_of(earlier);
        }
        let recurrence = label.as_ref().and_then(|label| label.timing.as_ref()).map(|timing| &timing.recurrence);
        let is_schedule = recurrence.is_some();
        if is_schedule && batch.count() != 1 {
            return Err(Rejection::NotOneMessage);
        }
        let topic = batch.messages().next().and_then(Result::ok).ok_or(Rejection::Invalid)?.topic.to_vec();
        let mut pending = None;
        let mut unnamed = None;
        if let Some((name, holder)) = label.as_ref().and_then(|label| self.names.get_key_value(&label.name)) {
            // A put must not be dropped for a schedule that does not run.
            let keeps_pending = keeps_pending && holder.suspension.is_none();
            let request = NameRequest { name, usage: NameUse { topic: &topic, is_schedule }, keeps_pending, is_in_job_queue };
            match request.against(NameUse { topic: &holder.topic, is_schedule: holder.recurrence().is_some() })? {
                NameOutcome::Keep => return Ok(Scheduled { handle: holder.handle, duplicate: true, replaced: 0 }),
                NameOutcome::Replace => pending = Some(holder),
                NameOutcome::Unname => unnamed = Some(name.clone()),
            }
        }
        if needs_pending && pending.is_none() {
            // The put goes on to the present partition of its name, so the name must be free in this one.
            self.unname(unnamed);
            return Err(Rejection::NotPending);
        }
        if let Some(step) = recurrence.and_then(Recurrence::long_step)
            && recurrence != pending.and_then(DelayedPut::recurrence)
        {
            return Err(Rejection::LongStep(step));
        }
        let kept = label.as_deref_mut().zip(pending).and_then(|(label, pending)| inherit_timing(label, pending, declared_ms));
        // The due time of a schedule carries its rhythm, so it stays even if it has passed.
        let due_ms = if is_schedule { due_ms } else { due_ms.max(self.now_ms) };
        let (due_ms, kind) = kept.unwrap_or((due_ms, if period.is_some() { Kind::Relative } else { Kind::Absolute }));
        let handle = self.update.next_handle(due_ms, self.now_ms);
        let body = stamp(batch.messages(), handle, label.as_deref()).map_err(|_| Rejection::Invalid)?;
        if body.len() > MAX_PUT_BYTES {
            return Err(Rejection::TooLarge(body.len()));
        }
        let growth = (body.len() as u64).saturating_sub(pending.map_or(0, |pending| pending.bytes.into()));
        if growth > 0 && !admit(growth) {
            return Err(Rejection::Full(body.len() as u64));
        }
        let replaced = pending.map_or(0, |pending| pending.messages);
        let last_run = pending.and_then(DelayedPut::last_run).filter(|_| is_schedule);
        if let Some(pending) = pending {
            self.update.discard(pending);
        }
        self.unname(unnamed);
        let put = DelayedPut {
            handle,
            messages: to_u32(batch.count()),
            bytes: to_u32(body.len()),
            topic,
            kind,
            label,
            last_run,
            suspension: None,
        };
        self.update.insert_new(&put, body);
        if let Some(key) = key {
            self.keys.insert(key, handle, self.now_ms, &mut self.update);
        }
        if let Some(name) = put.name().cloned() {
            if is_schedule && self.declarations.verdict(name.digest(), &put.topic) == Verdict::Marked {
                self.update.set_mark(name.digest(), true);
            }
            self.names.insert(name, put);
        }
        Ok(Scheduled { handle, duplicate: false, replaced })
    }

    fn unname(&mut self, name: Option<PutName>) {
        if let Some(put) = name.and_then(|name| self.names.remove(&name)) {
            self.update.unname(&put);
        }
    }
}

/// If `label` declares the pending schedule again, returns its next occurrence. A declaration without a start has the earlier one's.
fn inherit_timing(label: &mut Label, pending: &DelayedPut, now_ms: i64) -> Option<(i64, Kind)> {
    let new = label.timing.as_mut()?;
    let old = pending.timing().filter(|_| !pending.is_unplanned() || pending.is_tentative())?;
    if new.recurrence != old.recurrence || ![Start::Now, old.start].contains(&new.start) {
        return None;
    }
    new.start = old.start;
    Some(corrected_time(pending, Some(now_ms)).unwrap_or_else(|| (pending.due_ms(), pending.kind)))
}

pub(super) const fn repeat_of((handle, has_same_content): (Handle, bool)) -> Result<Scheduled, Rejection> {
    if has_same_content { Ok(Scheduled { handle, duplicate: true, replaced: 0 }) } else { Err(Rejection::KeyReused) }
}
