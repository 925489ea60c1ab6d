//! Backpressure on requests: while too many bytes are arriving or being processed, connections stop reading.
//!
//! Partly received requests can use up the limit by themselves, so one connection at a time, in arrival order, may exceed it to
//! complete one request. Every connection may always hold [`FREE_BYTES`], which keeps small calls flowing.
//!
//! A request that takes over a second to arrive moves to a second lane, which has half the limit and an overdraft of its own. So slow
//! uploads wait for each other, and quick ones do not wait for them.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::budget::FREE_BYTES;
use super::contention::{Contention, Waiters};

/// Bytes per read on the overdraft. Small, so that little of the following request is read with it.
const OVERDRAFT_READ_BYTES: usize = 64 << 10;
/// A request that has been arriving for this long without being held back is slow.
const SLOW_REQUEST_MS: u64 = 1000;

#[derive(Debug)]
struct Lane {
    /// Compared with the usage of both lanes.
    limit: usize,
    below_limit: Notify,
    overdraft: Arc<Semaphore>,
}

impl Lane {
    fn new(limit: usize) -> Self {
        Self { limit, below_limit: Notify::new(), overdraft: Arc::new(Semaphore::new(1)) }
    }
}

/// Limits the bytes of requests that a server has read and not yet answered, over all connections.
#[derive(Debug)]
pub struct RequestThrottle {
    used: AtomicUsize,
    quick: Lane,
    slow: Lane,
    pub(super) for_requests: Waiters,
    pub(super) for_replies: Waiters,
}

impl RequestThrottle {
    /// The limit can be exceeded by about two requests, and by requests that other brokers forward.
    #[must_use]
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self {
            used: AtomicUsize::new(0),
            quick: Lane::new(limit),
            slow: Lane::new(limit / 2),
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

    /// Bytes in use, not counting the first [`FREE_BYTES`] of each connection.
    #[must_use]
    pub fn used(&self) -> usize {
        self.used.load(Ordering::SeqCst)
    }

    fn release(&self, bytes: usize) {
        let before = self.used.fetch_sub(bytes, Ordering::SeqCst);
        for lane in [&self.quick, &self.slow] {
            if before >= lane.limit && before - bytes < lane.limit {
                lane.below_limit.notify_waiters();
            }
        }
    }

    const fn lane(&self, is_slow: bool) -> &Lane {
        if is_slow { &self.slow } else { &self.quick }
    }

    fn room(&self, is_slow: bool) -> usize {
        self.lane(is_slow).limit.saturating_sub(self.used())
    }

    /// Waits for the overdraft, or returns `None` once usage has been below the limit.
    async fn wait(self: Arc<Self>, is_slow: bool) -> Option<OwnedSemaphorePermit> {
        let lane = self.lane(is_slow);
        let below_limit = lane.below_limit.notified();
        if self.room(is_slow) > 0 {
            return None;
        }
        let _contention = self.for_requests.join();
        tokio::select! {
            permit = Arc::clone(&lane.overdraft).acquire_owned() => permit.ok(),
            () = below_limit => None,
        }
    }
}

/// One connection's use of the throttle.
pub(super) struct Allowance {
    throttle: Arc<RequestThrottle>,
    held: usize,
    state: State,
    /// The request that is arriving is in the slow lane.
    is_slow: bool,
    was_held_back: bool,
}

enum State {
    Normal,
    Waiting(BoxFuture<'static, Option<OwnedSemaphorePermit>>),
    /// Holds the overdraft until the request has arrived (`complete`) and has been answered.
    Overdrawn {
        _permit: OwnedSemaphorePermit,
        complete: bool,
    },
}

impl Allowance {
    pub(super) fn new(throttle: Arc<RequestThrottle>) -> Self {
        Self { throttle, held: 0, state: State::Normal, is_slow: false, was_held_back: false }
    }

    /// How many bytes the connection may read now.
    pub(super) fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<usize> {
        let room = self.poll_lane(cx);
        self.was_held_back = room.is_pending();
        room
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
        if !is_overdrawn || self.throttle.used() / 2 < self.throttle.quick.limit {
            (self.is_slow, self.state) = (true, State::Normal);
        }
    }

    fn poll_lane(&mut self, cx: &mut Context<'_>) -> Poll<usize> {
        loop {
            let room = self.throttle.room(self.is_slow);
            if room > 0 || self.held < FREE_BYTES {
                self.stop_waiting();
                return Poll::Ready(room.saturating_add(FREE_BYTES.saturating_sub(self.held)));
            }
            self.state = match &mut self.state {
                State::Normal => State::Waiting(Box::pin(Arc::clone(&self.throttle).wait(self.is_slow))),
                State::Waiting(wait) => {
                    ready!(wait.as_mut().poll(cx)).map_or(State::Normal, |_permit| State::Overdrawn { _permit, complete: false })
                }
                State::Overdrawn { complete: false, .. } => return Poll::Ready(OVERDRAFT_READ_BYTES),
                // The reply wakes the connection.
                State::Overdrawn { complete: true, .. } => return Poll::Pending,
            };
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.state, State::Waiting(_))
    }

    /// Leaves the queue for the overdraft. Required when the connection stops calling [`poll_room`](Self::poll_room).
    pub(super) fn stop_waiting(&mut self) {
        if self.is_waiting() {
            self.state = State::Normal;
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
        let had = std::mem::replace(&mut self.held, held);
        let (before, after) = (had.saturating_sub(FREE_BYTES), held.saturating_sub(FREE_BYTES));
        if after > before {
            self.throttle.used.fetch_add(after - before, Ordering::SeqCst);
        } else if after < before {
            self.throttle.release(before - after);
        }
        let was_throttled = !matches!(self.state, State::Normal);
        if let State::Overdrawn { complete, .. } = self.state
            && (held < FREE_BYTES || (complete && (unanswered < FREE_BYTES || self.throttle.room(false) > 0)))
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
