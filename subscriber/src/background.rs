//! Reports failures that no caller is waiting for.

use std::fmt;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{self, SyncSender};
use std::time::Duration;

use hqueue_protocol::text::sanitized;
use tracing::subscriber::NoSubscriber;

use crate::error::Error;

/// A lasting failure is logged at most this often.
pub(crate) const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// If this many errors are waiting for the callback, further ones are only logged.
const BACKLOG: usize = 1024;
const MAX_LINE_BYTES: usize = 4096;

/// A failure of a producer or a subscriber, as passed to [`HQueue::on_error`](crate::HQueue::on_error).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackgroundError {
    pub queue: String,
    /// The subscriber that failed, or `None` for a producer.
    pub subscriber: Option<String>,
    /// The number of messages that a producer has given up on.
    pub dropped: u64,
    pub error: Error,
}

impl fmt::Display for BackgroundError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { queue, subscriber, dropped, error } = self;
        match subscriber {
            Some(subscriber) => write!(f, "subscriber {subscriber} of queue {queue}: {error}"),
            None if *dropped == 1 => write!(f, "dropped 1 message for queue {queue}: {error}"),
            None => write!(f, "dropped {dropped} messages for queue {queue}: {error}"),
        }
    }
}

impl std::error::Error for BackgroundError {}

impl BackgroundError {
    pub(crate) fn line(&self) -> String {
        sanitized(&self.to_string(), MAX_LINE_BYTES)
    }

    /// Writes the error to standard error if the application has not set up `tracing`.
    pub(crate) fn print_unless_logged(&self) {
        if tracing::dispatcher::get_default(tracing::Dispatch::is::<NoSubscriber>) {
            let _ = writeln!(io::stderr(), "hqueue: {}", self.line());
        }
    }
}

/// Passes errors to the application's callback, whose thread ends with the last clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct ErrorCallback(Option<SyncSender<BackgroundError>>);

impl ErrorCallback {
    pub(crate) fn start(mut callback: impl FnMut(BackgroundError) + Send + 'static) -> Self {
        let (sender, errors) = mpsc::sync_channel(BACKLOG);
        // The panic hook has already reported a panic.
        let run = move || errors.into_iter().for_each(|error| _ = catch_unwind(AssertUnwindSafe(|| callback(error))));
        if let Err(error) = std::thread::Builder::new().name("hqueue-errors".to_owned()).spawn(run) {
            tracing::warn!(%error, "cannot start the thread of the error callback");
        }
        Self(Some(sender))
    }

    pub(crate) fn call(&self, error: BackgroundError) {
        if let Some(sender) = &self.0 {
            let _ = sender.try_send(error);
        }
    }
}
