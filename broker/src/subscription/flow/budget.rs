//! The broker-wide limit on message bytes held for delivery.
//!
//! The budget has two halves, so that stalled subscribers cannot take the share of healthy ones:
//!
//! * **Transit** covers a batch from the read until it is written to the socket. Senders hold it only briefly: a slow handler's
//!   batch is freed, and a blocked write is abandoned when others are waiting. Subscriptions take turns for it, and all those with
//!   slow calls share one turn.
//! * **Cache** covers messages that were read ahead. Nobody waits for it: what does not fit is dropped and read again.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

use crate::pool::Pool;

/// Bytes per semaphore permit.
const UNIT: usize = 1024;
/// A read returns whole blocks, so it can exceed its limit. This is the initial estimate of by how much.
const READ_OVERSHOOT: usize = 4 << 20;
const MAX_CACHE_PER_SUBSCRIPTION: usize = 64 << 20;
const MIN_LETTER_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub struct DeliveryBudget {
    half: usize,
    transit: Arc<Semaphore>,
    slow_turn: Mutex<()>,
    overshoot: AtomicUsize,
    cached: AtomicUsize,
    /// Dead letters that are being stored, in addition to the two halves. Never wait for it while holding transit memory.
    pub(crate) letters: Pool,
}

impl DeliveryBudget {
    #[must_use]
    pub fn new(bytes: usize) -> Arc<Self> {
        let units = (bytes / 2 / UNIT).clamp(1, Semaphore::MAX_PERMITS);
        let transit = Arc::new(Semaphore::new(units));
        let letters = (bytes / 4).max(MIN_LETTER_BYTES);
        Arc::new(Self {
            half: units * UNIT,
            transit,
            slow_turn: Mutex::default(),
            overshoot: READ_OVERSHOOT.into(),
            cached: 0.into(),
            letters: Pool::new(letters, letters / 2),
        })
    }

    /// Bytes currently reserved.
    #[must_use]
    pub fn used(&self) -> usize {
        self.half - self.transit.available_permits() * UNIT + self.cached.load(Relaxed)
    }

    /// Waits for enough memory to read `bytes`. Cancel-safe.
    pub async fn reserve(&self, bytes: usize) -> TransitPermit {
        TransitPermit(Arc::clone(&self.transit).acquire_many_owned(self.units(bytes)).await.ok())
    }

    /// Like [`reserve`](Self::reserve), but only if nobody has to wait for it.
    pub fn try_reserve(&self, bytes: usize) -> Option<TransitPermit> {
        Arc::clone(&self.transit).try_acquire_many_owned(self.units(bytes)).ok().map(|permit| TransitPermit(Some(permit)))
    }

    /// Like [`reserve`](Self::reserve), for one of the many senders of a subscription.
    pub async fn reserve_in_turn(&self, turn: &TransitTurn, bytes: usize) -> TransitPermit {
        if let Some(permit) = self.try_reserve(bytes) {
            return permit;
        }
        let _own = turn.lock.lock().await;
        let _slow = if turn.is_slow.load(Relaxed) { Some(self.slow_turn.lock().await) } else { None };
        self.reserve(bytes).await
    }

    fn units(&self, bytes: usize) -> u32 {
        (bytes + self.overshoot.load(Relaxed)).min(self.half).div_ceil(UNIT).try_into().unwrap_or(u32::MAX)
    }

    /// Records the size of a read, so that later reservations allow for messages this large.
    pub fn record_read(&self, limit: usize, actual: usize) {
        if actual > limit + READ_OVERSHOOT {
            self.overshoot.fetch_max(actual - limit, Relaxed);
        }
    }

    /// Whether senders have to wait. A queued sender absorbs all free permits.
    pub fn is_contended(&self) -> bool {
        self.transit.available_permits() == 0
    }
}

/// A subscription's place in the queue for transit memory.
#[derive(Debug, Default)]
pub struct TransitTurn {
    lock: Mutex<()>,
    is_slow: AtomicBool,
}

impl TransitTurn {
    /// Records whether the subscription's latest call was slow.
    pub fn set_slow(&self, is_slow: bool) {
        self.is_slow.store(is_slow, Relaxed);
    }
}

#[derive(Debug)]
pub struct TransitPermit(Option<OwnedSemaphorePermit>);

impl TransitPermit {
    /// See [`DeliveryBudget::is_contended`].
    pub fn is_contended(&self) -> bool {
        self.0.as_ref().is_some_and(|permit| permit.semaphore().available_permits() == 0)
    }

    pub fn shrink_to(&mut self, bytes: usize) {
        if let Some(permit) = &mut self.0 {
            drop(permit.split(permit.num_permits().saturating_sub(bytes.div_ceil(UNIT))));
        }
    }
}

/// One subscription's use of the cache half.
#[derive(Debug)]
pub struct CacheAccount {
    budget: Arc<DeliveryBudget>,
    used: AtomicUsize,
}

impl CacheAccount {
    pub fn new(budget: Arc<DeliveryBudget>) -> Self {
        Self { budget, used: 0.into() }
    }

    /// A subscription may hold no more than it leaves free for the others.
    pub fn has_room(&self, bytes: usize) -> bool {
        let free = self.budget.half.saturating_sub(self.budget.cached.load(Relaxed) + bytes);
        self.used.load(Relaxed) + bytes <= free.min(MAX_CACHE_PER_SUBSCRIPTION)
    }

    /// Changes a reservation of `held` bytes to `wanted`. Returns false, changing nothing, if there is no room.
    pub fn resize(&self, held: &mut usize, wanted: usize) -> bool {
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
    fn a_fast_subscription_waits_for_one_slow_sender_at_most() {
        let budget = DeliveryBudget::new(2 * MIB);
        let (slow, fast) = ([(); 10].map(|()| TransitTurn::default()), TransitTurn::default());
        slow.iter().for_each(|turn| turn.set_slow(true));
        let held = budget.try_reserve(1);
        let turns = slow.iter().cycle().take(80).chain([&fast]);
        let mut senders: Vec<_> = turns.map(|turn| Box::pin(budget.reserve_in_turn(turn, 1))).collect();
        assert!(senders.iter_mut().all(|sender| sender.now_or_never().is_none()));
        drop(held);
        let served: Vec<_> = (0..senders.len()).filter(|n| (&mut senders[*n]).now_or_never().is_some()).collect();
        assert_eq!(served, [0, 80]);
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
