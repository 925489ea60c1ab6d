//! The delayed puts of one partition.
//!
//! A release has three durable steps: record an intent, append the messages, delete the puts together with the intent. If an intent
//! is found, the partition is read from the position that it names, and only the messages that are not there stay pending. The write
//! that deletes a recurring put also stores its next occurrence, so each occurrence is released once too.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{PREFIX_LEN, PutBatch, StoredMessage, StoredSlice};

use super::declarations::Declarations;
use super::entry::{DelayedPut, Kind, to_u32};
use super::handle::Handle;
use super::idempotency::{self, KnownKeys, PutKey};
use super::intake::{Intake, repeat_of};
use super::last_run;
use super::moves::Moves;
use super::name::PutName;
use super::origins::Origins;
use super::put::{Cancellation, NewPut, PutChain, Rejection, Scheduled};
use super::rebuild;
use super::release_order::ReleaseOrder;
use super::renewal::Renewals;
use super::review::Review;
use super::rows::{Intent, NEVER, Rows, State, Totals, Update};
use super::stamp::{Appended, HEADER};
use super::suspension::{SuspensionEvent, Suspensions};
use super::table::DelayTable;
use super::upcoming::Upcoming;
use crate::store::{IdRuns, QueueStore, StoreError};

/// The most puts that are written together.
pub const GROUP_PUTS: usize = 1024;
/// The size limit of a group with more than one put.
pub const GROUP_BYTES: usize = 1 << 20;

/// A release of several puts fits one call to HBase, because an interruption can reorder separate calls.
const RELEASE_MESSAGES: usize = 1000;
/// Expired idempotency keys are collected for this long, to delete many at once.
const KEY_SWEEP_MS: i64 = 5_000;

/// Only the partition's owner may use it. Call [`load`](Self::load) and [`recover`](Self::recover) before the first operation and
/// after any error. No method is cancel-safe.
#[derive(Debug)]
pub struct Schedule {
    rows: Rows,
    store: Arc<dyn QueueStore>,
    state: State,
    is_loaded: bool,
    /// Set while the append of the current intent is known to have failed: the ids that it was given.
    failed_append: Option<IdRuns>,
    keep_keys_until_ms: i64,
    key_window_ms: i64,
    origins: Origins,
    order: ReleaseOrder,
    renewals: Renewals,
    review: Review,
    declarations: Arc<Declarations>,
    suspensions: Suspensions,
    upcoming: Upcoming,
}

impl Schedule {
    #[must_use]
    pub fn new(table: Arc<dyn DelayTable>, store: Arc<dyn QueueStore>, partition: i16) -> Self {
        let (rows, state) = (Rows::new(table, partition), State::empty(partition));
        Self {
            rows,
            store,
            state,
            is_loaded: false,
            failed_append: None,
            keep_keys_until_ms: i64::MIN,
            key_window_ms: 0,
            origins: Origins::default(),
            order: ReleaseOrder::default(),
            renewals: Renewals::default(),
            review: Review::default(),
            declarations: Arc::default(),
            suspensions: Suspensions::new(),
            upcoming: Upcoming::default(),
        }
    }

    /// Makes its recurring puts follow the code of these workers.
    #[must_use]
    pub fn following(self, declarations: Arc<Declarations>) -> Self {
        Self { declarations, ..self }
    }

    /// Sets the queue's deduplication window, which keys keep if the clock turns out to have been behind.
    pub const fn set_key_window(&mut self, ms: i64) {
        self.key_window_ms = ms;
    }

    /// Deletes no expired idempotency key before this time.
    pub const fn keep_keys_until(&mut self, ms: i64) {
        self.keep_keys_until_ms = ms;
    }

    /// The puts that the latest operation has released, cancelled or replaced, if it has succeeded and reported any.
    pub fn take_removed(&self) -> Vec<Handle> {
        self.rows.take_removed()
    }

    /// What the latest release has done to follow the workers' code, if it has succeeded.
    pub fn take_suspension_events(&mut self) -> Vec<(PutName, SuspensionEvent)> {
        self.suspensions.take_events()
    }

    #[must_use]
    pub const fn totals(&self) -> Totals {
        self.state.totals
    }

    /// Every later put has at least this [`Handle::sequence`].
    #[must_use]
    pub const fn next_sequence(&self) -> u64 {
        self.state.next_sequence
    }

    /// No pending put is due earlier.
    #[must_use]
    pub fn next_due_ms(&self) -> Option<i64> {
        (self.state.totals.messages > 0).then(|| self.order.next_due_ms(self.state.head))
    }

    /// Says why a recurring put is not renewed, if there is such a put.
    #[must_use]
    pub fn renewal_error(&self) -> Option<String> {
        (self.state.totals.schedules > 0).then(|| self.renewals.error(self.store.now().earliest_ms)).flatten()
    }

    /// Forgets everything, after the table was cleared or the partition had another owner.
    pub fn reset(&mut self) {
        (self.state, self.is_loaded, self.failed_append) = (State::empty(self.rows.partition()), false, None);
    }

    /// The earliest time at which [`release`](Self::release) has work to do.
    #[must_use]
    pub fn next_release_ms(&self) -> Option<i64> {
        if self.is_loaded && self.review.is_running() {
            return Some(0);
        }
        let suspensions_ms =
            if self.state.totals.schedules > 0 { self.suspensions.next_step_ms(&self.declarations) } else { NEVER };
        // Clocks are rounded down, so a put is only certain to be due once its millisecond has passed.
        self.order.next_due_ms(self.state.head).min(self.next_key_sweep_ms()).min(suspensions_ms).checked_add(1)
    }

    /// Reads the state unless it is known, and fences earlier owners. The caller then confirms that it still owns the partition.
    pub async fn load(&mut self) -> Result<(), StoreError> {
        self.is_loaded &= !self.rows.is_outdated();
        if !self.is_loaded {
            self.state = rebuild::load(&mut self.rows, &*self.store).await?;
            (self.origins, self.order) = (Origins::read(&self.rows).await?, ReleaseOrder::default());
            self.upcoming = Upcoming::default();
            self.review = Review::new(&self.state);
            self.suspensions = Suspensions::new();
            self.is_loaded = true;
        }
        self.follow_clock();
        Ok(())
    }

    /// Resolves an interrupted release, if there is one. Messages that arrived before `expired_before_ms` have passed their TTL.
    pub async fn recover(&mut self, expired_before_ms: i64) -> Result<(), StoreError> {
        let Some(intent) = self.state.intent else { return Ok(()) };
        if let Some(ids) = &self.failed_append {
            self.is_loaded = false;
            self.rows.table().retract(self.rows.partition(), ids).await?;
            self.is_loaded = true;
        }
        // This fails until the log is reopened, which may bring a failed append to light.
        self.store.sync().await?;
        let puts = self.rows.puts(intent.first.unwrap_or(self.state.head), NEVER, intent.puts as usize).await?;
        let appended = Appended::read(&*self.store, self.rows.partition(), intent).await?;
        // Expiry may have removed the evidence. It would have removed these messages too, so they count as released.
        let is_expired = self.failed_append.is_none()
            && intent.at_ms <= expired_before_ms
            && appended.unreadable >= puts.iter().map(|put| u64::from(put.messages)).sum();
        let mut update = Update::of(State { intent: None, ..self.state });
        for (put, body) in puts.iter().zip(self.rows.bodies(&puts).await?) {
            let (mut rest, mut messages) = (Vec::new(), 0);
            self.for_each_message(body.clone(), |message| {
                if !is_expired && !message.header(HEADER).is_some_and(|stamp| appended.stamps.contains(stamp)) {
                    rest.extend_from_slice(message.raw);
                    messages += 1;
                }
            })?;
            if messages == 0 {
                update.remove(put);
                if put.recurrence().is_some() {
                    self.renew(&mut update, put, body, intent.at_ms)?;
                }
            } else if messages < put.messages {
                // The release has begun, so the name is free.
                let bytes = to_u32(rest.len());
                update.remove(put);
                update.insert(&DelayedPut { messages, bytes, kind: Kind::Partial, label: None, ..put.clone() }, rest);
                self.order.rewind(put.handle);
            }
        }
        self.commit(update).await
    }

    /// Stores a group within [`GROUP_PUTS`] and [`GROUP_BYTES`] in one write. `admit` is asked for room for each new put.
    pub async fn put(
        &mut self,
        puts: Vec<NewPut>,
        now_ms: i64,
        admit: impl FnMut(u64) -> bool + Send,
    ) -> Result<Vec<Result<Scheduled, Rejection>>, StoreError> {
        let chains: Vec<_> = puts.iter().filter_map(|put| put.chain.clone()).collect();
        self.write_group(puts, now_ms, admit).await.inspect_err(|_| chains.iter().for_each(PutChain::fail))
    }

    async fn write_group(
        &mut self,
        puts: Vec<NewPut>,
        now_ms: i64,
        mut admit: impl FnMut(u64) -> bool + Send,
    ) -> Result<Vec<Result<Scheduled, Rejection>>, StoreError> {
        let mut intake =
            Intake::read(&self.rows, &self.declarations, self.state, &puts, now_ms, self.key_time_ms(now_ms)).await?;
        let now = self.store.now();
        let mut has_new_origin = false;
        let mut results = Vec::with_capacity(puts.len());
        // Kept until the copies of the messages are written.
        let _reservations: Vec<_> = puts.iter().map(|put| put.batch.reservation.clone()).collect();
        for put in puts {
            let period = put.period;
            let result = intake.add(put, &mut admit);
            if let Ok(Scheduled { handle, duplicate: false, .. }) = result {
                has_new_origin |= period.is_some_and(|period| self.origins.record(period, handle.sequence, &now));
                self.order.rewind(handle);
            }
            results.push(result);
        }
        let mut update = intake.update;
        update.changes.extend(has_new_origin.then(|| self.origins.row()));
        if !update.changes.is_empty() {
            self.is_loaded = false;
            self.upcoming.apply(&update.changes);
            self.state = self.rows.write_puts(update, self.state.totals).await?;
            self.is_loaded = true;
        }
        Ok(results)
    }

    /// What [`put`](Self::put) would return if `key` is in use. Stores nothing.
    pub async fn lookup(&self, key: PutKey, now_ms: i64) -> Result<Option<Result<Scheduled, Rejection>>, StoreError> {
        Ok(KnownKeys::read(&self.rows, vec![key]).await?.find(key, self.key_time_ms(now_ms)).map(repeat_of))
    }

    /// Cancels a group of puts in one write.
    pub async fn cancel(&mut self, handles: &[Handle]) -> Result<Vec<Cancellation>, StoreError> {
        let found = self.rows.puts_at(handles).await?;
        let result = |put: Option<DelayedPut>| put.map_or(Cancellation::NotPending, |put| Cancellation::Cancelled(put.messages));
        Ok(self.remove(found).await?.into_iter().map(result).collect())
    }

    /// Cancels the puts that have these names in one write, and returns them.
    pub async fn cancel_named(&mut self, names: &[PutName]) -> Result<Vec<Option<DelayedPut>>, StoreError> {
        let found = self.rows.named(&names.iter().collect::<Vec<_>>()).await?;
        self.remove(found).await
    }

    /// The pending put that has this name.
    pub async fn find(&self, name: &PutName) -> Result<Option<DelayedPut>, StoreError> {
        let mut put = self.rows.named(&[name]).await?.pop().flatten();
        last_run::look_up(&self.rows, put.iter_mut()).await?;
        Ok(put)
    }

    /// The first `limit` puts that sort after `after`, which may belong to any partition.
    pub async fn list(&self, after: Option<Handle>, limit: usize) -> Result<Vec<DelayedPut>, StoreError> {
        let puts = self.rows.puts(self.start_after(after), NEVER, limit).await?;
        last_run::add_to_page(&self.rows, puts).await
    }

    /// Like [`list`](Self::list), for recurring puts only.
    pub async fn list_recurring(&self, after: Option<Handle>, limit: usize) -> Result<Vec<DelayedPut>, StoreError> {
        let puts = self.rows.schedules(self.start_after(after), if self.state.totals.schedules > 0 { limit } else { 0 }).await?;
        last_run::add_to_page(&self.rows, puts).await
    }

    /// The messages of a pending put, in stored form and without ids.
    pub async fn read(&self, handle: Handle) -> Result<Option<Bytes>, StoreError> {
        let put = self.rows.put_at(handle).await?;
        Ok(self.rows.bodies(put.as_slice()).await?.pop())
    }

    /// Like [`read`](Self::read), for several puts.
    pub async fn read_many(&self, handles: &[Handle]) -> Result<Vec<Option<Bytes>>, StoreError> {
        self.rows.bodies_at(handles).await
    }

    /// Appends the first due put, and further ones up to `max_bytes`, as one batch. Returns the number of messages.
    pub async fn release(&mut self, now_ms: i64, max_bytes: usize) -> Result<usize, StoreError> {
        self.release_with(now_ms, max_bytes, |_| std::future::ready(())).await
    }

    /// Like [`release`](Self::release). Awaits `reserve` with the size of the messages before it reads them, and keeps the result
    /// for as long as they are in memory.
    pub async fn release_with<F: Future>(
        &mut self,
        now_ms: i64,
        max_bytes: usize,
        reserve: impl FnOnce(usize) -> F,
    ) -> Result<usize, StoreError> {
        let shifted_at_ms = self.follow_clock();
        // If the clock has stepped back since the caller read it, the shifts apply to the new time.
        let now_ms = if self.order.is_shifted() { now_ms.min(shifted_at_ms) } else { now_ms };
        let is_release_due = self.order.next_due_ms(self.state.head) < now_ms;
        if self.state.totals.schedules > 0 && self.suspensions.take_turn(&self.declarations, is_release_due, now_ms) {
            let mut update = Update::of(self.state);
            let moves = self.suspensions.step(&self.rows, &self.declarations, &mut update, &self.store.now()).await?;
            return self.write_moves(update, moves, reserve).await.map(|()| 0);
        }
        if self.review.take_turn(is_release_due, now_ms) {
            let moves = self.review.step(&self.rows, self.store.now().latest_ms).await?;
            return self.write_moves(Update::of(self.state), moves, reserve).await.map(|()| 0);
        }
        let mut puts = self.order.due(&self.rows, self.state.head, now_ms, RELEASE_MESSAGES).await?;
        if puts.is_empty() && self.order.is_shifted() && self.next_key_sweep_ms() >= now_ms {
            // Only a cursor has moved, so there is nothing to write.
            return Ok(0);
        }
        let (mut count, mut bytes) = (0, 0);
        let fits = |put: &&DelayedPut| {
            count += put.messages as usize;
            bytes += put.bytes as usize;
            count <= RELEASE_MESSAGES && bytes <= max_bytes.min(GROUP_BYTES)
        };
        let fitting = puts.iter().take_while(fits).count();
        puts.truncate(fitting.max(1));
        // An unplanned schedule is only renewed, so it cannot be part of an intent.
        let is_unplanned = puts.first().is_some_and(DelayedPut::is_unplanned);
        puts.truncate(puts.iter().take_while(|put| put.is_unplanned() == is_unplanned).count());
        let copies = |put: &DelayedPut| 1 + usize::from(put.recurrence().is_some());
        let needed = puts.iter().map(|put| put.bytes as usize * copies(put)).sum();
        let memory = if puts.is_empty() { None } else { Some(reserve(needed).await) };
        let bodies = self.rows.bodies(&puts).await?;
        let mut recurring = Vec::new();
        for (put, body) in puts.iter().zip(&bodies) {
            recurring.extend(put.recurrence().map(|_| (put, body.clone())));
        }
        let messages =
            if puts.is_empty() || is_unplanned { 0 } else { self.append(&puts, bodies, now_ms, self.order.is_shifted()).await? };
        let _memory = memory.filter(|_| !recurring.is_empty());
        let mut update = Update::of(State { intent: None, ..self.state });
        puts.iter().for_each(|put| update.remove(put));
        if update.state.totals.messages > 0 {
            update.state.head = self.head_without(&puts).await?;
        }
        let first_left = update.state.head;
        for (put, body) in recurring {
            self.renew(&mut update, put, body, now_ms)?;
            // A thousand renewals take many milliseconds, for which other queues should not wait.
            tokio::task::coop::consume_budget().await;
        }
        if self.next_key_sweep_ms() < now_ms {
            idempotency::expire(&self.rows, self.key_time_ms(now_ms), &mut update).await?;
        }
        self.upcoming.advance(first_left);
        self.commit(update).await.map(|()| messages)
    }

    /// Releases one pending put at once, whenever it is due. Returns the number of messages, which is 0 for a recurring put.
    pub async fn release_early(&mut self, handle: Handle, now_ms: i64) -> Result<usize, StoreError> {
        let Some(put) = self.rows.put_at(handle).await?.filter(|put| put.recurrence().is_none()) else { return Ok(0) };
        let puts = std::slice::from_ref(&put);
        let bodies = self.rows.bodies(puts).await?;
        let messages = self.append(puts, bodies, now_ms, true).await?;
        let mut update = Update::of(State { intent: None, ..self.state });
        update.remove(&put);
        self.commit(update).await.map(|()| messages)
    }

    async fn write_moves<F: Future>(
        &mut self,
        mut update: Update,
        moves: Moves,
        reserve: impl FnOnce(usize) -> F,
    ) -> Result<(), StoreError> {
        let read = moves.add_to(&mut update, &self.rows, self.store.now().latest_ms, reserve).await;
        // The pass has gone on to its next page, so it has to start again.
        let _memory = read.inspect_err(|_| self.is_loaded = false)?;
        if update.changes.is_empty() {
            return Ok(());
        }
        self.order.rewind(update.state.head);
        self.commit(update).await
    }

    fn renew(&mut self, update: &mut Update, put: &DelayedPut, body: Bytes, now_ms: i64) -> Result<(), StoreError> {
        let handle = self.renewals.renew(update, put, body, now_ms).ok_or_else(|| self.rows.damaged())?;
        self.order.rewind(handle);
        Ok(())
    }

    /// Deletes the puts in one write and returns them, except for repeats and those whose release has begun.
    async fn remove(&mut self, mut puts: Vec<Option<DelayedPut>>) -> Result<Vec<Option<DelayedPut>>, StoreError> {
        let mut update = Update::of(self.state);
        let mut seen = HashSet::new();
        for put in &mut puts {
            put.take_if(|put| put.kind == Kind::Partial || !seen.insert(put.handle));
            put.iter().for_each(|put| update.discard(put));
        }
        if !update.changes.is_empty() {
            self.commit(update).await?;
        }
        Ok(puts)
    }

    fn start_after(&self, after: Option<Handle>) -> Handle {
        let head = self.state.head;
        after.map_or(head, |after| after.next_in(head.partition).max(head))
    }

    /// Updates the shifts, and returns the time to which they apply.
    fn follow_clock(&mut self) -> i64 {
        if self.state.totals.messages == 0 {
            self.origins.forget_earlier();
        }
        let now = self.store.now();
        self.order.set_shifts(self.origins.shifts(&now), self.state.head);
        self.review.follow(&self.state, now.latest_ms);
        now.earliest_ms
    }

    /// The first put that is left after these consecutive ones are removed.
    async fn head_without(&self, puts: &[DelayedPut]) -> Result<Handle, StoreError> {
        let keeps_first = self.order.is_shifted() && self.rows.puts(self.state.head, NEVER, 1).await?.first() != puts.first();
        let after = puts.last().filter(|_| !keeps_first).map(|put| put.handle);
        let start = self.upcoming.skip(self.start_after(after));
        Ok(self.rows.puts(start, NEVER, 1).await?.pop().ok_or_else(|| self.rows.damaged())?.handle)
    }

    /// The time with which the stored expiry of a key is compared.
    fn key_time_ms(&self, now_ms: i64) -> i64 {
        now_ms.saturating_sub(self.key_extension_ms())
    }

    fn key_extension_ms(&self) -> i64 {
        self.store.now().extension_ms(self.key_window_ms)
    }

    fn next_key_sweep_ms(&self) -> i64 {
        let expiry_ms = self.state.key_expiry_ms.saturating_add(self.key_extension_ms());
        expiry_ms.saturating_add(KEY_SWEEP_MS).max(self.keep_keys_until_ms)
    }

    /// Records the intent, and appends the messages durably. `may_overtake`: the puts need not be the first pending ones.
    async fn append(
        &mut self,
        puts: &[DelayedPut],
        bodies: Vec<Bytes>,
        now_ms: i64,
        may_overtake: bool,
    ) -> Result<usize, StoreError> {
        let mut batch = PutBatch::with_capacity(puts.len(), puts.iter().map(|put| put.bytes as usize).sum());
        for body in bodies {
            self.for_each_message(body, |message| {
                batch.push_fields(message.topic, message.raw.get(PREFIX_LEN..).unwrap_or_default())
            })?;
        }
        let (partition, messages) = (self.rows.partition(), batch.count());
        let committed = self.store.committed(partition)?;
        let after = committed.last.unwrap_or(MessageId::MIN);
        let first = puts.first().map(|put| put.handle).filter(|_| may_overtake);
        let intent = Intent { puts: to_u32(puts.len()), after, next_number: committed.next_number, at_ms: now_ms, first };
        self.failed_append = Some(IdRuns::default());
        self.commit(Update::of(State { intent: Some(intent), ..self.state })).await?;
        if let Some(reserving_ids) = self.store.ready(partition, messages) {
            reserving_ids.await?;
        }
        let append = self.store.append(partition, batch)?;
        self.failed_append = Some(append.ids);
        append.done.await.unwrap_or(Err(StoreError::Closed))?;
        self.failed_append = None;
        self.store.sync().await.map(|()| messages)
    }

    async fn commit(&mut self, update: Update) -> Result<(), StoreError> {
        self.is_loaded = false;
        self.upcoming.apply(&update.changes);
        self.state = self.rows.write(update).await?;
        self.is_loaded = true;
        Ok(())
    }

    fn for_each_message(&self, body: Bytes, mut visit: impl FnMut(StoredMessage<'_>)) -> Result<(), StoreError> {
        let slice = StoredSlice::from_stored(body).ok().flatten().ok_or_else(|| self.rows.damaged())?;
        slice.messages().try_for_each(|message| message.map(&mut visit)).map_err(|_| self.rows.damaged())
    }
}
