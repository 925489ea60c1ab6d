//! Keeps the puts to one stalled queue from holding the memory that all Thrift requests share.
//!
//! If others wait for that memory, a large put to a queue that makes no progress is answered with `BUSY`. It goes on in the background,
//! charged to its queue. Until it ends, further large puts to that queue are rejected at once.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_protocol::server::RequestThrottle;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::api::context::Context;
use crate::catalog::Queue;
use crate::memory::limit::Limit;
use crate::memory::{Budget, Reservation, Tenant, Use};
use crate::refusal::Refusal;

/// A store that is only slow finishes some put in this time. Reads wait for memory just as long.
const STALL: Duration = Duration::from_secs(8);
/// The patience while a stall is known, so that each further queue does not hold up the others for as long. It still covers a commit.
const FURTHER_STALL: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct StalledPuts {
    broker: Arc<Context>,
    requests: Arc<RequestThrottle>,
    budget: Budget,
    /// When a put was last found to have waited for [`STALL`].
    last_stall: Mutex<Option<Instant>>,
}

impl StalledPuts {
    pub fn new(broker: Arc<Context>, requests: Arc<RequestThrottle>) -> Self {
        Self { budget: broker.memory.budget(Use::AbandonedPuts), broker, requests, last_stall: Mutex::default() }
    }

    /// Rejects a large put to a queue in which an earlier one has stalled.
    pub fn admit(&self, queue: &[u8]) -> Result<(), Refusal> {
        if self.budget.used() == 0 || self.budget.held_by(Tenant::of(queue)) == 0 {
            return Ok(());
        }
        let queue = String::from_utf8_lossy(queue);
        Err(Limit::StalledPuts.busy(None, format!("not stored: an earlier put to queue {queue} has stalled")).not_stored())
    }

    /// Waits for a put with a request of this size, unless it has to give way.
    pub async fn follow<T: 'static>(
        self: Arc<Self>,
        queue: Vec<u8>,
        bytes: usize,
        mut put: BoxFuture<'static, T>,
    ) -> Result<T, Refusal> {
        let memory = tokio::select! {
            biased;
            result = &mut put => return Ok(result),
            memory = self.give_way(&queue, bytes) => memory,
        };
        let this = Arc::clone(&self);
        self.broker.scope.spawn_until_abort(async move {
            while timeout(STALL, &mut put).await.is_err() {
                this.note_stall();
            }
            drop(memory);
        });
        Err(Limit::StalledPuts.busy(None, "the put has stalled, and other requests need its memory: it may still be stored"))
    }

    /// Waits until the put has to give way, and returns the memory in which it can go on.
    async fn give_way(&self, queue: &[u8], bytes: usize) -> Reservation {
        let stored = || self.broker.registry.get(queue).map(|queue| queue.puts.messages.load(Relaxed));
        let mut before = stored();
        let mut since = Instant::now();
        loop {
            sleep(FURTHER_STALL).await;
            let now = stored();
            if now != before {
                before = now;
                since = Instant::now();
                continue;
            }
            if since.elapsed() >= STALL {
                self.note_stall();
            }
            if self.is_stall_known() && self.requests.is_contended() {
                let size = self.copies(queue) * bytes;
                let used = self.budget.used();
                // A full budget would close healthy queues to large puts.
                if used == 0 || used + size < self.budget.max() {
                    return self.budget.count(Tenant::of(queue), size);
                }
            }
        }
    }

    fn note_stall(&self) {
        *self.last_stall.lock() = Some(Instant::now());
    }

    /// A stall that lasts is noted at least once per [`STALL`]. The margin covers the time between a put's timeout and its retry.
    fn is_stall_known(&self) -> bool {
        self.last_stall.lock().is_some_and(|at| at.elapsed() < 2 * STALL)
    }

    /// A put that is being forwarded is in memory as its batch, and also as its request.
    fn copies(&self, queue: &[u8]) -> usize {
        let is_local = |queue: Arc<Queue>| (0..queue.partitions()).all(|partition| queue.ownership.claim_of(partition).is_some());
        if self.broker.registry.get(queue).is_some_and(is_local) { 1 } else { 2 }
    }
}
