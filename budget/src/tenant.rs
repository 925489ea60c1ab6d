//! Identifies the client or queue that memory is charged to.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::num::NonZeroU32;

/// Whom work is charged to.
#[derive(Clone, Copy, Debug)]
pub struct Tenant {
    pub(super) key: u64,
    /// For the log.
    pub peer: Option<SocketAddr>,
}

impl Tenant {
    /// For memory that is not divided among clients.
    pub const BROKER: Self = Self { key: 0, peer: None };

    /// For work that the broker does by itself, usually on behalf of a queue.
    pub fn of(owner: impl Hash) -> Self {
        Self { key: hash(owner), peer: None }
    }

    /// An authenticated client, on all its connections.
    pub fn principal(identity: impl Hash, peer: SocketAddr) -> Self {
        Self { key: hash(identity), peer: Some(peer) }
    }

    /// Clients behind one proxy or forwarding broker have the same address, so the queue tells them apart.
    pub fn anonymous(peer: Option<SocketAddr>, queue: &[u8]) -> Self {
        Self { key: hash((peer.map(|peer| peer.ip()), queue)), peer }
    }

    /// A short id, for records that outlive the request. Two tenants with the same one share a limit.
    pub fn short_id(self) -> Option<NonZeroU32> {
        NonZeroU32::new(u32::try_from(self.key >> 32).ok()?)
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
