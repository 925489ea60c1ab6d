//! The queues whose acknowledged messages the reconciler has found to be missing, as after a restore.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Long enough for a daily check to see a loss.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// A subscriber has consumed messages that the store does not have. That subscriber has the warning.
    BehindCheckpoint,
    /// The whole queue is gone from the metadata, although it was enabled and so could not be dropped.
    Vanished,
}

#[derive(Debug, Default)]
pub struct Losses(Mutex<BTreeMap<String, (Loss, Instant)>>);

impl Losses {
    pub fn record(&self, queue: &str, loss: Loss) {
        self.0.lock().insert(queue.to_owned(), (loss, Instant::now()));
    }

    /// Ends the report, because the queue has been adopted or created again.
    pub(super) fn forget(&self, queue: &str) {
        self.0.lock().remove(queue);
    }

    pub fn recent(&self) -> Vec<(String, Loss)> {
        let mut all = self.0.lock();
        all.retain(|_, (_, at)| at.elapsed() < REPORTED_FOR);
        all.iter().map(|(queue, (loss, _))| (queue.clone(), *loss)).collect()
    }
}
