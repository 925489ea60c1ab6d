//! Tells a new endpoint from one that returns after a restart or a failover.
//!
//! A new endpoint may accept what the others did not, so it ends the backoffs that were not the message's own fault. To a broker that
//! has just started, every endpoint would look new. The head of the record therefore lists the endpoints that its writer knew, and
//! their return ends no wait. Mistaking a returning endpoint for a new one costs only an early retry.

use std::sync::Arc;

use hqueue_protocol::key::key_hash;
use serde::{Deserialize, Serialize};

/// Every write of a record includes its head, to which this many ids add at most 700 bytes. Further endpoints return as new ones.
const MAX_STORED: usize = 64;

/// A hash of an endpoint's address that is the same on every broker and in every release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EndpointId(u32);

/// The endpoints of a subscription, sorted by id. Its partitions share one list.
#[derive(Clone, Debug, Default)]
pub struct EndpointIds(Arc<[EndpointId]>);

impl EndpointIds {
    pub fn of<'a>(addresses: impl IntoIterator<Item = &'a str>) -> Self {
        let mut ids: Vec<_> = addresses.into_iter().map(|address| EndpointId(key_hash(address.as_bytes()) as u32)).collect();
        ids.sort_unstable();
        Self(ids.into())
    }

    fn contains(&self, id: EndpointId) -> bool {
        self.0.binary_search(&id).is_ok()
    }
}

/// The endpoints that a partition's waiting messages have already had a chance with.
#[derive(Debug)]
pub struct KnownEndpoints {
    current: EndpointIds,
    /// The endpoints in the record's head that have not returned yet.
    expected: Vec<EndpointId>,
    /// A removal before the record is open has to end the waits in that record too.
    has_seen_removal: bool,
}

impl KnownEndpoints {
    pub const fn new(current: EndpointIds) -> Self {
        Self { current, expected: Vec::new(), has_seen_removal: false }
    }

    /// Follows a change of the endpoints. Returns true if it ends waits.
    pub fn update(&mut self, next: EndpointIds, has_removed: bool) -> bool {
        let has_new = next.0.iter().any(|id| !self.current.contains(*id) && !self.expected.contains(id));
        self.expected.retain(|id| !next.contains(*id));
        self.current = next;
        self.has_seen_removal |= has_removed;
        has_new || has_removed
    }

    /// Compares the endpoints with those in a record's head. Returns true if the record has missed a change that ends waits.
    ///
    /// A head without the list is assumed to have known the current endpoints.
    pub fn open(&mut self, stored: Option<&[EndpointId]>) -> bool {
        let stored = stored.unwrap_or(&self.current.0);
        let has_new = self.current.0.iter().any(|id| !stored.contains(id));
        self.expected = stored.iter().copied().filter(|id| !self.current.contains(*id)).collect();
        has_new || self.has_seen_removal
    }

    /// Returns the list for the record's head.
    pub fn to_stored(&self) -> Vec<EndpointId> {
        self.current.0.iter().chain(&self.expected).copied().take(MAX_STORED).collect()
    }
}
