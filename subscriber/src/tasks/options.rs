//! When and in which order a job runs.

use std::time::{Duration, SystemTime};

use bytes::Bytes;

use crate::IfPending;

/// The key, time, name, schedule and headers of a job. By default it runs now, independently of all others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobOptions {
    pub key: Option<String>,
    pub delay: Option<Duration>,
    pub deliver_at: Option<SystemTime>,
    pub name: Option<String>,
    pub if_pending: IfPending,
    pub cron: Option<String>,
    pub time_zone: Option<String>,
    pub every: Option<Duration>,
    pub headers: Vec<(String, Bytes)>,
    pub idempotency_key: Option<String>,
    /// `None` means as the task says.
    pub unique: Option<bool>,
}

impl JobOptions {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Jobs with the same key run one at a time, in order, unless the subscriber has a higher `concurrency-per-key`. A missing or empty
    /// key means the job's name. A job with neither runs in parallel with the rest of its task.
    #[must_use]
    pub fn key(self, key: impl Into<String>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// Another enqueue of the same job with this key (1 to 255 bytes), within the queue's deduplication window, stores nothing and
    /// returns the first result as a `duplicate`. It excludes a name, a schedule and a transaction.
    ///
    /// The argument must serialize the same each time. Maps are sorted, but a `HashSet` is not.
    #[must_use]
    pub fn idempotency_key(self, key: impl Into<String>) -> Self {
        Self { idempotency_key: Some(key.into()), ..self }
    }

    /// A unique job is skipped if an equal one has started after it was stored, and succeeded. Equal jobs have the same task, key,
    /// argument and headers, and never run at the same time. It excludes a name, and replaces the [task's choice](super::Task::unique).
    ///
    /// The argument must serialize the same each time. Maps are sorted, but a `HashSet` is not.
    #[must_use]
    pub fn unique(self, is_unique: bool) -> Self {
        Self { unique: Some(is_unique), ..self }
    }

    /// Holds the job for up to a year.
    #[must_use]
    pub fn delay(self, delay: Duration) -> Self {
        Self { delay: Some(delay), ..self }
    }

    /// Holds the job until a time up to a year ahead.
    #[must_use]
    pub fn deliver_at(self, time: SystemTime) -> Self {
        Self { deliver_at: Some(time), ..self }
    }

    /// Names a delayed job or a schedule. At most one per key and name is pending, and [`Tasks::cancel`](super::Tasks::cancel) cancels it.
    /// Without a time, it is due at once.
    #[must_use]
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), ..self }
    }

    /// Chooses what happens if a job with this key and name is pending.
    #[must_use]
    pub fn if_pending(self, if_pending: IfPending) -> Self {
        Self { if_pending, ..self }
    }

    /// Repeats a named job at the times of a cron expression with five fields.
    #[must_use]
    pub fn cron(self, expression: impl Into<String>) -> Self {
        Self { cron: Some(expression.into()), ..self }
    }

    /// The IANA time zone of the cron expression. The default is UTC.
    #[must_use]
    pub fn time_zone(self, zone: impl Into<String>) -> Self {
        Self { time_zone: Some(zone.into()), ..self }
    }

    /// Repeats a named job at an interval from 1 second to 366 days.
    #[must_use]
    pub fn every(self, interval: Duration) -> Self {
        Self { every: Some(interval), ..self }
    }

    /// Sets a header of the job's message, such as `traceparent`.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        let name = name.into();
        self.headers.retain(|(other, _)| *other != name);
        self.headers.push((name, value.into()));
        self
    }

    pub(super) const fn is_schedule(&self) -> bool {
        self.cron.is_some() || self.every.is_some()
    }

    pub(super) const fn has_time(&self) -> bool {
        self.delay.is_some() || self.deliver_at.is_some() || self.is_schedule()
    }

    /// The key and the name, which together identify a named job.
    pub(super) fn identity(&self) -> Option<(&str, &str)> {
        self.name.as_deref().map(|name| (key_of_name(name, self.key.as_deref()), name))
    }
}

pub(super) fn key_of_name<'a>(name: &'a str, key: Option<&'a str>) -> &'a str {
    key.filter(|key| !key.is_empty()).unwrap_or(name)
}
