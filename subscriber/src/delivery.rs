//! What a listener can learn about the push that it is handling.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use crate::consume_error::{BatchError, ConsumeError};
use crate::lease::Lease;
use crate::progress::Progress;

tokio::task_local! {
    static CURRENT: Option<Delivery>;
}

/// The queue and the attempt of the messages that a listener is consuming.
///
/// ```
/// use hqueue::{Delivery, Message};
///
/// let listener = |message: &Message| {
///     let attempt = Delivery::current().map_or(1, |delivery| delivery.attempt());
///     println!("attempt {attempt} at {}", message.id);
///     Ok::<_, std::convert::Infallible>(())
/// };
/// ```
#[derive(Clone, Debug)]
pub struct Delivery {
    pub(crate) queue: Bytes,
    pub(crate) attempt: u32,
    pub(crate) may_have_run: bool,
    /// Present if the broker asks the worker to remember the results.
    pub(crate) epoch: Option<i64>,
    /// The broker sets this only for a worker that has listed its tasks.
    pub(crate) is_last_attempt: bool,
    pub(crate) abandoned: CancellationToken,
    pub(crate) stopping: Option<Arc<AtomicBool>>,
    pub(crate) progress: Arc<Progress>,
    /// Only a worker's pushes have one.
    pub(crate) lease: Option<Arc<Lease>>,
}

impl Delivery {
    /// `None` outside a listener, including in tasks that it spawns.
    #[must_use]
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    #[must_use]
    pub fn queue(&self) -> &str {
        str::from_utf8(&self.queue).unwrap_or_default()
    }

    /// From 1. A failure that the broker blames on the consumer, such as a crash of every handler, does not count.
    #[must_use]
    pub const fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Whether a failure of this run makes the job dead. It is false unless the consumer runs [tasks](crate::tasks).
    #[must_use]
    pub const fn is_last_attempt(&self) -> bool {
        self.is_last_attempt
    }

    /// Whether one of the messages may have run before, for example on a worker that crashed, which need not count as an
    /// [attempt](Self::attempt). It can be true for a first run, and always is for a listening subscriber.
    #[must_use]
    pub const fn may_have_run(&self) -> bool {
        self.may_have_run
    }

    /// The job was given up, for example after `max-run-time`, and its messages may be going to another process. A
    /// [`MessageListener`](crate::MessageListener) then gets no more of them, and a batch listener should stop too.
    #[must_use]
    pub fn is_abandoned(&self) -> bool {
        self.abandoned.is_cancelled()
    }

    /// The subscriber is stopping. A [`MessageListener`](crate::MessageListener) then gets no more messages. A slow batch listener should
    /// return [`ConsumeError::Busy`] [at](ConsumeError::at) its next message, which acknowledges those before it.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.stopping.as_ref().is_some_and(|stopping| stopping.load(Ordering::Relaxed))
    }

    /// Marks the message at `index` as started, or fails if it must not be. A stop does not hold back the first one, which another
    /// listener may already have consumed.
    pub(crate) fn check(index: usize) -> Result<(), BatchError> {
        let has_ended = |current: &Self| current.is_abandoned() || (index > 0 && current.is_stopping()) || !current.begin(index);
        let has_ended = CURRENT.try_with(|current| current.as_ref().is_some_and(has_ended));
        if has_ended.unwrap_or(false) { Err(ConsumeError::Busy.at(index)) } else { Ok(()) }
    }

    fn begin(&self, index: usize) -> bool {
        let Some(lease) = &self.lease else { return self.progress.begin(index) };
        if self.progress.has_started(index) {
            return true;
        }
        let now = Instant::now();
        if !lease.is_valid(now) {
            self.progress.give_back();
            return false;
        }
        let has_begun = self.progress.begin(index);
        if has_begun && let Some(partial) = self.progress.partial.get() {
            partial.note_start(index, now);
        }
        has_begun
    }

    pub(crate) fn current_epoch() -> Option<i64> {
        CURRENT.try_with(|current| current.as_ref()?.epoch).ok().flatten()
    }

    /// Completes when the broker cancels the current job, which happens only to a worker.
    pub(crate) async fn cancelled() {
        match Self::current() {
            Some(current) => current.progress.cancelled.notified().await,
            None => std::future::pending().await,
        }
    }

    pub(crate) fn scope<F: Future>(self, listeners: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(Some(self), listeners)
    }

    /// Wraps a closure that runs on another thread.
    pub(crate) fn carry<T, F: FnOnce() -> T>(listener: F) -> impl FnOnce() -> T {
        let current = Self::current();
        move || CURRENT.sync_scope(current, listener)
    }
}
