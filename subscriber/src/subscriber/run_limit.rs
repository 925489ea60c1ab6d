//! Tells a timeout from an operator's cancel. The broker sends the same for both, so only a job's running time shows which it was.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_protocol::duration;
use hqueue_protocol::generated::TTask;

/// The broker's default.
const DEFAULT_MAX_RUN_TIME: Duration = Duration::from_secs(3600);
/// The broker counts from the push, which may have waited for a slot.
const LATE_START: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct RunLimits {
    /// By task.
    timeouts: BTreeMap<Vec<u8>, Duration>,
    /// Present if the code sets it.
    max_run_time: Option<Duration>,
}

impl RunLimits {
    pub(super) fn new(tasks: &[TTask], options: &BTreeMap<String, String>) -> Self {
        Self {
            timeouts: tasks.iter().filter_map(timeout_of).collect(),
            max_run_time: options.get("max-run-time").and_then(|text| duration::parse(text).ok()),
        }
    }

    /// Whether a job that has run for this long has used up its task's timeout, or else `max-run-time`.
    pub(super) fn is_reached(&self, task: &str, running: Duration) -> bool {
        let limit = self.timeouts.get(task.as_bytes()).copied().or(self.max_run_time).unwrap_or(DEFAULT_MAX_RUN_TIME);
        running.saturating_add(LATE_START) >= limit
    }
}

fn timeout_of(task: &TTask) -> Option<(Vec<u8>, Duration)> {
    let millis = u64::try_from(task.timeout_ms?).ok()?;
    Some((task.topic.clone()?, Duration::from_millis(millis)))
}
