//! Which partitions of a queue are ours.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::task::Waker;
use std::time::Duration;

use hqueue_coordination::Reservation;
use hqueue_storage::per_partition::PerPartition;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::lease::Lease;

/// The fixed cost of a message, in bytes.
pub(super) const MESSAGE_WEIGHT: u64 = 1024;

pub(super) const fn weight(messages: u64, bytes: u64) -> u64 {
    messages * MESSAGE_WEIGHT + bytes
}

/// No session.
const NONE: i64 = 0;

/// Partitions of one queue that we own, each by the session that made its owner node. A session that is over, or might be, owns
/// nothing, whatever stands here.
#[derive(Debug)]
pub struct Ownership {
    lease: Lease,
    slots: PerPartition<Slot>,
    /// Told when the last put or the last call leaves a partition that is being given up.
    left: Notify,
    /// Wakes those who wait in [`until_leaving`](Self::until_leaving).
    changed: Notify,
    /// The broker is about to stop, so no partition resumes its calls.
    is_closing: AtomicBool,
    last_given_up: Mutex<Option<Instant>>,
}

#[derive(Debug, Default)]
struct Slot {
    claimed: AtomicI64,
    /// The session in which we may have an owner node, and the node's share of the ephemeral quota.
    node: Mutex<Option<(i64, Reservation)>>,
    /// Of our last claim.
    epoch: AtomicI32,
    /// See [`Ownership::is_suspended`].
    suspended: AtomicBool,
    /// Nothing new begins in it.
    leaving: AtomicBool,
    /// Puts and commands under way.
    inside: AtomicU32,
    /// No call to a subscriber begins in it. Puts go on.
    draining: AtomicBool,
    /// Pushes under way, including those from before an earlier handover.
    calls: AtomicU32,
    /// Woken when the last call of a draining partition ends.
    on_drained: Mutex<Option<Waker>>,
    /// The weight of the puts and deliveries since it was last taken.
    traffic: AtomicU64,
}

/// Proof that a partition was ours. What takes time checks it again before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held(i64);

/// Something is under way in a partition that is ours. It is not handed over before this is dropped, unless that takes too long.
#[derive(Debug)]
pub struct Stay {
    ownership: Arc<Ownership>,
    partition: i16,
    held: Held,
    is_call: bool,
}

impl Stay {
    /// Has the partition been ours all the time?
    #[must_use]
    pub fn still(&self) -> bool {
        self.ownership.still(self.partition, self.held)
    }
}

impl Drop for Stay {
    fn drop(&mut self) {
        let Some(slot) = self.ownership.of(self.partition) else { return };
        let count = if self.is_call { &slot.calls } else { &slot.inside };
        if count.fetch_sub(1, Ordering::SeqCst) > 1 {
            return;
        }
        let is_drained = self.is_call && slot.draining.load(Ordering::SeqCst);
        if is_drained && let Some(waker) = slot.on_drained.lock().take() {
            waker.wake();
        }
        if is_drained || slot.leaving.load(Ordering::SeqCst) {
            self.ownership.left.notify_waiters();
        }
    }
}

impl Ownership {
    #[must_use]
    pub fn new(lease: Lease, partitions: i16) -> Self {
        Self {
            lease,
            slots: (0..partitions).map(|_| Slot::default()).collect(),
            left: Notify::new(),
            changed: Notify::new(),
            is_closing: false.into(),
            last_given_up: None.into(),
        }
    }

    fn of(&self, partition: i16) -> Option<&Slot> {
        self.slots.get(partition)
    }

    #[must_use]
    pub fn partitions(&self) -> i16 {
        self.slots.count()
    }

    pub fn grow(&self, partitions: i16) {
        self.slots.grow(partitions, Slot::default);
    }

    /// The partition was claimed by this session.
    pub fn claimed(&self, partition: i16, session: i64) {
        if let Some(slot) = self.of(partition) {
            slot.leaving.store(false, Ordering::SeqCst);
            slot.draining.store(false, Ordering::SeqCst);
            slot.suspended.store(false, Ordering::SeqCst);
            slot.claimed.store(session, Ordering::Release);
            // The session may be over already.
            self.changed.notify_waiters();
        }
    }

    /// The partition is ours no more.
    pub fn gave_up(&self, partition: i16) {
        if let Some(slot) = self.of(partition)
            && slot.claimed.swap(NONE, Ordering::AcqRel) != NONE
        {
            *self.last_given_up.lock() = Some(Instant::now());
            self.changed.notify_waiters();
        }
    }

    #[must_use]
    pub fn has_given_up_within(&self, time: Duration) -> bool {
        self.last_given_up.lock().is_some_and(|at| at.elapsed() < time)
    }

    /// The session by which it was claimed, be it over or not.
    #[must_use]
    pub fn claim_of(&self, partition: i16) -> Option<i64> {
        self.of(partition).map(|slot| slot.claimed.load(Ordering::Acquire)).filter(|session| *session != NONE)
    }

    /// An owner node of this session is about to be made.
    pub fn claiming(&self, partition: i16, session: i64, reservation: Reservation) {
        if let Some(slot) = self.of(partition) {
            *slot.node.lock() = Some((session, reservation));
        }
    }

    /// The session in which an owner node of ours may stand.
    #[must_use]
    pub fn node_of(&self, partition: i16) -> Option<i64> {
        self.of(partition)?.node.lock().as_ref().map(|(session, _)| *session)
    }

    /// No owner node of ours stands any more.
    pub fn node_removed(&self, partition: i16) {
        drop(self.of(partition).and_then(|slot| slot.node.lock().take()));
    }

    /// Notes the epoch of a claim. True: nobody else has owned the partition since our last one.
    pub fn note_epoch(&self, partition: i16, epoch: i32) -> bool {
        let Some(slot) = self.of(partition) else { return false };
        let last = slot.epoch.swap(epoch, Ordering::AcqRel);
        // A claim that is retried keeps its epoch.
        matches!(epoch.checked_sub(last), Some(0 | 1))
    }

    /// Notes that the latest claim is not ours. The epoch alone does not show that if a failover has lost our claim, and another broker's
    /// has got the same number.
    pub fn note_other_owner(&self, partition: i16) {
        if let Some(slot) = self.of(partition) {
            slot.epoch.store(i32::MIN, Ordering::Release);
        }
    }

    /// Whether a partition of a shared store was lost with its session, and keeps its workers because we expect to claim it again.
    /// What this broker knows about its log and its checkpoints may be out of date.
    #[must_use]
    pub fn is_suspended(&self, partition: i16) -> bool {
        self.of(partition).is_some_and(|slot| slot.suspended.load(Ordering::SeqCst))
    }

    pub fn set_suspended(&self, partition: i16, is_suspended: bool) {
        if let Some(slot) = self.of(partition) {
            slot.suspended.store(is_suspended, Ordering::SeqCst);
        }
    }

    /// Is the partition ours now, for something new?
    #[must_use]
    pub fn held(&self, partition: i16) -> Option<Held> {
        let slot = self.of(partition)?;
        if slot.leaving.load(Ordering::SeqCst) {
            return None;
        }
        self.owned(partition)
    }

    /// Is it ours now, for what was begun before it is given up?
    #[must_use]
    pub fn owned(&self, partition: i16) -> Option<Held> {
        let session = self.claim_of(partition)?;
        (self.lease.session() == Some(session)).then_some(Held(session))
    }

    /// Has it been ours all the time since?
    #[must_use]
    pub fn still(&self, partition: i16, held: Held) -> bool {
        self.owned(partition) == Some(held)
    }

    /// Begins something in a partition that is ours now.
    #[must_use]
    pub fn enter(self: &Arc<Self>, partition: i16) -> Option<Stay> {
        let slot = self.of(partition)?;
        // Counted first: whoever gives the partition up sees us, or we see that.
        slot.inside.fetch_add(1, Ordering::SeqCst);
        let mut stay = Stay { ownership: Arc::clone(self), partition, held: Held(NONE), is_call: false };
        stay.held = self.held(partition)?;
        Some(stay)
    }

    /// Like [`enter`](Self::enter), for a call to a subscriber.
    #[must_use]
    pub fn enter_call(self: &Arc<Self>, partition: i16) -> Option<Stay> {
        let slot = self.of(partition)?;
        slot.calls.fetch_add(1, Ordering::SeqCst);
        let mut stay = Stay { ownership: Arc::clone(self), partition, held: Held(NONE), is_call: true };
        stay.held = self.held(partition)?;
        (!slot.draining.load(Ordering::SeqCst)).then_some(stay)
    }

    /// Stops new calls to subscribers. Returns true if none is in flight, and otherwise wakes `on_drained` when the last one ends.
    pub fn drain(&self, partition: i16, on_drained: Waker) -> bool {
        self.of(partition).is_none_or(|slot| {
            *slot.on_drained.lock() = Some(on_drained);
            slot.draining.store(true, Ordering::SeqCst);
            self.changed.notify_waiters();
            slot.calls.load(Ordering::SeqCst) == 0
        })
    }

    /// Allows calls again. Returns true if the partition was draining.
    pub fn resume(&self, partition: i16) -> bool {
        !self.is_closing() && self.of(partition).is_some_and(|slot| slot.draining.swap(false, Ordering::SeqCst))
    }

    pub fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::SeqCst)
    }

    /// Makes every later [`drain`](Self::drain) final.
    pub fn close(&self) {
        self.is_closing.store(true, Ordering::SeqCst);
    }

    #[must_use]
    pub fn is_draining(&self, partition: i16) -> bool {
        self.of(partition).is_some_and(|slot| slot.draining.load(Ordering::SeqCst))
    }

    /// Counts messages that were put or delivered, for the balancer.
    pub fn add_traffic(&self, partition: i16, messages: u64, bytes: u64) {
        if let Some(slot) = self.of(partition) {
            slot.traffic.fetch_add(weight(messages, bytes), Ordering::Relaxed);
        }
    }

    /// The partitions that have had traffic since the last call, and its weight.
    pub fn take_traffic(&self) -> impl Iterator<Item = (i16, u64)> {
        let take = |p| Some((p, self.of(p)?.traffic.swap(0, Ordering::Relaxed)));
        (0..self.partitions()).filter_map(take).filter(|(_, traffic)| *traffic > 0)
    }

    /// Nothing new begins in the partition any more.
    pub fn leave(&self, partition: i16) {
        if let Some(slot) = self.of(partition) {
            slot.leaving.store(true, Ordering::SeqCst);
            self.changed.notify_waiters();
        }
    }

    /// Whether the partition is not ours, or is being given up.
    #[must_use]
    pub fn is_leaving(&self, partition: i16) -> bool {
        self.held(partition).is_none() || self.is_draining(partition)
    }

    /// Waits until it [is leaving](Self::is_leaving). This is cancel safe.
    ///
    /// It does not watch the lease, whose renewals would wake every waiter. It relies on [`note_lease_over`](Self::note_lease_over).
    pub async fn until_leaving(&self, partition: i16) {
        loop {
            let changed = self.changed.notified();
            if self.is_leaving(partition) {
                return;
            }
            changed.await;
        }
    }

    pub fn note_lease_over(&self) {
        self.changed.notify_waiters();
    }

    /// Waits until no put or command is under way in a partition that is being given up.
    pub async fn left(&self, partition: i16) {
        self.emptied(partition, |slot| &slot.inside).await;
    }

    /// Waits until no call is in flight in a partition that is draining or being given up.
    pub async fn drained(&self, partition: i16) {
        self.emptied(partition, |slot| &slot.calls).await;
    }

    async fn emptied(&self, partition: i16, count: fn(&Slot) -> &AtomicU32) {
        loop {
            let told = self.left.notified();
            tokio::pin!(told);
            told.as_mut().enable();
            if self.of(partition).is_none_or(|slot| count(slot).load(Ordering::SeqCst) == 0) {
                return;
            }
            told.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;
    use hqueue_coordination::embedded::EmbeddedCoordinator;
    use hqueue_storage::disk::RealDisk;

    use super::*;

    #[tokio::test]
    async fn a_partition_is_left_when_nothing_is_under_way_in_it() {
        let folder = tempfile::tempdir().unwrap();
        let coordinator = EmbeddedCoordinator::open(Arc::new(RealDisk), folder.path()).unwrap();
        let lease = Lease::new(&coordinator);
        let session = lease.session().unwrap();
        let ownership = Arc::new(Ownership::new(lease, 2));
        assert!(ownership.enter(0).is_none(), "not claimed");
        ownership.claimed(0, session);
        let first = ownership.enter(0).unwrap();
        let second = ownership.enter(0).unwrap();
        ownership.leave(0);
        assert!(ownership.enter(0).is_none() && ownership.held(0).is_none(), "nothing new begins");
        assert!(first.still() && ownership.owned(0).is_some(), "what was begun goes on");
        drop(first);
        assert!(tokio::time::timeout(Duration::from_millis(20), ownership.left(0)).await.is_err());
        let leaving = Arc::clone(&ownership);
        let left = tokio::spawn(async move { leaving.left(0).await });
        drop(second);
        left.await.unwrap();
        ownership.gave_up(0);
        ownership.claimed(0, session);
        assert!(ownership.enter(0).is_some(), "claimed anew");
    }

    #[tokio::test]
    async fn every_way_of_giving_a_partition_up_ends_the_wait_for_it() {
        let folder = tempfile::tempdir().unwrap();
        let coordinator = EmbeddedCoordinator::open(Arc::new(RealDisk), folder.path()).unwrap();
        let lease = Lease::new(&coordinator);
        let session = lease.session().unwrap();
        let ownership = Ownership::new(lease, 2);
        let drain = |ownership: &Ownership, partition| _ = ownership.drain(partition, Waker::noop().clone());
        for give_up in [Ownership::leave, Ownership::gave_up, drain] {
            ownership.claimed(0, session);
            ownership.claimed(1, session);
            let mut leaving = std::pin::pin!(ownership.until_leaving(0));
            assert!(leaving.as_mut().now_or_never().is_none());
            give_up(&ownership, 1);
            assert!(leaving.as_mut().now_or_never().is_none());
            give_up(&ownership, 0);
            assert!(leaving.now_or_never().is_some());
        }
    }

    #[tokio::test]
    async fn an_epoch_that_was_skipped_is_somebody_elses() {
        let folder = tempfile::tempdir().unwrap();
        let coordinator = EmbeddedCoordinator::open(Arc::new(RealDisk), folder.path()).unwrap();
        let ownership = Ownership::new(Lease::new(&coordinator), 1);
        assert!(!ownership.note_epoch(0, 7) && ownership.note_epoch(0, 8) && !ownership.note_epoch(0, 10));
        assert!(ownership.note_epoch(0, 10), "the claim was retried");
        assert!(!ownership.note_epoch(0, 9), "the store has gone back in time");
        ownership.note_other_owner(0);
        assert!(!ownership.note_epoch(0, 10));
    }
}
