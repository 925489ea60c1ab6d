//! Decides when a worker reports the finished messages of a push that is still running.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

/// Jobs that are quicker than this share a result, because sending one would cost more than running them.
const INTERVAL_MICROS: u64 = 1000;

/// The partial results of one push. The listener's thread drives it between two messages, so it needs no timer.
pub(crate) struct PartialResults {
    origin: Instant,
    /// When the next result is due, counted from `origin`.
    due_micros: AtomicU64,
    /// The wrapper keeps the public `Delivery` unwind safe. The function runs no code of the application.
    send: AssertUnwindSafe<Box<dyn Fn() + Send + Sync>>,
}

impl PartialResults {
    pub(crate) fn new(origin: Instant, send: impl Fn() + Send + Sync + 'static) -> Self {
        Self { origin, due_micros: AtomicU64::new(0), send: AssertUnwindSafe(Box::new(send)) }
    }

    /// Call this once for each message, when it has been marked as started.
    pub(crate) fn note_start(&self, index: usize, now: Instant) {
        let micros = u64::try_from((now - self.origin).as_micros()).unwrap_or(u64::MAX);
        if micros < self.due_micros.load(Relaxed) {
            return;
        }
        self.due_micros.store(micros.saturating_add(INTERVAL_MICROS), Relaxed);
        if index > 0 {
            (self.send.0)();
        }
    }
}

impl fmt::Debug for PartialResults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartialResults").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_result_is_due_a_millisecond_after_the_first_start_or_the_last_result() {
        let origin = Instant::now();
        let (sender, sent) = std::sync::mpsc::channel();
        let partial = PartialResults::new(origin, move || sender.send(()).unwrap());
        let starts = [(5000, false), (5999, false), (6500, true), (7499, false), (7500, true)];
        for (index, (micros, is_due)) in starts.into_iter().enumerate() {
            partial.note_start(index, origin + Duration::from_micros(micros));
            assert_eq!(sent.try_recv().is_ok(), is_due, "at {micros}");
        }
    }
}
