//! Limits how many listeners the subscribers of a client run at a time.
//!
//! The broker's call timeout runs while a push waits for a permit. The push therefore waits for only a part of that time, and is then
//! answered busy, which costs no attempt. Its subscriber keeps its place in line for the retry, so that it cannot starve.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_protocol::duration;
use hqueue_protocol::rpc::{ListSubscribers, ListSubscribersArgs};
use parking_lot::Mutex;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use crate::admin::Admin;

/// A push waits for at most the call timeout divided by this.
const TIMEOUT_DIVISOR: u32 = 10;
/// The wait until the call timeout is known.
const FIRST_WAIT: Duration = Duration::from_millis(50);
/// The retry may go to another process, so a place is given up after the broker's default maximum backoff.
const PLACE_LIFETIME: Duration = Duration::from_secs(60);

/// The semaphore assigns a permit to a place in line even while nobody polls it.
type Place = BoxFuture<'static, Result<OwnedSemaphorePermit, AcquireError>>;

pub(crate) struct Limit {
    pub(super) listeners: u16,
    permits: Arc<Semaphore>,
    /// At most one for each share.
    places: Mutex<HashMap<u64, (Instant, Place)>>,
    shares: AtomicU64,
}

impl Limit {
    pub(crate) fn new(listeners: u16) -> Self {
        Self { listeners, permits: Semaphore::new(listeners.into()).into(), places: Mutex::default(), shares: 0.into() }
    }
}

impl fmt::Debug for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Limit({})", self.listeners)
    }
}

/// One subscriber's access to the limit.
#[derive(Debug)]
pub(super) struct Share {
    limit: Arc<Limit>,
    id: u64,
    wait: Mutex<Duration>,
}

impl Share {
    pub(super) fn new(limit: Arc<Limit>) -> Self {
        Self { id: limit.shares.fetch_add(1, Ordering::Relaxed), limit, wait: FIRST_WAIT.into() }
    }

    /// If this fails, pushes keep their short wait, which is safe.
    pub(super) async fn read_call_timeout(&self, admin: &Admin, queue: &str, name: &str) {
        let all = admin.call::<ListSubscribers>(&ListSubscribersArgs { queue_name: queue.into() }).await.unwrap_or_default();
        let own = all.into_iter().find(|status| status.name.as_deref() == Some(name.as_bytes()));
        if let Some(timeout) = own.and_then(|status| duration::parse(status.options?.get("call-timeout")?).ok()) {
            *self.wait.lock() = timeout / TIMEOUT_DIVISOR;
        }
    }

    /// Returns `None` if the push has to be answered busy.
    pub(super) async fn acquire(&self) -> Option<OwnedSemaphorePermit> {
        let Limit { permits, places, .. } = &*self.limit;
        let (kept, wait) = (places.lock().remove(&self.id), *self.wait.lock());
        places.lock().retain(|_, (since, _)| since.elapsed() < PLACE_LIFETIME);
        let mut place: Place = match kept {
            Some((_, place)) => place,
            None => Box::pin(Arc::clone(permits).acquire_owned()),
        };
        let acquired = timeout(wait, &mut place).await;
        if acquired.is_err() {
            places.lock().entry(self.id).or_insert((Instant::now(), place));
        }
        acquired.ok()?.ok()
    }

    pub(super) fn give_up_place(&self) {
        self.limit.places.lock().remove(&self.id);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.give_up_place();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_subscriber_that_was_answered_busy_is_next_unless_it_stops() {
        let limit = Arc::new(Limit::new(1));
        let [first, second] = [Arc::clone(&limit), limit].map(Share::new);
        let permit = first.acquire().await.unwrap();
        assert!(second.acquire().await.is_none());
        drop(permit);
        assert!(first.acquire().await.is_none());
        assert!(second.acquire().await.is_some());
        first.give_up_place();
        assert!(second.acquire().await.is_some());
    }
}
