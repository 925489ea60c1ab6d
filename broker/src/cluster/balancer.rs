//! The elected broker assigns partitions.
//!
//! With a shared store it reassigns them when brokers join, leave, lose the store or are overloaded. With local logs a partition stays
//! with its broker until that broker is decommissioned, and the balancer also deletes the nodes of dropped queues.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::stream::{self, StreamExt};
use hqueue_coordination::{Node, SharedCoordinator, Watched};
use hqueue_metadata::{
    Assignment, LoadRecord, MetadataError, MetadataStore, QueueRecord, QueueState, Record, is_balancer_on, paths,
};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::election::Election;
use super::grace::Grace;
use super::lease::Lease;
use super::load::{Relief, Reports};
use super::members::{Brokers, Members};
use super::outages::Outages;
use super::pace::Pace;
use super::sessions::SessionBook;
use super::spreading::{Policy, Spread, spread};

const CONCURRENT_WRITES: usize = 32;

/// The record and the assignment node that each queue had when a plan was made.
type Snapshot = BTreeMap<String, (QueueRecord, Option<Node>)>;

/// What the elected broker has seen over time.
#[derive(Debug, Default)]
struct History {
    grace: Grace,
    outages: Outages,
    relief: Relief,
}

#[derive(Debug)]
pub struct Balancer {
    store: MetadataStore,
    lease: Lease,
    members: Arc<Members>,
    election: Election,
    is_shared: bool,
    elected: AtomicBool,
}

impl Balancer {
    #[must_use]
    pub fn new(coordinator: SharedCoordinator, members: Arc<Members>, book: Arc<SessionBook>, is_shared: bool) -> Self {
        let lease = Lease::new(&*coordinator);
        let store = MetadataStore::new(coordinator);
        let election = Election::new(store.clone(), book, members.name().to_owned());
        Self { store, lease, members, election, is_shared, elected: AtomicBool::new(false) }
    }

    #[must_use]
    pub fn is_elected(&self) -> bool {
        self.elected.load(Ordering::Relaxed) && self.lease.session().is_some()
    }

    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut watched = Watched::until(Arc::clone(self.store.coordinator()), stop.clone());
        let mut pace = Pace::new("the balancer");
        let mut brokers = self.members.watch();
        let mut history = History::default();
        let mut known_session = self.lease.last_session();
        let mut reconnected = None;
        loop {
            watched.begin();
            let session = self.lease.last_session();
            if std::mem::replace(&mut known_session, session) != session {
                reconnected = Some(Instant::now());
            }
            history.grace.reconnected = reconnected;
            brokers.mark_unchanged();
            // After the stop, a pass would enter the election again.
            let result = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = self.members.left.cancelled() => return,
                result = self.pass(&mut watched, session, &mut history) => result,
            };
            watched.end();
            let due = result.as_ref().ok().copied().flatten();
            let due = pace.after(&result.map(drop)).map(|wait| Instant::now() + wait).or(due);
            tokio::select! {
                changed = watched.changed() => if changed.is_err() { return },
                changed = brokers.changed() => if changed.is_err() { return },
                () = self.lease.other_than(session) => {}
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Leaves the election, so that another broker can reassign our partitions.
    pub async fn leave(&self) {
        self.election.resign().await;
    }

    /// Returns when the next pass is due even if nothing changes.
    async fn pass(
        &self,
        watched: &mut Watched,
        session: Option<i64>,
        history: &mut History,
    ) -> Result<Option<Instant>, MetadataError> {
        let Some(session) = session else { return Ok(None) };
        let elected = self.election.campaign(watched, session).await?;
        if !self.elected.swap(elected, Ordering::Relaxed) && elected {
            tracing::info!("this broker is the balancer now");
        }
        if !elected {
            *history = History::default();
            return Ok(None);
        }
        let (queues, snapshot) = self.read_queues(watched).await?;
        let brokers = self.members.brokers();
        let (plan, due) = if self.is_shared {
            plan_shared(watched, &queues, &brokers, history).await?
        } else {
            let decommissioned: BTreeSet<_> = watched.children(paths::DECOMMISSIONED).await?.into_iter().flatten().collect();
            let live = brokers.keys().filter(|broker| !decommissioned.contains(*broker)).cloned().collect();
            (spread(&queues, &live, Policy::Pinned { decommissioned: &decommissioned }), None)
        };
        let writes: Vec<_> = plan.into_iter().map(|(queue, assignment)| self.assign(queue, assignment, &snapshot)).collect();
        let concurrency = CONCURRENT_WRITES.max(self.store.coordinator().batch_size());
        let results: Vec<_> = stream::iter(writes).buffer_unordered(concurrency).collect().await;
        results.into_iter().collect::<Result<(), _>>().map(|()| due)
    }

    /// Skips queues with unreadable nodes, which the reconciler reports.
    async fn read_queues(&self, watched: &mut Watched) -> Result<(Vec<Spread>, Snapshot), MetadataError> {
        let names = watched.children(paths::QUEUES).await?.unwrap_or_default();
        for path in names.iter().flat_map(|name| [paths::queue(name), paths::assignment(name)]) {
            watched.expect_node(&path);
        }
        let mut queues = Vec::new();
        let mut snapshot = Snapshot::new();
        for name in names {
            let assigned = watched.node(&paths::assignment(&name)).await?;
            let Some(node) = watched.node(&paths::queue(&name)).await? else { continue };
            let Ok(record) = QueueRecord::from_payload(&node.payload) else { continue };
            let partitions = record.partitions;
            if record.state == QueueState::Dropping {
                if !self.is_shared && !has_owner(watched, &name, partitions).await? {
                    self.finish_drop(&name, &record, &node).await?;
                }
            } else if let Ok(assignment) =
                assigned.as_ref().map(|node| Assignment::from_payload(&node.payload, partitions)).transpose()
            {
                snapshot.insert(name.clone(), (record, assigned));
                queues.push(Spread { name, partitions, assignment });
            }
        }
        Ok((queues, snapshot))
    }

    async fn finish_drop(&self, queue: &str, record: &QueueRecord, node: &Node) -> Result<(), MetadataError> {
        for broker in self.store.assignment(queue).await.unwrap_or_default().counts().into_keys() {
            if !self.store.exists(&paths::broker(&broker)).await? {
                self.store.create_node(&paths::dropped(record.uid), queue.as_bytes()).await?;
            }
        }
        if self.store.delete_queue(queue, node).await? {
            tracing::info!(queue, "removed");
        }
        Ok(())
    }

    /// A conflicting write is not an error: its watch triggers another pass.
    async fn assign(&self, queue: String, mut assignment: Assignment, snapshot: &Snapshot) -> Result<(), MetadataError> {
        let Some((record, seen)) = snapshot.get(&queue) else { return Ok(()) };
        let path = paths::assignment(&queue);
        let old =
            seen.as_ref().and_then(|node| Assignment::from_payload(&node.payload, record.partitions).ok()).unwrap_or_default();
        if !self.is_shared && !old.is_complete(record.partitions) {
            // An unassigned partition is new unless it has had an owner, and then it must return to the broker that has its log.
            let mut owners = self.store.last_owners(&queue).await?;
            owners.retain(|partition, _| old.broker_of(*partition).is_none());
            assignment = assignment.with(&owners, record.partitions);
        }
        let written = if let Some(seen) = seen {
            self.store.replace(&path, seen, &assignment).await?.is_some()
        } else {
            // The queue may have been recreated with another number of partitions.
            self.store.queue(&queue).await?.is_some_and(|now| now.record.uid == record.uid)
                && self.store.create(&path, &assignment).await?
        };
        if written {
            tracing::info!(queue, brokers = ?assignment.counts(), "assigned");
        }
        Ok(())
    }
}

/// Returns the assignments that change, and when to plan again. Load counts only once every queue is spread over the usable brokers.
async fn plan_shared(
    watched: &mut Watched,
    queues: &[Spread],
    brokers: &Brokers,
    History { grace, outages, relief }: &mut History,
) -> Result<(Vec<(String, Assignment)>, Option<Instant>), MetadataError> {
    let now = Instant::now();
    let mut holders: BTreeSet<String> = queues.iter().flat_map(|queue| queue.counts().into_keys()).collect();
    let grace_due = grace.seen(&brokers.iter().map(|(name, info)| (name.clone(), info.presence)).collect(), &holders, now);
    if queues.iter().any(|queue| queue.assignment.is_none()) {
        grace.all_come();
    }
    let health: BTreeMap<&str, bool> =
        grace.counted().iter().filter_map(|name| Some((name.as_str(), brokers.get(name)?.reaches_store?))).collect();
    holders.extend(queues.iter().filter_map(|queue| queue.assignment.as_ref()).flat_map(Assignment::over).cloned());
    let (excluded, outage_due) = outages.seen(&health, &holders, now);
    let usable = grace.counted() - &excluded;
    let is_on = is_balancer_on(watched.node(paths::BALANCER).await?.as_ref());
    let plan = spread(queues, &usable, if is_on { Policy::Rebalance } else { Policy::Failover });
    let mut reports = Reports::new();
    // Traffic says little while a broker cannot reach the store.
    if is_on && plan.is_empty() && health.iter().all(|(name, reaches)| *reaches || excluded.contains(*name)) {
        for name in health.into_keys().filter(|name| usable.contains(*name)) {
            let node = watched.node(&paths::load(name)).await?;
            reports.insert(name, node.and_then(|node| LoadRecord::from_payload(&node.payload).ok()).unwrap_or_default());
        }
    }
    let (moves, relief_due) = relief.plan(queues, &reports, now);
    Ok((plan.into_iter().chain(moves).collect(), [grace_due, outage_due, relief_due].into_iter().flatten().min()))
}

/// Partitions are released in ascending order. Watches them from the end, so that not every release causes a pass.
async fn has_owner(watched: &mut Watched, queue: &str, partitions: i16) -> Result<bool, MetadataError> {
    let owners: Vec<String> = (0..partitions).rev().map(|p| paths::owner(queue, p)).collect();
    for chunk in owners.chunks(64) {
        for path in chunk.iter() {
            watched.expect_node(path);
        }
        for path in chunk {
            if watched.node(path).await?.is_some() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
