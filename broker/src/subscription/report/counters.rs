//! A subscription's totals since the broker started.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::subscription::outcome::Outcome;

#[derive(Debug, Default)]
pub struct Counters {
    pub delivered: AtomicU64,
    /// Calls that failed.
    pub failed: AtomicU64,
    /// Calls that consumed something.
    pub consumed: AtomicU64,
    /// Calls that the endpoint deferred.
    pub busy: AtomicU64,
    /// The duration of all calls that got a reply from the handler.
    pub call_micros: AtomicU64,
    /// A moving average of those durations, or 0 before the first reply.
    pub recent_call_micros: AtomicU64,
    /// Messages that were read from the log after their first read.
    pub reread: AtomicU64,
    pub expired: AtomicU64,
    pub damaged: AtomicU64,
    pub dead_lettered: AtomicU64,
    /// Tells how recently a scrape of the metrics had time to read the lag.
    pub last_scrape: AtomicU64,
}

impl Counters {
    pub fn record_call(&self, outcome: &Outcome, took: Duration) {
        let calls = match outcome {
            Outcome::Consumed(_) => &self.consumed,
            Outcome::GivenBack | Outcome::Moved => return,
            Outcome::Busy { .. } | Outcome::Deferred { .. } | Outcome::Gone(_) => &self.busy,
            _ => &self.failed,
        };
        calls.fetch_add(1, Ordering::Relaxed);
        if !matches!(outcome, Outcome::Doubtful { .. } | Outcome::Overrun(_) | Outcome::Lost(_) | Outcome::Unsent(_)) {
            let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
            self.call_micros.fetch_add(micros, Ordering::Relaxed);
            // Concurrent calls can overwrite each other's sample, which does not bias the average.
            let recent = self.recent_call_micros.load(Ordering::Relaxed);
            self.recent_call_micros.store(if recent == 0 { micros } else { recent - recent / 8 + micros / 8 }, Ordering::Relaxed);
        }
    }
}
