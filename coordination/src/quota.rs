//! Limits the total length of a session's ephemeral paths.
//!
//! ZooKeeper 3.6 and later log all of them in the one transaction that closes the session, and by default cannot read back a
//! transaction of more than 2 MiB. The server then fails to restart (ZOOKEEPER-4306).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// What the nodes are for. Registrations are rejected first, so they leave room for partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Registration,
    Ownership,
}

impl Purpose {
    const fn limit(self) -> usize {
        match self {
            Self::Registration => 1024 * 1024,
            Self::Ownership => 1536 * 1024,
        }
    }

    const fn advice(self) -> &'static str {
        match self {
            Self::Registration => "register through another broker or connection, or use add_subscriber with a fixed address",
            Self::Ownership => "add brokers",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the ZooKeeper session would have {bytes} bytes of ephemeral node paths, and the limit is {}: use fewer partitions or shorter \
     names, or {}", purpose.limit(), purpose.advice()
)]
pub struct QuotaExceeded {
    bytes: usize,
    purpose: Purpose,
}

/// The bytes reserved by one coordinator. The default has no limit.
#[derive(Clone, Debug, Default)]
pub struct EphemeralQuota {
    used: Option<Arc<AtomicUsize>>,
    /// What each path costs in addition to its length.
    overhead: usize,
}

impl EphemeralQuota {
    /// ZooKeeper stores each path with the root and a four-byte length.
    pub(crate) fn under(root: &str) -> Self {
        Self { used: Some(Arc::default()), overhead: root.len() + 4 }
    }

    /// Reserves room for all of the paths or none. Keep the reservation while the nodes may exist.
    #[allow(deprecated, reason = "`try_update` needs Rust 1.95")]
    pub fn reserve(&self, paths: impl IntoIterator<Item = String>, purpose: Purpose) -> Result<Reservation, QuotaExceeded> {
        let Some(used) = &self.used else { return Ok(Reservation::default()) };
        let bytes = paths.into_iter().map(|path| path.len() + self.overhead).sum();
        let add = |used: usize| Some(used + bytes).filter(|total| bytes == 0 || *total <= purpose.limit());
        match used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add) {
            Ok(_) => Ok(Reservation { used: self.used.clone(), bytes }),
            Err(used) => Err(QuotaExceeded { bytes: used + bytes, purpose }),
        }
    }
}

/// Returns its bytes to the quota when dropped.
#[derive(Debug, Default)]
pub struct Reservation {
    used: Option<Arc<AtomicUsize>>,
    bytes: usize,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(used) = &self.used {
            used.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registrations_leave_room_for_partitions() {
        let quota = EphemeralQuota::under("/hqueue");
        let kib = |n| vec!["x".repeat(1024 - 11); n];
        let registrations = quota.reserve(kib(1024), Purpose::Registration).unwrap();
        assert!(quota.reserve(kib(1), Purpose::Registration).is_err());
        assert!(quota.reserve(kib(513), Purpose::Ownership).is_err());
        let _owners = quota.reserve(kib(512), Purpose::Ownership).unwrap();
        drop(registrations);
        assert!(quota.reserve(kib(512), Purpose::Registration).is_ok());
    }
}
