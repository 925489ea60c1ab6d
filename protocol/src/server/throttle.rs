//! Backpressure on requests: while too many bytes are arriving or being processed, connections stop reading.
//!
//! Partly received requests can use up the limit by themselves, so one connection at a time, in arrival order, may exceed it to
//! complete one request. Every connection may always hold [`FREE_BYTES`], which keeps small calls flowing.
//!
//! A request that takes over a second to arrive moves to a second lane, which has half the limit and an overdraft of its own. So slow
//! uploads wait for each other, and quick ones do not wait for them.
//!
//! These rules apply twice: to each identified client with half of the limit, and to all clients together with two overdrafts per lane.
//! Whatever one client does, it leaves the others half of the limit and an overdraft.
//!
//! A request that is held back also waits for the [`Bypass`], and takes whichever has room first.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use hqueue_budget::{Budget, Reservation, Share, Tenant};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use super::budget::FREE_BYTES;
use super::bypass::{Bypass, Passage};
use super::contention::{Contention, Waiters};
use super::level::Level;

/// Bytes per read on the overdraft. Small, so that little of the following request is read with it.
const OVERDRAFT_READ_BYTES: usize = 64 << 10;
/// A request that has been arriving for this long without being held back is slow.
const SLOW_REQUEST_MS: u64 = 1000;

/// The permits of a client and of the server to exceed their limits.
type Overdraft = [OwnedSemaphorePermit; 2];

/// Limits the bytes of requests that a server has read and not yet answered, over all connections.
#[derive(Debug)]
pub struct RequestThrottle {
    /// Has the bytes that connections hold. The levels decide who may read more.
    budget: Budget,
    /// Counts each client only up to its share, so that its overdrafts take no room from the others.
    all: Level,
    /// The connections without a client, which may use the whole limit.
    anonymous: Arc<Level>,
    clients: Mutex<BTreeMap<NonZeroU32, Weak<Level>>>,
    bypass: Option<Bypass>,
    pub(super) for_requests: Waiters,
    pub(super) for_replies: Waiters,
}

impl RequestThrottle {
    /// The limit can be exceeded by about two requests of each of two clients, and by requests that other brokers forward.
    #[must_use]
    pub fn new(limit: usize) -> Arc<Self> {
        Self::within(Budget::new(limit, Share::All))
    }

    /// Like [`new`](Self::new), with the capacity of `budget` as the limit.
    #[must_use]
    pub fn within(budget: Budget) -> Arc<Self> {
        Self::build(budget, None)
    }

    /// Like [`within`](Self::within). While the limit is reached, one request for each queue may use `bypass`.
    #[must_use]
    pub fn with_bypass(budget: Budget, bypass: Budget) -> Arc<Self> {
        Self::build(budget, Some(Bypass::new(bypass)))
    }

    fn build(budget: Budget, bypass: Option<Bypass>) -> Arc<Self> {
        let limit = budget.capacity();
        Arc::new(Self {
            budget,
            all: Level::new(limit, 2),
            anonymous: Arc::new(Level::new(limit, 1)),
            clients: Mutex::default(),
            bypass,
            for_requests: Waiters::default(),
            for_replies: Waiters::default(),
        })
    }

    /// Reports that the service is waiting for memory that unread replies hold. Meanwhile, the server closes connections that have read
    /// less than 64 KiB of a large reply in 4 seconds.
    #[must_use]
    pub fn contend_for_replies(&self) -> Contention {
        self.for_replies.join()
    }

    /// Whether a connection is waiting for memory to read a request.
    #[must_use]
    pub fn is_contended(&self) -> bool {
        self.for_requests.any()
    }

    /// Bytes in use, not counting the first [`FREE_BYTES`] of each connection.
    #[must_use]
    pub fn used(&self) -> usize {
        self.budget.used()
    }

    fn client(&self, id: NonZeroU32) -> Arc<Level> {
        let mut clients = self.clients.lock();
        clients.get(&id).and_then(Weak::upgrade).unwrap_or_else(|| {
            let client = Arc::new(Level::new(self.all.limit() / 2, 1));
            clients.retain(|_, client| client.strong_count() > 0);
            clients.insert(id, Arc::downgrade(&client));
            client
        })
    }

    fn room(&self, client: &Level, is_slow: bool) -> usize {
        client.room(is_slow).min(self.all.room(is_slow))
    }

    /// Waits for an overdraft, or returns `None` once there may be room.
    async fn wait(self: Arc<Self>, client: Arc<Level>, is_slow: bool) -> Option<Overdraft> {
        let (own, all) = (client.lane(is_slow), self.all.lane(is_slow));
        let (below_share, below_limit) = (own.below_limit.notified(), all.below_limit.notified());
        if self.room(&client, is_slow) > 0 {
            return None;
        }
        let _contention = self.for_requests.join();
        let overdraft = async {
            let own = Arc::clone(&own.overdrafts).acquire_owned().await.ok()?;
            Some([own, Arc::clone(&all.overdrafts).acquire_owned().await.ok()?])
        };
        tokio::select! {
            biased;
            () = below_share => None,
            () = below_limit => None,
            overdraft = overdraft => overdraft,
        }
    }
}

/// One connection's use of the throttle.
pub(super) struct Allowance {
    throttle: Arc<RequestThrottle>,
    client_id: Option<NonZeroU32>,
    client: Arc<Level>,
    held: usize,
    /// What it holds beyond [`FREE_BYTES`].
    memory: Reservation,
    state: State,
    /// Of the next request to begin.
    pub(super) passage: Option<Passage>,
    /// The request that is arriving is in the slow lane.
    is_slow: bool,
    was_held_back: bool,
}

enum State {
    Normal,
    Waiting(BoxFuture<'static, Option<Overdraft>>),
    /// Holds the overdraft until the request has arrived (`complete`) and has been answered.
    Overdrawn {
        _permit: Overdraft,
        complete: bool,
    },
}

impl Allowance {
    pub(super) fn new(throttle: Arc<RequestThrottle>) -> Self {
        let client = Arc::clone(&throttle.anonymous);
        let memory = throttle.budget.count(Tenant::BROKER, 0);
        Self {
            throttle,
            client_id: None,
            client,
            held: 0,
            memory,
            state: State::Normal,
            passage: None,
            is_slow: false,
            was_held_back: false,
        }
    }

    /// Moves what the connection holds to this client's share. Returns true if the client has changed.
    pub(super) fn set_client(&mut self, id: NonZeroU32) -> bool {
        let is_new = self.client_id.replace(id) != Some(id);
        if is_new {
            let held = self.hold(0);
            self.client = self.throttle.client(id);
            self.hold(held);
            self.stop_waiting();
        }
        is_new
    }

    /// Returns what the connection held before.
    fn hold(&mut self, held: usize) -> usize {
        let [before, after] = [self.held, held].map(|bytes| bytes.saturating_sub(FREE_BYTES));
        if before != after {
            self.memory.set(after);
            self.throttle.all.update(self.client.update([before, after]));
        }
        std::mem::replace(&mut self.held, held)
    }

    /// How many bytes the connection may read now.
    pub(super) fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<usize> {
        let room = self.poll_lane(cx);
        self.was_held_back = room.is_pending();
        room
    }

    /// Whether a request for this queue may be read although [`poll_room`](Self::poll_room) has held it back.
    pub(super) fn poll_bypass(&mut self, cx: &mut Context<'_>, queue: &[u8]) -> Poll<()> {
        let Some(bypass) = &self.throttle.bypass else { return Poll::Pending };
        ready!(self.passage.get_or_insert_with(|| bypass.join(queue)).poll_granted(cx));
        self.stop_waiting();
        self.was_held_back = false;
        Poll::Ready(())
    }

    /// Whether the last [`poll_room`](Self::poll_room) allowed no read.
    pub(super) const fn was_held_back(&self) -> bool {
        self.was_held_back
    }

    /// Records for how long the current request has been arriving without being held back.
    pub(super) fn note_arrival_time(&mut self, ms: u64) {
        self.was_held_back = false;
        if self.is_slow || ms < SLOW_REQUEST_MS {
            return;
        }
        // Its bytes stay in memory when it passes the overdraft on, so that cannot be repeated without end.
        let is_overdrawn = matches!(self.state, State::Overdrawn { .. });
        if !is_overdrawn || self.throttle.used() / 2 < self.throttle.all.limit() {
            (self.is_slow, self.state) = (true, State::Normal);
        }
    }

    fn poll_lane(&mut self, cx: &mut Context<'_>) -> Poll<usize> {
        loop {
            let room = self.throttle.room(&self.client, self.is_slow);
            if room > 0 || self.held < FREE_BYTES {
                self.stop_waiting();
                return Poll::Ready(room.saturating_add(FREE_BYTES.saturating_sub(self.held)));
            }
            self.state = match &mut self.state {
                State::Normal => {
                    State::Waiting(Box::pin(Arc::clone(&self.throttle).wait(Arc::clone(&self.client), self.is_slow)))
                }
                State::Waiting(wait) => {
                    ready!(wait.as_mut().poll(cx)).map_or(State::Normal, |_permit| State::Overdrawn { _permit, complete: false })
                }
                State::Overdrawn { complete: false, .. } => {
                    self.stop_waiting();
                    return Poll::Ready(OVERDRAFT_READ_BYTES);
                }
                // The reply wakes the connection.
                State::Overdrawn { complete: true, .. } => return Poll::Pending,
            };
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.state, State::Waiting(_))
    }

    /// Stops waiting for the overdraft and the bypass. Required when the connection stops calling [`poll_room`](Self::poll_room).
    pub(super) fn stop_waiting(&mut self) {
        if self.is_waiting() {
            self.state = State::Normal;
        }
        if matches!(self.passage, Some(Passage::Waiting(_))) {
            self.passage = None;
        }
    }

    pub(super) fn request_complete(&mut self) {
        self.is_slow = false;
        if let State::Overdrawn { complete, .. } = &mut self.state {
            *complete = true;
        }
    }

    /// Records the bytes of the connection's incomplete request and of its unanswered ones. Returns true if it may be able to read again.
    pub(super) fn update(&mut self, arriving: usize, unanswered: usize) -> bool {
        let held = arriving + unanswered;
        let had = self.hold(held);
        let was_throttled = !matches!(self.state, State::Normal);
        if let State::Overdrawn { complete, .. } = self.state
            && (held < FREE_BYTES || (complete && (unanswered < FREE_BYTES || self.throttle.room(&self.client, false) > 0)))
        {
            self.state = State::Normal;
            return true;
        }
        was_throttled && held < had
    }
}

impl Drop for Allowance {
    fn drop(&mut self) {
        self.update(0, 0);
    }
}

impl fmt::Debug for Allowance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Allowance").field("held", &self.held).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    const MIB: usize = 1 << 20;

    fn room(allowance: &mut Allowance) -> Poll<usize> {
        allowance.poll_room(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn over_the_limit_large_requests_complete_one_at_a_time() {
        let throttle = RequestThrottle::new(MIB);
        let [mut first, mut second, mut third, mut small] = [(); 4].map(|()| Allowance::new(Arc::clone(&throttle)));
        for large in [&mut first, &mut second, &mut third] {
            large.update(MIB, 0);
        }
        assert!(room(&mut first).is_ready() && room(&mut second).is_pending() && room(&mut third).is_pending());
        assert_eq!(room(&mut small), Poll::Ready(FREE_BYTES));

        first.request_complete();
        first.update(0, 2 * MIB);
        assert!(room(&mut first).is_pending() && room(&mut second).is_pending(), "the request is still in memory");
        assert!(first.update(0, 0));
        assert!(room(&mut third).is_pending() && room(&mut second).is_ready());

        drop(second);
        assert!(room(&mut third).is_ready());
        drop(third);
        assert_eq!(throttle.used(), 0);
    }

    #[test]
    fn one_client_leaves_another_half_of_the_limit_and_an_overdraft() {
        let throttle = RequestThrottle::new(8 * MIB);
        let [mut first, mut second, mut other, mut third] = [1, 1, 2, 3].map(|client| {
            let mut allowance = Allowance::new(Arc::clone(&throttle));
            allowance.update(FREE_BYTES, 0);
            allowance.set_client(NonZeroU32::new(client).unwrap());
            allowance
        });
        first.update(16 * MIB, 0);
        assert!(room(&mut first).is_ready() && room(&mut second).is_pending());
        assert_eq!(room(&mut other), Poll::Ready(4 * MIB));
        other.update(5 * MIB, 0);
        assert!(room(&mut other).is_ready() && room(&mut third).is_pending());
        drop(other);
        assert!(room(&mut second).is_pending() && room(&mut third).is_ready());
    }

    #[test]
    fn slow_requests_wait_for_each_other_and_leave_room_for_quick_ones() {
        let throttle = RequestThrottle::new(4 * MIB);
        let [mut first, mut second, mut late, mut quick] = [(); 4].map(|()| Allowance::new(Arc::clone(&throttle)));
        for slow in [&mut first, &mut second] {
            slow.update(MIB + FREE_BYTES, 0);
            slow.note_arrival_time(SLOW_REQUEST_MS);
        }
        quick.update(FREE_BYTES, 0);
        assert!(room(&mut first).is_ready() && room(&mut second).is_pending());
        assert_eq!(room(&mut quick), Poll::Ready(2 * MIB));

        // The slow overdraft fills the rest, and another upload takes the quick one before it is known to be slow.
        first.update(4 * MIB, 0);
        late.update(MIB, 0);
        assert!(room(&mut late).is_ready() && room(&mut quick).is_pending());
        late.note_arrival_time(SLOW_REQUEST_MS);
        assert!(room(&mut late).is_pending() && room(&mut quick).is_ready());

        quick.update(4 * MIB, 0);
        quick.note_arrival_time(SLOW_REQUEST_MS);
        assert!(room(&mut quick).is_ready(), "at twice the limit, it keeps the overdraft");
    }
}
