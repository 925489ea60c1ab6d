//! Tells connections that others are waiting for the memory that they hold.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// How long a peer may stall a large transfer while others wait for its memory, in milliseconds.
pub(super) const CONTENDED_STALL_MS: u64 = 4000;

#[derive(Debug, Default)]
pub(super) struct Waiters {
    count: Arc<AtomicUsize>,
    /// When a request last needed the bypass, by the server's clock.
    bypassed_ms: AtomicU64,
}

impl Waiters {
    pub(super) fn join(&self) -> Contention {
        self.count.fetch_add(1, Ordering::Relaxed);
        Contention(Arc::clone(&self.count))
    }

    pub(super) fn any(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    pub(super) fn note_bypass(&self, now: u64) {
        self.bypassed_ms.fetch_max(now, Ordering::Relaxed);
    }

    /// Also counts those that have taken the bypass after this time, since they lacked the memory too.
    pub(super) fn any_since(&self, ms: u64) -> bool {
        self.any() || self.bypassed_ms.load(Ordering::Relaxed) > ms
    }
}

/// Someone is waiting for memory until this is dropped.
#[derive(Debug)]
pub struct Contention(Arc<AtomicUsize>);

impl Drop for Contention {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
