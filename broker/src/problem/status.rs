//! Completes the problems of a status once the reports of all brokers are merged.

use hqueue_protocol::generated::{TClusterStatus, TQueueStatus};

use super::{Kind, derived, list, rules};
use crate::wire::to_i64;

pub(super) fn text(name: Option<&[u8]>) -> String {
    String::from_utf8_lossy(name.unwrap_or_default()).into_owned()
}

pub fn finish_queue(status: &mut TQueueStatus) {
    let problems = status.problems.get_or_insert_default();
    problems.extend(rules::of_partitions(&text(status.name.as_deref()), status.partitions.as_deref().unwrap_or_default()));
    for subscription in status.subscriptions.iter().flatten() {
        problems.extend(subscription.problems.iter().flatten().cloned());
    }
    list::arrange(problems);
    let omitted: usize = list::cut(problems).into_values().sum();
    status.omitted_problems = status.omitted_problems.max(Some(to_i64(omitted)));
    status.warnings = Some(derived::shared_warnings(problems));
}

pub fn finish_cluster(status: &mut TClusterStatus) {
    let problems = status.problems.get_or_insert_default();
    problems.extend(status.brokers.iter().flatten().filter_map(rules::of_broker));
    for queue in status.queues.iter().flatten() {
        if let (Some(offline @ 1..), Some(partitions)) = (queue.offline, queue.partitions) {
            problems.push(rules::of_offline_count(&text(queue.name.as_deref()), offline, partitions));
        }
    }
    if let Some(trouble) = &status.trouble
        && problems.iter().all(|problem| problem.summary != status.trouble)
    {
        problems.push(Kind::Incomplete.of_all_queues(trouble));
    }
    shorten_cluster(status);
}

/// Also applied to each broker's own report, so that it stays small.
pub fn shorten_cluster(status: &mut TClusterStatus) {
    let problems = status.problems.get_or_insert_default();
    list::arrange(problems);
    let omitted = list::cut(problems);
    for queue in status.queues.iter_mut().flatten() {
        // Brokers may have left out the same problems, so a sum could be too high.
        let count = omitted.get(&text(queue.name.as_deref())).map(|count| to_i64(*count));
        queue.omitted_problems = queue.omitted_problems.max(count);
    }
    derived::set_cluster_warnings(status);
}
