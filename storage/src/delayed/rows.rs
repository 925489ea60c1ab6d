//! The rows of one partition. Numbers are big-endian, and a position is a due time (8 bytes) and a sequence number (8).
//!
//! ```text
//! key                   value
//! 00                    version (1), next sequence number (8), messages (8), bytes (8), head position (16), next key expiry (8),
//!                       in version 2: named puts (8), schedules (8),
//!                       and during a release: puts (4), last id (10), next running number (8), time (8),
//!                       and if it does not start at the head: its first position (16)
//! 01                    only from when damage is skipped until the rows are rebuilt: the path of the table
//! b position            the messages in stored form
//! c                     for each period of a clock: the period (8), its first sequence number (8), that of the next one (8)
//! d position            the put's entry, which the `entry` module describes
//! e position            the same, for schedules only
//! f position            for a schedule that has run: the position of its last occurrence (16), the time of that release (8)
//! g name hash (16)      empty: marks a schedule as declared in the code of workers
//! h name hash (16)      position, entry
//! k key hash (16)       content hash (8), expiry (8), position
//! x expiry, key hash    empty
//! ```
//!
//! The version is 2 exactly while a named put is pending.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use hqueue_protocol::id::MessageId;

use super::entry::DelayedPut;
use super::handle::Handle;
use super::last_run::LastRun;
use super::name::{NAME_ROW, NameDigest, PutName};
use super::table::{Change, DelayTable, Row, Value};
use crate::store::StoreError;

pub(crate) const STATE_KEY: &[u8] = &[0];
pub(crate) const REBUILD_KEY: &[u8] = &[1];
/// The `k` and `x` rows.
pub(crate) const KEY_ROWS: Range<&[u8]> = b"k"..b"y";
/// The first bytes of the rows that are looked up by a hash, and never scanned.
pub(crate) const HASHED_ROWS: [u8; 2] = [NAME_ROW, b'k'];
pub(crate) const BODY: u8 = b'b';
pub(crate) const DUE: u8 = b'd';
pub(super) const SCHEDULE: u8 = b'e';
pub(super) const MARK: u8 = b'g';
const WITHOUT_NAMES: u8 = 1;
const WITH_NAMES: u8 = 2;
const POSITION_BYTES: usize = 16;

/// The time of an event that is not scheduled.
pub(super) const NEVER: i64 = i64::MAX;

/// The size of what is pending.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub messages: u64,
    /// In stored form.
    pub bytes: u64,
    /// The puts that have a name, including schedules.
    pub named: u64,
    pub schedules: u64,
}

/// Says that `puts` consecutive puts may have been appended after a position in the partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Intent {
    pub(super) puts: u32,
    pub(super) after: MessageId,
    pub(super) next_number: u64,
    pub(super) at_ms: i64,
    /// The first of them, unless they start at the head.
    pub(super) first: Option<Handle>,
}

/// A partition's summary, which is part of every write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct State {
    pub(super) next_sequence: u64,
    pub(crate) totals: Totals,
    /// No pending put is lower. Scans start here, and so skip the deleted rows.
    pub(super) head: Handle,
    /// No idempotency key expires earlier.
    pub(super) key_expiry_ms: i64,
    pub(super) intent: Option<Intent>,
}

impl State {
    pub(super) fn empty(partition: i16) -> Self {
        let head = Handle { due_ms: NEVER, partition, sequence: 0 };
        Self { next_sequence: 0, totals: Totals::default(), head, key_expiry_ms: NEVER, intent: None }
    }

    /// The highest time at which a put was stored, which [`Update::next_handle`] leaves in the sequence numbers.
    pub(super) fn highest_clock_ms(&self) -> i64 {
        i64::try_from(self.next_sequence >> 16).unwrap_or(NEVER)
    }

    pub(crate) fn decode(partition: i16, mut bytes: &[u8]) -> Option<Self> {
        let version = bytes.try_get_u8().ok().filter(|version| [WITHOUT_NAMES, WITH_NAMES].contains(version))?;
        let mut state = Self {
            next_sequence: bytes.try_get_u64().ok()?,
            totals: Totals { messages: bytes.try_get_u64().ok()?, bytes: bytes.try_get_u64().ok()?, ..Totals::default() },
            head: get_position(partition, &mut bytes)?,
            key_expiry_ms: bytes.try_get_i64().ok()?,
            intent: None,
        };
        if version == WITH_NAMES {
            state.totals.named = bytes.try_get_u64().ok()?;
            state.totals.schedules = bytes.try_get_u64().ok()?;
        }
        if !bytes.is_empty() {
            state.intent = Some(Intent {
                puts: bytes.try_get_u32().ok()?,
                after: MessageId::new(bytes.try_get_i64().ok()?, bytes.try_get_i16().ok()?),
                next_number: bytes.try_get_u64().ok()?,
                at_ms: bytes.try_get_i64().ok()?,
                first: get_position(partition, &mut bytes),
            });
        }
        Some(state)
    }

    fn encode(&self) -> Vec<u8> {
        let version = if self.totals.named > 0 { WITH_NAMES } else { WITHOUT_NAMES };
        let mut out = vec![version];
        [self.next_sequence, self.totals.messages, self.totals.bytes].into_iter().for_each(|number| out.put_u64(number));
        put_position(&mut out, self.head);
        out.put_i64(self.key_expiry_ms);
        if version == WITH_NAMES {
            out.put_u64(self.totals.named);
            out.put_u64(self.totals.schedules);
        }
        if let Some(intent) = self.intent {
            out.put_u32(intent.puts);
            out.put_i64(intent.after.timestamp);
            out.put_i16(intent.after.sequence);
            out.put_u64(intent.next_number);
            out.put_i64(intent.at_ms);
            if let Some(first) = intent.first {
                put_position(&mut out, first);
            }
        }
        out
    }
}

/// One atomic write: changed rows, and the state that accounts for them. The last change of a row wins.
#[derive(Debug)]
pub(super) struct Update {
    pub(super) state: State,
    pub(super) changes: Vec<Change>,
}

impl Update {
    pub(super) const fn of(state: State) -> Self {
        Self { state, changes: Vec::new() }
    }

    /// The handle that the next inserted put gets. Following the clock keeps handles unique after a truncation or a restore.
    pub(super) fn next_handle(&self, due_ms: i64, now_ms: i64) -> Handle {
        Handle { due_ms, sequence: self.state.next_sequence.max(now_ms.unsigned_abs() << 16), ..self.state.head }
    }

    pub(super) fn insert(&mut self, put: &DelayedPut, body: Vec<u8>) {
        self.insert_entry(put);
        self.changes.push(Change::put(key(BODY, put.handle), body));
    }

    /// Like [`insert`](Self::insert), for a put that has the [next handle](Self::next_handle).
    pub(super) fn insert_new(&mut self, put: &DelayedPut, body: Vec<u8>) {
        let first = self.changes.len();
        self.insert(put, body);
        for change in self.changes.iter_mut().skip(first) {
            // The keys of all other rows of a put that is not suspended contain the handle.
            change.is_new = change.key.first() != Some(&NAME_ROW);
        }
    }

    /// Counts a put, and writes all of its rows but the body.
    pub(super) fn insert_entry(&mut self, put: &DelayedPut) {
        let state = &mut self.state;
        state.next_sequence = state.next_sequence.max(put.handle.sequence + 1);
        state.head = state.head.min(put.handle);
        state.totals.messages += u64::from(put.messages);
        state.totals.bytes += u64::from(put.bytes);
        let entry = Bytes::from(put.encode());
        if let Some(name) = put.name() {
            state.totals.named += 1;
            let mut value = Vec::with_capacity(POSITION_BYTES + entry.len());
            put_position(&mut value, put.handle);
            value.put_slice(&entry);
            self.changes.push(Change::put(name.row_key(), value));
        }
        if put.recurrence().is_some() {
            state.totals.schedules += 1;
            self.changes.push(Change::put(key(SCHEDULE, put.handle), entry.clone()));
            self.changes.extend(put.last_run.map(|run| run.row(put.handle)));
        }
        if let Some(name) = put.name().filter(|_| put.suspension.is_some()) {
            self.set_mark(name.digest(), true);
        }
        self.changes.push(Change::put(key(DUE, put.handle), entry));
    }

    pub(super) fn remove(&mut self, put: &DelayedPut) {
        let totals = &mut self.state.totals;
        totals.messages = totals.messages.saturating_sub(put.messages.into());
        totals.bytes = totals.bytes.saturating_sub(put.bytes.into());
        let entry_bytes = put.encode().len();
        if let Some(name) = put.name() {
            totals.named = totals.named.saturating_sub(1);
            self.changes.push(Change::delete(name.row_key(), POSITION_BYTES + entry_bytes));
        }
        if put.recurrence().is_some() {
            totals.schedules = totals.schedules.saturating_sub(1);
            self.changes.push(Change::delete(key(SCHEDULE, put.handle), entry_bytes));
            self.changes.push(LastRun::deletion(put.handle));
        }
        self.changes.push(Change::delete(key(DUE, put.handle), entry_bytes));
        self.changes.push(Change::delete(key(BODY, put.handle), put.bytes as usize));
        if totals.messages == 0 {
            self.state.head.due_ms = NEVER;
        }
    }

    /// A mark belongs to the name, so it stays while its schedule is renewed or moved.
    pub(super) fn set_mark(&mut self, name: NameDigest, is_marked: bool) {
        let key = name.row_key(MARK);
        self.changes.push(if is_marked { Change::put(key, Bytes::new()) } else { Change::delete(key, 0) });
    }

    /// Removes a put that has no successor.
    pub(super) fn discard(&mut self, put: &DelayedPut) {
        self.remove(put);
        if let Some(name) = put.name().filter(|_| put.recurrence().is_some()) {
            self.set_mark(name.digest(), false);
        }
    }

    /// Frees the name of a single put, which stays pending under its handle.
    pub(super) fn unname(&mut self, put: &DelayedPut) {
        let Some(name) = put.name() else { return };
        self.state.totals.named = self.state.totals.named.saturating_sub(1);
        self.changes.push(Change::delete(name.row_key(), POSITION_BYTES + put.encode().len()));
        self.changes.push(Change::put(key(DUE, put.handle), DelayedPut { label: None, ..put.clone() }.encode()));
    }

    fn into_changes(self) -> Vec<Change> {
        let Self { state, mut changes } = self;
        // The sort is stable, so the last change of each row comes first and is kept.
        changes.reverse();
        changes.sort_by(|a, b| a.key.cmp(&b.key));
        changes.dedup_by(|a, b| a.key == b.key);
        changes.push(Change::put(Bytes::from_static(STATE_KEY), state.encode()));
        changes
    }
}

/// Typed access to one partition of a table.
#[derive(Debug)]
pub(super) struct Rows {
    table: Arc<dyn DelayTable>,
    partition: i16,
    /// The table's generation at the last load.
    generation: u64,
    /// The puts that the latest write was to remove.
    removed: parking_lot::Mutex<Vec<Handle>>,
}

impl Rows {
    pub(super) const fn new(table: Arc<dyn DelayTable>, partition: i16) -> Self {
        Self { table, partition, generation: 0, removed: parking_lot::Mutex::new(Vec::new()) }
    }

    pub(super) fn table(&self) -> &dyn DelayTable {
        &*self.table
    }

    pub(super) const fn partition(&self) -> i16 {
        self.partition
    }

    /// Returns the state, and the value of the row that requests a rebuild.
    pub(super) async fn load(&mut self) -> Result<(State, Option<Bytes>), StoreError> {
        self.table.acquire(self.partition).await?;
        self.generation = self.table.generation();
        let state = match self.get(Bytes::from_static(STATE_KEY)).await? {
            Some(value) => State::decode(self.partition, &value).ok_or_else(|| self.damaged())?,
            None => State::empty(self.partition),
        };
        Ok((state, self.get(Bytes::from_static(REBUILD_KEY)).await?))
    }

    /// Whether the table has skipped damage since the last load. Reads then fail, because deleted puts may be back.
    pub(super) fn is_outdated(&self) -> bool {
        self.generation != self.table.generation()
    }

    fn unless_outdated<T>(&self, read: Result<T, StoreError>) -> Result<T, StoreError> {
        if read.is_ok() && self.is_outdated() { Err(self.damage("damaged rows were just skipped; try again")) } else { read }
    }

    pub(super) fn take_removed(&self) -> Vec<Handle> {
        std::mem::take(&mut self.removed.lock())
    }

    fn changes_of(&self, update: Update) -> Vec<Change> {
        let changes = update.into_changes();
        let deleted = changes.iter().filter(|change| matches!(change.value, Value::Deleted { .. }));
        *self.removed.lock() =
            deleted.filter_map(|change| get_position(self.partition, &mut change.key.strip_prefix(&[DUE])?)).collect();
        changes
    }

    pub(super) async fn write(&self, update: Update) -> Result<State, StoreError> {
        let state = update.state;
        self.table.write(self.partition, self.changes_of(update)).await.map(|()| state)
    }

    /// Writes new puts. The table may refuse them if they take more space than those that they replace.
    pub(super) async fn write_puts(&self, update: Update, before: Totals) -> Result<State, StoreError> {
        let state = update.state;
        if state.totals.bytes <= before.bytes {
            return self.write(update).await;
        }
        self.table.write_growing(self.partition, self.changes_of(update)).await.map(|()| state)
    }

    pub(super) async fn scan(&self, keys: Range<Bytes>, limit: usize) -> Result<Vec<Row>, StoreError> {
        if keys.is_empty() || limit == 0 {
            return Ok(Vec::new());
        }
        self.unless_outdated(self.table.scan(self.partition, keys, limit).await)
    }

    pub(super) async fn get(&self, key: Bytes) -> Result<Option<Bytes>, StoreError> {
        let end = [&key[..], &[0]].concat().into();
        Ok(self.scan(key..end, 1).await?.pop().map(|(_, value)| value))
    }

    pub(super) async fn get_many(&self, keys: Vec<Bytes>) -> Result<Vec<Option<Bytes>>, StoreError> {
        if keys.is_empty() { Ok(Vec::new()) } else { self.unless_outdated(self.table.get_many(self.partition, keys).await) }
    }

    /// The first `limit` puts at or after `from` that are due before `before_ms`.
    pub(super) async fn puts(&self, from: Handle, before_ms: i64, limit: usize) -> Result<Vec<DelayedPut>, StoreError> {
        self.entries(DUE, from, before_ms, limit).await
    }

    /// The first `limit` schedules at or after `from`.
    pub(super) async fn schedules(&self, from: Handle, limit: usize) -> Result<Vec<DelayedPut>, StoreError> {
        self.entries(SCHEDULE, from, NEVER, limit).await
    }

    async fn entries(&self, kind: u8, from: Handle, before_ms: i64, limit: usize) -> Result<Vec<DelayedPut>, StoreError> {
        let rows = self.scan(key(kind, from)..key(kind, Handle { due_ms: before_ms, sequence: 0, ..from }), limit).await?;
        self.decode_entries(rows)
    }

    pub(super) fn decode_entries(&self, rows: Vec<Row>) -> Result<Vec<DelayedPut>, StoreError> {
        let decode = |(key, entry): Row| DelayedPut::decode(get_position(self.partition, &mut key.get(1..)?)?, &entry);
        rows.into_iter().map(|row| decode(row).ok_or_else(|| self.damaged())).collect()
    }

    pub(super) async fn put_at(&self, handle: Handle) -> Result<Option<DelayedPut>, StoreError> {
        let first = self.puts(handle, handle.due_ms.saturating_add(1), 1).await?.pop();
        Ok(first.filter(|put| put.handle == handle))
    }

    /// The same for several handles, in one read.
    pub(super) async fn puts_at(&self, handles: &[Handle]) -> Result<Vec<Option<DelayedPut>>, StoreError> {
        let entries = self.get_many(handles.iter().map(|handle| key(DUE, *handle)).collect()).await?;
        let decode = |handle: Handle, entry: Bytes| DelayedPut::decode(handle, &entry).ok_or_else(|| self.damaged());
        let own =
            handles.iter().zip(entries).map(|(handle, entry)| (*handle, entry.filter(|_| handle.partition == self.partition)));
        own.map(|(handle, entry)| entry.map(|entry| decode(handle, entry)).transpose()).collect()
    }

    /// The pending put of each name.
    pub(super) async fn named(&self, names: &[&PutName]) -> Result<Vec<Option<DelayedPut>>, StoreError> {
        self.with_digests(&names.iter().map(|name| name.digest()).collect::<Vec<_>>()).await
    }

    pub(super) async fn with_digests(&self, names: &[NameDigest]) -> Result<Vec<Option<DelayedPut>>, StoreError> {
        let values = self.get_many(names.iter().map(|name| name.row_key(NAME_ROW)).collect()).await?;
        values.into_iter().map(|value| value.map(|value| self.decode_named(&value)).transpose()).collect()
    }

    pub(super) fn decode_named(&self, mut value: &[u8]) -> Result<DelayedPut, StoreError> {
        let handle = get_position(self.partition, &mut value);
        handle.and_then(|handle| DelayedPut::decode(handle, value)).ok_or_else(|| self.damaged())
    }

    /// The messages of consecutive puts.
    pub(super) async fn bodies(&self, puts: &[DelayedPut]) -> Result<Vec<Bytes>, StoreError> {
        let (Some(first), Some(last)) = (puts.first(), puts.last()) else { return Ok(Vec::new()) };
        let rows = self.scan(key(BODY, first.handle)..key(BODY, last.handle.next_in(self.partition)), puts.len()).await?;
        if !rows.iter().map(|(key, _)| key.clone()).eq(puts.iter().map(|put| key(BODY, put.handle))) {
            return Err(self.damaged());
        }
        Ok(rows.into_iter().map(|(_, body)| body).collect())
    }

    /// The messages of each put that is still pending.
    pub(super) async fn bodies_at(&self, handles: &[Handle]) -> Result<Vec<Option<Bytes>>, StoreError> {
        self.get_many(handles.iter().map(|handle| key(BODY, *handle)).collect()).await
    }

    pub(super) fn damaged(&self) -> StoreError {
        self.damage("a row is missing, damaged or written by a newer release")
    }

    fn damage(&self, reason: &str) -> StoreError {
        let reason = reason.to_owned();
        StoreError::Damaged { path: format!("delayed messages of partition {}", self.partition).into(), reason }
    }
}

pub(super) fn key(kind: u8, handle: Handle) -> Bytes {
    let mut key = Vec::with_capacity(1 + POSITION_BYTES);
    key.push(kind);
    put_position(&mut key, handle);
    key.into()
}

pub(super) fn put_position(out: &mut Vec<u8>, handle: Handle) {
    out.put_i64(handle.due_ms);
    out.put_u64(handle.sequence);
}

pub(super) fn get_position(partition: i16, bytes: &mut &[u8]) -> Option<Handle> {
    Some(Handle { due_ms: bytes.try_get_i64().ok()?, partition, sequence: bytes.try_get_u64().ok()? })
}
