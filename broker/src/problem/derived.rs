//! Derives the simpler views of problems: `warnings`, `unhealthy` and the causes of `hqueue_held_back`.

use std::collections::BTreeMap;

use hqueue_protocol::generated::{TClusterStatus, TProblem};

use super::sentence::headline;
use super::{Kind, Severity};

/// The key in `queueWarnings` of those that concern every queue.
const EVERY_QUEUE: &str = "";

/// Whether it belongs in `warnings`, because no other field of a status shows it.
pub(super) fn is_warning(problem: &TProblem) -> bool {
    let has_field = matches!(
        Kind::of(problem),
        Kind::BrokerDown
            | Kind::Offline
            | Kind::Broken
            | Kind::Blocked
            | Kind::Failing
            | Kind::Waiting
            | Kind::Retrying
            | Kind::TaskFailing
            | Kind::TaskHung
            | Kind::KeysFailing
            | Kind::DeadLetters
    );
    let is_partition_state = problem.subscriber.is_none() && problem.partition.is_some();
    !has_field && !is_partition_state && is_fault(problem)
}

/// These views also describe the faults of a subscriber that are only notices, such as those of a customer's endpoint.
fn is_fault(problem: &TProblem) -> bool {
    let kind = Kind::of(problem);
    let severity = if problem.subscriber.is_some() && !matches!(kind, Kind::Other | Kind::TaskFailing) {
        kind.usual_severity()
    } else {
        Severity::of(problem)
    };
    severity != Severity::Notice
}

/// They leave out the errors, so that a warning never has private data to hide.
pub fn warnings<'a>(problems: impl IntoIterator<Item = &'a TProblem>) -> Vec<String> {
    problems.into_iter().filter(|problem| is_warning(problem)).map(headline).collect()
}

/// The warnings of a queue or the cluster, which do not repeat those of subscribers.
pub fn shared_warnings(problems: &[TProblem]) -> Vec<String> {
    warnings(problems.iter().filter(|problem| problem.subscriber.is_none()))
}

pub fn set_cluster_warnings(status: &mut TClusterStatus) {
    let mut all = Vec::new();
    let mut by_queue = BTreeMap::<String, Vec<String>>::new();
    for problem in status.problems.iter().flatten() {
        if problem.subscriber.is_some() || !is_warning(problem) || problem.summary == status.trouble {
            continue;
        }
        let queue = if problem.affects_all_queues == Some(true) { Some(EVERY_QUEUE) } else { problem.queue.as_deref() };
        if let Some(queue) = queue {
            by_queue.entry(queue.to_owned()).or_default().push(headline(problem));
        }
        all.push(headline(problem));
    }
    status.warnings = Some(all);
    status.queue_warnings = Some(by_queue);
}

/// Whether its subscriber belongs in `unhealthy`.
pub fn is_unhealthy(problem: &TProblem) -> bool {
    is_fault(problem) || matches!(Kind::of(problem), Kind::Paused | Kind::Disabled)
}

/// The label `cause`, if it holds messages back. Each is listed in `docs/alerts.md` and `tests/src/holdups.md`.
pub fn cause(problem: &TProblem) -> Option<&'static str> {
    Some(match Kind::of(problem) {
        Kind::Held => "held",
        Kind::Memory => "memory",
        Kind::Offline => "offline",
        Kind::PutsRejected => "puts_rejected",
        Kind::Delayed => "delayed",
        Kind::Broken => "broken",
        Kind::KeysFailing => "keys_failing",
        Kind::KeysWaiting => "keys_waiting",
        _ if problem.backlog <= Some(0) => return None,
        Kind::Disabled => "disabled",
        Kind::Paused => "paused",
        Kind::Waiting => "waiting",
        Kind::Retrying => "retrying",
        Kind::Failing => "failing",
        Kind::Blocked => "blocked",
        _ => return None,
    })
}
