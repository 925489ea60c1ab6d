//! The problems that follow from a subscriber's figures.

use std::collections::BTreeSet;
use std::time::Duration;

use hqueue_protocol::duration;
use hqueue_protocol::generated::{TBlockedPartition, TProblem, TSubscriptionStatus, TWorkerStatus};
use hqueue_protocol::text::escaped;

use super::findings::{Excuse, Findings, TaskFindings};
use super::sentence::{and_more, with_error};
use super::{Kind, Severity, derived, list, tasks};

/// More tasks with the same kind of problem would push the other problems off the screen.
pub const LISTED_TASKS: usize = 20;
/// Longer than a burst takes to drain, or a worker to restart.
const LATE: Duration = Duration::from_secs(60);
/// Late enough for an alert, and well below the usual TTLs.
const VERY_LATE: Duration = Duration::from_secs(15 * 60);

/// Completes `problems`, which already has those that the figures do not show, and derives `warnings`.
pub fn decide(status: &mut TSubscriptionStatus, queue: &str, findings: &Findings) {
    let is_failing_task = |problem: &TProblem| Kind::of(problem) == Kind::TaskFailing;
    let (waiting, mut problems): (Vec<_>, Vec<_>) = status.problems.take().into_iter().flatten().partition(is_failing_task);
    problems.extend(tasks::problems(status, findings, waiting));
    // A worker that is at fault would fail on the other tasks too.
    let works = |task: &TaskFindings| task.trend.recent.finished > 0 && !task.trend.outcomes().is_failing();
    if problems.iter().any(is_failing_task) && findings.tasks.values().any(works) {
        problems.retain(|problem| Kind::of(problem) != Kind::EndpointFailing);
    }
    problems.extend(of_state(status, findings.is_queue_disabled, &problems));
    problems.extend(status.blocked_partitions.iter().flatten().map(of_blocked_partition));
    if let (Some(expired @ 1..), Some(0)) = (status.expired_messages, status.delivered) {
        problems.push(Kind::Expired.problem(format!("nothing delivered, and {expired} expired unread")));
    }
    problems.extend(of_keys(status));
    problems.extend(of_ready_messages(status, findings, &problems));
    if findings.is_cut_off {
        problems.retain(|problem| !matches!(Kind::of(problem), Kind::Retrying | Kind::EndpointDown));
    }
    for topic in status.paused_topics.iter().flatten().take(LISTED_TASKS) {
        let summary = format!("topic {} is paused", escaped(topic));
        problems.push(TProblem { topic: Some(topic.clone()), ..Kind::TaskPaused.problem(summary) });
    }
    for problem in &mut problems {
        if findings.excuse.is_some_and(|excuse| is_excused(Kind::of(problem), excuse)) {
            Severity::Notice.assign(problem);
        }
    }
    problems.extend(findings.unsent_events.iter().map(|text| Kind::Stuck.problem(text)));
    let name = String::from_utf8_lossy(status.name.as_deref().unwrap_or_default());
    for problem in &mut problems {
        problem.queue = Some(queue.to_owned());
        problem.subscriber = Some(name.to_string());
    }
    list::arrange(&mut problems);
    status.warnings = Some(derived::warnings(&problems));
    status.problems = Some(problems);
}

fn is_excused(kind: Kind, excuse: Excuse) -> bool {
    match kind {
        Kind::Retrying | Kind::KeysFailing => true,
        Kind::Blocked
        | Kind::Failing
        | Kind::Expired
        | Kind::Waiting
        | Kind::EndpointDown
        | Kind::EndpointFailing
        | Kind::Stuck => excuse == Excuse::Customer,
        _ => false,
    }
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

fn of_ready_messages(status: &TSubscriptionStatus, findings: &Findings, known: &[TProblem]) -> Vec<TProblem> {
    let Some(workload) = status.workload.as_ref().filter(|workload| workload.ready > Some(0)) else { return Vec::new() };
    let age = Duration::try_from_secs_f64(workload.ready_seconds.map_or(0.0, f64::from)).unwrap_or_default();
    let mut problems = Vec::from_iter(of_hung_workers(status, findings, known, age).or_else(|| of_lag(status, age)));
    for problem in &mut problems {
        problem.backlog = workload.ready;
    }
    if age >= VERY_LATE {
        problems.push(Kind::Behind.problem(format!("a message has been ready for over {}", duration::format(VERY_LATE))));
    }
    problems
}

fn of_lag(status: &TSubscriptionStatus, age: Duration) -> Option<TProblem> {
    if age < LATE || !matches!(status.state.as_deref(), Some("active" | "retrying")) {
        return None;
    }
    let workers = status.workers.as_deref().unwrap_or_default();
    let are_busy = !workers.is_empty() && workers.iter().all(|worker| worker.full_ms.is_some());
    let detail = are_busy.then(|| "; every slot is in use, and `jobs` shows by what".to_owned());
    Some(TProblem { detail, ..Kind::Lagging.problem(format!("over {} behind", duration::format(LATE))) })
}

/// Slots with jobs that are still within their time are only busy.
fn of_hung_workers(
    status: &TSubscriptionStatus,
    findings: &Findings,
    known: &[TProblem],
    ready_age: Duration,
) -> Option<TProblem> {
    let hangs = || known.iter().filter(|problem| Kind::of(problem) == Kind::TaskHung);
    let takes_hung_task = |worker: &TWorkerStatus| {
        hangs().any(|problem| problem.topic.as_ref().zip(worker.tasks.as_ref()).is_none_or(|(task, tasks)| tasks.contains(task)))
    };
    let has_cancelled_jobs =
        |worker: &TWorkerStatus| worker.name.as_ref().is_some_and(|name| findings.hung_workers.contains(name));
    let is_late = |ms: i64| Duration::from_millis(ms.unsigned_abs()) >= LATE;
    let is_hung =
        |worker: &&TWorkerStatus| worker.full_ms.is_some_and(is_late) && (has_cancelled_jobs(worker) || takes_hung_task(worker));
    let (hung, others): (Vec<_>, Vec<_>) = status.workers.iter().flatten().partition(is_hung);
    let whose = match others.as_slice() {
        _ if hung.is_empty() => return None,
        [] => String::new(),
        _ if ready_age >= LATE => format!(" for task {}", escaped(exclusive_task(&hung, &others)?)),
        _ => return None,
    };
    let summary = format!("every worker{whose} is full and has finished nothing for over {}", duration::format(LATE));
    let advice = if hung.iter().all(|worker| has_cancelled_jobs(worker)) {
        "; jobs that were cancelled still hold the slots, so restart those workers"
    } else {
        "; `jobs` shows what holds the slots"
    };
    Some(TProblem { detail: Some(advice.to_owned()), ..Kind::WorkersFull.problem(summary) })
}

/// A task of these workers that none of the others takes.
fn exclusive_task<'a>(workers: &[&'a TWorkerStatus], others: &[&TWorkerStatus]) -> Option<&'a Vec<u8>> {
    let mut served = BTreeSet::new();
    for other in others {
        served.extend(other.tasks.as_ref()?);
    }
    workers.iter().flat_map(|worker| worker.tasks.iter().flatten()).find(|topic| !served.contains(topic))
}
