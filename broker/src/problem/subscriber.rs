//! The problems that follow from a subscriber's figures.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use hqueue_protocol::duration;
use hqueue_protocol::generated::{TBlockedPartition, TProblem, TSubscriptionStatus, TTaskStatus, TWorkerStatus};
use hqueue_protocol::text::escaped;

use super::sentence::{and_more, with_error};
use super::{Kind, Severity, list, released};

/// More tasks with the same kind of problem would push the other problems off the screen.
pub const LISTED_TASKS: usize = 20;
/// A task is named if this share of its attempts fails. Rarer errors are what retries are for.
const FAILING_PERCENT: i64 = 10;
/// Longer than a burst takes to drain, or a worker to restart.
const LATE: Duration = Duration::from_secs(60);

/// Completes `problems`, which already has those that the figures do not show, and derives `warnings`.
pub fn decide(status: &mut TSubscriptionStatus, queue: &str, is_disabled: bool) {
    let mut problems = status.problems.take().unwrap_or_default();
    let failing_tasks = of_failing_tasks(status);
    // The task that the stored failures name only stands in when no failure is recent.
    if !failing_tasks.is_empty() || !has_retries(status) {
        problems.retain(|problem| Kind::of(problem) != Kind::TaskFailing);
    }
    // A worker that is at fault would fail on the other tasks too.
    let works = |task: &TTaskStatus| task.recent_finished > Some(0) && task.recent_failed == Some(0);
    if !failing_tasks.is_empty() && status.tasks.iter().flatten().any(works) {
        problems.retain(|problem| Kind::of(problem) != Kind::EndpointFailing);
    }
    problems.extend(of_state(status, is_disabled, &problems));
    problems.extend(status.blocked_partitions.iter().flatten().map(of_blocked_partition));
    if let (Some(expired @ 1..), Some(0)) = (status.expired_messages, status.delivered) {
        problems.push(Kind::Expired.problem(format!("nothing delivered, and {expired} expired unread")));
    }
    problems.extend(of_keys(status));
    problems.extend(failing_tasks);
    problems.extend(of_ready_messages(status));
    for topic in status.paused_topics.iter().flatten().take(LISTED_TASKS) {
        let summary = format!("topic {} is paused", escaped(topic));
        problems.push(TProblem { topic: Some(topic.clone()), ..Kind::TaskPaused.problem(summary) });
    }
    let name = String::from_utf8_lossy(status.name.as_deref().unwrap_or_default());
    for problem in &mut problems {
        problem.queue = Some(queue.to_owned());
        problem.subscriber = Some(name.to_string());
    }
    list::arrange(&mut problems);
    status.warnings = Some(released::warnings(&problems));
    status.problems = Some(problems);
}

fn of_state(status: &TSubscriptionStatus, is_disabled: bool, known: &[TProblem]) -> Option<TProblem> {
    let lag = status.lag_messages.unwrap_or_default();
    let attempts = status.attempts.unwrap_or_default();
    let holds = |kind: Kind, summary: &str| TProblem { backlog: Some(lag), ..kind.problem(summary) };
    let problem = match status.state.as_deref()? {
        "blocked" => {
            // The attempts are those of the oldest message, which may be another one.
            let after = if attempts == 0 { String::new() } else { format!(" after {attempts} attempts") };
            let detail = Some("; use resume to retry".to_owned());
            TProblem { detail, ..holds(Kind::Blocked, &format!("blocked by a message{after}")) }
        }
        "failing" if attempts == 0 => holds(Kind::Failing, "failing on every message"),
        "failing" => holds(Kind::Failing, &format!("failing on every message, attempt {attempts}")),
        "broken" => {
            Kind::Broken.problem("broken: its registration, checkpoint or record of waiting messages is missing or invalid")
        }
        "retrying" if attempts > 0 => holds(Kind::Retrying, &format!("retrying, attempt {attempts}")),
        "retrying" if lag > 0 => holds(Kind::Retrying, "retrying"),
        // Each of several endpoints has a problem with its own error.
        "retrying" if known.iter().any(|problem| problem.endpoint.is_some()) => return None,
        "retrying" => Kind::Retrying.problem("an endpoint does not answer"),
        _ if lag == 0 => return None,
        // Workers may be scaled to zero while no job is ready.
        "waiting" if status.workload.as_ref().is_some_and(|workload| workload.waiting == Some(lag)) => return None,
        "waiting" if status.endpoints.as_ref().is_none_or(Vec::is_empty) => return Some(holds(Kind::Waiting, "no endpoint")),
        "waiting" => return Some(holds(Kind::Waiting, "no endpoint for some partitions")),
        "paused" if is_disabled => return Some(holds(Kind::Disabled, "its queue is disabled")),
        "paused" => return Some(holds(Kind::Paused, "paused")),
        _ => return None,
    };
    Some(with_error(problem, status.last_error.as_deref(), status.last_error_time.clone()))
}

fn of_blocked_partition(blocked: &TBlockedPartition) -> TProblem {
    let partition = blocked.partition.unwrap_or_default();
    let id = blocked.id.clone().unwrap_or_default();
    let others = and_more(usize::try_from(blocked.messages.unwrap_or_default() - 1).unwrap_or(0));
    let summary = format!("partition {partition} is blocked by message {id}{others}");
    let problem = TProblem { partition: Some(partition), message_i_d: Some(id), ..Kind::Blocked.problem(summary) };
    with_error(problem, blocked.cause.as_deref(), None)
}

fn of_keys(status: &TSubscriptionStatus) -> Vec<TProblem> {
    let mut problems = Vec::new();
    if status.blocked_keys.as_ref().is_some_and(|keys| !keys.is_empty()) {
        problems.push(TProblem { keys: status.blocked_keys.clone(), ..Kind::KeysFailing.problem("blocked keys") });
    }
    if status.keys.iter().flatten().any(|key| key.held.as_deref().is_some_and(|held| held != "failing")) {
        problems.push(Kind::KeysWaiting.problem("some keys are deferred or at their rate"));
    }
    problems
}

fn has_retries(status: &TSubscriptionStatus) -> bool {
    matches!(status.state.as_deref(), Some("retrying" | "failing" | "blocked"))
}

/// Names the tasks behind a subscriber's retries and new dead letters.
fn of_failing_tasks(status: &TSubscriptionStatus) -> Vec<TProblem> {
    let mut tasks: Vec<_> = status.tasks.iter().flatten().filter(|task| task.recent_failed > Some(0)).collect();
    tasks.sort_by_key(|task| Reverse(task.recent_failed));
    let all_failed: i64 = tasks.iter().filter_map(|task| task.recent_failed).sum();
    let problem = |task: &TTaskStatus| {
        let topic = task.topic.clone()?;
        let failed = task.recent_failed?;
        let percent = 100 * failed / (failed + task.recent_finished.unwrap_or_default());
        // Right after a bad deployment, a task's share is still small, but most failures are its own.
        let stands_out = percent >= FAILING_PERCENT || 2 * failed > all_failed;
        let severity = if stands_out && (has_retries(status) || task.dead_letters > Some(0)) {
            Severity::Warning
        } else if percent >= FAILING_PERCENT && task.dead > Some(0) {
            // Its letters have been dealt with, or another broker stores and reports them.
            Severity::Notice
        } else {
            return None;
        };
        let share = if percent == 0 { "under 1".to_owned() } else { percent.to_string() };
        let summary = format!("task {} has failed in {share}% of its recent attempts", escaped(&topic));
        let problem = TProblem {
            severity: Some(severity.name().to_owned()),
            topic: Some(topic),
            partition: task.last_error_partition,
            message_i_d: task.last_error_i_d.clone(),
            ..Kind::TaskFailing.problem(summary)
        };
        Some(with_error(problem, task.last_error.as_deref(), task.last_error_time.clone()))
    };
    tasks.into_iter().filter_map(problem).take(LISTED_TASKS).collect()
}

fn of_ready_messages(status: &TSubscriptionStatus) -> Option<TProblem> {
    let workload = status.workload.as_ref()?;
    if workload.ready <= Some(0) {
        return None;
    }
    let age = Duration::try_from_secs_f64(workload.ready_seconds?.floor()).ok()?;
    let is_late = |ms: i64| Duration::from_millis(ms.unsigned_abs()) >= LATE;
    // A task's own slots are a limit that is meant to be reached.
    let is_full = |worker: &&TWorkerStatus| worker.own_slots != Some(true) && worker.full_ms.is_some_and(is_late);
    let (full, others): (Vec<_>, Vec<_>) = status.workers.iter().flatten().partition(is_full);
    let late = duration::format(LATE);
    let whose = match others.as_slice() {
        _ if full.is_empty() => None,
        [] => Some(String::new()),
        _ if age >= LATE => exclusive_task(&full, &others).map(|topic| format!(" for task {}", escaped(topic))),
        _ => None,
    };
    let problem = if let Some(whose) = whose {
        let summary = format!("every worker{whose} is full and has finished nothing for over {late}");
        let advice = "; stop their jobs with `skip --interrupt`, or restart them if `jobs` lists none";
        TProblem { detail: Some(advice.to_owned()), ..Kind::WorkersFull.problem(summary) }
    } else if age >= LATE && matches!(status.state.as_deref(), Some("active" | "retrying")) {
        Kind::Lagging.problem(format!("over {late} behind"))
    } else {
        return None;
    };
    Some(TProblem { backlog: workload.ready, ..problem })
}

/// A task of these workers that none of the others takes.
fn exclusive_task<'a>(workers: &[&'a TWorkerStatus], others: &[&TWorkerStatus]) -> Option<&'a Vec<u8>> {
    let mut served = BTreeSet::new();
    for other in others {
        served.extend(other.tasks.as_ref()?);
    }
    workers.iter().flat_map(|worker| worker.tasks.iter().flatten()).find(|topic| !served.contains(topic))
}
