//! Runs many futures in one task.

use std::future::{Pending, pending};
use std::task::{Context, Poll};

use futures_util::StreamExt;
use futures_util::future::Either;
use futures_util::stream::FuturesUnordered;

/// A `FuturesUnordered` that suits a set with a single future.
///
/// `FuturesUnordered` wakes its own task whenever it has polled all of its futures. The runtime then polls that task again, and wakes
/// another thread to steal it. One extra member that is never woken avoids this.
#[derive(Debug)]
pub struct FutureSet<F: Future>(FuturesUnordered<Either<F, Pending<F::Output>>>);

impl<F: Future> Default for FutureSet<F> {
    fn default() -> Self {
        Self(FuturesUnordered::new())
    }
}

impl<F: Future> FutureSet<F> {
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len().saturating_sub(1)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The future starts with the next [`poll_next`](Self::poll_next).
    pub fn push(&mut self, future: F) {
        if self.0.is_empty() {
            self.0.push(Either::Right(pending()));
        }
        self.0.push(Either::Left(future));
    }

    /// Returns the output of a future that has finished. An empty set is pending.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<F::Output> {
        if self.is_empty() {
            return Poll::Pending;
        }
        match self.0.poll_next_unpin(cx) {
            Poll::Ready(Some(output)) => Poll::Ready(output),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicU32;
    use std::sync::atomic::Ordering::Relaxed;
    use std::task::{Wake, Waker};

    use tokio::sync::oneshot;

    use super::*;

    #[derive(Default)]
    struct Wakeups(AtomicU32);

    impl Wake for Wakeups {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Relaxed);
        }
    }

    #[test]
    fn a_lone_future_wakes_its_task_only_when_it_can_finish() {
        let wakeups = Arc::new(Wakeups::default());
        let waker = Waker::from(Arc::clone(&wakeups));
        let cx = &mut Context::from_waker(&waker);
        let mut set = FutureSet::default();
        for n in 0..10 {
            let (sender, receiver) = oneshot::channel();
            set.push(receiver);
            assert!(set.poll_next(cx).is_pending() && set.len() == 1);
            sender.send(n).unwrap();
            assert_eq!(set.poll_next(cx), Poll::Ready(Ok(n)));
            assert!(set.is_empty() && set.poll_next(cx).is_pending());
        }
        // The extra member is polled once, together with the first future.
        assert_eq!(wakeups.0.load(Relaxed), 10 + 1);
    }
}
