//! The delayed puts of one partition.
//!
//! A release has three durable steps: record an intent, append the messages, delete the puts together with the intent. If an intent
//! is found, the partition is read from the position that it names, and only the messages that are not there stay pending.

use std::sync::Arc;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{PREFIX_LEN, PutBatch, StoredMessage, StoredSlice};

use super::handle::Handle;
use super::idempotency::{self, KnownKeys, PutKey};
use super::origins::Origins;
use super::put::{Cancellation, MAX_PUT_BYTES, NewPut, Rejection, Scheduled};
use super::release_order::ReleaseOrder;
use super::rows::{DelayedPut, Intent, NEVER, Rows, State, Totals, Update};
use super::stamp::{Appended, HEADER, stamp};
use super::table::DelayTable;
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
        }
    }

    /// Sets the queue's deduplication window, which keys keep if the clock turns out to have been behind.
    pub const fn set_key_window(&mut self, ms: i64) {
        self.key_window_ms = ms;
    }

    /// Deletes no expired idempotency key before this time.
    pub const fn keep_keys_until(&mut self, ms: i64) {
        self.keep_keys_until_ms = ms;
    }

    #[must_use]
    pub const fn totals(&self) -> Totals {
        self.state.totals
    }

    /// No pending put is due earlier.
    #[must_use]
    pub fn next_due_ms(&self) -> Option<i64> {
        (self.state.totals.messages > 0).then(|| self.order.next_due_ms(self.state.head))
    }

    /// Forgets everything, after the table was cleared or the partition had another owner.
    pub fn reset(&mut self) {
        (self.state, self.is_loaded, self.failed_append) = (State::empty(self.rows.partition()), false, None);
    }

    /// The earliest time at which [`release`](Self::release) has work to do.
    #[must_use]
    pub fn next_release_ms(&self) -> Option<i64> {
        // Clocks are rounded down, so a put is only certain to be due once its millisecond has passed.
        self.order.next_due_ms(self.state.head).min(self.next_key_sweep_ms()).checked_add(1)
    }

    /// Reads the state unless it is known, and fences earlier owners. The caller then confirms that it still owns the partition.
    pub async fn load(&mut self) -> Result<(), StoreError> {
        if !self.is_loaded {
            self.state = self.rows.load().await?;
            (self.origins, self.order) = (Origins::read(&self.rows).await?, ReleaseOrder::default());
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
            self.for_each_message(body, |message| {
                if !is_expired && !message.header(HEADER).is_some_and(|stamp| appended.stamps.contains(stamp)) {
                    rest.extend_from_slice(message.raw);
                    messages += 1;
                }
            })?;
            if messages == 0 {
                update.remove(put);
            } else if messages < put.messages {
                self.order.rewind(put.handle);
                update.replace(put, &DelayedPut { messages, bytes: to_u32(rest.len()), is_partial: true, ..put.clone() }, rest);
            }
        }
        self.commit(update).await
    }

    /// Stores a group within [`GROUP_PUTS`] and [`GROUP_BYTES`] in one write. `admit` is asked for room for each new put.
    pub async fn put(
        &mut self,
        puts: Vec<NewPut>,
        now_ms: i64,
        mut admit: impl FnMut(u64) -> bool + Send,
    ) -> Result<Vec<Result<Scheduled, Rejection>>, StoreError> {
        let keys = puts.iter().filter_map(|put| put.key).collect();
        let mut known = KnownKeys::read(&self.rows, keys).await?;
        let mut update = Update::of(self.state);
        // Following the clock keeps handles unique after a truncation or a restore.
        update.state.next_sequence = self.state.next_sequence.max(now_ms.unsigned_abs() << 16);
        let (now, key_time_ms, mut has_new_origin) = (self.store.now(), self.key_time_ms(now_ms), false);
        let schedule = |NewPut { due_ms, batch, key, period }| {
            if let Some(earlier) = key.and_then(|key| known.find(key, key_time_ms)) {
                return repeat_of(earlier);
            }
            let handle = Handle { due_ms: due_ms.max(now_ms), sequence: update.state.next_sequence, ..self.state.head };
            let topic = batch.messages().next().and_then(Result::ok).ok_or(Rejection::Invalid)?.topic.to_vec();
            let body = stamp(&batch, handle).map_err(|_| Rejection::Invalid)?;
            match body.len() {
                bytes if bytes > MAX_PUT_BYTES => return Err(Rejection::TooLarge(bytes)),
                bytes if !admit(bytes as u64) => return Err(Rejection::Full(bytes as u64)),
                _ => update.state.next_sequence += 1,
            }
            let (messages, bytes) = (to_u32(batch.count()), to_u32(body.len()));
            update.insert(&DelayedPut { handle, messages, bytes, topic, is_partial: false, is_relative: period.is_some() }, body);
            has_new_origin |= period.is_some_and(|period| self.origins.record(period, handle.sequence, &now));
            self.order.rewind(handle);
            if let Some(key) = key {
                known.insert(key, handle, now_ms, &mut update);
            }
            Ok(Scheduled { handle, duplicate: false })
        };
        let results = puts.into_iter().map(schedule).collect();
        update.changes.extend(has_new_origin.then(|| self.origins.row()));
        if !update.changes.is_empty() {
            self.commit(update).await?;
        }
        Ok(results)
    }

    /// What [`put`](Self::put) would return if `key` is in use. Stores nothing.
    pub async fn lookup(&self, key: PutKey, now_ms: i64) -> Result<Option<Result<Scheduled, Rejection>>, StoreError> {
        Ok(KnownKeys::read(&self.rows, vec![key]).await?.find(key, self.key_time_ms(now_ms)).map(repeat_of))
    }

    /// Cancels a group of puts in one write.
    pub async fn cancel(&mut self, handles: &[Handle]) -> Result<Vec<Cancellation>, StoreError> {
        let (mut update, mut results) = (Update::of(self.state), Vec::new());
        for (index, handle) in handles.iter().enumerate() {
            let is_repeat = handles.iter().take(index).any(|earlier| earlier == handle);
            results.push(match self.rows.puts(*handle, handle.due_ms + 1, 1).await?.pop() {
                Some(put) if put.handle == *handle && !put.is_partial && !is_repeat => {
                    update.remove(&put);
                    Cancellation::Cancelled(put.messages)
                }
                _ => Cancellation::NotPending,
            });
        }
        if !update.changes.is_empty() {
            self.commit(update).await?;
        }
        Ok(results)
    }

    /// The first `limit` puts that sort after `after`, which may belong to any partition.
    pub async fn list(&self, after: Option<Handle>, limit: usize) -> Result<Vec<DelayedPut>, StoreError> {
        let head = self.state.head;
        self.rows.puts(after.map_or(head, |after| after.next_in(head.partition).max(head)), NEVER, limit).await
    }

    /// The messages of a pending put, in stored form and without ids.
    pub async fn read(&self, handle: Handle) -> Result<Option<Bytes>, StoreError> {
        let mut puts = self.rows.puts(handle, handle.due_ms.saturating_add(1), 1).await?;
        puts.retain(|put| put.handle == handle);
        Ok(self.rows.bodies(&puts).await?.pop())
    }

    /// Appends the first due put, and further ones up to `max_bytes`, as one batch. Returns the number of messages.
    pub async fn release(&mut self, now_ms: i64, max_bytes: usize) -> Result<usize, StoreError> {
        self.release_with(now_ms, max_bytes, |_| std::future::ready(())).await
    }

    /// Like [`release`](Self::release). Awaits `reserve` with the size of the messages before it reads them, and keeps the result
    /// until they are appended.
    pub async fn release_with<F: Future>(
        &mut self,
        now_ms: i64,
        max_bytes: usize,
        reserve: impl FnOnce(usize) -> F,
    ) -> Result<usize, StoreError> {
        let shifted_at_ms = self.follow_clock();
        // If the clock has stepped back since the caller read it, the shifts apply to the new time.
        let now_ms = if self.order.is_shifted() { now_ms.min(shifted_at_ms) } else { now_ms };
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
        let messages = if puts.is_empty() {
            0
        } else {
            let _memory = reserve(puts.iter().map(|put| put.bytes as usize).sum()).await;
            self.append(&puts, now_ms).await?
        };
        let mut update = Update::of(State { intent: None, ..self.state });
        puts.iter().for_each(|put| update.remove(put));
        if update.state.totals.messages > 0 {
            update.state.head = self.head_without(&puts).await?;
        }
        if self.next_key_sweep_ms() < now_ms {
            idempotency::expire(&self.rows, self.key_time_ms(now_ms), &mut update).await?;
        }
        self.commit(update).await.map(|()| messages)
    }

    /// Updates the shifts, and returns the time to which they apply.
    fn follow_clock(&mut self) -> i64 {
        if self.state.totals.messages == 0 {
            self.origins.forget_earlier();
        }
        let now = self.store.now();
        self.order.set_shifts(self.origins.shifts(&now), self.state.head);
        now.earliest_ms
    }

    /// The first put that is left after these consecutive ones are removed.
    async fn head_without(&self, puts: &[DelayedPut]) -> Result<Handle, StoreError> {
        let keeps_first = self.order.is_shifted() && self.list(None, 1).await?.first() != puts.first();
        let after = puts.last().filter(|_| !keeps_first).map(|put| put.handle);
        Ok(self.list(after, 1).await?.pop().ok_or_else(|| self.rows.damaged())?.handle)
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

    /// Records the intent, and appends the messages durably.
    async fn append(&mut self, puts: &[DelayedPut], now_ms: i64) -> Result<usize, StoreError> {
        let mut batch = PutBatch::with_capacity(puts.len(), puts.iter().map(|put| put.bytes as usize).sum());
        for body in self.rows.bodies(puts).await? {
            self.for_each_message(body, |message| {
                batch.push_fields(message.topic, message.raw.get(PREFIX_LEN..).unwrap_or_default())
            })?;
        }
        let (partition, messages) = (self.rows.partition(), batch.count());
        let committed = self.store.committed(partition)?;
        let after = committed.last.unwrap_or(MessageId::MIN);
        let first = puts.first().map(|put| put.handle).filter(|_| self.order.is_shifted());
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
        self.state = self.rows.write(update).await?;
        self.is_loaded = true;
        Ok(())
    }

    fn for_each_message(&self, body: Bytes, mut visit: impl FnMut(StoredMessage<'_>)) -> Result<(), StoreError> {
        let slice = StoredSlice::from_stored(body).ok().flatten().ok_or_else(|| self.rows.damaged())?;
        slice.messages().try_for_each(|message| message.map(&mut visit)).map_err(|_| self.rows.damaged())
    }
}

const fn repeat_of((handle, has_same_content): (Handle, bool)) -> Result<Scheduled, Rejection> {
    if has_same_content { Ok(Scheduled { handle, duplicate: true }) } else { Err(Rejection::KeyReused) }
}

/// For sizes and counts that [`MAX_PUT_BYTES`] bounds.
fn to_u32(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
