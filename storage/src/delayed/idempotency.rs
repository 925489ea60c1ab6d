//! The idempotency keys of delayed puts. A key is written with its put, and outlives a release or cancellation until it expires.

use std::collections::HashMap;

use bytes::{Buf, BufMut, Bytes};

use super::handle::Handle;
use super::rows::{NEVER, Rows, Update, get_position, put_position};
use super::table::{Change, Row};
use crate::store::StoreError;

pub(super) const KEY_ROW: u8 = b'k';
pub(super) const EXPIRY_ROW: u8 = b'x';
const EXPIRED_PER_WRITE: usize = 1024;
const VALUE_BYTES: usize = 32;

/// The idempotency key of a delayed put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PutKey {
    hash: u128,
    content: u64,
    other_contents: [u64; 2],
    expires_ms: i64,
}

impl PutKey {
    #[must_use]
    pub const fn new(key_hash: u128, content_hash: u64, expires_ms: i64) -> Self {
        Self { hash: key_hash, content: content_hash, other_contents: [content_hash; 2], expires_ms }
    }

    /// Adds the other forms of hash that a stored key may have for the same content. An earlier put with one of them is a duplicate too.
    #[must_use]
    pub const fn also_matching(self, other_contents: [u64; 2]) -> Self {
        Self { other_contents, ..self }
    }
}

/// The stored keys that one group of puts refers to.
#[derive(Debug, Default)]
pub(super) struct KnownKeys(HashMap<u128, (PutKey, Handle)>);

impl KnownKeys {
    pub(super) async fn read(rows: &Rows, keys: Vec<PutKey>) -> Result<Self, StoreError> {
        let values = rows.get_many(keys.iter().map(|key| by_hash(key.hash)).collect()).await?;
        let mut known = HashMap::with_capacity(keys.len());
        for (PutKey { hash, .. }, value) in keys.into_iter().zip(values) {
            if let Some(value) = value {
                known.insert(hash, decode(rows.partition(), hash, &value).ok_or_else(|| rows.damaged())?);
            }
        }
        Ok(Self(known))
    }

    /// The earlier put with this key, and whether its content is the same.
    pub(super) fn find(&self, key: PutKey, now_ms: i64) -> Option<(Handle, bool)> {
        let (earlier, handle) = self.0.get(&key.hash)?;
        let is_same = earlier.content == key.content || key.other_contents.contains(&earlier.content);
        (earlier.expires_ms >= now_ms).then_some((*handle, is_same))
    }

    pub(super) fn insert(&mut self, key: PutKey, handle: Handle, now_ms: i64, update: &mut Update) {
        let key = PutKey { expires_ms: key.expires_ms.max(now_ms), ..key };
        let earlier = self.0.insert(key.hash, (key, handle));
        let is_new = earlier.is_none();
        if let Some((expired, _)) = earlier {
            update.changes.push(Change::delete(by_expiry(expired.expires_ms, key.hash), 0));
        }
        let mut value = Vec::with_capacity(VALUE_BYTES);
        value.put_u64(key.content);
        value.put_i64(key.expires_ms);
        put_position(&mut value, handle);
        update.changes.push(Change { is_new, ..Change::put(by_hash(key.hash), value) });
        update.changes.push(Change { is_new, ..Change::put(by_expiry(key.expires_ms, key.hash), Bytes::new()) });
        update.state.key_expiry_ms = update.state.key_expiry_ms.min(key.expires_ms);
    }
}

/// Deletes some of the expired keys.
pub(super) async fn expire(rows: &Rows, now_ms: i64, update: &mut Update) -> Result<(), StoreError> {
    let from_ms = std::mem::replace(&mut update.state.key_expiry_ms, NEVER);
    let found = rows.scan(by_expiry(from_ms, 0)..by_expiry(NEVER, 0), EXPIRED_PER_WRITE + 1).await?;
    for (index, (key, _)) in found.into_iter().enumerate() {
        let mut fields = key.get(1..).unwrap_or_default();
        let (Ok(expires_ms), Ok(hash)) = (fields.try_get_i64(), fields.try_get_u128()) else { return Err(rows.damaged()) };
        if expires_ms >= now_ms || index == EXPIRED_PER_WRITE {
            update.state.key_expiry_ms = expires_ms;
            break;
        }
        update.changes.extend([Change::delete(key, 0), Change::delete(by_hash(hash), VALUE_BYTES)]);
    }
    Ok(())
}

/// When a stored key expires, and the row that lists it under that time.
pub(super) fn expiry_of(partition: i16, (key, value): &Row) -> Option<(i64, Change)> {
    let hash = key.get(1..)?.try_get_u128().ok()?;
    let (PutKey { expires_ms, .. }, _) = decode(partition, hash, value)?;
    Some((expires_ms, Change::put(by_expiry(expires_ms, hash), Bytes::new())))
}

fn by_hash(hash: u128) -> Bytes {
    [&[KEY_ROW][..], &hash.to_be_bytes()].concat().into()
}

fn by_expiry(expires_ms: i64, hash: u128) -> Bytes {
    [&[EXPIRY_ROW][..], &expires_ms.to_be_bytes(), &hash.to_be_bytes()].concat().into()
}

fn decode(partition: i16, hash: u128, mut value: &[u8]) -> Option<(PutKey, Handle)> {
    let key = PutKey::new(hash, value.try_get_u64().ok()?, value.try_get_i64().ok()?);
    Some((key, get_position(partition, &mut value)?))
}
