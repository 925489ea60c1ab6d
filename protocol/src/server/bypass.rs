//! Keeps a share of the memory for each queue, while the requests of others fill the throttle.
//!
//! A request that the throttle holds back is charged to the queue that it names, and is read anyway. A queue has one such request at a time,
//! so a queue whose store hangs takes no more, and a healthy one goes on. A request's size is known only once it has arrived, so they
//! arrive one by one.
//!
//! The wait for a queue's turn has a deadline. After it a request is overdue: it is read only so that the service can refuse it.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hqueue_budget::{Budget, Reservation, Tenant};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};
use xxhash_rust::xxh3::xxh3_64;

use super::budget::FREE_BYTES;

/// A put that is being forwarded is in memory as its request and as its batch.
const COPIES: usize = 2;
/// How long one request may keep the next ones for its queue waiting. A store that is only slow answers sooner, and reads wait as long.
const TURN_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(super) struct Bypass {
    budget: Budget,
    /// By the hash of the name, which is not validated yet.
    queues: Mutex<BTreeMap<u64, Weak<Turns>>>,
    arrival: Arc<Semaphore>,
}

/// One queue's use of the bypass.
#[derive(Debug)]
struct Turns {
    turn: Arc<Semaphore>,
    /// Set while the request that has the turn is with the service.
    deadline: Mutex<Option<Instant>>,
}

impl Turns {
    /// Waits for the turn, or returns `None` at the deadline.
    async fn take(&self) -> Option<OwnedSemaphorePermit> {
        let mut turn = pin!(Arc::clone(&self.turn).acquire_owned());
        loop {
            let now = Instant::now();
            let deadline = self.deadline.lock().unwrap_or(now + TURN_TIMEOUT);
            if deadline <= now {
                return None;
            }
            if let Ok(turn) = timeout_at(deadline, &mut turn).await {
                return turn.ok();
            }
        }
    }
}

/// Held until the request is answered.
pub(super) struct Pass {
    queue: Arc<Turns>,
    turn: Option<OwnedSemaphorePermit>,
    arrival: Option<OwnedSemaphorePermit>,
    memory: Reservation,
}

impl Pass {
    pub(super) const fn is_overdue(&self) -> bool {
        self.turn.is_none()
    }

    /// The service is about to get the request.
    pub(super) fn begin(&self) {
        self.set_deadline(Some(Instant::now() + TURN_TIMEOUT));
    }

    fn set_deadline(&self, deadline: Option<Instant>) {
        if self.turn.is_some() {
            *self.queue.deadline.lock() = deadline;
        }
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        self.set_deadline(None);
    }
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
            let turn = queue.take().await;
            let arrival = arrival.acquire_owned().await.ok()?;
            let memory = budget.reserve(Tenant::BROKER, FREE_BYTES).await;
            Some(Pass { queue, turn, arrival: Some(arrival), memory })
        }))
    }

    fn turns_of(&self, queue: u64) -> Arc<Turns> {
        let mut queues = self.queues.lock();
        if let Some(turns) = queues.get(&queue).and_then(Weak::upgrade) {
            return turns;
        }
        let turns = Arc::new(Turns { turn: Arc::new(Semaphore::new(1)), deadline: Mutex::default() });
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
