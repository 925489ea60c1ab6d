//! The broker-wide limit on message bytes held for delivery.
//!
//! The budget has two halves, so that stalled subscribers cannot take the share of healthy ones:
//!
//! * **Transit** covers a batch from the read until it is written to the socket. Senders queue for it in order, and hold it only
//!   briefly: a slow handler's batch is freed, and a blocked write is abandoned when others are waiting.
//! * **Cache** covers messages that were read ahead. Nobody waits for it: what does not fit is dropped and read again.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes per semaphore permit.
const UNIT: usize = 1024;
/// A read returns whole blocks, so it can exceed its limit. This is the initial estimate of by how much.
const READ_OVERSHOOT: usize = 4 << 20;
const MAX_CACHE_PER_SUBSCRIPTION: usize = 64 << 20;

#[derive(Debug)]
pub struct DeliveryBudget {
    half: usize,
    transit: Arc<Semaphore>,
    overshoot: AtomicUsize,
    cached: AtomicUsize,
}

impl DeliveryBudget {
    #[must_use]
    pub fn new(bytes: usize) -> Arc<Self> {
        let units = (bytes / 2 / UNIT).clamp(1, Semaphore::MAX_PERMITS);
        let transit = Arc::new(Semaphore::new(units));
        Arc::new(Self { half: units * UNIT, transit, overshoot: READ_OVERSHOOT.into(), cached: 0.into() })
    }

    /// Bytes currently reserved.
    #[must_use]
    pub fn used(&self) -> usize {
        self.half - self.transit.available_permits() * UNIT + self.cached.load(Relaxed)
    }

    /// Waits for enough memory to read `bytes`. Cancel-safe.
    pub(super) async fn reserve(&self, bytes: usize) -> TransitPermit {
        let units = (bytes + self.overshoot.load(Relaxed)).min(self.half).div_ceil(UNIT);
        TransitPermit(Arc::clone(&self.transit).acquire_many_owned(u32::try_from(units).unwrap_or(u32::MAX)).await.ok())
    }

    /// Records the size of a read, so that later reservations allow for messages this large.
    pub(super) fn record_read(&self, limit: usize, actual: usize) {
        if actual > limit + READ_OVERSHOOT {
            self.overshoot.fetch_max(actual - limit, Relaxed);
        }
    }

    /// Whether senders have to wait. A queued sender absorbs all free permits.
    pub(super) fn is_contended(&self) -> bool {
        self.transit.available_permits() == 0
    }
}

#[derive(Debug)]
pub(super) struct TransitPermit(Option<OwnedSemaphorePermit>);

impl TransitPermit {
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        if let Some(permit) = &mut self.0 {
            drop(permit.split(permit.num_permits().saturating_sub(bytes.div_ceil(UNIT))));
        }
    }
}

/// One subscription's use of the cache half.
#[derive(Debug)]
pub(super) struct CacheAccount {
    budget: Arc<DeliveryBudget>,
    used: AtomicUsize,
}

impl CacheAccount {
    pub(super) fn new(budget: Arc<DeliveryBudget>) -> Self {
        Self { budget, used: 0.into() }
    }

    /// A subscription may hold no more than it leaves free for the others.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        let free = self.budget.half.saturating_sub(self.budget.cached.load(Relaxed) + bytes);
        self.used.load(Relaxed) + bytes <= free.min(MAX_CACHE_PER_SUBSCRIPTION)
    }

    /// Changes a reservation of `held` bytes to `wanted`. Returns false, changing nothing, if there is no room.
    pub(super) fn resize(&self, held: &mut usize, wanted: usize) -> bool {
        if wanted > *held && !self.has_room(wanted - *held) {
            return false;
        }
        if wanted != *held {
            let change = wanted.wrapping_sub(std::mem::replace(held, wanted));
            self.used.fetch_add(change, Relaxed);
            self.budget.cached.fetch_add(change, Relaxed);
        }
        true
    }
}

impl Drop for CacheAccount {
    fn drop(&mut self) {
        self.budget.cached.fetch_sub(*self.used.get_mut(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_full_cache_does_not_block_senders() {
        let budget = DeliveryBudget::new(64 * MIB);
        let accounts: Vec<_> = (0..100).map(|_| CacheAccount::new(Arc::clone(&budget))).collect();
        while accounts[0].resize(&mut 0, MIB) {}
        assert_eq!(budget.used(), 16 * MIB);
        accounts.iter().for_each(|account| while account.resize(&mut 0, MIB) {});
        assert_eq!(budget.used(), 31 * MIB);
        assert!(budget.reserve(MIB).now_or_never().is_some());
        drop(accounts);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_read_larger_than_the_budget_runs_alone() {
        let budget = DeliveryBudget::new(16 * MIB);
        let mut large = budget.reserve(100 * MIB).now_or_never().unwrap();
        assert!(budget.is_contended() && budget.reserve(1).now_or_never().is_none());
        large.shrink_to(MIB);
        assert!(!budget.is_contended() && budget.reserve(1).now_or_never().is_some());
    }
}
