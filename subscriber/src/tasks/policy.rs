//! How the broker retries, limits and skips the jobs of a task.

use std::time::Duration;

use hqueue_protocol::generated::TTask;

use crate::subscriber::MAX_SLOTS;

/// The limits of `TTask`.
const MIN_TIME: Duration = Duration::from_millis(1);
const MAX_TIME: Duration = Duration::from_secs(365 * 86_400);

/// What happens to an occurrence of a schedule when a later one is already waiting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Missed {
    /// Every occurrence runs.
    #[default]
    Run,
    /// Only the latest one runs.
    Skip,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    pub(super) max_attempts: Option<u32>,
    pub(super) retry_min: Option<Duration>,
    pub(super) retry_max: Option<Duration>,
    pub(super) timeout: Option<Duration>,
    pub(super) expires: Option<Duration>,
    pub(super) missed: Missed,
    pub(super) slots: Option<u16>,
}

impl Policy {
    pub(super) const DEFAULT: Self = Self {
        max_attempts: None,
        retry_min: None,
        retry_max: None,
        timeout: None,
        expires: None,
        missed: Missed::Run,
        slots: None,
    };

    pub(super) fn check(&self, task: &str) -> Result<(), String> {
        if self.max_attempts == Some(0) {
            return Err(format!("task {task} has 0 attempts; expected at least 1"));
        }
        if let Some(slots) = self.slots.filter(|slots| !(1..=MAX_SLOTS).contains(slots)) {
            return Err(format!("task {task} has {slots} slots; expected 1 to {MAX_SLOTS}"));
        }
        let times =
            [("retry_min", self.retry_min), ("retry_max", self.retry_max), ("timeout", self.timeout), ("expires", self.expires)];
        for (name, time) in times {
            if let Some(time) = time.filter(|time| !(MIN_TIME..=MAX_TIME).contains(time)) {
                return Err(format!("{name} of task {task} is {time:?}; expected 1 ms to 365 days"));
            }
        }
        match self.retry_min.zip(self.retry_max) {
            Some((min, max)) if min > max => Err(format!("retry_min of task {task} is {min:?}, above its retry_max of {max:?}")),
            _ => Ok(()),
        }
    }

    pub(super) fn to_wire(self, task: &str) -> TTask {
        let millis = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        TTask {
            topic: Some(task.into()),
            attempts: self.max_attempts.map(|attempts| i32::try_from(attempts).unwrap_or(i32::MAX)),
            retry_min_ms: self.retry_min.map(millis),
            retry_max_ms: self.retry_max.map(millis),
            timeout_ms: self.timeout.map(millis),
            expires_ms: self.expires.map(millis),
            skips_missed: (self.missed == Missed::Skip).then_some(true),
        }
    }
}
