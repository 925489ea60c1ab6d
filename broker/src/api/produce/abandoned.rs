//! Bounds the puts that wait for the store after their client has gone.
//!
//! A put is charged to its request. When a client gives up on a slow store, that memory is returned while the store still has the
//! messages, and the client's retry would add another copy.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use tokio::runtime::Handle;
use uuid::Uuid;

use crate::catalog::Queue;
use crate::memory::{Budget, Tenant};
use crate::refusal::Refusal;

/// The task that waits for an abandoned put, and the put's entry in the store.
const OVERHEAD_BYTES: usize = 1 << 10;

#[derive(Clone, Debug)]
pub(super) struct AbandonedPuts(pub(super) Budget);

impl AbandonedPuts {
    /// Rejects a put if the abandoned ones of its queue, or of all queues, have used up their memory.
    pub(super) fn admit(&self, queue: &Queue) -> Result<(), Refusal> {
        if self.has_room(queue.uid) {
            return Ok(());
        }
        Err(Refusal::busy(format!(
            "not stored in queue {}: too many puts whose clients have given up are still waiting for the store",
            queue.name
        )))
    }

    fn has_room(&self, queue: Uuid) -> bool {
        self.0.used() == 0 || self.0.count(Tenant::of(queue), 0).try_set(1)
    }

    /// `stored` resolves when the store is done with a put of this size.
    pub(super) fn follow<F: Future + Send + Unpin + 'static>(&self, queue: Uuid, bytes: usize, stored: F) -> Followed<F> {
        Followed { stored: Some(stored), budget: self.0.clone(), queue, bytes }
    }
}

/// If this is dropped early, its put is charged until the store is done with it.
pub(super) struct Followed<F: Future + Send + Unpin + 'static> {
    stored: Option<F>,
    budget: Budget,
    queue: Uuid,
    bytes: usize,
}

impl<F: Future + Send + Unpin + 'static> Future for Followed<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Some(stored) = &mut self.stored else { return Poll::Pending };
        let output = ready!(stored.poll_unpin(context));
        self.stored = None;
        Poll::Ready(output)
    }
}

impl<F: Future + Send + Unpin + 'static> Drop for Followed<F> {
    fn drop(&mut self) {
        if let Some(stored) = self.stored.take()
            && let Ok(runtime) = Handle::try_current()
        {
            let memory = self.budget.count(Tenant::of(self.queue), self.bytes + OVERHEAD_BYTES);
            runtime.spawn(stored.map(move |_| drop(memory)));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::memory::Share;

    #[tokio::test]
    async fn abandoned_puts_close_their_queue_until_the_store_has_answered() {
        let puts = AbandonedPuts(Budget::new(40_000, Share::Quarter));
        let [slow, other] = [1, 2].map(Uuid::from_u128);
        let (answer, stored) = oneshot::channel::<()>();
        let waiting = puts.follow(slow, 10_000, stored);
        assert!(puts.has_room(slow));
        drop(waiting);
        assert!(!puts.has_room(slow) && puts.has_room(other));

        drop(answer);
        tokio::task::yield_now().await;
        puts.follow(slow, 10_000, std::future::ready(())).await;
        assert_eq!(puts.0.used(), 0);
    }
}
