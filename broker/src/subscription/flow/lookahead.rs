//! Limits the memory in which a worker keeps unfinished messages.
//!
//! A subscription may hold as much as it leaves free, divided among its workers. Only finishing messages, or a write of the record,
//! frees their memory. So the second half of the quota is open only to workers whose consumer makes progress, and in proportion to it.
//! Otherwise stalled subscribers would leave a healthy one only small batches (`stalled_subscribers_leave_memory_for_large_batches`).

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_delivery::LANE_BYTES;

use crate::memory::{DeliveryBudget, Reservation, Tenant};

/// Every worker may have this much without counting it, so that calls of 8 messages continue when the quota is used up.
const FREE_BYTES: usize = 20 * LANE_BYTES;

/// What the workers of one subscription share.
#[derive(Debug)]
pub struct LookaheadShare {
    budget: Arc<DeliveryBudget>,
    /// The workers that hold any of the quota.
    holders: AtomicUsize,
}

impl LookaheadShare {
    pub fn new(budget: Arc<DeliveryBudget>) -> Arc<Self> {
        Arc::new(Self { budget, holders: 0.into() })
    }
}

/// One worker's use of the quota.
#[derive(Debug)]
pub struct Lookahead {
    share: Arc<LookaheadShare>,
    held: Reservation,
    /// The bytes that it may hold while more than half of the quota is in use.
    earned: usize,
}

impl Lookahead {
    pub fn new(share: Arc<LookaheadShare>) -> Self {
        Self { held: share.budget.lookahead.count(Tenant::BROKER, 0), share, earned: 0 }
    }

    pub fn set_bytes(&mut self, bytes: usize) {
        let bytes = bytes.saturating_sub(FREE_BYTES);
        let was_holder = self.held.size() > 0;
        if bytes > 0 && !was_holder {
            self.share.holders.fetch_add(1, Relaxed);
        } else if bytes == 0 && was_holder {
            self.share.holders.fetch_sub(1, Relaxed);
        }
        self.held.set(bytes);
    }

    pub fn max_bytes(&self) -> usize {
        let quota = self.held.budget().capacity();
        let workers = self.share.holders.load(Relaxed) + usize::from(self.held.size() == 0);
        let part_of = |capacity| self.held.left_of(capacity) / (workers + 1);
        FREE_BYTES + part_of(quota).min(self.earned).max(part_of(quota / 2))
    }

    /// Records how many messages a call has consumed, before they are removed.
    pub fn on_call(&mut self, consumed: u32) {
        // A worker that delivers in order uses half of what it may.
        let most = 4 * self.held.size() + 2 * FREE_BYTES;
        self.earned = if consumed == 0 { self.earned / 2 } else { most.min(self.earned + consumed as usize * 2 * LANE_BYTES) };
    }
}

impl Drop for Lookahead {
    fn drop(&mut self) {
        self.set_bytes(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: usize = 8 << 20;

    fn workers(budget: &Arc<DeliveryBudget>, subscriptions: usize) -> Vec<Lookahead> {
        let shares = (0..subscriptions).map(|_| LookaheadShare::new(Arc::clone(budget)));
        shares.flat_map(|share| [(); 16].map(|()| Lookahead::new(Arc::clone(&share)))).collect()
    }

    /// Each worker fills its lookahead, and a call consumes all of it. Returns the smallest one.
    fn consume(workers: &mut [Lookahead]) -> usize {
        let round = |worker: &mut Lookahead| {
            let lanes = (worker.max_bytes() / LANE_BYTES).min(2000);
            worker.set_bytes(lanes * LANE_BYTES);
            worker.on_call(lanes.try_into().unwrap());
            lanes
        };
        workers.iter_mut().map(round).min().unwrap()
    }

    #[test]
    fn stalled_workers_leave_half_to_one_that_makes_progress() {
        let budget = DeliveryBudget::new(4 * QUOTA);
        let mut stalled = workers(&budget, 50);
        let mut healthy = workers(&budget, 1);
        for worker in &mut stalled {
            worker.set_bytes(worker.max_bytes().min(2000 * LANE_BYTES));
        }
        assert!(budget.used() <= QUOTA / 2);
        let smallest: Vec<usize> = (0..10).map(|_| consume(&mut healthy)).collect();
        assert!(smallest[0] == 20 && smallest[9] * LANE_BYTES > 96_000, "{smallest:?}");
        drop((stalled, healthy));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn busy_workers_share_the_quota() {
        let budget = DeliveryBudget::new(4 * QUOTA);
        let mut busy = workers(&budget, 50);
        let mut smallest = 0;
        for _ in 0..200 {
            smallest = consume(&mut busy);
            assert!(budget.used() <= QUOTA);
        }
        assert!(smallest > QUOTA / LANE_BYTES / busy.len() / 2, "{smallest}");
    }
}
