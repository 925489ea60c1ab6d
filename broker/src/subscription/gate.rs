//! Whether calls may start.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio_util::sync::CancellationToken;

use crate::cluster::Ownership;

#[derive(Debug)]
pub struct Gate {
    pub ownership: Arc<Ownership>,
    queue_disabled: Arc<AtomicBool>,
    paused: AtomicBool,
    is_closed: AtomicBool,
    is_held: bool,
    stop: CancellationToken,
}

impl Gate {
    pub const fn new(ownership: Arc<Ownership>, queue_disabled: Arc<AtomicBool>, is_held: bool, stop: CancellationToken) -> Self {
        Self { ownership, queue_disabled, paused: AtomicBool::new(false), is_closed: AtomicBool::new(false), is_held, stop }
    }

    pub fn is_disabled(&self) -> bool {
        self.queue_disabled.load(Ordering::Acquire)
    }

    pub fn is_paused(&self) -> bool {
        self.paused.load(Ordering::Acquire)
    }

    /// The broker was started with `--hold-delivery`.
    pub const fn is_held(&self) -> bool {
        self.is_held
    }

    /// Returns the previous value.
    pub(super) fn set_paused(&self, paused: bool) -> bool {
        self.paused.swap(paused, Ordering::AcqRel)
    }

    /// Starts no more calls, because the broker is about to stop. Running jobs are still adopted.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    /// The broker is stopping, or is giving up the partition.
    pub fn is_leaving(&self, partition: i16) -> bool {
        self.stop.is_cancelled() || self.ownership.is_leaving(partition)
    }

    /// Waits until it [is leaving](Self::is_leaving). This is cancel safe.
    pub async fn until_leaving(&self, partition: i16) {
        self.stop.run_until_cancelled(self.ownership.until_leaving(partition)).await;
    }

    pub fn is_open(&self, partition: i16) -> bool {
        let is_closed = self.is_closed.load(Ordering::Acquire);
        !(is_closed || self.is_held || self.is_disabled() || self.is_paused() || self.is_leaving(partition))
    }
}
