//! A subscription's endpoints taken together: it routes partitions to them, ends their calls, and moves or wakes partitions when
//! their health changes.
//!
//! Sources are only called after the lock is released.

mod streaks;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use hqueue_delivery::{AttemptLimit, Event, Reply, TopicId, Wanted};
use hqueue_metadata::SubscriptionConfig;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::batch::Batch;
use super::routes::Routes;
use super::scheduler::{ActiveCall, Shared};
use super::server::Endpoint;
use super::shares::CallShares;
use super::sharing::SharedQueue;
use super::source::Source;
use crate::subscription::health::{Case, FailureStreak, State, TaskHealths, reply_to};
use crate::subscription::outcome::Outcome;
use crate::subscription::report::Reporter;
use crate::subscription::transport::{EndpointSpec, Takes};

/// An endpoint's own ready queue is known by the endpoint's address in memory, which is never this.
const SHARED_QUEUE: usize = 0;

#[derive(Debug)]
pub struct EndpointGroup {
    pub shares: Arc<CallShares>,
    reporter: Arc<Reporter>,
    inner: Mutex<Inner>,
    /// Held while a source applies a failure, so that a new dead letter is counted before its message is found to be gone.
    failure: Mutex<()>,
}

#[derive(Debug)]
struct Inner {
    routes: Routes,
    shared: SharedQueue,
    limit: AttemptLimit,
    streak: FailureStreak,
    tasks: TaskHealths,
    /// The partitions that may have an entry in a streak.
    counted: BTreeMap<i16, Weak<dyn Source>>,
    /// The log says that the subscription is failing.
    is_reported: bool,
    /// When the first of the `waiting` partitions was added.
    waiting_since: Option<Instant>,
    /// The partitions that have had a failure since the last success, and the address of the endpoint that failed.
    waiting: BTreeMap<i16, (Weak<dyn Source>, Arc<str>)>,
    /// What the next endpoint to register inherits from one that has crashed. See `Health::serial_calls`.
    serial_calls: u32,
}

impl EndpointGroup {
    pub fn new(options: &SubscriptionConfig, reporter: Arc<Reporter>) -> Self {
        Self {
            shares: Arc::default(),
            reporter,
            failure: Mutex::default(),
            inner: Mutex::new(Inner {
                routes: Routes::default(),
                shared: SharedQueue::default(),
                limit: AttemptLimit::of_subscriber(options.max_attempts),
                streak: FailureStreak::new(options.max_dead_in_a_row),
                tasks: TaskHealths::new(options),
                counted: BTreeMap::new(),
                is_reported: false,
                waiting_since: None,
                waiting: BTreeMap::new(),
                serial_calls: 0,
            }),
        }
    }

    pub fn endpoints(&self) -> Vec<Arc<Endpoint>> {
        self.inner.lock().routes.endpoints().cloned().collect()
    }

    pub fn endpoint_of(&self, registration: i64) -> Option<Arc<Endpoint>> {
        self.inner.lock().routes.of_registration(registration).cloned()
    }

    /// The endpoint that serves a partition now.
    pub fn route(&self, partition: i16) -> Option<Arc<Endpoint>> {
        self.inner.lock().routes.of(partition).cloned()
    }

    /// Whether workers could run this topic in this partition, and none of them has a free slot.
    pub fn are_slots_full(&self, partition: i16, topic: TopicId) -> bool {
        let wanted = Wanted::Topics(vec![topic]);
        let mut endpoints: Vec<_> = self.inner.lock().routes.among(&wanted, partition).cloned().collect();
        endpoints.retain(|endpoint| endpoint.is_answering());
        !endpoints.is_empty() && endpoints.iter().all(|endpoint| endpoint.is_full())
    }

    /// Ends every backoff and streak of failures.
    pub fn resume(&self) {
        self.end_streak();
        for endpoint in self.endpoints() {
            endpoint.scheduler().resume();
            endpoint.retry_now.notify_waiters();
        }
    }

    /// See [`Routes::update`].
    pub(super) fn update(
        &self,
        specs: Vec<(EndpointSpec, Takes)>,
        partitions: i16,
        create: impl Fn(EndpointSpec) -> Arc<Endpoint>,
    ) -> Option<Vec<Arc<Endpoint>>> {
        let Inner { routes, serial_calls, tasks, .. } = &mut *self.inner.lock();
        tasks.retain(|task| routes.endpoints().filter_map(|endpoint| endpoint.tasks()).any(|list| list.contains_key(&task)));
        routes.update(specs, partitions, |spec| {
            let endpoint = create(spec);
            endpoint.scheduler().health.continue_serial(std::mem::take(serial_calls));
            endpoint
        })
    }

    /// Adds a source to the ready queue of its endpoint, which the caller then has to dispatch.
    pub(super) fn enqueue(&self, source: Arc<dyn Source>, wanted: &Wanted) -> Option<Arc<Endpoint>> {
        // Under the lock, so that the endpoint cannot be removed in between.
        let Inner { routes, shared, .. } = &mut *self.inner.lock();
        let route = routes.of(source.partition())?;
        let suitable = if route.is_among(wanted) { Some(route) } else { routes.among(wanted, source.partition()).next() };
        let endpoint = suitable.unwrap_or(route);
        // If the workers with its tasks are bound to other partitions, it stays in the shared queue until they or its work change.
        if endpoint.is_sharing() || suitable.is_none() {
            self.shares.enqueue(source.partition(), SHARED_QUEUE);
            shared.push(source, wanted);
        } else {
            self.shares.enqueue(source.partition(), Arc::as_ptr(endpoint).addr());
            endpoint.scheduler().ready.push(source);
        }
        Some(Arc::clone(endpoint))
    }

    /// Takes a source out of its ready queue. Returns false if a sender has its turn.
    pub fn withdraw(&self, source: &Arc<dyn Source>) -> bool {
        let Inner { routes, shared, .. } = &mut *self.inner.lock();
        if shared.ready.remove(source) {
            return true;
        }
        shared.crew.outdate();
        routes.endpoints().any(|endpoint| endpoint.scheduler().ready.remove(source))
    }

    /// Lets the workers share their partitions, if the ordering allows it or their tasks require it. The caller then has to reroute.
    pub(super) fn share(&self, is_allowed: bool) {
        let inner = &mut *self.inner.lock();
        inner.shared.crew.set_workers(&inner.routes);
        inner.shared.is_mixed = inner.routes.have_different_tasks();
        let is_sharing = (is_allowed || inner.shared.is_mixed) && inner.routes.workers().count() > 1;
        for (endpoint, _) in inner.routes.workers() {
            endpoint.is_sharing.store(is_sharing, std::sync::atomic::Ordering::Relaxed);
            endpoint.scheduler().shared = Shared::default();
        }
    }

    /// See [`SharedQueue::assign`].
    pub(super) fn assign(&self, changed: &Endpoint) -> Vec<Arc<Endpoint>> {
        let shared = &mut self.inner.lock().shared;
        if changed.is_sharing() { shared.assign(&self.shares, changed) } else { Vec::new() }
    }

    pub(super) fn is_sole(&self) -> bool {
        self.inner.lock().routes.endpoints().count() <= 1
    }

    /// Records that a call has consumed messages, and wakes the partitions that were waiting for that.
    pub(super) fn on_consumed(&self, endpoint: &Arc<Endpoint>, active: &ActiveCall, tasks: impl Iterator<Item = TopicId>) {
        let Reporter { queue, name: subscriber, .. } = &*self.reporter;
        let mut inner = self.inner.lock();
        let mut scheduler = endpoint.scheduler();
        let was_reported = std::mem::take(&mut scheduler.is_reported);
        scheduler.health.on_consumed(active.trial);
        drop(scheduler);
        let now = Instant::now();
        inner.streak.on_success(now);
        for task in tasks {
            inner.tasks.update(task, |health| health.on_consumed(active.trial.started, now));
        }
        self.recover(inner);
        if was_reported {
            tracing::info!(queue, subscriber, endpoint = &*endpoint.address, "endpoint recovered");
        }
    }

    /// Ends a call: decides what it means for its messages, passes that on to their source, and counts a resulting dead letter.
    pub(super) fn end_call(
        &self,
        endpoint: &Arc<Endpoint>,
        source: &Arc<dyn Source>,
        active: &ActiveCall,
        mut batch: Batch,
        task: Option<TopicId>,
        outcome: &Outcome,
    ) {
        let place = (source.partition(), batch.first);
        let failure = outcome.is_failure().then(|| self.failure.lock());
        if let Some(failure) = &failure {
            // Only `Busy` can come without a reason.
            endpoint.note_error(outcome.error().unwrap_or("it is busy"));
            self.make_room(source, task, failure);
        }
        let reply = self.reply_to(endpoint, &**source, active, &batch, task, outcome);
        batch.counted = None;
        endpoint.scheduler().end_task();
        // A task that has asked for its dead letters must not suspend those of the others.
        let is_in_streak = batch.own_attempts().is_none();
        let named_task = task.and_then(|task| Some((task, batch.first_topic()?)));
        if Arc::clone(source).complete(batch, outcome, reply) && is_in_streak {
            self.count_dead_letter(place, named_task);
        }
    }

    fn reply_to(
        &self,
        endpoint: &Arc<Endpoint>,
        source: &dyn Source,
        active: &ActiveCall,
        batch: &Batch,
        task: Option<TopicId>,
        outcome: &Outcome,
    ) -> Reply {
        let partition = source.partition();
        let holds_up_others = task.is_some_and(|task| self.holds_up_others(source, batch, task));
        let inner = &mut *self.inner.lock();
        let has_substitute =
            !matches!(outcome, Outcome::Consumed(_)) && inner.routes.has_substitute(partition, batch.first_topic_id(), endpoint);
        let scheduler = &mut *endpoint.scheduler();
        scheduler.end_call(active, outcome, endpoint.hosts());
        let case = Case {
            trial: active.trial,
            outcome,
            origin: batch.origin(),
            messages: batch.messages,
            first: (partition, batch.first),
            attempt: batch.attempt(),
            limit: inner.limit.for_task(batch.own_attempts()),
            suspicion: batch.suspicion,
            has_single_requests: batch.exchange.single_began.is_some(),
            retry_after: batch.exchange.retry_after,
            was_apart: active.is_apart,
            has_substitute,
            holds_up_others,
            waiting: scheduler.ready.len(),
        };
        let now = Instant::now();
        let reply = match task {
            Some(task) => {
                inner.tasks.update(task, |task| reply_to(case, &mut scheduler.health, &mut inner.streak, Some(task), now))
            }
            None => reply_to(case, &mut scheduler.health, &mut inner.streak, None, now),
        };
        if matches!(outcome, Outcome::Doubtful { doubt, .. } if !doubt.has_timed_out) && endpoint.spec.registration != 0 {
            inner.serial_calls = scheduler.health.serial_calls();
        }
        reply
    }

    /// Records that a source waits for a retry.
    pub(super) fn on_failed(&self, endpoint: &Endpoint, source: &Arc<dyn Source>, task: Option<TopicId>) {
        let mut inner = self.inner.lock();
        if let Some(task) = task {
            inner.tasks.update(task, |health| health.on_failed(source.partition(), Instant::now()));
        }
        inner.waiting.insert(source.partition(), (Arc::downgrade(source), Arc::clone(&endpoint.address)));
        inner.waiting_since.get_or_insert_with(Instant::now);
    }

    /// Reacts to a change of an endpoint's health, if there was one.
    pub(super) fn review(&self, endpoint: &Arc<Endpoint>) {
        let Some((before, now)) = endpoint.scheduler().state_change() else { return };
        let others: Vec<_> = self.endpoints().into_iter().filter(|other| !Arc::ptr_eq(other, endpoint)).collect();
        let has_healthy = others.iter().any(|other| other.state() == State::Healthy);
        let has_healthy_process = others.iter().any(|other| other.state() == State::Healthy && !other.is_same_process(endpoint));
        if now >= State::Suspect && has_healthy_process && !std::mem::replace(&mut endpoint.scheduler().is_reported, true) {
            let Reporter { queue, name: subscriber, .. } = &*self.reporter;
            let reason = endpoint.reason();
            tracing::warn!(
                queue,
                subscriber,
                endpoint = &*endpoint.address,
                event = "endpoint_unhealthy",
                "passed over while others answer: {reason}"
            );
        }
        // In a rolling deployment, the last healthy endpoint stops just after another has come back.
        if before == State::Healthy && !has_healthy {
            for other in &others {
                other.scheduler().health.probe_now();
                other.retry_now.notify_waiters();
            }
        }
        if !others.is_empty() {
            self.reroute();
        }
    }

    /// Moves the ready and waiting sources whose partitions now have another endpoint.
    pub(super) fn reroute(&self) {
        let mut ready = Vec::new();
        let mut waiting = Vec::new();
        let mut guard = self.inner.lock();
        let inner = &mut *guard;
        let route = inner.routes.snapshot();
        inner.shared.crew.outdate();
        for endpoint in inner.routes.endpoints() {
            let has_moved = |partition| route(partition).is_none_or(|route| route.is_sharing() || !Arc::ptr_eq(route, endpoint));
            ready.extend(endpoint.scheduler().ready.take(has_moved));
        }
        ready.extend(std::mem::take(&mut inner.shared.ready));
        for (partition, (source, address)) in &mut inner.waiting {
            // By identity, since a consumer that registers again keeps its address.
            if let Some(route) = route(*partition).filter(|route| !Arc::ptr_eq(&route.address, address)) {
                *address = Arc::clone(&route.address);
                waiting.extend(source.upgrade());
            }
        }
        drop(route);
        drop(guard);
        for source in ready {
            source.end_turn();
        }
        for source in waiting {
            source.notify(Event::Rerouted);
        }
    }
}
