//! Takes a batch from a ready source, sends it on one connection, and reports the outcome.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hqueue_metadata::Ordering as Order;
use hqueue_protocol::tls::WriteProgress;
use tokio::time::{Instant, sleep, sleep_until};

use super::batch::Batch;
use super::blocked_write::{Abandon, BlockedWrite, Demand};
use super::conclusion::conclude;
use super::context::{SenderContext, Settings};
use super::flight::Flight;
use super::pause::pause;
use super::quarantine::Quarantine;
use super::reservations;
use super::server::Endpoint;
use super::source::Source;
use super::supervisor::Supervisor;
use crate::subscription::delivery::Capacity;
use crate::subscription::flow::Room;
use crate::subscription::outcome::Outcome;
use crate::subscription::transport::{Outgoing, Transport};
use crate::trace;

/// A call that takes longer than this gives up its memory if others need it.
const SLOW_CALL: Duration = Duration::from_millis(100);
/// Otherwise it may keep its batch this long: for the next request of a sequential call, or to replace a connection that was closed.
const KEEP_BODIES: Duration = Duration::from_secs(1);
/// A call that has freed its batch is checked less and less often. Each check can start a call beside it.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A connection, lent to one source for one call.
pub struct MessageSender<'a> {
    pub context: &'a SenderContext,
    pub endpoint: &'a Arc<Endpoint>,
    pub transport: &'a mut dyn Transport,
    /// Starts another sender if the endpoint allows one.
    pub dispatch: &'a (dyn Fn() + Sync),
}

impl MessageSender<'_> {
    /// Makes at most one call.
    pub async fn serve(mut self, source: Arc<dyn Source>, capacity: Capacity, settings: &Settings) {
        let (SenderContext { group, gate, reporter, .. }, endpoint) = (self.context, self.endpoint);
        let (partition, capacity) = (source.partition(), settings.limits.restrict(capacity));
        let Some((mut batch, mut rooms)) = prepare(self.context, settings, endpoint, &source, capacity).await else {
            endpoint.scheduler().end_task();
            return source.end_turn();
        };
        let is_suspect = batch.suspicion.is_kept_apart() && !endpoint.is_webhook();
        let is_last_attempt = batch.attempts.saturating_add(1) >= settings.options.max_attempts;
        let is_alone = is_last_attempt && batch.suspicion.has_crashed_apart();
        let entered = if is_suspect { Box::pin(Quarantine::enter(self.context, endpoint, is_alone)).await } else { Ok(None) };
        let Ok(quarantine) = entered else {
            endpoint.scheduler().end_task();
            Arc::clone(&source).keep_apart(batch);
            return source.end_turn();
        };
        // Delays a handover of the partition until the reply has been applied.
        let ownership =
            gate.ownership.enter_call(partition).filter(|_| gate.is_open(partition) && !settings.replaced.is_cancelled());
        let Some(mut ticket) = ownership.as_ref().and_then(|_| endpoint.scheduler().begin_call(batch.messages, batch.bytes))
        else {
            endpoint.scheduler().end_task();
            Arc::clone(&source).cancel(batch, None);
            return source.end_turn();
        };
        ticket.is_apart = quarantine.is_some() && (is_alone || !is_last_attempt);
        Arc::clone(&source).end_turn();
        if ticket.trial.is_probe {
            // Only one partition waits for the result of a probe.
            group.reroute();
        }
        let next = endpoint.scheduler().ready.front().cloned();
        next.unwrap_or_else(|| Arc::clone(&source)).prefetch(capacity);
        let mut can_call = true;
        if let Some(reservation) = quarantine.as_ref().filter(|_| is_alone) {
            can_call = Box::pin(reservations::settle(self.context, endpoint, partition, reservation)).await;
            ticket.restart();
        }

        gate.ownership.add_traffic(partition, batch.messages.into(), batch.bytes as u64);
        trace::pushed(&reporter.queue, &reporter.name, &endpoint.address, batch.slices());
        let Self { context, dispatch, .. } = self;
        let mut flight =
            Flight { context, endpoint, source: &source, batch: &mut batch, ticket: &mut ticket, rooms: &mut rooms, dispatch };
        let may_overtake = settings.options.ordering != Order::Partition;
        let (mut outcome, mut acknowledged) =
            if can_call { self.call(&mut flight, may_overtake).await } else { (Outcome::GivenBack, 0) };
        if let Some(job) = self.transport.take_job() {
            let age = flight.ticket.trial.started.elapsed();
            (outcome, acknowledged) = Box::pin(Supervisor(flight).follow(*job, age)).await;
        }
        if outcome == Outcome::GivenBack {
            // A worker that gives back everything at once must not cause a busy loop.
            Box::pin(sleep_until(ticket.trial.started + SLOW_CALL)).await;
        }
        let [window, _] = &mut rooms;
        if !matches!(outcome, Outcome::Rejected(_) | Outcome::Busy { .. } | Outcome::Deferred { .. } | Outcome::Gone(_)) {
            window.ended(matches!(outcome, Outcome::Consumed(_)));
        }
        conclude(self.context, endpoint, &source, batch, &ticket, &outcome, acknowledged).await;
        if let Outcome::Gone(reason) = &outcome {
            Box::pin(pause(&self.context.metadata, reporter, endpoint, reason)).await;
        }
    }

    /// Returns the outcome, and how many of the batch's remaining messages were acknowledged before it.
    ///
    /// If each message has a request of its own and others `may_overtake` it, a slow request leaves the call with that message alone.
    async fn call(&mut self, flight: &mut Flight<'_>, may_overtake: bool) -> (Outcome, u32) {
        let SenderContext { gate, budget, turn, scope, .. } = self.context;
        let endpoint = self.endpoint;
        let partition = flight.source.partition();
        let is_split = AtomicBool::new(false);
        let may_continue = || {
            !is_split.load(Ordering::Relaxed)
                && !endpoint.closed.is_cancelled()
                && gate.is_open(partition)
                && endpoint.scheduler().health.takes_calls(Instant::now())
        };
        let call = Outgoing {
            bodies: flight.batch.share(),
            partition,
            messages: flight.batch.messages,
            attempt: flight.batch.attempts.saturating_add(1),
            may_continue: &may_continue,
            may_free: false.into(),
            acknowledged: 0.into(),
            exchange: Default::default(),
        };
        flight.ticket.call.is_unproven = self.transport.is_unproven();
        let progress = self.transport.write_progress();
        let mut sending = self.transport.send(&call);
        let mut interval = SLOW_CALL;
        let mut is_freed = false;
        let mut blocked = None;
        let mut abandoned = None;
        // The messages that were acknowledged at the last check.
        let mut seen = 0;
        let outcome = loop {
            tokio::select! {
                biased;
                outcome = &mut sending => break outcome,
                () = scope.abort.cancelled() => break Outcome::Unsent("the broker stopped during the call".to_owned()),
                () = sleep(interval) => {}
            }
            turn.set_slow(true);
            let acknowledged = call.acknowledged.load(Ordering::Acquire);
            if std::mem::replace(&mut seen, acknowledged) != acknowledged {
                flight.ticket.call.progressed = Instant::now();
            } else if may_overtake && flight.batch.messages > 1 && call.exchange.lock().single_began.is_some() {
                is_split.store(true, Ordering::Relaxed);
                flight.batch.exchange = call.exchange.lock().clone();
                flight.keep(acknowledged, 1);
                flight.ticket.call.started = flight.ticket.call.progressed;
            }
            if call.bodies.strong_count() == 0 {
                interval = MAX_CHECK_INTERVAL.min(interval * 2);
            } else if !is_freed && call.may_free.load(Ordering::Acquire) {
                is_freed = flight.ticket.trial.started.elapsed() >= KEEP_BODIES || budget.is_contended();
                if is_freed {
                    flight.batch.free_bodies();
                }
            } else if let Some(bodies) = call.bodies.upgrade().filter(|bodies| !bodies.is_framed.load(Ordering::Relaxed)) {
                let (written, now) = (progress.as_ref().map_or(0, WriteProgress::bytes), Instant::now());
                let (write, grace) = (blocked.get_or_insert(BlockedWrite::new(written, now)), endpoint.scheduler().write_grace());
                if let Some(why) = write.check(written, Demand::of(&bodies.memory), grace, now) {
                    abandoned = Some(why);
                    let problem = if why == Abandon::Stalled { "is not reading its request" } else { "reads its request slowly" };
                    // The handler cannot have seen an incomplete request.
                    break Outcome::Unsent(format!("{} {problem}, and the broker needs the memory", endpoint.address));
                }
            }
            endpoint.scheduler().check_overdue(flight.ticket);
            // After a seek or a change of settings, the whole partition would wait for this request to time out.
            let is_hanging = may_overtake && endpoint.scheduler().tuning.overdue.is_hanging(&flight.ticket.call);
            let is_staying = !gate.is_leaving(partition) && !scope.stop.is_cancelled();
            if is_hanging && is_staying && flight.source.is_obsolete(flight.batch) {
                break Outcome::GivenBack;
            }
            (self.dispatch)();
        };
        turn.set_slow(flight.ticket.trial.started.elapsed() >= SLOW_CALL);
        let is_stalled = abandoned == Some(Abandon::Stalled);
        if is_stalled {
            endpoint.scheduler().on_write_stalled();
        }
        turn.set_blocked(abandoned.is_some() || blocked.as_ref().is_some_and(BlockedWrite::is_gradual));
        flight.batch.exchange = std::mem::take(&mut call.exchange.lock());
        match outcome {
            _ if !is_split.load(Ordering::Relaxed) => (outcome, call.acknowledged.load(Ordering::Acquire)),
            Outcome::Consumed(_) => (Outcome::Consumed(1), 1),
            failure => (failure, 0),
        }
    }
}

/// Gets the source's next batch, once the windows, the memory budget and the rate limits allow it. Also returns its room in the
/// windows of the endpoint and the subscription.
async fn prepare(
    context: &SenderContext,
    settings: &Settings,
    endpoint: &Endpoint,
    source: &Arc<dyn Source>,
    mut capacity: Capacity,
) -> Option<(Batch, [Room; 2])> {
    let mut is_paid = false;
    loop {
        // Narrowest limit first, so that waiting for it takes nothing from others.
        let acquire = async {
            let narrow = endpoint.window.room(capacity.messages, capacity.bytes).await;
            let wide = context.window.room(narrow.messages(), narrow.bytes()).await;
            (context.budget.reserve_in_turn(&context.turn, wide.bytes()).await, [narrow, wide])
        };
        let (memory, mut rooms) = endpoint.closed.run_until_cancelled(acquire).await?;
        let [_, wide] = &rooms;
        (capacity.messages, capacity.bytes) = (wide.messages(), wide.bytes());
        let max_bytes = memory.max_bytes();
        let allowed = Capacity { bytes: capacity.bytes.min(max_bytes), ..capacity };
        let batch = Arc::clone(source).next_batch(allowed, Arc::clone(&endpoint.address), memory).await?;
        context.turn.set_batch_bytes(batch.bytes);
        if batch.bytes > max_bytes {
            Arc::clone(source).cancel(batch, None);
            continue;
        }
        rooms.iter_mut().for_each(|room| room.fit(batch.messages, batch.bytes));
        let wait = if is_paid { Duration::ZERO } else { settings.limits.pace(batch.messages, batch.bytes) };
        if wait.is_zero() {
            return Some((batch, rooms));
        }
        // Hold no memory during the wait, and then take a batch of the size that was paid for.
        (capacity.messages, capacity.bytes, is_paid) = (batch.messages, batch.bytes, true);
        Arc::clone(source).cancel(batch, Some(wait));
        drop(rooms);
        Box::pin(endpoint.closed.run_until_cancelled(settings.replaced.run_until_cancelled(sleep(wait)))).await??;
    }
}
