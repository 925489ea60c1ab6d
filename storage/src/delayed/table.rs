//! What a store provides for delayed messages.

use std::fmt::Debug;
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::model::append::IdRuns;
use crate::model::error::StoreError;

/// Hides the round trips to a remote store, without taking all of its connections.
const CONCURRENT_LOOKUPS: usize = 8;

/// A key and its value.
pub type Row = (Bytes, Bytes);

/// One ordered map per partition of a queue. Rows never expire, and keys have 1 to 64 bytes.
pub trait DelayTable: Debug + Send + Sync + 'static {
    /// The partitions that may have rows. Creates nothing.
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>>;

    /// Takes over a partition: no earlier write takes effect later. Required before its first use and after a failed write.
    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>>;

    /// The first `limit` rows in `keys`.
    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>>;

    /// The value of each of these rows.
    fn get_many(&self, partition: i16, keys: Vec<Bytes>) -> BoxFuture<'_, Result<Vec<Option<Bytes>>, StoreError>> {
        let get = move |key: Bytes| async move {
            let end = [&key[..], &[0]].concat().into();
            Ok(self.scan(partition, key..end, 1).await?.pop().map(|(_, value)| value))
        };
        Box::pin(stream::iter(keys).map(get).buffered(CONCURRENT_LOOKUPS).try_collect())
    }

    /// Applies up to 7 MiB of changes to distinct keys, atomically and durably. After an error, all or none of them are applied.
    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Like [`write`](Self::write), for changes that add to what is pending. A store that knows its free space fails with
    /// [`StoreError::NoSpace`] while there is still room to release or cancel everything.
    fn write_growing(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        self.write(partition, changes)
    }

    /// Rises before the table skips damaged rows. What was read earlier is then out of date.
    fn generation(&self) -> u64 {
        0
    }

    /// Deletes all rows, even if they are damaged or missing. Must not overlap with other calls.
    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Removes what a failed append left in the queue, if readers could otherwise find it only later. This counts as a write for
    /// [`acquire`](Self::acquire).
    fn retract<'a>(&'a self, partition: i16, ids: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Present(Bytes),
    /// `freed` estimates the size of the deleted row, which tells a table when to reclaim space.
    Deleted {
        freed: u32,
    },
}

/// Sets or deletes a row.
///
/// ```text
/// 1  key length   …  key   1  1 = present, 0 = deleted   4  value length, or bytes freed   …  value
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub key: Bytes,
    pub value: Value,
    /// The row is known not to exist, which can spare a table the search for it. This is not encoded.
    pub is_new: bool,
}

impl Change {
    pub(crate) const OVERHEAD: usize = 6;

    pub(crate) const fn of(key: Bytes, value: Value) -> Self {
        Self { key, value, is_new: false }
    }

    pub fn put(key: Bytes, value: impl Into<Bytes>) -> Self {
        Self::of(key, Value::Present(value.into()))
    }

    #[must_use]
    pub fn delete(key: Bytes, value_len: usize) -> Self {
        let freed = u32::try_from(Self::OVERHEAD + key.len() + value_len).unwrap_or(u32::MAX);
        Self::of(key, Value::Deleted { freed })
    }

    #[must_use]
    pub fn encoded_len(&self) -> usize {
        Self::OVERHEAD + self.key.len() + if let Value::Present(value) = &self.value { value.len() } else { 0 }
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_under(&[], out);
    }

    /// Encodes the change as if its key began with `prefix`.
    pub(crate) fn encode_under(&self, prefix: &[u8], out: &mut Vec<u8>) {
        out.put_u8(u8::try_from(prefix.len() + self.key.len()).unwrap_or(u8::MAX));
        out.put_slice(prefix);
        out.put_slice(&self.key);
        match &self.value {
            Value::Present(value) => {
                out.put_u8(1);
                out.put_u32(u32::try_from(value.len()).unwrap_or(u32::MAX));
                out.put_slice(value);
            }
            Value::Deleted { freed } => {
                out.put_u8(0);
                out.put_u32(*freed);
            }
        }
    }

    /// Decodes consecutive changes, which share the memory of `bytes`.
    #[must_use]
    pub fn decode_all(mut bytes: Bytes) -> Option<Vec<Self>> {
        let mut changes = Vec::new();
        while !bytes.is_empty() {
            changes.push(Self::decode(&mut bytes)?);
        }
        Some(changes)
    }

    /// Takes the first change off `bytes`.
    pub(crate) fn decode(bytes: &mut Bytes) -> Option<Self> {
        let take = |bytes: &mut Bytes, len: usize| (len <= bytes.len()).then(|| bytes.split_to(len));
        let key_len = bytes.try_get_u8().ok()?;
        let key = take(bytes, key_len.into())?;
        let value = match (bytes.try_get_u8().ok()?, bytes.try_get_u32().ok()?) {
            (0, freed) => Value::Deleted { freed },
            (1, len) => Value::Present(take(bytes, len as usize)?),
            _ => return None,
        };
        Some(Self::of(key, value))
    }

    /// The key and the encoded length of the change that begins here. Its value need not follow.
    pub(crate) fn peek(bytes: &[u8]) -> Option<(&[u8], usize)> {
        let (key_len, rest) = bytes.split_first()?;
        let (key, rest) = rest.split_at_checked((*key_len).into())?;
        let [is_present @ (0 | 1), len @ ..] = *rest.first_chunk::<5>()? else { return None };
        Some((key, Self::OVERHEAD + key.len() + usize::from(is_present) * u32::from_be_bytes(len) as usize))
    }

    /// Skips the leading changes whose keys are below `start`, which is much cheaper than decoding them.
    pub(crate) fn skip_below(bytes: &Bytes, start: &[u8]) -> Bytes {
        let next = |at: usize| {
            let (key, len) = Self::peek(bytes.get(at..)?)?;
            let end = at + len;
            (key < start && end <= bytes.len()).then_some(end)
        };
        bytes.slice(std::iter::successors(Some(0), |at| next(*at)).last().unwrap_or(0)..)
    }
}
