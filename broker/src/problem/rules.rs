//! The problems that follow from the figures of brokers, queues and partitions.

use std::collections::BTreeMap;

use hqueue_json::partition_ranges;
use hqueue_protocol::generated::{TBrokerStatus, TPartitionStatus, TProblem};

use super::Kind;

pub fn of_broker(broker: &TBrokerStatus) -> Option<TProblem> {
    let name = broker.name.as_ref()?;
    let state = broker.state.as_ref().filter(|state| *state != "online")?;
    Some(TProblem { broker: Some(name.clone()), ..Kind::BrokerDown.of_all_queues(format!("broker {name}: {state}")) })
}

pub fn of_offline_count(queue: &str, offline: i32, partitions: i32) -> TProblem {
    Kind::Offline.of_queue(queue, format!("queue {queue}: {offline} of {partitions} partitions offline"))
}

/// Partitions that are offline or reject puts, grouped by owner and reason.
pub fn of_partitions(queue: &str, partitions: &[TPartitionStatus]) -> Vec<TProblem> {
    let mut groups = BTreeMap::<_, Vec<i16>>::new();
    for partition in partitions {
        let state = partition.state.as_deref().unwrap_or_default();
        let reason = partition.reason.clone().filter(|reason| !reason.is_empty());
        if state != "online" || reason.is_some() {
            let owner = partition.owner.clone().filter(|owner| !owner.is_empty());
            groups.entry((owner, state, reason)).or_default().extend(partition.partition);
        }
    }
    let mut problems = Vec::new();
    for ((broker, state, error), numbers) in groups {
        let whose = broker.as_ref().map_or_else(|| "no broker owns it yet".to_owned(), |owner| format!("with broker {owner}"));
        let summary = format!("{}: {state}, {whose}", partition_ranges(&numbers));
        let kind = if state == "online" { Kind::PutsRejected } else { Kind::Offline };
        problems.push(TProblem { broker, error, partition: numbers.first().copied(), ..kind.of_queue(queue, summary) });
    }
    problems
}

/// `details` is empty, or starts with a semicolon.
pub fn of_letters(queue: &str, subscriber: &str, stored: i64, details: &str) -> TProblem {
    let summary = format!("has dead letters, see dlq list {queue} {subscriber}{details}; {stored} stored");
    TProblem { subscriber: Some(subscriber.to_owned()), ..Kind::DeadLetters.of_queue(queue, summary) }
}
