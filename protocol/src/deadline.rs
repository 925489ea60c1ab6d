//! A timeout for loops that wait very often and rarely time out.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// Reuses one timer. Postponing a timer is an atomic write, while each new one locks the runtime's timer wheel twice and may wake a thread.
#[derive(Debug, Default)]
pub struct Deadline(Option<Pin<Box<Sleep>>>);

impl Deadline {
    /// Returns `None` if `work` does not finish within `limit`.
    pub async fn within<T>(&mut self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        let (mut work, mut is_set) = (pin!(work), false);
        poll_fn(|cx| {
            if let Poll::Ready(result) = work.as_mut().poll(cx) {
                return Poll::Ready(Some(result));
            }
            if !std::mem::replace(&mut is_set, true) {
                match (&mut self.0, Instant::now().checked_add(limit)) {
                    (Some(timer), Some(at)) => timer.as_mut().reset(at),
                    (timer, at) => *timer = at.map(|at| Box::pin(sleep_until(at))),
                }
            }
            self.0.as_mut().map_or(Poll::Pending, |timer| timer.as_mut().poll(cx).map(|()| None))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_wait_has_its_own_limit() {
        let mut deadline = Deadline::default();
        for (limit, takes) in [(5, 4), (5, 4), (1, 2), (3, 2), (u64::MAX, 100), (2, 3)] {
            let (began, work) = (Instant::now(), tokio::time::sleep(Duration::from_secs(takes)));
            assert_eq!(deadline.within(Duration::from_secs(limit), work).await.is_some(), takes < limit);
            assert_eq!(began.elapsed().as_secs(), takes.min(limit));
        }
    }
}
