//! The memory of push delivery.
//!
//! A sender holds a [`TransitPermit`] from the read of a batch until the batch is written. Two rules share that memory:
//!
//! 1. Queues take turns, and so do the subscriptions of a queue.
//! 2. A blocked write gives its memory back when others wait. It is repeated within a separate budget, where it delays only other
//!    blocked writes (see the test `blocked_endpoints_wait_only_for_each_other`).
//!
//! Small batches may pass the line, because every other read has to reserve room for the largest block (see the test
//! `a_small_message_is_pushed_while_large_ones_wait_for_memory`).

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use hqueue_budget::{Budget, Reservation, Share, SharedMemory, Tenant};
use parking_lot::Mutex;

use super::ledger::Ledger;
use super::table::{Use, cost};

/// A read returns whole blocks, so it can exceed its limit. This is the initial estimate of by how much.
const READ_OVERSHOOT: usize = 4 << 20;
const MAX_CACHE_PER_SUBSCRIPTION: usize = 64 << 20;
/// A subscription whose latest batch was larger stays in line. This is less than a read, so a backlog is not cut into small calls.
const SMALL_BATCH_BYTES: usize = cost::SMALL_PUSH / 2;

#[derive(Debug)]
pub struct DeliveryBudget {
    pushes: Budget,
    blocked: Budget,
    /// Admits one small read at a time, because it can find a large block for which nothing is reserved.
    small_reads: Budget,
    overshoot: AtomicUsize,
    cache: Budget,
    shared: Arc<SharedMemory>,
    pub lookahead: Budget,
    pub connections: Budget,
    /// Decides whether each endpoint's first connection is kept while it is idle. Its memory is part of the footprint.
    pub first_connections: Budget,
    /// Never wait for this while holding a [`TransitPermit`].
    pub letters: Budget,
}

impl DeliveryBudget {
    /// For deliveries outside a broker. Half of `bytes` is for pushes, and half for messages that are read ahead.
    #[must_use]
    pub fn new(bytes: usize) -> Arc<Self> {
        Self::within(&Ledger::standalone(4 * bytes))
    }

    pub(super) fn within(ledger: &Ledger) -> Arc<Self> {
        let connections = ledger.budget(Use::PushConnections);
        Arc::new(Self {
            pushes: ledger.budget(Use::Pushes),
            blocked: ledger.budget(Use::BlockedPushes),
            small_reads: Budget::new(1, Share::All),
            overshoot: READ_OVERSHOOT.into(),
            cache: ledger.budget(Use::PushCache),
            shared: Arc::clone(&ledger.shared),
            lookahead: ledger.budget(Use::Lookahead),
            first_connections: Budget::new(2 * connections.capacity(), Share::All),
            connections,
            letters: ledger.budget(Use::DeadLetters),
        })
    }

    #[cfg(test)]
    pub fn used(&self) -> usize {
        [&self.pushes, &self.blocked, &self.cache, &self.lookahead, &self.connections].map(Budget::used).iter().sum()
    }

    /// Waits for enough memory to read `bytes`. Cancel-safe.
    pub async fn reserve(&self, bytes: usize) -> TransitPermit {
        TransitPermit { memory: self.pushes.reserve(Tenant::BROKER, self.read_size(bytes)).await, kind: Kind::Usual }
    }

    /// Like [`reserve`](Self::reserve), but only if nobody has to wait for it.
    pub fn try_reserve(&self, bytes: usize) -> Option<TransitPermit> {
        Some(TransitPermit { memory: self.pushes.try_reserve(Tenant::BROKER, self.read_size(bytes))?, kind: Kind::Usual })
    }

    /// Like [`reserve`](Self::reserve), for one of the many senders of a subscription. The permit may have a lower
    /// [`max_bytes`](TransitPermit::max_bytes).
    pub async fn reserve_in_turn(&self, turn: &TransitTurn, bytes: usize) -> TransitPermit {
        if !turn.is_blocked.load(Relaxed)
            && let Some(permit) = self.try_reserve(bytes)
        {
            return permit;
        }
        Box::pin(self.wait_or_pass(turn, bytes)).await
    }

    async fn wait_or_pass(&self, turn: &TransitTurn, bytes: usize) -> TransitPermit {
        let pass = async {
            let queue = Tenant::of(&turn.queue);
            let memory = self.pushes.reserve(queue, cost::SMALL_PUSH).await;
            let read = self.small_reads.reserve(queue, 1).await;
            TransitPermit { memory, kind: Kind::Small { read } }
        };
        tokio::select! {
            biased;
            permit = self.wait(turn, bytes) => permit,
            permit = pass, if !turn.is_large.load(Relaxed) => permit,
        }
    }

    async fn wait(&self, turn: &TransitTurn, bytes: usize) -> TransitPermit {
        let _place = turn.place.lock().await;
        loop {
            let is_blocked = turn.is_blocked.load(Relaxed);
            let (budget, kind) = if is_blocked { (&self.blocked, Kind::Blocked) } else { (&self.pushes, Kind::Usual) };
            // A queue's prompt subscriptions have a turn of their own, so they do not wait for all its new and slow ones.
            let memory = budget.reserve(Tenant::of((&turn.queue, turn.is_prompt.load(Relaxed))), self.read_size(bytes)).await;
            if is_blocked || !turn.is_blocked.load(Relaxed) {
                return TransitPermit { memory, kind };
            }
        }
    }

    fn read_size(&self, bytes: usize) -> usize {
        bytes + self.overshoot.load(Relaxed)
    }

    /// Records the size of a read, so that later reservations allow for messages this large.
    pub fn record_read(&self, limit: usize, actual: usize) {
        if actual > limit + READ_OVERSHOOT {
            self.overshoot.fetch_max(actual - limit, Relaxed);
        }
    }

    /// Whether senders are waiting for memory.
    pub fn is_contended(&self) -> bool {
        self.pushes.has_waiters() || self.blocked.has_waiters()
    }
}

/// A subscription's place in the line for memory.
#[derive(Debug, Default)]
pub struct TransitTurn {
    queue: String,
    /// Only one of its senders is in line at a time.
    place: tokio::sync::Mutex<()>,
    is_prompt: AtomicBool,
    is_blocked: AtomicBool,
    is_large: AtomicBool,
}

impl TransitTurn {
    pub fn new(queue: String) -> Self {
        Self { queue, ..Self::default() }
    }

    /// Records the size of the subscription's latest batch.
    pub fn set_batch_bytes(&self, bytes: usize) {
        self.is_large.store(bytes > SMALL_BATCH_BYTES, Relaxed);
    }

    /// Records whether the subscription's latest call was slow.
    pub fn set_slow(&self, is_slow: bool) {
        self.is_prompt.store(!is_slow, Relaxed);
    }

    /// Records whether its latest write was abandoned, or held its memory for a second or more.
    pub fn set_blocked(&self, is_blocked: bool) {
        self.is_blocked.store(is_blocked, Relaxed);
    }
}

/// The memory of one batch.
#[derive(Debug)]
pub struct TransitPermit {
    memory: Reservation,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Usual,
    Blocked,
    /// It has passed the line. `read` is returned once the batch is known to be small.
    Small {
        read: Reservation,
    },
}

impl TransitPermit {
    /// Whether other senders are waiting for this memory.
    pub fn is_contended(&self) -> bool {
        self.memory.is_contended()
    }

    /// A larger batch must not be sent with this permit.
    pub fn max_bytes(&self) -> usize {
        if matches!(self.kind, Kind::Small { .. }) { cost::SMALL_PUSH } else { usize::MAX }
    }

    /// Whether it comes from the budget for blocked writes, where a write may take long.
    pub fn allows_slow_write(&self) -> bool {
        matches!(self.kind, Kind::Blocked)
    }

    /// Returns what the read did not need. A read that found too much keeps everything until its batch is given back.
    pub fn shrink_to(&mut self, bytes: usize) {
        if bytes > self.max_bytes() {
            return;
        }
        self.memory.shrink_to(bytes);
        if let Kind::Small { read } = &mut self.kind {
            read.set(0);
        }
    }
}

/// The messages that one subscription has read ahead. Nobody waits for this memory: what does not fit is dropped and read again.
#[derive(Debug)]
pub struct CacheAccount {
    budget: Arc<DeliveryBudget>,
    memory: Mutex<Reservation>,
}

impl CacheAccount {
    pub fn new(budget: Arc<DeliveryBudget>) -> Self {
        Self { memory: Mutex::new(budget.cache.count(Tenant::BROKER, 0)), budget }
    }

    /// A subscription may hold no more than it leaves free for the others.
    pub fn has_room(&self, bytes: usize) -> bool {
        let capacity = self.budget.cache.capacity().saturating_mul(self.budget.shared.cache_percent().into()) / 100;
        let memory = self.memory.lock();
        memory.size() + bytes <= (memory.left_of(capacity) / 2).min(MAX_CACHE_PER_SUBSCRIPTION)
    }

    /// Changes a worker's part from `held` bytes to `wanted`. Returns false, changing nothing, if there is no room.
    pub fn resize(&self, held: &mut usize, wanted: usize) -> bool {
        if wanted > *held && !self.has_room(wanted - *held) {
            return false;
        }
        if wanted != *held {
            let mut memory = self.memory.lock();
            let size = memory.size() + wanted - std::mem::replace(held, wanted);
            memory.set(size);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    /// The turn of a subscription with large batches.
    fn large(queue: &str) -> TransitTurn {
        let turn = TransitTurn::new(queue.to_owned());
        turn.set_batch_bytes(MIB);
        turn
    }

    #[test]
    fn small_batches_pass_the_large_ones_with_one_read_at_a_time() {
        let (budget, large, small) = (DeliveryBudget::new(32 * MIB), large("q"), TransitTurn::default());
        let reserve = |turn| budget.reserve_in_turn(turn, MIB).now_or_never();
        assert_eq!(reserve(&small).unwrap().max_bytes(), usize::MAX);
        let held = budget.try_reserve(32 * MIB);
        assert!(reserve(&large).is_none());
        let mut first = reserve(&small).unwrap();
        assert!(first.max_bytes() == cost::SMALL_PUSH && reserve(&small).is_none());
        first.shrink_to(100);
        let mut oversized = reserve(&small).unwrap();
        oversized.shrink_to(MIB);
        assert!(reserve(&small).is_none());
        drop((held, oversized));
        assert_eq!(budget.used(), 100);
    }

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
    fn a_fast_subscription_waits_for_one_slow_or_new_sender_of_its_queue_at_most() {
        let budget = DeliveryBudget::new(2 * MIB);
        let (slow, fast) = ([""; 10].map(large), large(""));
        fast.set_slow(false);
        slow[..5].iter().for_each(|turn| turn.set_slow(true));
        let held = budget.try_reserve(1);
        let turns = slow.iter().cycle().take(80).chain([&fast]);
        let mut senders: Vec<_> = turns.map(|turn| Box::pin(budget.reserve_in_turn(turn, 1))).collect();
        assert!(senders.iter_mut().all(|sender| sender.now_or_never().is_none()));
        drop(held);
        let served: Vec<_> = (0..senders.len()).filter(|n| (&mut senders[*n]).now_or_never().is_some()).collect();
        assert_eq!(served, [0, 80]);
    }

    #[test]
    fn a_first_call_does_not_wait_for_all_subscribers_of_another_queue() {
        let budget = DeliveryBudget::new(2 * MIB);
        let turns: Vec<_> = ["busy"; 10].into_iter().chain(["other"]).map(large).collect();
        let held = budget.try_reserve(1);
        let mut senders: Vec<_> = turns.iter().map(|turn| Box::pin(budget.reserve_in_turn(turn, 1))).collect();
        assert!(senders.iter_mut().all(|sender| sender.now_or_never().is_none()));
        drop(held);
        let served: Vec<_> = (0..senders.len()).filter(|n| (&mut senders[*n]).now_or_never().is_some()).collect();
        assert_eq!(served, [0, 10]);
    }

    #[test]
    fn blocked_endpoints_wait_only_for_each_other() {
        let budget = DeliveryBudget::new(32 * MIB);
        let (blocked, prompt) = ([""; 6].map(large), large(""));
        blocked.iter().for_each(|turn| turn.set_blocked(true));
        let mut senders = blocked.each_ref().map(|turn| Box::pin(budget.reserve_in_turn(turn, MIB)));
        let held: Vec<_> = senders.iter_mut().filter_map(FutureExt::now_or_never).collect();
        assert!(held.len() == 2 && held.iter().all(|permit| permit.allows_slow_write() && permit.is_contended()));
        assert!(!budget.reserve_in_turn(&prompt, MIB).now_or_never().unwrap().is_contended());
    }

    #[test]
    fn a_read_larger_than_the_budget_runs_alone() {
        let budget = DeliveryBudget::new(16 * MIB);
        let mut large = budget.reserve(100 * MIB).now_or_never().unwrap();
        let mut next = Box::pin(budget.reserve(1));
        assert!(next.as_mut().now_or_never().is_none() && budget.is_contended());
        assert!(large.is_contended());
        large.shrink_to(MIB);
        assert!(!budget.is_contended() && next.now_or_never().is_some());
        large.shrink_to(0);
        let _all = budget.try_reserve(100 * MIB).unwrap();
        let mut waiting = Box::pin(budget.reserve(1));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(!large.is_contended(), "nobody waits for a permit that holds nothing");
    }
}
