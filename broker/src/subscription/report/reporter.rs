//! A subscription's name, counters, history and last error. They outlive changes of its options.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::log_gate::LogGate;
use parking_lot::Mutex;

use super::call_log::Calls;
use super::counters::Counters;
use super::entry::ErrorSource;
use super::task_figures::TaskFigures;
use super::trouble::OutageWatch;
use crate::problem::redaction::redacted;
use crate::subscription::letter::Recipient;
use crate::time::Moment;

/// How long lost messages, or a lost record, fail `status --check`. Any monitor polls more often than this.
pub const LOSS_SHOWN_MS: i64 = 3_600_000;
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Lines per interval while the error keeps changing. An error that repeats gets one.
const MAX_LINES: u32 = 4;

#[derive(Clone, Debug)]
pub struct LastError {
    pub text: String,
    pub at: Moment,
}

/// A warning about something that has happened, and until when `status` shows it.
#[derive(Debug, Default)]
pub struct Notice(Mutex<Option<(String, Moment)>>);

impl Notice {
    pub fn set(&self, notice: Option<(String, Moment)>) {
        *self.0.lock() = notice;
    }

    pub fn get(&self) -> Option<String> {
        self.0.lock().as_ref().filter(|(_, until)| Moment::now() < *until).map(|(text, _)| text.clone())
    }
}

#[derive(Debug)]
pub struct Reporter {
    pub queue: String,
    pub name: String,
    pub counters: Counters,
    pub tasks: TaskFigures,
    pub calls: Calls,
    pub trouble: OutageWatch,
    last_error: Mutex<Option<LastError>>,
    /// The warning in the subscriber's record.
    pub stored_notice: Notice,
    /// The warning about the messages for which a wider filter came too late.
    pub passed_notice: Notice,
    /// The warning about a job that failed until its task's `expires`.
    pub expiry_notice: Notice,
    /// The warning about a record of waiting messages that was lost.
    pub record_notice: Notice,
    /// The warning about options in a consumer's code that the subscriber does not have.
    pub options_notice: Notice,
    /// How often a command has moved its checkpoints on this broker.
    pub seeks: AtomicU64,
    /// From the latest reading of its record.
    pub recipient: Mutex<Arc<Recipient>>,
    error_lines: LogGate,
}

impl Reporter {
    pub const TASK_SUBSCRIBER: &str = "tasks";
    pub const CELERY_SUBSCRIBER: &str = "celery";

    pub fn new(queue: String, name: String, calls: Calls) -> Self {
        Self {
            queue,
            name,
            counters: Counters::default(),
            tasks: TaskFigures::default(),
            calls,
            trouble: OutageWatch::default(),
            last_error: Mutex::default(),
            stored_notice: Notice::default(),
            passed_notice: Notice::default(),
            record_notice: Notice::default(),
            expiry_notice: Notice::default(),
            options_notice: Notice::default(),
            seeks: AtomicU64::default(),
            recipient: Mutex::default(),
            error_lines: LogGate::new(LOG_INTERVAL),
        }
    }

    /// Whether it is taken for a customer's endpoint, whose failures are not the operator's to repair.
    pub fn is_customer(&self) -> bool {
        self.trouble.is_enabled() && !self.tasks.is_enabled()
    }

    /// Celery also acknowledges tasks that have failed, were revoked or have not started yet.
    /// It is recognised by its name, because its registration does not say so.
    pub fn is_celery(&self) -> bool {
        self.name == Self::CELERY_SUBSCRIBER
    }

    pub fn log_missing(&self, partition: i16, after: MessageId, expired: u64, damaged: u64) {
        let queue = &self.queue;
        let subscriber = &self.name;
        if expired > 0 {
            tracing::warn!(
                queue,
                subscriber,
                partition,
                event = "messages_expired_unread",
                "{expired} messages expired unread, starting after {after}"
            );
        }
        if damaged > 0 {
            tracing::error!(
                queue,
                subscriber,
                partition,
                event = "messages_damaged",
                "{damaged} messages are damaged and are not delivered"
            );
        }
    }

    pub fn last_error(&self) -> Option<LastError> {
        self.last_error.lock().clone()
    }

    /// The partitions of the messages whose errors are in memory.
    pub fn failed_partitions(&self) -> BTreeSet<i16> {
        let mut partitions = self.calls.failed_partitions();
        partitions.extend(self.tasks.failed_partitions());
        partitions
    }

    pub fn forget_errors(&self, is_gone: impl Fn(ErrorSource) -> bool) {
        self.calls.forget_errors(&is_gone);
        self.tasks.forget_errors(is_gone);
    }

    pub fn forget_last_error_before(&self, cutoff: Moment) {
        self.last_error.lock().take_if(|error| error.at < cutoff);
    }

    /// The part of the last error that may be logged.
    pub fn last_logged_error(&self) -> String {
        self.last_error().map(|error| redacted(&error.text).to_owned()).unwrap_or_default()
    }

    /// Keeps the error for `status`, and logs it at a limited rate.
    pub fn note_error(&self, text: &str) {
        let mut last = self.last_error.lock();
        let logged = redacted(text);
        let is_new = last.as_ref().is_none_or(|last| redacted(&last.text) != logged);
        if let Some(held_back) = self.error_lines.pass_up_to(if is_new { MAX_LINES } else { 1 }) {
            tracing::warn!(queue = self.queue, subscriber = self.name, held_back, event = "call_failed", "call failed: {logged}");
        }
        *last = Some(LastError { text: text.to_owned(), at: Moment::now() });
    }
}
