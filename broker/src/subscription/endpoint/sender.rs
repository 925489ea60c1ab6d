//! Takes a batch from a ready source, sends it on one connection, and reports the outcome.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hqueue_protocol::tls::WriteProgress;
use tokio::time::{Instant, sleep, sleep_until};

use super::batch::Batch;
use super::blocked_write::{Abandon, BlockedWrite, Demand};
use super::conclusion::conclude;
use super::context::{SenderContext, Settings};
use super::pause::pause;
use super::scheduler::Ticket;
use super::server::Endpoint;
use super::source::Source;
use super::supervisor::Supervisor;
use crate::subscription::delivery::Capacity;
use crate::subscription::flow::Room;
use crate::subscription::outcome::Outcome;
use crate::subscription::transport::{Call, Transport};
use crate::trace;

/// A call that takes longer than this gives up its memory if others need it.
const SLOW_CALL: Duration = Duration::from_millis(100);
/// Otherwise it may keep its batch this long: for the next request of a sequential call, or to replace a connection that was closed.
const KEEP_BODIES: Duration = Duration::from_secs(1);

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
        // Delays a handover of the partition until the reply has been applied.
        let ownership =
            gate.ownership.enter_call(partition).filter(|_| gate.is_open(partition) && !settings.replaced.is_cancelled());
        let Some(mut ticket) = ownership.as_ref().and_then(|_| endpoint.scheduler().begin_call(batch.messages, batch.bytes))
        else {
            endpoint.scheduler().end_task();
            Arc::clone(&source).cancel(batch, None);
            return source.end_turn();
        };
        Arc::clone(&source).end_turn();
        if ticket.trial.is_probe {
            // Only one partition waits for the result of a probe.
            group.reroute();
        }
        let next = endpoint.scheduler().ready.front().cloned();
        next.unwrap_or_else(|| Arc::clone(&source)).prefetch(capacity);

        gate.ownership.add_traffic(partition, batch.messages.into(), batch.bytes as u64);
        trace::pushed(&reporter.queue, &reporter.name, &endpoint.address, batch.slices());
        let (mut outcome, mut acknowledged) = self.call(partition, &mut batch, &mut ticket).await;
        if let Some(job) = self.transport.take_job() {
            let (Self { context, dispatch, .. }, age) = (&self, ticket.trial.started.elapsed());
            let (source, batch, ticket, rooms) = (&source, &mut batch, &mut ticket, &mut rooms);
            let supervisor = Supervisor { context, endpoint, source, batch, ticket, rooms, dispatch: *dispatch };
            (outcome, acknowledged) = Box::pin(supervisor.follow(*job, age)).await;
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

    /// Returns the outcome, and how many messages were acknowledged before it.
    async fn call(&mut self, partition: i16, batch: &mut Batch, ticket: &mut Ticket) -> (Outcome, u32) {
        let (SenderContext { gate, budget, turn, scope, .. }, endpoint) = (self.context, self.endpoint);
        let may_continue = || {
            !endpoint.closed.is_cancelled() && gate.is_open(partition) && endpoint.scheduler().health.takes_calls(Instant::now())
        };
        let call = Call {
            bodies: batch.share(),
            partition,
            messages: batch.messages,
            attempt: batch.attempts.saturating_add(1),
            may_continue: &may_continue,
            may_free: false.into(),
            acknowledged: 0.into(),
            exchange: Default::default(),
        };
        ticket.is_unprobed = self.transport.is_unproven();
        let progress = self.transport.write_progress();
        let mut sending = self.transport.send(&call);
        let (mut interval, mut is_freed, mut blocked, mut abandoned) = (SLOW_CALL, false, None, None);
        let outcome = loop {
            tokio::select! {
                biased;
                outcome = &mut sending => break outcome,
                () = scope.abort.cancelled() => break Outcome::Unsent("the broker stopped during the call".to_owned()),
                () = sleep(interval) => {}
            }
            turn.set_slow(true);
            if call.bodies.strong_count() == 0 {
                interval *= 2;
            } else if !is_freed && call.may_free.load(Ordering::Acquire) {
                is_freed = ticket.trial.started.elapsed() >= KEEP_BODIES || budget.is_contended();
                if is_freed {
                    batch.free_bodies();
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
            endpoint.scheduler().check_overdue(ticket);
            (self.dispatch)();
        };
        turn.set_slow(ticket.trial.started.elapsed() >= SLOW_CALL);
        let is_stalled = abandoned == Some(Abandon::Stalled);
        if is_stalled {
            endpoint.scheduler().on_write_stalled();
        }
        turn.set_blocked(abandoned.is_some() || blocked.as_ref().is_some_and(BlockedWrite::is_gradual));
        batch.exchange = std::mem::take(&mut call.exchange.lock());
        (outcome, call.acknowledged.load(Ordering::Acquire))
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
