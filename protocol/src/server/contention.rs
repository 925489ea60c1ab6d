//! Tells connections that others are waiting for the memory that they hold.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// How long a peer may stall a large transfer while others wait for its memory, in milliseconds.
pub(super) const CONTENDED_STALL_MS: u64 = 4000;

#[derive(Debug, Default)]
pub(super) struct Waiters(Arc<AtomicUsize>);

impl Waiters {
    pub(super) fn join(&self) -> Contention {
        self.0.fetch_add(1, Ordering::Relaxed);
        Contention(Arc::clone(&self.0))
    }

    pub(super) fn any(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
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
