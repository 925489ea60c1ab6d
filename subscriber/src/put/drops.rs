//! Reports the messages that a producer has given up on.

use std::convert::Infallible;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::background::{BackgroundError, ErrorCallback, LOG_INTERVAL};
use crate::error::Error;

#[derive(Debug)]
pub(super) struct Drops {
    queue: String,
    callback: ErrorCallback,
    /// The count since the last log line, with the first reason.
    unlogged: Mutex<Option<BackgroundError>>,
    added: Notify,
}

impl Drops {
    pub(super) fn new(queue: String, callback: ErrorCallback) -> Self {
        Self { queue, callback, unlogged: Mutex::default(), added: Notify::new() }
    }

    pub(super) fn add(&self, dropped: u64, error: &Error) {
        let report = |dropped| BackgroundError { queue: self.queue.clone(), subscriber: None, dropped, error: error.clone() };
        self.unlogged.lock().get_or_insert_with(|| report(0)).dropped += dropped;
        self.added.notify_one();
        self.callback.call(report(dropped));
    }

    /// Logs the first drop at once, and later ones together after an interval.
    pub(super) async fn keep_logging(&self) -> Infallible {
        loop {
            self.added.notified().await;
            self.log();
            sleep(LOG_INTERVAL).await;
        }
    }

    pub(super) fn log(&self) {
        let Some(report) = self.unlogged.lock().take() else { return };
        tracing::warn!(target: "hqueue::dropped", "{}", report.line());
        report.print_unless_logged();
    }
}
