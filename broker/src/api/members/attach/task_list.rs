//! Validates the tasks that a worker names.

use std::time::Duration;

use hqueue_delivery::{TaskList, TaskPolicy, TopicId};
use hqueue_protocol::generated::TTask;
use hqueue_protocol::limits::MAX_TOPIC_BYTES;
use hqueue_protocol::text::escaped;

use crate::refusal::Refusal;

/// Far more than an application has, and few enough to compare all lists whenever a worker attaches.
pub(super) const MAX_TASKS: usize = 10_000;
/// A year, like the longest deferral.
const MAX_MS: i64 = 365 * 86_400_000;

pub(super) fn parse(tasks: &[TTask]) -> Result<TaskList, Refusal> {
    if tasks.len() > MAX_TASKS {
        return Err(Refusal::invalid(format!("the worker has {} tasks; the limit is {MAX_TASKS}", tasks.len())));
    }
    let mut list = TaskList::new();
    for task in tasks {
        let topic = task.topic.as_deref().unwrap_or_default();
        if !(1..=MAX_TOPIC_BYTES).contains(&topic.len()) {
            return Err(Refusal::invalid(format!("a task's name has {} bytes; expected 1 to {MAX_TOPIC_BYTES}", topic.len())));
        }
        let invalid = |problem: String| Refusal::invalid(format!("task {}: {problem}", escaped(topic)));
        if list.insert(TopicId::of(topic), policy_of(task).map_err(invalid)?).is_some() {
            return Err(invalid("it is listed twice".to_owned()));
        }
    }
    Ok(list)
}

fn policy_of(task: &TTask) -> Result<TaskPolicy, String> {
    let time = |name: &str, value: Option<i64>| match value {
        None => Ok(None),
        Some(ms @ 1..=MAX_MS) => Ok(Some(Duration::from_millis(ms.unsigned_abs()))),
        Some(ms) => Err(format!("{name} is {ms} ms; expected 1 ms to 365 days")),
    };
    if let Some(attempts @ ..1) = task.attempts {
        return Err(format!("attempts is {attempts}; expected at least 1"));
    }
    let policy = TaskPolicy {
        attempts: task.attempts.map(i32::unsigned_abs),
        retry_min: time("retry_min", task.retry_min_ms)?,
        retry_max: time("retry_max", task.retry_max_ms)?,
        timeout: time("timeout", task.timeout_ms)?,
        expires: time("expires", task.expires_ms)?,
        skips_missed: task.skips_missed == Some(true),
    };
    if policy.retry_max.is_some() && policy.retry_min > policy.retry_max {
        return Err("retry_min is longer than retry_max".to_owned());
    }
    Ok(policy)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task() -> TTask {
        TTask::new(b"mail".to_vec(), None, None, None, None, None, None)
    }

    #[test]
    fn an_invalid_list_is_refused_with_its_reason() {
        let cases = [
            (vec![TTask { attempts: Some(0), ..task() }], "task mail: attempts is 0"),
            (vec![TTask { timeout_ms: Some(-1), ..task() }], "timeout is -1 ms"),
            (vec![TTask { expires_ms: Some(i64::MAX), ..task() }], "365 days"),
            (vec![TTask { retry_min_ms: Some(2), retry_max_ms: Some(1), ..task() }], "longer than retry_max"),
            (vec![TTask { topic: None, ..task() }], "has 0 bytes"),
            (vec![task(); 2], "listed twice"),
            (vec![task(); MAX_TASKS + 1], "the limit"),
        ];
        for (tasks, reason) in cases {
            assert!(parse(&tasks).unwrap_err().to_string().contains(reason), "{reason}");
        }
        assert!(parse(&[TTask { retry_min_ms: Some(MAX_MS), ..task() }]).is_ok());
    }
}
