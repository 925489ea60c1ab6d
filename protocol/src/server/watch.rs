//! Deadlines of connections without a timer each: a connection stamps its own, one sweep looks at all of them.

use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::pace::millis;
use crate::client::FrameStream;

/// Milliseconds since a server began.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    began: Instant,
}

impl Clock {
    pub(super) fn start() -> Self {
        Self { began: Instant::now() }
    }

    pub(super) fn now(self) -> u64 {
        millis(self.began.elapsed())
    }
}

/// No deadline.
pub(super) const NEVER: u64 = u64::MAX;

/// What others see of a connection's task.
#[derive(Debug)]
pub(super) struct Watch {
    deadline: AtomicU64,
    task: AtomicWaker,
    authenticated: AtomicBool,
    client: AtomicU32,
    closed: AtomicBool,
    reorders: AtomicBool,
    upgrade: Mutex<Option<oneshot::Sender<FrameStream>>>,
}

impl Watch {
    pub(super) fn new(authenticated: bool) -> Self {
        Self {
            deadline: AtomicU64::new(NEVER),
            task: AtomicWaker::new(),
            authenticated: authenticated.into(),
            client: 0.into(),
            closed: false.into(),
            reorders: false.into(),
            upgrade: Mutex::default(),
        }
    }

    pub(super) fn is_authenticated(&self) -> bool {
        self.authenticated.load(Ordering::Acquire)
    }

    pub(super) fn set_authenticated(&self) {
        self.authenticated.store(true, Ordering::Release);
        self.wake();
    }

    pub(super) fn client(&self) -> Option<NonZeroU32> {
        NonZeroU32::new(self.client.load(Ordering::Relaxed))
    }

    pub(super) fn set_client(&self, client: NonZeroU32) {
        self.client.store(client.get(), Ordering::Relaxed);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.take_upgrade();
        self.wake();
    }

    pub(super) fn reorders(&self) -> bool {
        self.reorders.load(Ordering::Relaxed)
    }

    pub(super) fn set_reorders(&self) {
        self.reorders.store(true, Ordering::Relaxed);
    }

    pub(super) fn set_upgrade(&self, to: oneshot::Sender<FrameStream>) {
        let mut upgrade = self.upgrade.lock();
        *upgrade = (!self.is_closed()).then_some(to);
    }

    pub(super) fn take_upgrade(&self) -> Option<oneshot::Sender<FrameStream>> {
        self.upgrade.lock().take()
    }

    /// Whom `wake` and `wake_if_due` wake.
    pub(super) fn register(&self, task: &std::task::Waker) {
        self.task.register(task);
    }

    pub(super) fn stamp(&self, deadline: u64) {
        self.deadline.store(deadline, Ordering::Relaxed);
    }

    pub(super) fn wake(&self) {
        self.task.wake();
    }

    /// The task looks itself whether its deadline has passed: it may have moved since.
    pub(super) fn wake_if_due(&self, now: u64) {
        if self.deadline.load(Ordering::Relaxed) <= now {
            self.task.wake();
        }
    }
}
