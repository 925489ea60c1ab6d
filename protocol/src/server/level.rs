//! The request bytes of one client or of all clients, and the limits that apply to them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Notify, Semaphore};

#[derive(Debug)]
pub(super) struct ThrottleLane {
    /// Compared with the usage of both lanes.
    limit: usize,
    pub(super) below_limit: Notify,
    pub(super) overdrafts: Arc<Semaphore>,
}

#[derive(Debug)]
pub(super) struct Level {
    used: AtomicUsize,
    quick: ThrottleLane,
    slow: ThrottleLane,
}

impl Level {
    /// In each lane, `overdrafts` requests at a time may exceed the limit.
    pub(super) fn new(limit: usize, overdrafts: usize) -> Self {
        let lane = |limit| ThrottleLane { limit, below_limit: Notify::new(), overdrafts: Arc::new(Semaphore::new(overdrafts)) };
        Self { used: AtomicUsize::new(0), quick: lane(limit), slow: lane(limit / 2) }
    }

    pub(super) const fn limit(&self) -> usize {
        self.quick.limit
    }

    pub(super) const fn lane(&self, is_slow: bool) -> &ThrottleLane {
        if is_slow { &self.slow } else { &self.quick }
    }

    pub(super) fn room(&self, is_slow: bool) -> usize {
        self.lane(is_slow).limit.saturating_sub(self.used.load(Ordering::SeqCst))
    }

    /// Records that a part of the usage has changed. Returns the whole usage before and after that, capped at the limit.
    ///
    /// Concurrent changes can arrive out of order and wrap the usage below zero. That looks like a full level until the next change.
    pub(super) fn update(&self, [from, to]: [usize; 2]) -> [usize; 2] {
        let change = to.wrapping_sub(from);
        let before = self.used.fetch_add(change, Ordering::SeqCst);
        let after = before.wrapping_add(change);
        for lane in [&self.quick, &self.slow] {
            if before >= lane.limit && after < lane.limit {
                lane.below_limit.notify_waiters();
            }
        }
        [before, after].map(|used| used.min(self.limit()))
    }
}
