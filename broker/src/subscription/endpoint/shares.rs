//! A subscription's [`Shares`], as its partitions and senders use them together.

use std::sync::Arc;

use hqueue_delivery::{Bid, Decision, Share, Shares, TaskList, TopicId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

#[derive(Debug, Default)]
pub struct CallShares {
    /// No other lock is taken under this one.
    shares: Mutex<Shares>,
    /// A partition has finished preparing a call.
    prepared: Notify,
}

/// Counts a call toward its share until it is dropped.
#[derive(Debug)]
pub struct CountedCall {
    owner: Arc<CallShares>,
    share: Share,
}

impl CallShares {
    pub fn post(&self, partition: i16, bid: Bid<'_>) {
        self.shares.lock().post(partition, bid);
    }

    pub fn withdraw(&self, partition: i16) {
        self.shares.lock().withdraw(partition);
        self.prepared.notify_waiters();
    }

    /// Posts the complete bid of a partition that has been picked, and decides whether it makes the call.
    pub fn decide(&self, partition: i16, bid: Bid<'_>, tasks: Option<&TaskList>, free_slots: u32, now: Instant) -> Decision {
        let mut shares = self.shares.lock();
        shares.post(partition, bid);
        shares.decide(partition, tasks, free_slots, now)
    }

    pub fn give_back(&self, partition: i16) {
        self.shares.lock().give_back(partition);
    }

    pub fn count(self: &Arc<Self>, share: Share) -> CountedCall {
        self.shares.lock().begin_call(share);
        CountedCall { owner: Arc::clone(self), share }
    }

    pub(super) fn enqueue(&self, partition: i16, queue: usize) {
        if self.shares.lock().enqueue(partition, queue) {
            self.prepared.notify_waiters();
        }
    }

    pub(super) fn pick(&self, partitions: impl Iterator<Item = i16>, tasks: Option<&TaskList>, now: Instant) -> Option<i16> {
        self.shares.lock().pick(partitions, tasks, now)
    }

    /// Waits until a partition has prepared its present call, or has taken too long.
    pub(super) async fn wait_for(&self, partition: i16) {
        let Some(deadline) = self.shares.lock().awaited_until(partition) else { return };
        loop {
            let prepared = self.prepared.notified();
            let is_preparing = self.shares.lock().awaited_until(partition) == Some(deadline);
            if !is_preparing || timeout_at(deadline, prepared).await.is_err() {
                return;
            }
        }
    }
}

impl CountedCall {
    /// Follows a call whose next job is of this task. A key's batch can have several.
    pub(super) fn move_to(&mut self, task: TopicId) {
        if self.share.task.is_some_and(|current| current != task) {
            let mut share = self.share;
            share.task = Some(task);
            *self = self.owner.count(share);
        }
    }
}

impl Drop for CountedCall {
    fn drop(&mut self) {
        self.owner.shares.lock().end_call(self.share);
    }
}
