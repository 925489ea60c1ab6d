//! The value by which the writes of a partition are ordered and fenced.

use bytes::Buf;
use uuid::Uuid;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    /// Rises with every write and every owner.
    pub(super) version: i64,
    /// Rows of lower versions are truncated.
    pub(super) floor: i64,
    /// Tells a writer whose reply was lost whether the head is its own.
    nonce: u128,
}

impl Head {
    /// Versions follow the clock, so that a head that replaces a lost one hides the old rows.
    pub(super) fn after(previous: Option<Self>, now_ms: i64) -> Self {
        let version = previous.map_or(now_ms, |previous| now_ms.max(previous.version + 1));
        Self { version, floor: previous.map_or(version, |previous| previous.floor), nonce: Uuid::new_v4().as_u128() }
    }

    pub(super) fn encode(self) -> Vec<u8> {
        [&self.version.to_be_bytes()[..], &self.floor.to_be_bytes(), &self.nonce.to_be_bytes()].concat()
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        (bytes.len() == 32).then(|| Self { version: bytes.get_i64(), floor: bytes.get_i64(), nonce: bytes.get_u128() })
    }
}
