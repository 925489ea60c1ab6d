//! A worker as its endpoint's senders see it.

use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use hqueue_delivery::{Capacity, Event, HoldEvent, MessageState, Reply, TaskPolicy, TopicId, Unadopted};
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::account::{self, CallReport, Circumstances};
use super::dead_letters::writer;
use super::progress;
use super::read::reader::BatchReader;
use super::subscription_worker::SubscriptionWorker;
use super::takeover::adoption::adopt;
use super::takeover::call_results;
use super::turn::take_turn;
use crate::subscription::endpoint::{Batch, NoBatch, Slot, Source};
use crate::subscription::flow::TransitPermit;
use crate::subscription::outcome::{Exchange, Outcome};
use crate::subscription::report::{Call, InFlightCall};
use crate::subscription::transport::NamedJob;
use crate::time::Moment;

impl Source for SubscriptionWorker {
    fn partition(&self) -> i16 {
        Self::partition(self)
    }

    fn next_batch(self: Arc<Self>, slot: Slot, memory: TransitPermit) -> BoxFuture<'static, Result<Batch, NoBatch>> {
        Box::pin(async move { take_turn(&self, slot, memory).await })
    }

    fn prefetch(self: Arc<Self>, capacity: Capacity) {
        BatchReader::new(&self, capacity).prefetch();
    }

    fn end_turn(self: Arc<Self>) {
        self.update(|state| state.scheduling.end_turn());
    }

    fn cancel(self: Arc<Self>, batch: Batch) {
        self.update(|state| {
            state.end_call(batch.call);
            state.handle(unsent(&batch, Reply::Inconclusive));
            state.scheduling.repeat_turn();
        });
    }

    fn note_rate_limit(&self, wait: Duration) {
        self.lock().scheduling.set_rate_limit(Some(Instant::now() + wait));
    }

    fn keep_apart(self: Arc<Self>, batch: Batch) {
        self.update(|state| {
            state.end_call(batch.call);
            state.handle(unsent(&batch, Reply::KeptApart));
        });
    }

    fn awaits_results(&self) -> bool {
        !self.is_resting() && self.lock().delivery.hold().awaits_results()
    }

    fn acknowledge(self: Arc<Self>, batch: &mut Batch, count: u32) {
        let Batch { call, covers_to, .. } = *batch;
        let accepted = std::mem::take(&mut batch.exchange.accepted);
        let broken = batch.exchange.broken.clone();
        let exchange = Exchange { acknowledged_error: None, trace: None, ..batch.exchange.clone() };
        let outcome = &Outcome::Consumed(count);
        let (ids, tally) = batch.ids_and_tally();
        let Some(&[last, next]) = ids.get((count as usize).saturating_sub(1)..=count as usize) else { return };
        self.update(|state| {
            let mut report = None;
            if let Some(rest) = state.call_mut(call) {
                let ended = Call::ended(InFlightCall { last, ..rest.clone() }, outcome, true, ids, exchange);
                report =
                    Some(CallReport { call: ended, outcome, accepted, broken, tally, is_partial: true, is_one_by_one: false });
                rest.first = next;
                rest.attempts = 0;
                rest.messages -= count;
                rest.began = Moment::now();
            }
            if let Some(results) = call_results::for_next_owner(state, call) {
                results.add(ids, 0, Reply::First(count), "");
            }
            if let Some(stored_to) = covers_to {
                state.handle(Event::Succeeded { call, count, stored_to });
            }
            state.handle_with(Event::Acknowledged { call, count }, Circumstances::Call(&mut report));
        });
        if batch.is_redelivery {
            self.command_signal.notify();
        }
        batch.skip(count);
    }

    fn keep(self: Arc<Self>, batch: &mut Batch, count: u32) {
        let call = batch.call;
        let ids = batch.free_bodies();
        let Some(&last) = ids.get((count as usize).saturating_sub(1)) else { return };
        self.update(|state| {
            if let Some(kept) = state.call_mut(call) {
                kept.last = last;
                kept.messages = count;
            }
            state.handle(Event::Kept { call, count });
        });
        batch.truncate(count);
    }

    fn adopt(self: Arc<Self>, job: NamedJob, endpoint: Arc<str>, began: Moment) -> BoxFuture<'static, Result<Batch, Unadopted>> {
        Box::pin(async move { adopt(&self, &job, endpoint, began).await })
    }

    fn is_outdated(&self, job: &NamedJob) -> bool {
        job.ids.last().is_some_and(|last| self.lock().delivery.hold().is_outdated(*last, job.epoch))
    }

    fn has_passed(&self, job: &NamedJob) -> bool {
        let is_passed = |last: &MessageId| *last <= self.lock().delivery.report().checkpoint.id;
        job.has_ended() && job.epoch.is_some() && job.ids.last().is_some_and(is_passed)
    }

    fn awaits(&self, worker: u64, id: MessageId) -> bool {
        self.lock().delivery.hold().lists_for(worker, id)
    }

    fn is_behind_another(&self, job: &NamedJob) -> bool {
        let state = self.lock();
        let report = state.delivery.report();
        let is_waiting = |id: &MessageId| *id > report.checkpoint.id && !state.calls().values().any(|call| call.carries(*id));
        report.phase.reads() && !state.delivery.details().is_cramped() && job.ids.first().is_some_and(is_waiting)
    }

    fn is_interrupted(&self, batch: &Batch) -> bool {
        self.lock().commands.interrupts(batch.call)
    }

    fn is_obsolete(&self, batch: &Batch) -> bool {
        self.lock().is_obsolete(batch)
    }

    fn poll_recalled(&self, batch: &Batch, waker: &Waker) -> Poll<()> {
        self.lock().poll_recalled(batch, waker)
    }

    fn complete(self: Arc<Self>, mut batch: Batch, outcome: &Outcome, reply: Reply) -> bool {
        // A job that has failed is counted and listed apart from the successes before it.
        if let (Outcome::Consumed(count @ 2..), true) = (outcome, batch.exchange.acknowledged_error.is_some()) {
            Arc::clone(&self).acknowledge(&mut batch, *count - 1);
            let reply = if matches!(reply, Reply::First(_)) { Reply::First(1) } else { reply };
            return self.complete(batch, &Outcome::Consumed(1), reply);
        }
        let Batch { first, call, is_redelivery, is_in_doubt, task, .. } = batch;
        let covers_to = batch.covers_to.filter(|_| batch.exchange.acknowledged_error.is_none());
        let reporter = &self.context.reporter;
        let partition = self.partition();
        // A worker with tasks stops at the first failure. The rest still become suspects, which an outage throttles, unless the count
        // of attempts has to be exact.
        let is_exact = task.is_some()
            && matches!(outcome, Outcome::Failed(_))
            && (is_redelivery || batch.own_attempts().is_some() || batch.is_last_attempt(&self.context.options()));
        let mut exchange = std::mem::take(&mut batch.exchange);
        let accepted = std::mem::take(&mut exchange.accepted);
        let broken = std::mem::take(&mut exchange.broken);
        if !matches!(outcome, Outcome::Consumed(_)) || exchange.acknowledged_error.is_some() {
            exchange.topic = batch.first_topic();
        }
        let listed = if reply == Reply::All { 0 } else { batch.free_bodies().len() };
        let time_left = if reply == Reply::All { Duration::MAX } else { self.context.time_left(first) };
        if !is_redelivery && let Some(error) = outcome.error() {
            reporter.note_error(error);
        }
        let error = outcome.error().unwrap_or_default();
        let is_attempt = account::is_attempt(reply);
        let is_one_by_one = exchange.single_began.is_some() || is_exact;
        // If the messages were handled one by one, those after the one that is to blame have not been tried.
        let is_blamed = matches!(reply, Reply::Failed(_)) && (is_attempt || matches!(outcome, Outcome::Failed(_)));
        let is_rest_untried = is_one_by_one && is_blamed && listed > 1;
        let (is_dead, is_blocked) = self.update(|state| {
            if is_rest_untried {
                state.handle(Event::Kept { call, count: 1 });
            }
            // The next owner does not know the policy by which a task's failure counts.
            if let Some(results) =
                call_results::for_next_owner(state, call).filter(|_| task.is_none() || !matches!(reply, Reply::Failed(_)))
            {
                let attempts = batch.attempts;
                let ids = if is_rest_untried { std::slice::from_ref(&first) } else { batch.free_bodies() };
                results.add(ids, attempts, reply, error);
            }
            let ids = if reply == Reply::All { &[] } else { batch.free_bodies() };
            if *outcome == Outcome::Moved {
                state.takeover.on_job_released();
                state.handle(Event::Hold(HoldEvent::Released(call)));
            } else if is_in_doubt {
                state.handle(Event::Hold(HoldEvent::InDoubt(call)));
            }
            let ended = state.end_call(call).map(|ended| Call::ended(ended, outcome, is_attempt, ids, exchange));
            let is_one_by_one = is_one_by_one || task.is_some();
            let tally = &mut batch.tally;
            let mut report =
                ended.map(|call| CallReport { call, outcome, accepted, broken, tally, is_partial: false, is_one_by_one });
            state.note_consumed(if let Outcome::Consumed(count) = outcome { *count } else { 0 });
            if let (Some(stored_to), &Outcome::Consumed(count)) = (covers_to, outcome) {
                state.handle(Event::Succeeded { call, count, stored_to });
            }
            let event = Event::Completed { call, reply, error, time_left, task: task.unwrap_or_default() };
            state.handle_with(event, Circumstances::Call(&mut report));
            let has_failed = is_attempt && !is_redelivery && matches!(reply, Reply::Failed(_) | Reply::Rejected);
            let after = if has_failed { state.delivery.details().state_of(first) } else { None };
            let is_dead = after == Some(MessageState::DeadLettering) && reply != Reply::Rejected && !state.is_closed();
            let is_blocked = after == Some(MessageState::Blocked);
            if after == Some(MessageState::DeadLettering)
                && let Some(trace) = reporter.calls.hold_trace(partition, first)
            {
                state.letters.keep_trace(first, trace);
            }
            writer::extend_delay(state);
            if is_redelivery && matches!(outcome, Outcome::Gone(_) | Outcome::Unsent(_) | Outcome::Moved) {
                state.handle(Event::OffersRefused(outcome.error().unwrap_or("the partition is moving to another broker")));
            }
            (is_dead, is_blocked)
        });
        if is_redelivery {
            self.command_signal.notify();
        }
        if is_blocked {
            self.context.report_blocked(partition, first, error);
        }
        is_dead
    }

    fn is_pending(&self, id: MessageId) -> bool {
        let state = self.lock();
        state.is_closed() || state.delivery.details().state_of(id).is_some_and(|state| state != MessageState::DeadLettering)
    }

    fn holds_up_others(&self, id: MessageId) -> bool {
        self.lock().delivery.details().holds_up_others(id)
    }

    fn leads_only_key_of_task(&self, id: MessageId) -> bool {
        self.lock().delivery.details().leads_only_key_of_task(id)
    }

    fn has_lane_of(&self, task: TopicId) -> bool {
        self.lock().delivery.details().has_lane_of(task)
    }

    fn store_checkpoint(self: Arc<Self>) {
        self.update(progress::note_streak_change);
    }

    fn note_job(self: Arc<Self>, batch: &Batch, worker: Option<u64>) {
        let message = (batch.messages == 1).then_some(batch.first);
        let mut state = self.lock();
        state.handle(Event::Hold(HoldEvent::Running { call: batch.call, worker, message }));
        // This changes nothing that could be sent, so it needs no new bid.
        self.queue_checkpoint(&mut state);
    }

    fn notify(self: Arc<Self>, event: Event<'_>) {
        self.update(|state| {
            if matches!(event, Event::Recovered(_)) {
                // A task that is still failing may now be failing alone.
                state.expiry.review_give_up();
            }
            state.handle(event);
        });
    }
}

fn unsent(batch: &Batch, reply: Reply) -> Event<'static> {
    Event::Completed { call: batch.call, reply, error: "", time_left: Duration::MAX, task: TaskPolicy::default() }
}
