//! Keeps the puts to one stalled queue from holding the memory that all Thrift requests share.
//!
//! If others wait for that memory, a large put to a queue that makes no progress is answered with `BUSY`. It goes on in the background,
//! charged to its queue. Until it ends, further large puts to that queue are rejected at once.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hqueue_protocol::server::RequestThrottle;
use tokio::time::sleep;

use crate::api::context::Context;
use crate::memory::limit::Limit;
use crate::memory::{Budget, Tenant, Use};
use crate::refusal::Refusal;

/// A store that is only slow finishes some put in this time. Reads wait for memory just as long.
const STALL: Duration = Duration::from_secs(8);
/// A put is in memory as its request and as its batch.
const COPIES: usize = 2;

#[derive(Debug)]
pub struct StalledPuts {
    broker: Arc<Context>,
    requests: Arc<RequestThrottle>,
    budget: Budget,
}

impl StalledPuts {
    pub fn new(broker: Arc<Context>, requests: Arc<RequestThrottle>) -> Self {
        Self { budget: broker.memory.budget(Use::AbandonedPuts), broker, requests }
    }

    /// Rejects a large put to a queue in which an earlier one has stalled.
    pub fn admit(&self, queue: &[u8]) -> Result<(), Refusal> {
        if self.budget.used() == 0 || self.budget.held_by(Tenant::of(queue)) == 0 {
            return Ok(());
        }
        let queue = String::from_utf8_lossy(queue);
        Err(Limit::StalledPuts.busy(None, format!("not stored: an earlier put to queue {queue} has stalled")))
    }

    /// Waits for a put with a request of this size, unless it has to give way.
    pub async fn follow<T: 'static>(
        self: Arc<Self>,
        queue: Vec<u8>,
        bytes: usize,
        mut put: BoxFuture<'static, T>,
    ) -> Result<T, Refusal> {
        tokio::select! {
            biased;
            result = &mut put => return Ok(result),
            () = self.must_give_way(&queue) => {}
        }
        let memory = self.budget.count(Tenant::of(queue.as_slice()), COPIES * bytes);
        self.broker.scope.spawn_until_abort(put.map(move |_| drop(memory)));
        Err(Limit::StalledPuts.busy(None, "the put has stalled, and other requests need its memory: it may still be stored"))
    }

    async fn must_give_way(&self, queue: &[u8]) {
        let stored = || self.broker.registry.get(queue).map(|queue| queue.puts.messages.load(Relaxed));
        loop {
            let before = stored();
            sleep(STALL).await;
            if stored() == before && self.requests.is_contended() && self.budget.used() < self.budget.max() {
                return;
            }
        }
    }
}
