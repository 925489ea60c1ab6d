//! Keeps a share of the memory for each queue, while the requests of others fill the throttle.
//!
//! A request that the throttle holds back is charged to the queue that it names, and is read anyway. A queue has one such request at a time,
//! so a queue whose store hangs takes no more, and a healthy one goes on. A request's size is known only once it has arrived, so they
//! arrive one by one.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hqueue_budget::{Budget, Reservation, Tenant};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use xxhash_rust::xxh3::xxh3_64;

use super::budget::FREE_BYTES;

/// A put that is being forwarded is in memory as its request and as its batch.
const COPIES: usize = 2;

#[derive(Debug)]
pub(super) struct Bypass {
    budget: Budget,
    /// By the hash of the name, which is not validated yet.
    queues: Mutex<BTreeMap<u64, Weak<Semaphore>>>,
    arrival: Arc<Semaphore>,
}

/// Held until the request is answered.
pub(super) struct Pass {
    _queue: OwnedSemaphorePermit,
    arrival: Option<OwnedSemaphorePermit>,
    memory: Reservation,
}

/// A connection's request on the bypass.
pub(super) enum Passage {
    Waiting(BoxFuture<'static, Option<Pass>>),
    Granted(Pass),
}

impl Bypass {
    pub(super) fn new(budget: Budget) -> Self {
        Self { budget, queues: Mutex::default(), arrival: Arc::new(Semaphore::new(1)) }
    }

    pub(super) fn join(&self, queue: &[u8]) -> Passage {
        let queue = self.turns_of(xxh3_64(queue));
        let arrival = Arc::clone(&self.arrival);
        let budget = self.budget.clone();
        Passage::Waiting(Box::pin(async move {
            let queue = queue.acquire_owned().await.ok()?;
            let arrival = arrival.acquire_owned().await.ok()?;
            let memory = budget.reserve(Tenant::BROKER, FREE_BYTES).await;
            Some(Pass { _queue: queue, arrival: Some(arrival), memory })
        }))
    }

    fn turns_of(&self, queue: u64) -> Arc<Semaphore> {
        let mut queues = self.queues.lock();
        if let Some(turns) = queues.get(&queue).and_then(Weak::upgrade) {
            return turns;
        }
        let turns = Arc::new(Semaphore::new(1));
        queues.retain(|_, turns| turns.strong_count() > 0);
        queues.insert(queue, Arc::downgrade(&turns));
        turns
    }
}

impl Passage {
    pub(super) const fn is_granted(&self) -> bool {
        matches!(self, Self::Granted(_))
    }

    pub(super) fn poll_granted(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Self::Waiting(wait) = self {
            // The semaphores are never closed.
            let Some(pass) = ready!(wait.poll_unpin(cx)) else { return Poll::Pending };
            *self = Self::Granted(pass);
        }
        Poll::Ready(())
    }

    /// Charges the complete request, and lets the next one arrive.
    pub(super) fn arrived(&mut self, bytes: usize) {
        if let Self::Granted(pass) = self {
            pass.memory.set(COPIES * bytes);
            pass.arrival = None;
        }
    }
}
