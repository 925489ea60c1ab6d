//! The rows of one partition. Numbers are big-endian, and a position is a due time (8 bytes) and a sequence number (8).
//!
//! ```text
//! key                   value
//! 00                    version (1), next sequence number (8), messages (8), bytes (8), head position (16), next key expiry (8),
//!                       and during a release: puts (4), last id (10), next running number (8), time (8),
//!                       and if it does not start at the head: its first position (16)
//! b position            the messages in stored form
//! c                     for each period of a clock: the period (8), its first sequence number (8), that of the next one (8)
//! d position            messages (4), bytes (4), kind (1), topic of the first message
//! k key hash (16)       content hash (8), expiry (8), position
//! x expiry, key hash    empty
//! ```
//!
//! The kind is 1 for a put that is partly released, 2 for one whose due time was computed from a delay, and otherwise 0. Brokers before
//! 0.1.2 read kind 2 as 0, and ignore the `c` row and the first position of a release.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use hqueue_protocol::id::MessageId;

use super::handle::Handle;
use super::table::{Change, DelayTable, Row};
use crate::store::StoreError;

pub(crate) const STATE_KEY: &[u8] = &[0];
/// The `k` and `x` rows.
pub(crate) const KEY_ROWS: Range<&[u8]> = b"k"..b"y";
const BODY: u8 = b'b';
const DUE: u8 = b'd';
const VERSION: u8 = 1;
const PARTIAL: u8 = 1;
const RELATIVE: u8 = 2;

/// The time of an event that is not scheduled.
pub(super) const NEVER: i64 = i64::MAX;

/// The size of what is pending.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Totals {
    pub messages: u64,
    /// In stored form.
    pub bytes: u64,
}

/// A pending put, without its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayedPut {
    pub handle: Handle,
    pub messages: u32,
    pub bytes: u32,
    /// The topic of the first message.
    pub topic: Vec<u8>,
    /// Some of its messages have entered the partition, and the counts exclude them.
    pub(super) is_partial: bool,
    /// Its due time was computed from a delay, and so depends on the broker's clock.
    pub(super) is_relative: bool,
}

impl DelayedPut {
    fn decode(partition: i16, (key, mut value): Row) -> Option<Self> {
        let (messages, bytes, kind) = (value.try_get_u32().ok()?, value.try_get_u32().ok()?, value.try_get_u8().ok()?);
        Some(Self {
            handle: get_position(partition, &mut key.get(1..)?)?,
            messages,
            bytes,
            is_partial: kind == PARTIAL,
            is_relative: kind == RELATIVE,
            topic: value.to_vec(),
        })
    }

    fn encode(&self) -> Vec<u8> {
        let kind = if self.is_partial {
            PARTIAL
        } else if self.is_relative {
            RELATIVE
        } else {
            0
        };
        [&self.messages.to_be_bytes()[..], &self.bytes.to_be_bytes(), &[kind], &self.topic].concat()
    }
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

    pub(crate) fn decode(partition: i16, mut bytes: &[u8]) -> Option<Self> {
        bytes.try_get_u8().ok().filter(|version| *version == VERSION)?;
        let mut state = Self {
            next_sequence: bytes.try_get_u64().ok()?,
            totals: Totals { messages: bytes.try_get_u64().ok()?, bytes: bytes.try_get_u64().ok()? },
            head: get_position(partition, &mut bytes)?,
            key_expiry_ms: bytes.try_get_i64().ok()?,
            intent: None,
        };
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
        let mut out = vec![VERSION];
        [self.next_sequence, self.totals.messages, self.totals.bytes].into_iter().for_each(|number| out.put_u64(number));
        put_position(&mut out, self.head);
        out.put_i64(self.key_expiry_ms);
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

/// One atomic write: changed rows, and the state that accounts for them.
#[derive(Debug)]
pub(super) struct Update {
    pub(super) state: State,
    pub(super) changes: Vec<Change>,
}

impl Update {
    pub(super) const fn of(state: State) -> Self {
        Self { state, changes: Vec::new() }
    }

    pub(super) fn insert(&mut self, put: &DelayedPut, body: Vec<u8>) {
        self.state.totals.messages += u64::from(put.messages);
        self.state.totals.bytes += u64::from(put.bytes);
        self.state.head = self.state.head.min(put.handle);
        self.changes.extend([Change::put(key(DUE, put.handle), put.encode()), Change::put(key(BODY, put.handle), body)]);
    }

    pub(super) fn replace(&mut self, old: &DelayedPut, new: &DelayedPut, body: Vec<u8>) {
        self.subtract(old);
        self.insert(new, body);
    }

    pub(super) fn remove(&mut self, put: &DelayedPut) {
        self.subtract(put);
        self.changes.push(Change::delete(key(DUE, put.handle), put.encode().len()));
        self.changes.push(Change::delete(key(BODY, put.handle), put.bytes as usize));
    }

    fn subtract(&mut self, put: &DelayedPut) {
        let totals = &mut self.state.totals;
        totals.messages = totals.messages.saturating_sub(put.messages.into());
        totals.bytes = totals.bytes.saturating_sub(put.bytes.into());
        if totals.messages == 0 {
            self.state.head.due_ms = NEVER;
        }
    }
}

/// Typed access to one partition of a table.
#[derive(Debug)]
pub(super) struct Rows {
    table: Arc<dyn DelayTable>,
    partition: i16,
}

impl Rows {
    pub(super) const fn new(table: Arc<dyn DelayTable>, partition: i16) -> Self {
        Self { table, partition }
    }

    pub(super) fn table(&self) -> &dyn DelayTable {
        &*self.table
    }

    pub(super) const fn partition(&self) -> i16 {
        self.partition
    }

    pub(super) async fn load(&self) -> Result<State, StoreError> {
        self.table.acquire(self.partition).await?;
        match self.get(Bytes::from_static(STATE_KEY)).await? {
            Some(value) => State::decode(self.partition, &value).ok_or_else(|| self.damaged()),
            None => Ok(State::empty(self.partition)),
        }
    }

    pub(super) async fn write(&self, Update { state, mut changes }: Update) -> Result<State, StoreError> {
        changes.push(Change::put(Bytes::from_static(STATE_KEY), state.encode()));
        self.table.write(self.partition, changes).await.map(|()| state)
    }

    pub(super) async fn scan(&self, keys: Range<Bytes>, limit: usize) -> Result<Vec<Row>, StoreError> {
        if keys.is_empty() || limit == 0 { Ok(Vec::new()) } else { self.table.scan(self.partition, keys, limit).await }
    }

    pub(super) async fn get(&self, key: Bytes) -> Result<Option<Bytes>, StoreError> {
        let end = [&key[..], &[0]].concat().into();
        Ok(self.scan(key..end, 1).await?.pop().map(|(_, value)| value))
    }

    /// The first `limit` puts at or after `from` that are due before `before_ms`.
    pub(super) async fn puts(&self, from: Handle, before_ms: i64, limit: usize) -> Result<Vec<DelayedPut>, StoreError> {
        let rows = self.scan(key(DUE, from)..key(DUE, Handle { due_ms: before_ms, sequence: 0, ..from }), limit).await?;
        rows.into_iter().map(|row| DelayedPut::decode(self.partition, row).ok_or_else(|| self.damaged())).collect()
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

    pub(super) fn damaged(&self) -> StoreError {
        let reason = "a row is missing, damaged or written by a newer release".to_owned();
        StoreError::Damaged { path: format!("delayed messages of partition {}", self.partition).into(), reason }
    }
}

fn key(kind: u8, handle: Handle) -> Bytes {
    let mut key = vec![kind];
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
