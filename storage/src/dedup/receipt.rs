//! The record of a tagged put.
//!
//! ```text
//! offset bytes
//!      0     1  kind: 1 idempotency key, 2 producer
//!      1    16  hash of the key or the producer id
//!     17     8  hash of the content, or the sequence number
//!     25     8  expiry, ms since 1970 UTC
//!     33     2  partition
//!     35    10  first id; the others follow without a gap
//!     45     4  messages
//! ```

use std::num::NonZeroU32;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::limits::PRODUCER_EXPIRY_MS;

use crate::expiry::{Correction, GuardedTime};
use crate::model::append::{IdRun, IdRuns};

/// The longest deduplication window that a queue can have.
const MAX_WINDOW_MS: i64 = 86_400_000;

/// What makes two puts to a partition the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity {
    Key { hash: [u8; 16], content: u64 },
    Producer { hash: [u8; 16], sequence: u64 },
}

/// Asks a store to append a batch at most once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tag {
    pub identity: Identity,
    /// How long the put is remembered.
    pub window_ms: i64,
    /// Store it only directly after the producer's previous sequence number.
    pub pipelined: bool,
    /// Report an earlier put, but never store.
    pub lookup_only: bool,
    /// Whom an idempotency key is charged to, in addition to its queue.
    pub client: Option<NonZeroU32>,
    /// Set for one of several puts with idempotency keys, of which none may be stored without the earlier ones.
    pub(super) chain: Option<NonZeroU32>,
    /// The key of the chain's previous put.
    pub(super) after: Option<[u8; 16]>,
}

impl Tag {
    #[must_use]
    pub const fn key(hash: u128, content: u64, window_ms: i64) -> Self {
        Self {
            identity: Identity::Key { hash: hash.to_be_bytes(), content },
            window_ms,
            pipelined: false,
            lookup_only: false,
            client: None,
            chain: None,
            after: None,
        }
    }

    #[must_use]
    pub const fn producer(hash: u128, sequence: u64, pipelined: bool) -> Self {
        let identity = Identity::Producer { hash: hash.to_be_bytes(), sequence };
        Self { identity, window_ms: PRODUCER_EXPIRY_MS, pipelined, lookup_only: false, client: None, chain: None, after: None }
    }

    /// Makes the put [out of order](super::Skipped::OutOfOrder) unless the same chain has stored the previous one. The keys of a chain
    /// must differ, and the store must [support it](crate::store::QueueStore::has_chains).
    #[must_use]
    pub fn in_chain(self, chain: NonZeroU32, previous: Option<&Self>) -> Self {
        let after = previous.map(|previous| match previous.identity {
            Identity::Key { hash, .. } | Identity::Producer { hash, .. } => hash,
        });
        Self { chain: Some(chain), after, ..self }
    }

    #[must_use]
    pub const fn receipt(&self, partition: i16, first: MessageId, count: u32, now_ms: i64) -> Receipt {
        let expires_ms = now_ms.saturating_add(self.window_ms);
        Receipt { identity: self.identity, expires_ms, partition, first, count, epoch: 0, client: self.client, chain: self.chain }
    }
}

/// Where the messages of a tagged put are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    pub identity: Identity,
    pub expires_ms: i64,
    pub partition: i16,
    pub first: MessageId,
    pub count: u32,
    /// The log segment that holds the messages, or 0 before they are committed. Not encoded.
    pub(crate) epoch: u64,
    /// See [`Tag::client`]. Not encoded.
    pub(crate) client: Option<NonZeroU32>,
    /// See [`Tag::in_chain`]. Not encoded.
    pub(crate) chain: Option<NonZeroU32>,
}

impl Receipt {
    pub const LEN: usize = 49;

    /// Whether the receipt has to be kept. It does not record its window, so after a correction of the clock this errs towards yes.
    #[must_use]
    pub fn is_needed(&self, now: &GuardedTime) -> bool {
        let extends = |period: &Correction| {
            // Ids can be ahead of the clock, in which case only the expiry shows that the put came before the correction.
            let may_belong = (period.lowest_ms()..period.corrected_at_ms()).contains(&self.first.timestamp.min(self.expires_ms));
            let expires_ms = self.expires_ms.min(period.end_ms.saturating_add(MAX_WINDOW_MS));
            may_belong && expires_ms.saturating_add(period.behind_ms) > now.earliest_ms
        };
        self.expires_ms > now.earliest_ms || now.corrections().any(extends)
    }

    /// No receipt that expires before the returned time [is needed](Self::is_needed).
    #[must_use]
    pub fn needed_from_ms(now: &GuardedTime) -> i64 {
        let recent = now.corrections().filter(|period| period.corrected_at_ms().saturating_add(MAX_WINDOW_MS) > now.earliest_ms);
        recent.map(|period| now.earliest_ms.saturating_sub(period.behind_ms)).fold(now.earliest_ms, i64::min)
    }

    #[must_use]
    pub fn ids(&self) -> IdRuns {
        let (mut runs, mut first, mut left) = (Vec::new(), self.first, self.count);
        while left > 0 {
            let count = u16::try_from(left).unwrap_or(u16::MAX).min(first.sequence.abs_diff(i16::MAX).saturating_add(1));
            runs.push(IdRun { first, count });
            left -= u32::from(count);
            first = MessageId::new(first.timestamp, i16::MAX).successor();
        }
        IdRuns(runs)
    }

    /// The [chain](Tag::in_chain) of the put, for a store that has to keep it beside the encoded receipt.
    #[must_use]
    pub const fn chain(&self) -> Option<NonZeroU32> {
        self.chain
    }

    #[must_use]
    pub const fn with_chain(self, chain: Option<NonZeroU32>) -> Self {
        Self { chain, ..self }
    }

    /// Whether this is a later batch of the same partition and producer or chain, which must not be stored without `earlier`.
    #[must_use]
    pub fn follows(&self, earlier: &Self) -> bool {
        let is_linked = match (self.identity, earlier.identity) {
            (Identity::Producer { hash: a, .. }, Identity::Producer { hash: b, .. }) => a == b,
            _ => self.chain.is_some() && self.chain == earlier.chain,
        };
        is_linked && self.partition == earlier.partition && self.first > earlier.first
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        let (kind, hash, detail) = match self.identity {
            Identity::Key { hash, content } => (1, hash, content),
            Identity::Producer { hash, sequence } => (2, hash, sequence),
        };
        out.reserve(Self::LEN);
        out.push(kind);
        out.extend(hash);
        out.extend(detail.to_be_bytes());
        out.extend(self.expires_ms.to_be_bytes());
        out.extend(self.partition.to_be_bytes());
        out.extend(self.first.timestamp.to_be_bytes());
        out.extend(self.first.sequence.to_be_bytes());
        out.extend(self.count.to_be_bytes());
    }

    /// Reads the receipt at the start of `bytes`.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        fn at<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
            bytes.get(offset..)?.first_chunk().copied()
        }
        let (hash, detail) = (at(bytes, 1)?, u64::from_be_bytes(at(bytes, 17)?));
        Some(Self {
            identity: match bytes.first()? {
                1 => Identity::Key { hash, content: detail },
                2 => Identity::Producer { hash, sequence: detail },
                _ => return None,
            },
            expires_ms: i64::from_be_bytes(at(bytes, 25)?),
            partition: i16::from_be_bytes(at(bytes, 33)?),
            first: MessageId::new(i64::from_be_bytes(at(bytes, 35)?), i16::from_be_bytes(at(bytes, 43)?)),
            count: u32::from_be_bytes(at(bytes, 45)?),
            epoch: 0,
            client: None,
            chain: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decoded_receipt_lists_ids_across_milliseconds() {
        let first = MessageId::new(7, 32_000);
        for tag in [Tag::key(1, 2, 3), Tag::producer(4, 5, true)] {
            let (receipt, mut bytes) = (tag.receipt(6, first, 70_000, 8), Vec::new());
            receipt.encode(&mut bytes);
            assert_eq!((bytes.len(), Receipt::decode(&bytes)), (Receipt::LEN, Some(receipt)));
            assert!(receipt.ids().iter().eq(std::iter::successors(Some(first), |id| Some(id.successor())).take(70_000)));
        }
    }
}
