//! Takes a batch from a ready source, sends it on one connection, and reports the outcome.

use std::sync::Arc;

use hqueue_delivery::Capacity;
use hqueue_metadata::Ordering;
use tokio::time::sleep_until;

use super::caller::{Caller, SLOW_CALL};
use super::conclusion::conclude;
use super::connections::Connection;
use super::context::{SenderContext, Settings};
use super::flight::Flight;
use super::pause::pause;
use super::preparation::prepare;
use super::quarantine::{Quarantine, node_name};
use super::reservations;
use super::server::Endpoint;
use super::source::{NoBatch, Source};
use super::supervisor::Supervisor;
use crate::subscription::outcome::Outcome;
use crate::trace;

/// A connection, lent to one source for one call.
pub struct MessageSender<'a> {
    pub context: &'a SenderContext,
    pub endpoint: &'a Arc<Endpoint>,
    pub connection: &'a mut Connection,
    /// Starts another sender if the endpoint allows one.
    pub dispatch: &'a (dyn Fn() + Sync),
}

impl MessageSender<'_> {
    /// Makes at most one call.
    pub async fn serve(self, source: Arc<dyn Source>, capacity: Capacity, free_slots: u32, settings: &Settings) {
        let SenderContext { group, gate, reporter, metadata, scope, .. } = self.context;
        let endpoint = self.endpoint;
        let partition = source.partition();
        let capacity = settings.limits.restrict(capacity);
        let prepared = prepare(self.context, settings, endpoint, &source, capacity, free_slots).await;
        let Ok((mut batch, mut rooms)) = prepared else {
            if let Err(NoBatch::Awaits(other)) = prepared {
                Box::pin(group.shares.wait_for(other)).await;
            }
            endpoint.scheduler().end_task();
            return source.end_turn();
        };
        if let Some(tasks) = endpoint.tasks() {
            batch.look_up_task(tasks);
        }
        batch.read_topics(&reporter.tasks);
        let is_suspect = batch.suspicion.is_kept_apart() && endpoint.has_quarantine;
        let is_last_attempt = batch.is_last_attempt(&settings.options);
        let is_alone = is_last_attempt && batch.suspicion.has_crashed_apart();
        let entered = if is_suspect {
            Box::pin(Quarantine::enter(node_name(reporter, endpoint), is_alone, metadata.coordinator(), scope)).await
        } else {
            Ok(None)
        };
        let Ok(quarantine) = entered else {
            endpoint.scheduler().end_task();
            Arc::clone(&source).keep_apart(batch);
            return source.end_turn();
        };
        // Delays a handover of the partition until the reply has been applied.
        let ownership = gate.ownership.enter_call(partition);
        let may_begin = ownership.is_some() && gate.is_open(partition) && !settings.replaced.is_cancelled();
        let active = if may_begin { endpoint.scheduler().begin_call(batch.messages, batch.bytes) } else { None };
        let Some(mut active) = active else {
            endpoint.scheduler().end_task();
            Arc::clone(&source).cancel(batch);
            return source.end_turn();
        };
        active.is_apart = quarantine.is_some() && (is_alone || !is_last_attempt);
        Arc::clone(&source).end_turn();
        if active.trial.is_probe {
            // Only one partition waits for the result of a probe.
            group.reroute();
        }
        let next = endpoint.scheduler().ready.front().cloned();
        next.unwrap_or_else(|| Arc::clone(&source)).prefetch(capacity);
        let mut can_call = true;
        if is_alone && let Some(reservation) = &quarantine {
            can_call = Box::pin(reservations::settle(gate, metadata.coordinator(), endpoint, partition, reservation)).await;
            active.restart();
        }

        gate.ownership.add_traffic(partition, batch.messages.into(), batch.bytes as u64);
        trace::pushed(&reporter.queue, &reporter.name, &endpoint.address, batch.slices());
        let Self { context, dispatch, .. } = self;
        let mut flight =
            Flight { context, endpoint, source: &source, batch: &mut batch, active: &mut active, rooms: &mut rooms, dispatch };
        let may_overtake = settings.options.ordering != Ordering::Partition;
        let (mut outcome, mut acknowledged) =
            if can_call { Caller::new(&mut flight, may_overtake).call(self.connection).await } else { (Outcome::GivenBack, 0) };
        if let Some(job) = self.connection.transport.take_job() {
            let age = flight.active.trial.started.elapsed();
            (outcome, acknowledged) = Box::pin(Supervisor(flight).follow(*job, age)).await;
        }
        if outcome == Outcome::GivenBack {
            // A worker that gives back everything at once must not cause a busy loop.
            Box::pin(sleep_until(active.trial.started + SLOW_CALL)).await;
        }
        let [window, _] = &mut rooms;
        if !matches!(outcome, Outcome::Rejected(_) | Outcome::Busy { .. } | Outcome::Deferred { .. } | Outcome::Gone(_)) {
            window.ended(matches!(outcome, Outcome::Consumed(_)));
        }
        conclude(self.context, endpoint, &source, batch, &active, &outcome, acknowledged).await;
        if let Outcome::Gone(reason) = &outcome {
            Box::pin(pause(metadata, reporter, endpoint, reason, scope.stop.is_cancelled())).await;
        }
    }
}
