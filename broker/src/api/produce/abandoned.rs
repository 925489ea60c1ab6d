//! Bounds the puts that wait for the store after their request has ended.
//!
//! A put is charged to its request. When a client gives up on a slow store, that memory is returned while the store still
//! has the messages, and the client's retry would add another copy.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, StreamExt};
use hqueue_protocol::server::FREE_BYTES;
use tokio::runtime::Handle;
use uuid::Uuid;

use crate::catalog::Queue;
use crate::memory::limit::Limit;
use crate::memory::{Budget, Tenant};
use crate::refusal::Refusal;

/// The task that waits for an abandoned put, and the put's entry in the store.
const OVERHEAD_BYTES: usize = 1 << 10;

#[derive(Clone, Debug)]
pub(super) struct AbandonedPuts(pub(super) Budget);

impl AbandonedPuts {
    /// Rejects a put of this size if too many abandoned ones are waiting.
    pub(super) fn admit(&self, queue: &Queue, bytes: usize) -> Result<(), Refusal> {
        if self.has_room(queue.uid, bytes) {
            return Ok(());
        }
        let message = format!("not stored in queue {}: too many earlier puts are still waiting for the store", queue.name);
        Err(Limit::StalledPuts.busy(None, message))
    }

    /// A queue may hold a third of what is free, which leaves room for the next ones that stall. A queue without abandoned puts may be
    /// healthy, so it is closed only to large puts, and only once nothing is free.
    fn has_room(&self, queue: Uuid, bytes: usize) -> bool {
        let used = self.0.used();
        if used == 0 {
            return true;
        }
        let free = self.0.max().saturating_sub(used);
        match self.0.held_by(Tenant::of(queue)) {
            0 => free > 0 || bytes <= FREE_BYTES,
            held => held < free / 3,
        }
    }

    /// `stored` resolves when the store is done with a put of this size.
    pub(super) fn follow<F: Future + Send + Unpin + 'static>(&self, queue: Uuid, bytes: usize, stored: F) -> Followed<F> {
        Followed { stored: Some(stored), wait: |stored| stored.map(drop).boxed(), budget: self.0.clone(), queue, bytes }
    }

    /// `stored` ends when the store is done with several puts of this total size.
    pub(super) fn follow_all<S: Stream + Send + Unpin + 'static>(&self, queue: Uuid, bytes: usize, stored: S) -> Followed<S> {
        let wait = |stored: S| stored.for_each(|_| std::future::ready(())).boxed();
        Followed { stored: Some(stored), wait, budget: self.0.clone(), queue, bytes }
    }
}

/// If this is dropped early, its put is charged until the store is done with it.
pub(super) struct Followed<T> {
    stored: Option<T>,
    wait: fn(T) -> BoxFuture<'static, ()>,
    budget: Budget,
    queue: Uuid,
    bytes: usize,
}

impl<S: Stream + Unpin> Stream for Followed<S> {
    type Item = S::Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<S::Item>> {
        let Some(stored) = &mut self.stored else { return Poll::Ready(None) };
        let next = ready!(stored.poll_next_unpin(context));
        self.stored.take_if(|_| next.is_none());
        Poll::Ready(next)
    }
}

impl<F: Future + Unpin> Future for Followed<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Some(stored) = &mut self.stored else { return Poll::Pending };
        let output = ready!(stored.poll_unpin(context));
        self.stored = None;
        Poll::Ready(output)
    }
}

impl<T> Drop for Followed<T> {
    fn drop(&mut self) {
        if let Some(stored) = self.stored.take()
            && let Ok(runtime) = Handle::try_current()
        {
            let memory = self.budget.count(Tenant::of(self.queue), self.bytes + OVERHEAD_BYTES);
            runtime.spawn((self.wait)(stored).map(move |()| drop(memory)));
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
        assert!(puts.has_room(slow, 1));
        drop(waiting);
        assert!(!puts.has_room(slow, 1) && puts.has_room(other, 100_000));
        let of_further_queues = puts.0.count(Tenant::BROKER, 30_000);
        assert!(puts.has_room(other, 1) && !puts.has_room(other, 100_000));
        drop(of_further_queues);

        drop(answer);
        tokio::task::yield_now().await;
        puts.follow(slow, 10_000, std::future::ready(())).await;
        assert_eq!(puts.0.used(), 0);
    }

    #[tokio::test]
    async fn an_abandoned_round_is_charged_until_its_last_result() {
        let puts = AbandonedPuts(Budget::new(40_000, Share::Quarter));
        let (answer, last) = oneshot::channel::<()>();
        let results = futures_util::stream::iter([Ok(())]).chain(last.into_stream());
        let mut round = puts.follow_all(Uuid::nil(), 100, results);
        assert_eq!(round.next().await, Some(Ok(())));
        drop(round);
        tokio::task::yield_now().await;
        assert_eq!(puts.0.used(), 100 + OVERHEAD_BYTES);
        drop(answer);
        tokio::task::yield_now().await;
        assert_eq!(puts.0.used(), 0);
    }
}
