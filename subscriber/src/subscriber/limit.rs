//! Limits how many listeners the subscribers of a client run at a time.
//!
//! The broker's call timeout runs while a push waits for a permit. The push therefore waits for only a part of that time, and is then
//! answered busy, which costs no attempt. So that its subscriber cannot starve, the retry goes ahead of other pushes. If permits come
//! free more rarely than a push can wait, one is also reserved until the retry is due.
//!
//! A worker's pushes have no call timeout. They wait in line until their stream gives them back.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hqueue_protocol::duration;
use parking_lot::Mutex;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::overdue::Overdue;
use crate::admin::Admin;

/// A push waits for at most the call timeout divided by this.
const TIMEOUT_DIVISOR: u32 = 10;
/// The wait until the call timeout is known.
const FIRST_WAIT: Duration = Duration::from_millis(50);
/// The retry may go to another process, so a reservation ends. The upper bound is the broker's default maximum backoff.
const RESERVE_FOR: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));

/// The semaphore assigns a permit to a place in line even while nobody polls it.
type Place = BoxFuture<'static, Result<OwnedSemaphorePermit, AcquireError>>;

pub(crate) struct Limit {
    pub(super) listeners: u16,
    permits: Arc<Semaphore>,
    /// Pushes that were not turned away before wait here, so that only one of them is in line for a permit.
    turnstile: tokio::sync::Mutex<()>,
    /// How many permits have been handed out.
    grants: AtomicU64,
    /// The jobs that hold a permit although they were given up.
    pub(super) hung: Overdue,
}

impl Limit {
    pub(crate) fn new(listeners: u16) -> Self {
        Self {
            listeners,
            permits: Semaphore::new(listeners.into()).into(),
            turnstile: ().into(),
            grants: 0.into(),
            hung: Overdue::default(),
        }
    }
}

impl fmt::Debug for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Limit({})", self.listeners)
    }
}

/// A place in line that outlasts its push, and the timer that ends it.
struct Reservation {
    place: Place,
    _expiry: AbortOnDropHandle<()>,
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reservation")
    }
}

/// One subscriber's access to the limit.
#[derive(Debug)]
pub(super) struct Share {
    limit: Arc<Limit>,
    /// When it was first and last turned away, if nothing has run since.
    starved: Mutex<Option<(Instant, Instant)>>,
    reservation: Arc<Mutex<Option<Reservation>>>,
    wait: Mutex<Duration>,
}

impl Share {
    pub(super) fn new(limit: Arc<Limit>) -> Self {
        Self { limit, starved: Mutex::default(), reservation: Arc::default(), wait: FIRST_WAIT.into() }
    }

    /// If this fails, pushes keep their short wait, which is safe.
    pub(super) async fn read_call_timeout(&self, admin: &Admin, queue: &str, name: &str) {
        let own = admin.subscriber_status(queue, name).await.unwrap_or_default();
        if let Some(timeout) = own.and_then(|status| duration::parse(status.options?.get("call-timeout")?).ok()) {
            *self.wait.lock() = timeout / TIMEOUT_DIVISOR;
        }
    }

    /// Waits without a time limit. This is cancel safe.
    pub(super) async fn acquire_in_turn(&self) -> Option<OwnedSemaphorePermit> {
        let _turn = self.limit.turnstile.lock().await;
        let permit = Arc::clone(&self.limit.permits).acquire_owned().await;
        self.limit.grants.fetch_add(1, Ordering::Relaxed);
        permit.ok()
    }

    /// Returns `None` if the push has to be answered busy.
    pub(super) async fn acquire(&self) -> Option<OwnedSemaphorePermit> {
        let Limit { permits, turnstile, grants, .. } = &*self.limit;
        let (wait, granted, is_starved) = (*self.wait.lock(), grants.load(Ordering::Relaxed), self.starved.lock().is_some());
        let reserved = self.reservation.lock().take().map(|reservation| reservation.place);
        let goes_ahead = is_starved || reserved.is_some();
        let mut place = reserved.unwrap_or_else(|| Box::pin(Arc::clone(permits).acquire_owned()));
        let in_turn = async {
            let _turn = if goes_ahead { None } else { Some(turnstile.lock().await) };
            (&mut place).await
        };
        // The last poll also puts a push in line that has not passed the turnstile.
        let waited = timeout(wait, in_turn).await.ok();
        if let Some(permit) = waited.or_else(|| (&mut place).now_or_never()) {
            grants.fetch_add(1, Ordering::Relaxed);
            *self.starved.lock() = None;
            return permit.ok();
        }
        let starved_for = self.turn_away(wait);
        if grants.load(Ordering::Relaxed) == granted {
            // The broker's backoff doubles, so the retry comes within about the time that has passed so far.
            self.reserve(place, (RESERVE_FOR.0 + starved_for * 3 / 2).min(RESERVE_FOR.1));
        }
        None
    }

    /// Returns for how long this subscriber's pushes have been turned away.
    fn turn_away(&self, wait: Duration) -> Duration {
        let (mut starved, now) = (self.starved.lock(), Instant::now());
        let first = starved.filter(|(_, last)| now - *last < 2 * RESERVE_FOR.1 + wait).map_or(now, |(first, _)| first);
        *starved = Some((first, now));
        now - first
    }

    fn reserve(&self, place: Place, lifetime: Duration) {
        let reservation = Arc::clone(&self.reservation);
        let expire = async move {
            sleep(lifetime).await;
            *reservation.lock() = None;
        };
        self.reservation
            .lock()
            .get_or_insert_with(|| Reservation { place, _expiry: AbortOnDropHandle::new(tokio::spawn(expire)) });
    }

    pub(super) fn give_up_place(&self) {
        *self.reservation.lock() = None;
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
    async fn a_reservation_ends_if_the_retry_goes_elsewhere() {
        let limit = Arc::new(Limit::new(1));
        let [first, second] = [Arc::clone(&limit), limit].map(Share::new);
        let permit = first.acquire().await.unwrap();
        assert!(second.acquire().await.is_none());
        drop(permit);
        *first.wait.lock() = RESERVE_FOR.1 / 2;
        assert!(first.acquire().await.is_some());
    }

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
