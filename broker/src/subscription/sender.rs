//! Drains the buffers of ready workers and calls `consumeMessages`, on one connection.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::sleep;

use super::batch::Batch;
use super::budget::TransitPermit;
use super::delivery::{Capacity, Event};
use super::endpoint::Endpoint;
use super::outcome::Outcome;
use super::pool::{Connection, Job, Ticket};
use super::window::Room;
use super::worker::{BatchReader, SubscriptionWorker};
use crate::backoff;
use crate::trace;

/// How often an endpoint is pinged while others serve its partitions.
const STANDBY_INTERVAL: Duration = Duration::from_secs(30);
/// A call that takes longer than this gives up its memory.
const SLOW_CALL: Duration = Duration::from_millis(100);
/// A webhook needs its batch until the last request, and may keep it this long unless memory is short.
const SLOW_WEBHOOK_CALL: Duration = Duration::from_secs(1);

/// What a call needs before its batch is read.
#[derive(Debug)]
struct Permits {
    endpoint: Room,
    subscription: Room,
    memory: TransitPermit,
}

/// Runs for as long as its endpoint has ready workers.
#[derive(Debug)]
pub(super) struct MessageSender {
    endpoint: Arc<Endpoint>,
    connection: Connection,
}

impl MessageSender {
    pub(super) const fn new(endpoint: Arc<Endpoint>, connection: Connection) -> Self {
        Self { endpoint, connection }
    }

    pub(super) async fn run(mut self) {
        let endpoint = Arc::clone(&self.endpoint);
        loop {
            if endpoint.closed.is_cancelled() {
                endpoint.close();
            }
            let Some((job, connection)) = endpoint.pool().next_job(self.connection) else { break };
            self.connection = connection;
            match job {
                Job::Serve { worker, messages, connections } => {
                    endpoint.dispatch();
                    self.serve(&worker, endpoint.shared.capacity(messages, connections)).await;
                }
                Job::Ping => drop(Box::pin(endpoint.closed.run_until_cancelled(self.ping())).await),
            }
        }
        endpoint.on_sender_exit();
    }

    /// Makes at most one call for a worker.
    async fn serve(&mut self, worker: &Arc<SubscriptionWorker>, capacity: Capacity) {
        let shared = worker.shared();
        let Some((mut batch, mut permits)) = self.prepare(worker, capacity).await else {
            self.endpoint.pool().end_job();
            return worker.end_turn();
        };
        // Delays a handover of the partition until the reply has been applied.
        let ownership = shared.ownership.enter(worker.partition()).filter(|_| !shared.is_suspended(worker.partition()));
        let Some(mut ticket) = ownership.as_ref().and_then(|_| self.endpoint.pool().begin_call(batch.messages)) else {
            self.endpoint.pool().end_job();
            worker.cancel(batch, None);
            return worker.end_turn();
        };
        worker.end_turn();
        let next = self.endpoint.pool().ready().front().cloned();
        BatchReader::new(next.as_ref().unwrap_or(worker), capacity).prefetch();

        trace::pushed(&shared.queue, &shared.name, &self.endpoint.address, batch.slices());
        ticket.is_unprobed = self.connection.caller.webhook().is_some_and(|webhook| !webhook.client().is_warm());
        let mut outcome = self.call(&mut batch, &mut ticket, &mut permits.memory).await;
        match (self.connection.caller.webhook().map_or(0, |webhook| webhook.acknowledged()), &outcome) {
            (0, _) | (_, Outcome::Consumed(_)) => {}
            // A redrive sends the rest again, and then learns of the failure.
            (count, _) if batch.requester.is_some() => outcome = Outcome::Consumed(count),
            (count, _) => worker.acknowledge(&mut batch, count),
        }
        shared.counters.record_call(&outcome, ticket.started.elapsed());
        if !matches!(outcome, Outcome::Refused | Outcome::Busy) {
            permits.endpoint.ended(matches!(outcome, Outcome::Consumed(_)));
        }
        let is_attempt = self.end_call(&ticket, &outcome);
        worker.complete(batch, &outcome, is_attempt);
    }

    /// Gets the worker's next batch, once the windows, the memory budget and the rate limits allow it.
    async fn prepare(&self, worker: &Arc<SubscriptionWorker>, mut capacity: Capacity) -> Option<(Batch, Permits)> {
        let Endpoint { shared, closed, address, .. } = &*self.endpoint;
        let mut is_paid = false;
        loop {
            if let Some(webhook) = &self.endpoint.webhook {
                closed.run_until_cancelled(webhook.ready()).await?;
            }
            let mut permits = closed.run_until_cancelled(self.acquire(capacity)).await?;
            (capacity.messages, capacity.bytes) = (permits.subscription.messages(), permits.subscription.bytes());
            let batch = BatchReader::new(worker, capacity).next_batch(address).await?;
            permits.endpoint.fit(batch.messages, batch.bytes);
            permits.subscription.fit(batch.messages, batch.bytes);
            permits.memory.shrink_to(batch.bytes);
            let wait = if is_paid { Duration::ZERO } else { shared.pace(batch.messages, batch.bytes) };
            if wait.is_zero() {
                return Some((batch, permits));
            }
            // Hold no memory during the wait, and then take a batch of the size that was paid for.
            (capacity.messages, capacity.bytes, is_paid) = (batch.messages, batch.bytes, true);
            worker.cancel(batch, Some(wait));
            drop(permits);
            closed.run_until_cancelled(sleep(wait)).await?;
        }
    }

    /// Narrowest limit first, so that waiting for it takes nothing from others.
    async fn acquire(&self, capacity: Capacity) -> Permits {
        let endpoint = self.endpoint.window.room(capacity.messages, capacity.bytes).await;
        let subscription = self.endpoint.shared.window.room(endpoint.messages(), endpoint.bytes()).await;
        let memory = self.endpoint.shared.budget.reserve(subscription.bytes()).await;
        Permits { endpoint, subscription, memory }
    }

    async fn call(&mut self, batch: &mut Batch, ticket: &mut Ticket, memory: &mut TransitPermit) -> Outcome {
        let Self { endpoint, connection } = self;
        let (slices, written) = (batch.share(), AtomicBool::new(false));
        let mut call = pin!(connection.caller.consume(&slices, batch.messages, &written));
        let mut interval = SLOW_CALL;
        loop {
            tokio::select! {
                biased;
                outcome = &mut call => return outcome,
                () = endpoint.shared.scope.abort.cancelled() => return Outcome::unsent("the broker stopped during the call".to_owned()),
                () = sleep(interval) => {}
            }
            let can_free = match endpoint.webhook {
                Some(_) => ticket.started.elapsed() >= SLOW_WEBHOOK_CALL || endpoint.shared.budget.is_contended(),
                None => written.load(Ordering::Acquire),
            };
            if can_free {
                batch.free_bodies();
                memory.shrink_to(0);
                interval *= 2;
            } else if endpoint.webhook.is_none()
                && endpoint.shared.budget.is_contended()
                && endpoint.pool().should_abandon_write(ticket)
            {
                // The handler cannot have seen an incomplete request.
                return Outcome::unsent(format!(
                    "{} is not reading its request, and the broker needs the memory",
                    endpoint.address
                ));
            }
            endpoint.pool().check_overdue(ticket);
            endpoint.dispatch();
        }
    }

    /// Returns whether the call counts as an attempt.
    fn end_call(&self, ticket: &Ticket, outcome: &Outcome) -> bool {
        let Endpoint { shared, address, .. } = &*self.endpoint;
        let mut pool = self.endpoint.pool();
        let is_attempt = pool.end_call(ticket, outcome, self.endpoint.hosts());
        pool.end_job();
        if !matches!(outcome, Outcome::NoAnswer { .. }) && pool.health.report(false) {
            tracing::info!(queue = shared.queue, subscriber = shared.name, endpoint = &**address, "endpoint recovered");
        }
        is_attempt && *outcome != Outcome::Busy
    }

    /// The endpoint is unhealthy, and others serve its partitions.
    fn is_standby(&self) -> bool {
        let is_unhealthy = self.endpoint.pool().health.is_unhealthy();
        is_unhealthy && self.endpoint.shared.routes.lock().has_healthy_endpoint()
    }

    /// Makes an empty call to an endpoint that is down, and backs off if it fails.
    async fn ping(&mut self) {
        let Endpoint { shared, address, .. } = &*self.endpoint;
        if self.is_standby() {
            if self.endpoint.pool().health.report(true) {
                let reason = shared.last_error().map(|error| error.text).unwrap_or_default();
                let (queue, subscriber) = (&shared.queue, &shared.name);
                tracing::warn!(queue, subscriber, endpoint = &**address, "passed over while others answer: {reason}");
            }
            self.endpoint.reroute();
            sleep(STANDBY_INTERVAL).await;
        }
        let Err(error) = self.connection.caller.ping().await else {
            // A call that breaks an idle connection is resent at once. If this one were kept during a backoff, a handler that
            // fails by closing it would get each attempt twice.
            if self.endpoint.pool().ready().is_empty() {
                self.connection = self.endpoint.connection();
            }
            return self.endpoint.pool().on_ping_answered();
        };
        let (failures, has_answered, waiting) = {
            let mut pool = self.endpoint.pool();
            (pool.health.on_ping_failed(), pool.health.has_answered(), pool.ready().clone())
        };
        waiting.into_iter().for_each(|worker| worker.notify(Event::Evict));
        // Once an endpoint is known to speak Thrift, the error that began the outage is more useful than a failed detection.
        if !(error.is_undetected && has_answered && shared.last_error().is_some()) {
            shared.note_error(&error.reason);
        }
        if !self.is_standby() {
            sleep(backoff::delay(shared.options.retry_min, shared.options.retry_max, failures, fastrand::f64())).await;
        }
    }
}
