//! The memory that is guaranteed to no budget. Budgets borrow from it, and the caches use what is left.

use std::sync::Arc;
use std::sync::atomic::AtomicIsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::Notify;

/// The caches always keep this much, so that a message that was just put reaches its subscribers without a read.
pub const MIN_CACHE_PERCENT: u8 = 12;
/// Borrowing changes with every large request, so the caches are resized at most this often.
const RESIZE_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub struct SharedMemory {
    capacity: usize,
    /// The bytes that the caches can give up.
    evictable: usize,
    /// This is signed because concurrent updates can arrive out of order.
    borrowed: AtomicIsize,
    changed: Notify,
}

impl SharedMemory {
    pub fn new(capacity: usize, evictable: usize) -> Arc<Self> {
        Arc::new(Self { capacity, evictable, borrowed: 0.into(), changed: Notify::new() })
    }

    pub const fn capacity(&self) -> usize {
        self.capacity
    }

    pub fn borrowed(&self) -> usize {
        self.borrowed.load(Relaxed).try_into().unwrap_or(0)
    }

    pub fn free(&self) -> usize {
        self.capacity.saturating_sub(self.borrowed())
    }

    /// Records that a loan has changed its size.
    pub fn update(&self, before: usize, after: usize) {
        if before != after {
            self.borrowed.fetch_add(after.wrapping_sub(before).cast_signed(), Relaxed);
            self.changed.notify_one();
        }
    }

    /// The percentage of their full sizes that the caches may use now.
    pub fn cache_percent(&self) -> u8 {
        let steps = 100 - MIN_CACHE_PERCENT;
        let step_bytes = (self.capacity.max(self.evictable) / usize::from(steps)).max(1);
        MIN_CACHE_PERCENT + u8::try_from(self.free().div_ceil(step_bytes)).unwrap_or(steps).min(steps)
    }

    /// Calls `scale` whenever [`cache_percent`](Self::cache_percent) has changed. Never returns.
    pub async fn scale_caches(&self, mut scale: impl FnMut(u8)) {
        let mut current = 100;
        loop {
            let percent = self.cache_percent();
            if percent != std::mem::replace(&mut current, percent) {
                scale(percent);
            }
            tokio::time::sleep(RESIZE_INTERVAL).await;
            self.changed.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn caches_shrink_while_memory_is_borrowed_and_grow_back() {
        let shared = SharedMemory::new(880, 500);
        let mut seen = Vec::new();
        let mut scaling = Box::pin(shared.scale_caches(|percent| seen.push(percent)));
        for bytes in [5, 250, 251, 880, 9000, 0] {
            shared.update(shared.borrowed(), bytes);
            tokio::time::timeout(3 * RESIZE_INTERVAL, &mut scaling).await.unwrap_err();
        }
        drop(scaling);
        assert_eq!(seen, [75, MIN_CACHE_PERCENT, 100]);
    }
}
