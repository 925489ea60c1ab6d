//! Gives a suspect's last attempt its consumer to itself.
//!
//! A quarantine keeps away only the known suspects, so a new message can still crash the consumer beside a healthy one. That may cost
//! an attempt, but not the last, which is repeated alone. Its node *reserves* the consumer. Every broker then starts no call there,
//! and holds a node of its own until its running calls have ended.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_coordination::{NodeKind, Observed, SharedCoordinator};
use hqueue_metadata::paths::SUSPECTS;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::group::EndpointGroup;
use super::quarantine::{ALONE, Quarantine, are_rivals, node_name};
use super::server::Endpoint;
use crate::subscription::gate::Gate;
use crate::subscription::report::Reporter;
use crate::tasks::TaskScope;

/// The time for all brokers to see a reservation and to answer it.
const MIN_SETTLING: Duration = Duration::from_secs(1);
/// The consumer's free slots are idle meanwhile. A job that has run for this long is unlikely to crash just now.
const MAX_SETTLING: Duration = Duration::from_secs(60);
/// The end of a call is noticed by polling, several times within [`MIN_SETTLING`].
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
struct Member {
    endpoint: Weak<Endpoint>,
    group: Weak<EndpointGroup>,
    reporter: Weak<Reporter>,
}

#[derive(Debug, Default)]
struct Inner {
    members: Vec<Member>,
    /// The names of the nodes that reserve a consumer.
    names: Vec<String>,
}

/// A broker's endpoints that a reservation can apply to.
#[derive(Debug, Default)]
pub struct Reservations(Mutex<Inner>);

impl Reservations {
    pub fn start(coordinator: SharedCoordinator, scope: &TaskScope) -> Arc<Self> {
        let reservations = Arc::<Self>::default();
        scope.spawn_until_stop(Arc::clone(&reservations).run(coordinator, scope.clone()));
        reservations
    }

    pub(super) fn add(&self, group: &Arc<EndpointGroup>, reporter: &Arc<Reporter>, endpoint: &Arc<Endpoint>) {
        let Inner { members, names } = &mut *self.0.lock();
        if members.len() == members.capacity() {
            members.retain(|member| member.endpoint.strong_count() > 0);
            members.reserve(members.len());
        }
        members.push(Member {
            endpoint: Arc::downgrade(endpoint),
            group: Arc::downgrade(group),
            reporter: Arc::downgrade(reporter),
        });
        endpoint.scheduler().is_reserved = reservation_of(reporter, endpoint, names).is_some();
    }

    async fn run(self: Arc<Self>, coordinator: SharedCoordinator, scope: TaskScope) {
        let mut nodes = coordinator.watch_children(SUSPECTS);
        // For each reservation, the node which says that calls of this broker are still running.
        let mut answers: BTreeMap<String, Quarantine> = BTreeMap::new();
        loop {
            let names = match &*nodes.borrow_and_update() {
                Observed::Seen(Some(names)) => names.iter().filter(|name| name.ends_with(ALONE)).cloned().collect(),
                Observed::Seen(None) | Observed::Pending => Vec::new(),
            };
            let busy = self.apply(&names);
            answers.retain(|name, _| busy.contains(name));
            for name in busy.into_iter().filter(|name| !answers.contains_key(name)).collect::<Vec<_>>() {
                let answer = Quarantine::named(&format!("{}{:x}", busy_prefix(&name), fastrand::u64(..)), &coordinator, &scope);
                if coordinator.create(answer.path(), &[], NodeKind::Ephemeral).await.is_ok() {
                    answers.insert(name, answer);
                }
            }
            let change = if names.is_empty() { Ok(nodes.changed().await) } else { timeout(POLL_INTERVAL, nodes.changed()).await };
            if matches!(change, Ok(Err(_))) {
                self.apply(&[]);
                return;
            }
        }
    }

    /// Marks the endpoints that are reserved. Returns the reservations whose consumers have calls in flight.
    fn apply(&self, names: &[String]) -> Vec<String> {
        let members = {
            let mut inner = self.0.lock();
            if inner.names.is_empty() && names.is_empty() {
                return Vec::new();
            }
            inner.names = names.to_vec();
            inner.members.clone()
        };
        let mut busy: Vec<String> = members.iter().filter_map(|member| member.apply(names)).cloned().collect();
        busy.sort_unstable();
        busy.dedup();
        busy
    }
}

impl Member {
    /// Returns the endpoint's reservation, if it has calls in flight.
    fn apply<'a>(&self, names: &'a [String]) -> Option<&'a String> {
        let endpoint = self.endpoint.upgrade()?;
        let reservation = reservation_of(&*self.reporter.upgrade()?, &endpoint, names);
        let was_reserved = std::mem::replace(&mut endpoint.scheduler().is_reserved, reservation.is_some());
        if was_reserved != reservation.is_some() {
            self.group.upgrade()?.review(&endpoint);
            // Each source then queues again, which starts a sender if it can.
            let ready = std::mem::take(&mut endpoint.scheduler().ready);
            for source in ready {
                source.end_turn();
            }
        }
        let scheduler = endpoint.scheduler();
        if scheduler.health.calls() > u32::from(scheduler.is_settling) { reservation } else { None }
    }
}

fn reservation_of<'a>(reporter: &Reporter, endpoint: &Endpoint, names: &'a [String]) -> Option<&'a String> {
    let own = (!names.is_empty()).then(|| node_name(reporter, endpoint))?;
    names.iter().find(|name| are_rivals(&own, name))
}

fn busy_prefix(reservation: &str) -> String {
    format!("busy,{reservation},")
}

/// Waits for the other calls to a consumer that the caller has reserved. Returns false if its own call can no longer be made.
pub async fn settle(
    gate: &Gate,
    coordinator: &SharedCoordinator,
    endpoint: &Endpoint,
    partition: i16,
    reservation: &Quarantine,
) -> bool {
    let prefix = busy_prefix(reservation.name());
    let deadline = Instant::now() + MAX_SETTLING;
    let can_call =
        || gate.is_open(partition) && !endpoint.closed.is_cancelled() && endpoint.scheduler().health.takes_calls(Instant::now());
    endpoint.scheduler().is_settling = true;
    sleep(MIN_SETTLING).await;
    while can_call() && Instant::now() < deadline {
        let names = timeout(MIN_SETTLING, coordinator.children(SUSPECTS)).await;
        if matches!(names, Ok(Ok(names)) if !names.iter().flatten().any(|name| name.starts_with(&prefix))) {
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    endpoint.scheduler().is_settling = false;
    can_call()
}
