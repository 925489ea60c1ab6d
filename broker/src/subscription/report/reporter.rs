//! A subscription's name, counters, history and last error. They outlive changes of its options.

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::call_log::Calls;
use super::counters::Counters;
use super::error_log::ErrorLog;
use crate::time::Moment;
use crate::webhook::without_excerpt;

#[derive(Clone, Debug)]
pub struct LastError {
    pub text: String,
    pub at: Moment,
}

#[derive(Debug)]
pub struct Reporter {
    pub queue: String,
    pub name: String,
    pub counters: Counters,
    pub calls: Calls,
    errors: Mutex<(Option<LastError>, ErrorLog)>,
}

impl Reporter {
    pub fn new(queue: String, name: String, calls: Calls) -> Self {
        Self { queue, name, counters: Counters::default(), calls, errors: Mutex::default() }
    }

    pub fn log_missing(&self, partition: i16, after: MessageId, expired: u64, damaged: u64) {
        let (queue, subscriber) = (&self.queue, &self.name);
        if expired > 0 {
            tracing::warn!(queue, subscriber, partition, "{expired} messages expired unread, starting after {after}");
        }
        if damaged > 0 {
            tracing::error!(queue, subscriber, partition, "{damaged} messages are damaged and are not delivered");
        }
    }

    pub fn last_error(&self) -> Option<LastError> {
        self.errors.lock().0.clone()
    }

    /// The part of the last error that may be logged.
    pub fn last_logged_error(&self) -> String {
        self.last_error().map(|error| without_excerpt(&error.text).to_owned()).unwrap_or_default()
    }

    /// Keeps the error for `status`, and logs it at a limited rate.
    pub fn note_error(&self, text: &str) {
        let (last, log) = &mut *self.errors.lock();
        let logged = without_excerpt(text);
        if let Some(held_back) =
            log.pass(Instant::now().into_std(), last.as_ref().is_none_or(|last| without_excerpt(&last.text) != logged))
        {
            tracing::warn!(queue = self.queue, subscriber = self.name, held_back, "call failed: {logged}");
        }
        *last = Some(LastError { text: text.to_owned(), at: Moment::now() });
    }
}
