//! The broker-wide limit on delayed messages that are in memory while they are released.

use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit};

/// A release holds its messages twice: as they were read, and as the batch that is appended.
const COPIES: usize = 2;

#[derive(Debug)]
pub struct ReleaseBudget {
    bytes: u32,
    free: Semaphore,
}

impl ReleaseBudget {
    pub fn new(bytes: usize) -> Arc<Self> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        Arc::new(Self { bytes, free: Semaphore::new(bytes as usize) })
    }

    /// Waits for the memory to release messages of this size. A release that exceeds the budget runs alone.
    pub(super) async fn reserve(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        self.free.acquire_many(u32::try_from(bytes * COPIES).unwrap_or(u32::MAX).min(self.bytes)).await.ok()
    }
}
