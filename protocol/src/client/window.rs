//! How many calls a connection may have in flight, and whether their replies keep their order.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use tokio::sync::Semaphore;

use super::MAX_OUTSTANDING;
use crate::rpc::{Method, ReorderReplies};
use crate::wire::Protocol;

/// The most calls in flight, whatever the broker allows.
pub(super) const MAX_WINDOW: usize = 4096;

/// This many calls in flight keep the broker busy, so more would only wait there.
const CROWD: usize = 16;

#[derive(Debug)]
pub(super) struct Window {
    pub(super) permits: Arc<Semaphore>,
    size: AtomicUsize,
    /// Set once `reorderReplies` is being sent.
    pub(super) reorders: AtomicBool,
}

impl Window {
    pub(super) fn new() -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_OUTSTANDING)), size: MAX_OUTSTANDING.into(), reorders: false.into() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.permits.available_permits() == self.size.load(Relaxed)
    }

    pub(super) fn is_crowded(&self) -> bool {
        self.permits.available_permits() + CROWD <= self.size.load(Relaxed)
    }

    pub(super) fn is_widened(&self) -> bool {
        self.size.load(Relaxed) > MAX_OUTSTANDING
    }

    /// Applies the result of `reorderReplies`.
    pub(super) fn widen(&self, result: &[u8]) {
        if let Ok(Ok(size)) = ReorderReplies::decode_result(Protocol::Binary, result) {
            let size = usize::try_from(size).unwrap_or_default().min(MAX_WINDOW);
            self.permits.add_permits(size.saturating_sub(self.size.fetch_max(size, Relaxed)));
        }
    }
}
