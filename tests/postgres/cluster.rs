//! Brokers on PostgreSQL.

use hqueue_protocol::generated::THQueueAdminServiceSyncClient;
use hqueue_tests::{Broker, Meeting, PATIENCE, Setup, wait};

pub(crate) fn setup(url: &str, session_timeout: &str) -> Setup {
    let meeting = Meeting { zookeeper: url.to_owned(), session_timeout: session_timeout.to_owned() };
    Setup { meeting: Some(meeting), ..Setup::default() }
}

/// Starts a broker for each URL at the same time, and waits until they know each other.
pub(crate) fn start<const N: usize>(urls: [&str; N], session_timeout: &str) -> [Broker; N] {
    let mut brokers = urls.map(|url| Broker::prepared(setup(url, session_timeout)));
    brokers.iter_mut().for_each(Broker::launch);
    brokers.iter_mut().for_each(Broker::wait_until_it_serves);
    for broker in &brokers {
        wait("the brokers know each other", PATIENCE, || {
            let known = broker.admin().cluster_status().unwrap().brokers.unwrap_or_default();
            known.iter().filter(|known| known.state.as_deref() == Some("online")).count() == N
        });
    }
    brokers
}

/// The owner of each partition of a queue, if all are online.
pub(crate) fn owners(broker: &Broker, queue: &str) -> Option<Vec<String>> {
    let status = broker.try_admin().ok()?.queue_status(queue.into()).ok()?;
    status.partitions?.into_iter().map(|p| p.owner.filter(|_| p.state.as_deref() == Some("online"))).collect()
}

/// Waits until the queue is online and spread evenly over these brokers, as each of them sees it.
#[track_caller]
pub(crate) fn wait_until_even(brokers: &[Broker], queue: &str) {
    let is_even = |owners: Vec<String>| {
        let counts = brokers.iter().map(|broker| owners.iter().filter(|owner| **owner == name(broker)).count());
        counts.clone().sum::<usize>() == owners.len() && counts.clone().max().unwrap() <= counts.min().unwrap() + 1
    };
    wait("the partitions are spread evenly", 3 * PATIENCE, || {
        brokers.iter().all(|broker| owners(broker, queue).is_some_and(is_even))
    });
}

pub(crate) fn name(broker: &Broker) -> String {
    std::fs::read_to_string(broker.data().join("broker-name")).unwrap().lines().next().unwrap().trim().to_owned()
}

pub(crate) fn warnings(broker: &Broker) -> Vec<String> {
    broker.admin().cluster_status().unwrap().warnings.unwrap_or_default()
}

#[track_caller]
pub(crate) fn wait_for_warning(broker: &Broker, text: &str) {
    wait(&format!("status warns of {text:?}"), PATIENCE, || warnings(broker).iter().any(|warning| warning.contains(text)));
}

/// The name of a queue's table.
pub(crate) fn table(broker: &Broker, queue: &str) -> String {
    broker.admin().describe_queue(queue.into()).unwrap().stored.unwrap()["postgres.table"].clone()
}
