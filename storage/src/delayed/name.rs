//! The names of pending puts. A row leads from the hash of a key and a name to their put, and is written and deleted with that put.

use bytes::Bytes;
use hqueue_protocol::stored::Naming;
use ring::digest::{Context, SHA256};

pub(super) const NAME_ROW: u8 = b'h';
const HASH_BYTES: usize = 16;

/// A name together with the key to which it belongs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PutName {
    name: String,
    key: Vec<u8>,
}

impl PutName {
    /// An empty key means none. Fails with the reason if either is beyond its limit.
    pub fn new(name: String, key: Vec<u8>) -> Result<Self, String> {
        Naming::check_name(&name, &key)?;
        Ok(Self { name, key })
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    pub(super) fn row_key(&self) -> Bytes {
        self.digest().row_key(NAME_ROW)
    }

    /// The hash is cryptographic, because one customer must not be able to choose a key that replaces the put of another.
    pub(super) fn digest(&self) -> NameDigest {
        let mut hash = Context::new(&SHA256);
        hash.update(&(self.key.len() as u64).to_be_bytes());
        hash.update(&self.key);
        hash.update(self.name.as_bytes());
        NameDigest(hash.finish().as_ref().first_chunk().copied().unwrap_or_default())
    }
}

/// Stands for a [`PutName`] in the keys of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NameDigest([u8; HASH_BYTES]);

impl NameDigest {
    pub(super) fn row_key(self, kind: u8) -> Bytes {
        std::iter::once(kind).chain(self.0).collect()
    }

    pub(super) fn of_row_key(key: &[u8]) -> Option<Self> {
        key.get(1..)?.try_into().ok().map(Self)
    }
}
