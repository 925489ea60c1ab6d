//! Measures for how long a connection has owed replies without any progress.

use std::convert::Infallible;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::sleep;

/// A connection that is silent for this long takes no new calls. A broker refuses a put for a dead owner within 2 s.
pub const FIRST_PATIENCE: Duration = Duration::from_secs(3);
/// Silence is counted in steps, so that a stall of this process adds only one of them.
const STEP: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Silence {
    is_watched: AtomicBool,
    has_moved: AtomicBool,
    has_occurred: AtomicBool,
    owed: Notify,
    length: watch::Sender<Duration>,
}

impl Silence {
    /// Without this, the connection never counts as silent.
    pub(super) fn watch(&self) {
        self.is_watched.store(true, Relaxed);
    }

    pub(super) fn is_watched(&self) -> bool {
        self.is_watched.load(Relaxed)
    }

    pub(super) fn note_call(&self) {
        if self.is_watched() {
            self.owed.notify_one();
        }
    }

    pub(super) fn note_progress(&self) {
        self.has_moved.store(true, Relaxed);
    }

    /// Whether a silence has ever reached [`FIRST_PATIENCE`].
    pub(super) fn has_occurred(&self) -> bool {
        self.has_occurred.load(Relaxed)
    }

    /// Completes once the current silence is this long.
    pub(super) async fn reaches(&self, patience: Duration) {
        // The sender outlives this call, so waiting cannot fail.
        let _ = self.length.subscribe().wait_for(|length| *length >= patience).await;
    }

    /// Has no timer while the connection is idle.
    pub(super) async fn measure(&self, owes_replies: impl Fn() -> bool) -> Infallible {
        loop {
            self.owed.notified().await;
            while owes_replies() {
                self.has_moved.store(false, Relaxed);
                sleep(STEP).await;
                let length = if self.has_moved.load(Relaxed) { Duration::ZERO } else { *self.length.borrow() + STEP };
                self.has_occurred.fetch_or(length >= FIRST_PATIENCE, Relaxed);
                self.length.send_replace(length);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn neither_slow_progress_nor_a_stall_of_the_process_is_silence() {
        let silence = Silence::default();
        silence.watch();
        silence.note_call();
        let events = async {
            for _ in 0..5 {
                sleep(FIRST_PATIENCE / 2).await;
                silence.note_progress();
            }
            sleep(STEP * 2).await;
            tokio::time::advance(FIRST_PATIENCE * 10).await;
            sleep(STEP).await;
            assert!(!silence.has_occurred());
            silence.reaches(FIRST_PATIENCE).await;
            assert!(silence.has_occurred());
        };
        tokio::select! {
            () = events => {}
            never = silence.measure(|| true) => match never {},
        }
    }
}
