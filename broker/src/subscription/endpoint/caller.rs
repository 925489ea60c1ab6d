//! Makes one call, and watches it while it is slow.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hqueue_delivery::{Event, Verdict};
use hqueue_protocol::tls::WriteProgress;
use tokio::time::{Instant, sleep};

use super::blocked_write::{Abandon, BlockedWrite, Demand};
use super::connections::Connection;
use super::context::SenderContext;
use super::flight::Flight;
use super::supervisor::{HUNG_AFTER, INTERRUPT_AFTER};
use crate::subscription::outcome::Outcome;
use crate::subscription::transport::{Job, Outgoing};

/// A call that takes longer than this gives up its memory if others need it.
pub const SLOW_CALL: Duration = Duration::from_millis(100);
/// Otherwise it may keep its batch this long: for the next request of a sequential call, or to replace a connection that was closed.
const KEEP_BODIES: Duration = Duration::from_secs(1);
/// A call that has freed its batch is checked less and less often. Each check can start a call beside it.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A push up to this size holds so little memory that it can wait for its first check until it becomes a job.
const SMALL_PUSH_BYTES: usize = 16 << 10;

pub struct Caller<'a, 'f> {
    flight: &'a mut Flight<'f>,
    /// The ordering lets other messages of the partition overtake this call.
    may_overtake: bool,
    interval: Duration,
    /// The messages that were acknowledged at the last check.
    acknowledged: u32,
    is_freed: bool,
    blocked: Option<BlockedWrite>,
    abandoned: Option<Abandon>,
}

impl<'a, 'f> Caller<'a, 'f> {
    pub const fn new(flight: &'a mut Flight<'f>, may_overtake: bool) -> Self {
        Self { flight, may_overtake, interval: SLOW_CALL, acknowledged: 0, is_freed: false, blocked: None, abandoned: None }
    }

    /// Returns the outcome, and how many of the batch's remaining messages were acknowledged before it.
    pub async fn call(mut self, connection: &mut Connection) -> (Outcome, u32) {
        let Connection { transport, deadline, .. } = connection;
        let SenderContext { gate, turn, scope, .. } = self.flight.context;
        let endpoint = self.flight.endpoint;
        let partition = self.flight.source.partition();
        let is_split = AtomicBool::new(false);
        let may_continue = || {
            !is_split.load(Ordering::Relaxed)
                && !endpoint.closed.is_cancelled()
                && gate.is_open(partition)
                && endpoint.scheduler().health.takes_calls(Instant::now())
        };
        let context = self.flight.context;
        let foresee = |_| context.group.foresee(&**self.flight.source, self.flight.batch, &context.options());
        let verdict = self.flight.batch.task.map(foresee);
        self.flight.batch.is_spared = verdict == Some(Verdict::Spared);
        let batch = &*self.flight.batch;
        let call = Outgoing {
            bodies: batch.share(),
            partition,
            messages: batch.messages,
            attempt: batch.attempt(),
            is_last_attempt: verdict.map(|verdict| verdict == Verdict::Final),
            epoch: batch.epoch,
            may_have_run: batch.may_have_run,
            may_continue: &may_continue,
            may_free: false.into(),
            acknowledged: 0.into(),
            exchange: Default::default(),
        };
        self.flight.active.measured.is_unproven = transport.is_unproven();
        let progress = transport.write_progress();
        let mut sending = transport.send(&call);
        let mut is_slow = false;
        let is_plain_job = endpoint.worker.is_some() && batch.bytes <= SMALL_PUSH_BYTES && !context.budget.is_contended();
        let mut wait = if is_plain_job { Job::begins_in() } else { self.interval };
        let outcome = loop {
            // The shutdown signal has one lock for the whole broker, so only a slow call waits for it.
            let step = async {
                tokio::select! {
                    biased;
                    outcome = &mut sending => outcome,
                    () = scope.abort.cancelled(), if is_slow => Outcome::Unsent("the broker stopped during the call".to_owned()),
                }
            };
            if let Some(outcome) = deadline.within(wait, step).await {
                break outcome;
            }
            is_slow = true;
            turn.set_slow(true);
            self.split_if_stuck(&call, &is_split);
            if let Some(outcome) = self.release_memory(&call, progress.as_ref()) {
                break outcome;
            }
            let is_late = endpoint.scheduler().check_late(self.flight.active);
            if is_late {
                self.flight.source.clone().notify(Event::Late(self.flight.batch.call));
            }
            // A worker has to confirm an interruption, so its push has to become a job first.
            if endpoint.worker.is_none()
                && self.flight.active.trial.started.elapsed() >= INTERRUPT_AFTER
                && self.flight.source.is_interrupted(self.flight.batch)
            {
                // This closes the connection or cancels the push. The handler gets as long to stop as a worker's does.
                drop(sending);
                call.exchange.lock().is_interrupted = true;
                Box::pin(sleep(HUNG_AFTER)).await;
                break Outcome::GivenBack;
            }
            if self.is_in_the_way() {
                break Outcome::GivenBack;
            }
            (self.flight.dispatch)();
            wait = self.interval;
        };
        turn.set_slow(self.flight.active.trial.started.elapsed() >= SLOW_CALL);
        if self.abandoned == Some(Abandon::Stalled) {
            endpoint.scheduler().on_write_stalled();
        }
        turn.set_blocked(self.abandoned.is_some() || self.blocked.as_ref().is_some_and(BlockedWrite::is_gradual));
        self.flight.batch.exchange = std::mem::take(&mut call.exchange.lock());
        match outcome {
            _ if !is_split.load(Ordering::Relaxed) => (outcome, call.acknowledged.load(Ordering::Acquire)),
            Outcome::Consumed(_) => (Outcome::Consumed(1), 1),
            failure => (failure, 0),
        }
    }

    /// If each message has a request of its own, a slow request leaves the call with that message alone. Other keys would
    /// otherwise wait for its timeout (`simulation::workloads`, `customers_that_hang_hold_up_nobody`).
    fn split_if_stuck(&mut self, call: &Outgoing<'_>, is_split: &AtomicBool) {
        let flight = &mut *self.flight;
        let acknowledged = call.acknowledged.load(Ordering::Acquire);
        if std::mem::replace(&mut self.acknowledged, acknowledged) != acknowledged {
            flight.active.measured.progressed = Instant::now();
        } else if self.may_overtake && flight.batch.messages > 1 && call.exchange.lock().single_began.is_some() {
            is_split.store(true, Ordering::Relaxed);
            flight.batch.exchange = call.exchange.lock().clone();
            flight.keep(acknowledged, 1);
            flight.active.measured.started = flight.active.measured.progressed;
        }
    }

    /// Frees the bodies once they are written. Returns an outcome if the endpoint does not read them while others need their memory.
    fn release_memory(&mut self, call: &Outgoing<'_>, progress: Option<&WriteProgress>) -> Option<Outcome> {
        let flight = &mut *self.flight;
        if call.bodies.strong_count() == 0 {
            self.interval = MAX_CHECK_INTERVAL.min(self.interval * 2);
            return None;
        }
        if !self.is_freed && call.may_free.load(Ordering::Acquire) {
            self.is_freed = flight.active.trial.started.elapsed() >= KEEP_BODIES || flight.context.budget.is_contended();
            if self.is_freed {
                flight.batch.free_bodies();
            }
            return None;
        }
        let bodies = call.bodies.upgrade().filter(|bodies| !bodies.is_framed.load(Ordering::Relaxed))?;
        let written = progress.map_or(0, WriteProgress::bytes);
        let now = Instant::now();
        let grace = flight.endpoint.scheduler().write_grace();
        let write = self.blocked.get_or_insert(BlockedWrite::new(written, now));
        self.abandoned = write.check(written, Demand::of(&bodies.memory), grace, now);
        let problem = if self.abandoned? == Abandon::Stalled { "is not reading its request" } else { "reads its request slowly" };
        // The handler cannot have seen an incomplete request.
        Some(Outcome::Unsent(format!("{} {problem}, and the broker needs the memory", flight.endpoint.address)))
    }

    /// After a seek or a change of settings, the whole partition would wait for a hanging request to time out.
    fn is_in_the_way(&self) -> bool {
        let Flight { context, endpoint, source, batch, active, .. } = &*self.flight;
        let is_hanging = self.may_overtake && endpoint.scheduler().flow.is_hanging(&active.measured);
        let is_staying = !context.gate.is_leaving(source.partition()) && !context.scope.stop.is_cancelled();
        is_hanging && is_staying && source.is_obsolete(batch)
    }
}
