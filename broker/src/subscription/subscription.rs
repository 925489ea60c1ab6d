//! A running subscription: its workers, endpoints and state.
//!
//! Options are fixed for the life of a [`Subscription`]. To change them, it is retired, and replaced once no call is in flight.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hqueue_metadata::{Checkpoint, SubscriptionRecord};
use hqueue_storage::store::QueueStore;
use parking_lot::{Mutex, RwLock};

use super::delivery::{Event, MessageState};
use super::endpoint::{Endpoint, EndpointSpec, Takes};
use super::shared::SubscriptionShared;
use super::worker::SubscriptionWorker;
use crate::partition::CommitWaiters;

/// The most blocked keys that `status` lists.
const MAX_BLOCKED_KEYS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscriptionState {
    Active,
    /// It has no endpoint.
    Waiting,
    /// A call failed, or an endpoint is down.
    Retrying,
    /// Every message fails, so nothing is dead-lettered until one succeeds.
    Failing,
    /// A poison message waits for `resume`.
    Blocked,
    /// It is paused, or its queue is disabled.
    Paused,
    /// One of its znodes is invalid.
    Broken,
}

impl SubscriptionState {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Waiting => "waiting",
            Self::Retrying => "retrying",
            Self::Failing => "failing",
            Self::Blocked => "blocked",
            Self::Paused => "paused",
            Self::Broken => "broken",
        }
    }
}

#[derive(Debug)]
pub struct Subscription {
    shared: Arc<SubscriptionShared>,
    store: Arc<dyn QueueStore>,
    waiters: Arc<CommitWaiters>,
    workers: RwLock<BTreeMap<i16, Arc<SubscriptionWorker>>>,
    record: Mutex<SubscriptionRecord>,
    /// Invalid znodes, by path.
    faults: Mutex<BTreeMap<String, String>>,
    warnings: Mutex<Vec<String>>,
    /// Removed endpoints that still had a call in flight.
    draining: Mutex<Vec<Arc<Endpoint>>>,
    /// The endpoints from before the options changed, whose health carries over.
    retired: Mutex<Vec<Arc<Endpoint>>>,
    is_near_expiry: AtomicBool,
    is_retiring: AtomicBool,
    is_awaited: AtomicBool,
}

impl Subscription {
    #[must_use]
    pub fn new(
        shared: SubscriptionShared,
        record: SubscriptionRecord,
        store: Arc<dyn QueueStore>,
        waiters: Arc<CommitWaiters>,
    ) -> Self {
        Self {
            shared: Arc::new(shared),
            store,
            waiters,
            workers: RwLock::default(),
            record: Mutex::new(record),
            faults: Mutex::default(),
            warnings: Mutex::default(),
            draining: Mutex::default(),
            retired: Mutex::default(),
            is_near_expiry: false.into(),
            is_retiring: false.into(),
            is_awaited: false.into(),
        }
    }

    #[must_use]
    pub fn shared(&self) -> &Arc<SubscriptionShared> {
        &self.shared
    }

    #[must_use]
    pub fn record(&self) -> SubscriptionRecord {
        self.record.lock().clone()
    }

    /// The record must have the same options.
    pub fn set_record(&self, record: SubscriptionRecord) {
        *self.record.lock() = record;
    }

    // Workers.

    #[must_use]
    pub fn workers(&self) -> Vec<Arc<SubscriptionWorker>> {
        self.workers.read().values().cloned().collect()
    }

    #[must_use]
    pub fn worker(&self, partition: i16) -> Option<Arc<SubscriptionWorker>> {
        self.workers.read().get(&partition).cloned()
    }

    /// Starts delivering a partition from its stored checkpoint.
    pub fn start(&self, partition: i16, checkpoint: Checkpoint) {
        self.shared.stored(partition, checkpoint.id);
        self.add_worker(partition, checkpoint, None);
    }

    fn add_worker(&self, partition: i16, checkpoint: Checkpoint, former: Option<&SubscriptionWorker>) {
        let worker = Arc::new(SubscriptionWorker::new(Arc::clone(&self.shared), Arc::clone(&self.store), partition, checkpoint));
        former.into_iter().for_each(|former| worker.inherit(former));
        self.workers.write().insert(partition, Arc::clone(&worker));
        self.waiters.add(partition, Arc::clone(&worker));
        worker.wake();
    }

    /// Stops delivering a partition. A call in flight completes, but its progress is not stored.
    pub fn end(&self, partition: i16) {
        let Some(worker) = self.workers.write().remove(&partition) else { return };
        self.waiters.remove(partition, &worker);
        worker.checkpoint_state().detach();
        worker.close();
    }

    pub fn wake_all(&self) {
        self.workers().iter().for_each(SubscriptionWorker::wake);
    }

    pub fn wake(&self, partition: i16) {
        self.worker(partition).iter().for_each(SubscriptionWorker::wake);
    }

    pub fn set_paused(&self, paused: bool) {
        if self.shared.paused.swap(paused, Ordering::AcqRel) && !paused {
            self.wake_all();
        }
    }

    /// Retries blocked and failing messages from their first attempt.
    pub fn resume(&self) {
        self.shared.reset_guard();
        self.endpoints().iter().filter_map(|endpoint| endpoint.webhook.as_ref()).for_each(|webhook| webhook.resume());
        self.workers().iter().for_each(|worker| worker.notify(Event::Resume));
    }

    pub fn set_topics(&self, topics: &[Vec<u8>]) {
        if self.shared.set_topics(topics) {
            self.workers().iter().for_each(SubscriptionWorker::rescan);
        }
    }

    /// Drops what was read before the queue was truncated.
    pub fn truncated(&self) {
        for worker in self.workers() {
            worker.notify(Event::Renumbered(None));
            worker.rescan();
        }
    }

    /// Starts no more calls, and waits for those in flight.
    pub async fn stop(&self, at_most: Duration) {
        let workers = self.workers();
        workers.iter().for_each(|worker| self.waiters.remove(worker.partition(), worker));
        self.set_endpoints(Vec::new());
        let _ = tokio::time::timeout(at_most, self.idle()).await;
        workers.iter().for_each(SubscriptionWorker::close);
    }

    /// Stores no more checkpoints, because the subscription is deleted and its name may be reused.
    pub fn forget(&self) {
        self.workers().iter().for_each(|worker| worker.checkpoint_state().detach());
    }

    // Endpoints.

    pub fn set_endpoints(&self, specs: Vec<(EndpointSpec, Takes)>) {
        let retired = if specs.is_empty() { Vec::new() } else { std::mem::take(&mut *self.retired.lock()) };
        let create = |spec| {
            let endpoint = Endpoint::new(spec, Arc::clone(&self.shared));
            if let Some(former) = retired.iter().find(|former| former.spec == endpoint.spec) {
                endpoint.pool().health = former.pool().health.carried_over();
            }
            endpoint
        };
        let mut draining = self.draining.lock();
        let Some(removed) = self.shared.routes.lock().update(specs, self.shared.ownership.partitions(), create) else { return };
        removed.iter().for_each(|endpoint| endpoint.close());
        draining.extend(removed);
        draining.retain(|endpoint| endpoint.is_busy());
        drop(draining);
        self.endpoints().iter().for_each(|endpoint| endpoint.reroute());
        self.workers().iter().for_each(|worker| worker.notify(Event::EndpointsChanged));
    }

    fn endpoints(&self) -> Vec<Arc<Endpoint>> {
        self.shared.routes.lock().endpoints().cloned().collect()
    }

    fn draining(&self) -> Vec<Arc<Endpoint>> {
        self.draining.lock().iter().filter(|endpoint| endpoint.is_busy()).cloned().collect()
    }

    #[must_use]
    pub fn endpoint_of(&self, registration: i64) -> Option<Arc<Endpoint>> {
        self.endpoints().into_iter().find(|endpoint| endpoint.spec.registration == registration)
    }

    /// The endpoint of a removed registration, if it still has a call in flight.
    #[must_use]
    pub fn leaving_of(&self, registration: i64) -> Option<Arc<Endpoint>> {
        self.draining().into_iter().find(|endpoint| endpoint.spec.registration == registration)
    }

    /// Waits until no removed endpoint has a call in flight.
    pub async fn idle(&self) {
        for endpoint in self.draining() {
            endpoint.idle().await;
        }
    }

    // Changing options.

    #[must_use]
    pub fn is_retiring(&self) -> bool {
        self.is_retiring.load(Ordering::Acquire)
    }

    /// Starts no more calls. Returns true if none is in flight, so that the subscription can be replaced.
    pub fn retire(&self) -> bool {
        let was_retiring = self.is_retiring.swap(true, Ordering::AcqRel);
        self.retired.lock().extend(self.endpoints());
        self.set_endpoints(Vec::new());
        let is_idle = self.draining().is_empty();
        if !is_idle && !was_retiring {
            tracing::info!(
                queue = self.shared.queue,
                subscriber = self.shared.name,
                "new options apply after the calls in flight"
            );
        }
        is_idle
    }

    /// Cancels [`retire`](Self::retire), because the options were changed back.
    pub fn stay(&self) {
        self.is_retiring.store(false, Ordering::Release);
    }

    /// Returns false to the one caller that should wait for [`idle`](Self::idle) and then call [`awaited`](Self::awaited).
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.is_awaited.swap(true, Ordering::AcqRel)
    }

    pub fn awaited(&self) {
        self.is_awaited.store(false, Ordering::Release);
    }

    /// Moves the progress of this retired subscription to a new one, which has no endpoints yet.
    pub async fn replaced(&self, shared: SubscriptionShared, record: SubscriptionRecord) -> Arc<Self> {
        let workers = self.workers();
        // Only the old worker would learn the version that results from a write in progress.
        let mut no_writes = Vec::with_capacity(workers.len());
        for worker in &workers {
            no_writes.push(worker.writing.lock().await);
        }
        let next = Self::new(shared.following(&self.shared), record, Arc::clone(&self.store), Arc::clone(&self.waiters));
        next.retired.lock().append(&mut self.retired.lock());
        for worker in &workers {
            self.waiters.remove(worker.partition(), worker);
            worker.close();
            next.add_worker(worker.partition(), worker.checkpoint(), Some(worker));
        }
        Arc::new(next)
    }

    // Status.

    /// Sets the invalid znodes. Each new one also becomes the last error.
    pub fn set_faults(&self, faults: BTreeMap<String, String>) {
        let mut known = self.faults.lock();
        for (path, reason) in faults.iter().filter(|(path, reason)| known.get(*path) != Some(reason)) {
            self.shared.note_error(&format!("{path}: {reason}"));
        }
        *known = faults;
    }

    /// Sets the conditions that `status` reports although delivery continues.
    pub fn set_warnings(&self, warnings: Vec<String>) {
        *self.warnings.lock() = warnings;
    }

    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.lock().clone()
    }

    /// Records whether messages are about to expire unread. Returns true when that starts.
    pub fn warned_of_expiry(&self, is_late: bool) -> bool {
        !self.is_near_expiry.swap(is_late, Ordering::Relaxed) && is_late
    }

    #[must_use]
    pub fn endpoint_addresses(&self) -> Vec<String> {
        let endpoints = if self.is_retiring() { self.retired.lock().clone() } else { self.endpoints() };
        let mut addresses: Vec<String> = endpoints.iter().map(|endpoint| endpoint.spec.address.clone()).collect();
        addresses.dedup();
        addresses
    }

    /// Open connections to the endpoints that are up.
    #[must_use]
    pub fn connections(&self) -> u32 {
        self.endpoints()
            .iter()
            .map(|endpoint| endpoint.pool())
            .filter(|pool| !pool.health.is_down())
            .map(|pool| pool.open())
            .sum()
    }

    /// Under key ordering, keys whose oldest message has failed.
    #[must_use]
    pub fn blocked_keys(&self) -> Vec<Vec<u8>> {
        let failed = self.workers().into_iter().flat_map(|worker| worker.obstacles()).filter(|obstacle| obstacle.attempts > 0);
        failed.filter_map(|obstacle| obstacle.key.map(Vec::from)).take(MAX_BLOCKED_KEYS).collect()
    }

    #[must_use]
    pub fn state(&self) -> SubscriptionState {
        let (workers, endpoints) = (self.workers(), self.endpoints());
        if self.shared.is_disabled() || self.shared.is_paused() {
            SubscriptionState::Paused
        } else if !self.faults.lock().is_empty() {
            SubscriptionState::Broken
        } else if workers.iter().flat_map(|worker| worker.obstacles()).any(|obstacle| obstacle.state == MessageState::Blocked) {
            SubscriptionState::Blocked
        } else if self.shared.is_failing() {
            SubscriptionState::Failing
        } else if endpoints.is_empty() && !self.is_retiring() {
            SubscriptionState::Waiting
        } else if endpoints.iter().any(|endpoint| endpoint.pool().health.is_down())
            || workers.iter().any(|worker| worker.is_retrying())
        {
            SubscriptionState::Retrying
        } else {
            SubscriptionState::Active
        }
    }
}
