//! A subscription's endpoints taken together: it routes partitions to them, judges their calls, and moves or wakes partitions when
//! their health changes.
//!
//! Sources are only called after the lock is released.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use hqueue_metadata::SubscriptionOptions;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::batch::Batch;
use super::pool::Ticket;
use super::routes::Routes;
use super::server::Endpoint;
use super::source::{Source, Verdict};
use crate::subscription::delivery::Event;
use crate::subscription::health::{Case, Guard, Place, Refunds, State, judge};
use crate::subscription::outcome::Outcome;
use crate::subscription::report::Reporter;
use crate::subscription::transport::{EndpointSpec, Takes};

#[derive(Debug)]
pub struct EndpointGroup {
    reporter: Arc<Reporter>,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    routes: Routes,
    /// Unlike an endpoint's guard, it survives redeployments and counts a common outage once.
    guard: Guard,
    /// The partitions that have had a failure since their endpoint last consumed a message, and that endpoint's address.
    waiting: BTreeMap<i16, (Weak<dyn Source>, Arc<str>)>,
    /// What the next endpoint to register inherits from one that has crashed. See `Health::serial_calls`.
    serial_calls: u32,
}

impl EndpointGroup {
    pub fn new(options: &SubscriptionOptions, reporter: Arc<Reporter>) -> Self {
        Self {
            reporter,
            inner: Mutex::new(Inner {
                routes: Routes::default(),
                guard: Guard::new(options),
                waiting: BTreeMap::new(),
                serial_calls: 0,
            }),
        }
    }

    /// Continues the streak of failures of the subscription that this one replaces.
    pub fn inherit(&self, former: &Self) {
        self.inner.lock().guard.inherit(&former.inner.lock().guard);
    }

    /// Continues a streak that was stored with a partition's checkpoint.
    pub fn restore(&self, source: &Arc<dyn Source>, dead_in_a_row: u32) {
        let mut inner = self.inner.lock();
        inner.guard.restore(dead_in_a_row);
        let endpoint = inner.routes.of(source.partition()).inspect(|endpoint| endpoint.pool().guard.restore(dead_in_a_row));
        let address = endpoint.map(|endpoint| Arc::clone(&endpoint.address)).unwrap_or_default();
        inner.waiting.insert(source.partition(), (Arc::downgrade(source), address));
    }

    pub fn endpoints(&self) -> Vec<Arc<Endpoint>> {
        self.inner.lock().routes.endpoints().cloned().collect()
    }

    /// The endpoint that serves a partition now.
    pub fn route(&self, partition: i16) -> Option<Arc<Endpoint>> {
        self.inner.lock().routes.of(partition).cloned()
    }

    /// Dead-lettering is suspended for some partition.
    pub fn is_failing(&self) -> bool {
        let inner = self.inner.lock();
        let has_tripped =
            |partition: &i16| inner.routes.of(*partition).is_some_and(|endpoint| endpoint.pool().guard.has_tripped());
        inner.guard.has_tripped() || inner.waiting.keys().any(has_tripped)
    }

    /// Ends every backoff and streak of failures.
    pub fn resume(&self) {
        self.inner.lock().guard.reset(None);
        for endpoint in self.endpoints() {
            endpoint.pool().guard.reset(None);
            endpoint.pool().health.resume();
            endpoint.retry_now.notify_waiters();
        }
    }

    /// See [`Routes::update`].
    pub(super) fn update(
        &self,
        specs: Vec<(EndpointSpec, Takes)>,
        partitions: i16,
        create: impl Fn(EndpointSpec) -> Endpoint,
    ) -> Option<Vec<Arc<Endpoint>>> {
        let Inner { routes, serial_calls, .. } = &mut *self.inner.lock();
        routes.update(specs, partitions, |spec| {
            let endpoint = create(spec);
            endpoint.pool().health.continue_serial(std::mem::take(serial_calls));
            endpoint
        })
    }

    /// Adds a source to the ready queue of its endpoint, which the caller then has to dispatch.
    pub(super) fn enqueue(&self, source: Arc<dyn Source>) -> Option<Arc<Endpoint>> {
        // Under the lock, so that the endpoint cannot be removed in between.
        let inner = self.inner.lock();
        let endpoint = inner.routes.of(source.partition())?;
        endpoint.pool().push(source);
        Some(Arc::clone(endpoint))
    }

    pub(super) fn is_sole(&self) -> bool {
        self.inner.lock().routes.endpoints().count() <= 1
    }

    /// Records that a call has consumed messages, and wakes the partitions that were waiting for that.
    pub(super) fn on_consumed(&self, endpoint: &Arc<Endpoint>, ticket: &Ticket, batch: &Batch, count: u32) {
        let Reporter { queue, name: subscriber, counters, .. } = &*self.reporter;
        if batch.requester.is_none() {
            counters.delivered.fetch_add(count.into(), std::sync::atomic::Ordering::Relaxed);
        }
        let (mut refunds, mut woken) = (Refunds::new(), Vec::new());
        let mut inner = self.inner.lock();
        let (Inner { routes, guard, waiting, .. }, mut pool) = (&mut *inner, endpoint.pool());
        let (was_failing, was_reported) =
            (guard.has_tripped() || pool.guard.has_tripped(), std::mem::take(&mut pool.is_reported));
        // The first failure of a message can be that of its batch.
        let was_outage = batch.suspicion.failures > 1;
        pool.health.on_consumed(ticket.trial);
        pool.guard.reset(was_outage.then_some(&mut refunds));
        guard.reset(was_outage.then_some(&mut refunds));
        drop(pool);
        waiting.retain(|partition, (source, _)| {
            let is_elsewhere = routes.of(*partition).is_some_and(|route| !Arc::ptr_eq(route, endpoint));
            woken.extend(source.upgrade().filter(|_| !is_elsewhere));
            is_elsewhere
        });
        drop(inner);
        for ((partition, id), attempts) in refunds {
            if let Some(source) = woken.iter().find(|source| source.partition() == partition) {
                Arc::clone(source).notify(Event::Refunded { id, attempts });
            }
        }
        woken.into_iter().for_each(|source| source.notify(Event::Recovered));
        if was_reported {
            tracing::info!(queue, subscriber, endpoint = &*endpoint.address, "endpoint recovered");
        }
        if was_failing {
            tracing::info!(queue, subscriber, "subscription recovered: a message was consumed");
        }
    }

    /// Ends a call, and decides what it means for its messages.
    pub(super) fn judge(
        &self,
        endpoint: &Arc<Endpoint>,
        partition: i16,
        ticket: &Ticket,
        batch: &Batch,
        outcome: &Outcome,
    ) -> Verdict {
        let mut inner = self.inner.lock();
        let has_substitute = !matches!(outcome, Outcome::Consumed(_)) && inner.routes.has_substitute(partition, endpoint);
        let pool = &mut *endpoint.pool();
        pool.end_call(ticket, outcome, endpoint.connector.hosts());
        let case = Case {
            trial: ticket.trial,
            outcome,
            messages: batch.messages,
            first: batch.requester.is_none().then_some((partition, batch.first)),
            suspicion: batch.suspicion,
            has_substitute,
            waiting: pool.ready().len(),
        };
        let reply = judge(case, &mut pool.health, [&mut pool.guard, &mut inner.guard], Instant::now());
        if matches!(outcome, Outcome::Doubtful { doubt, .. } if !doubt.has_timed_out) && endpoint.spec.registration != 0 {
            inner.serial_calls = pool.health.serial_calls();
        }
        Verdict { reply, dead_in_a_row: pool.guard.dead().max(inner.guard.dead()) }
    }

    /// Records that a source waits for a retry. `poison` is its message that has become a dead letter.
    pub(super) fn on_failed(&self, endpoint: &Endpoint, source: &Arc<dyn Source>, poison: Option<Place>) {
        let mut inner = self.inner.lock();
        inner.waiting.insert(source.partition(), (Arc::downgrade(source), Arc::clone(&endpoint.address)));
        let Some(place) = poison else { return };
        let mut pool = endpoint.pool();
        let mut guards = [&mut inner.guard, &mut pool.guard];
        let was_failing = guards.iter().any(|guard| guard.has_tripped());
        guards.iter_mut().for_each(|guard| guard.on_dead_letter(place));
        if let Some(guard) = guards.iter().find(|guard| guard.has_tripped() && !was_failing) {
            let reason = self.reporter.last_logged_error();
            tracing::warn!(
                queue = self.reporter.queue,
                subscriber = self.reporter.name,
                dead_letters = guard.dead(),
                "failing: so many dead letters in a row that dead-lettering is suspended until a message is consumed; last error: {reason}"
            );
        }
    }

    /// Reacts to a change of an endpoint's health, if there was one.
    pub(super) fn review(&self, endpoint: &Arc<Endpoint>) {
        let Some((before, now)) = endpoint.pool().state_change() else { return };
        let others: Vec<_> = self.endpoints().into_iter().filter(|other| !Arc::ptr_eq(other, endpoint)).collect();
        let has_healthy = others.iter().any(|other| other.state() == State::Healthy);
        if now >= State::Suspect && has_healthy && !std::mem::replace(&mut endpoint.pool().is_reported, true) {
            let Reporter { queue, name: subscriber, .. } = &*self.reporter;
            let reason = self.reporter.last_logged_error();
            tracing::warn!(queue, subscriber, endpoint = &*endpoint.address, "passed over while others answer: {reason}");
        }
        // In a rolling deployment, the last healthy endpoint stops just after another has come back.
        for other in others.iter().filter(|_| before == State::Healthy && !has_healthy) {
            other.pool().health.probe_now();
            other.retry_now.notify_waiters();
        }
        if !others.is_empty() {
            self.reroute();
        }
    }

    /// Moves the ready and waiting sources whose partitions now have another endpoint.
    pub(super) fn reroute(&self) {
        let (mut ready, mut waiting) = (Vec::new(), Vec::new());
        let mut guard = self.inner.lock();
        let inner = &mut *guard;
        let route = inner.routes.snapshot();
        for endpoint in inner.routes.endpoints() {
            let has_moved = |partition| route(partition).is_none_or(|route| !Arc::ptr_eq(route, endpoint));
            ready.extend(endpoint.pool().take_ready(has_moved));
        }
        for (partition, (source, address)) in &mut inner.waiting {
            // By identity, since a consumer that registers again keeps its address.
            if let Some(route) = route(*partition).filter(|route| !Arc::ptr_eq(&route.address, address)) {
                *address = Arc::clone(&route.address);
                waiting.extend(source.upgrade());
            }
        }
        drop(route);
        drop(guard);
        ready.into_iter().for_each(|source| source.end_turn());
        waiting.into_iter().for_each(|source| source.notify(Event::Rerouted));
    }
}
