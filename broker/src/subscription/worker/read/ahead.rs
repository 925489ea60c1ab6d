//! Reads without a sender: past backlogs while every connection is busy, and to regroup messages.

use std::sync::Arc;

use hqueue_delivery::{Action, Demand, Event, Need};
use hqueue_protocol::id::MessageId;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::reader::BatchReader;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// Why a command could not read every message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    SpanIsFull,
    TimedOut,
}

/// Keeps the state machine in the mode for reading to the end.
struct ReadingToEnd<'a>(&'a Arc<SubscriptionWorker>);

impl Drop for ReadingToEnd<'_> {
    fn drop(&mut self) {
        self.0.update(|state| state.handle(Event::ReadToEnd(false)));
    }
}

/// Starts the task if the state calls for it. `is_served_soon`: the worker has just asked for a sender, which may be free.
pub fn schedule(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState, is_served_soon: bool, now: Instant) {
    let may_read = !is_served_soon || state.reading.is_behind;
    if !state.reading.is_ahead_running && has_step(worker, state, may_read, now) {
        state.reading.is_ahead_running = true;
        worker.context.scope.spawn(run(Arc::clone(worker)));
    }
}

fn has_step(worker: &Arc<SubscriptionWorker>, state: &WorkerState, may_read: bool, now: Instant) -> bool {
    // The first question is the cheap one, and usually the only one.
    state.delivery.needs(Need::ReadAhead { can_read: may_read })
        && state.delivery.needs(Need::ReadAhead { can_read: may_read && can_read(worker, state, now) })
        && !state.is_closed()
        && !state.reading.is_suspended(now)
        && !worker.context.scope.stop.is_cancelled()
}

fn can_read(worker: &Arc<SubscriptionWorker>, state: &WorkerState, now: Instant) -> bool {
    state.reading.can_read(now)
        && !state.scheduling.is_in_turn()
        && !state.delivery.is_held()
        && worker.context.gate.is_open(worker.partition())
}

async fn run(worker: Arc<SubscriptionWorker>) {
    let reader = BatchReader::without_sender(&worker);
    loop {
        let step = async {
            let _memory = reader.reserve().await;
            let (action, epoch) = {
                let mut state = worker.lock();
                let can_read = can_read(&worker, &state, Instant::now());
                (state.poll(Demand::ReadAhead { can_read }), state.reading.epoch)
            };
            match action {
                Some(Action::Read(messages)) => reader.read(messages, epoch).await,
                Some(Action::Regroup(ids)) => reader.regroup(ids, epoch).await,
                _ => Ok(()),
            }
        };
        if let Some(Err(error)) = worker.context.scope.stop.run_until_cancelled(Box::pin(step)).await {
            reader.on_error(&error);
        }
        tokio::task::yield_now().await;
        let is_done = worker.update(|state| {
            state.reading.is_ahead_running = has_step(&worker, state, true, Instant::now());
            !state.reading.is_ahead_running
        });
        if is_done {
            return;
        }
    }
}

/// Brings the messages up to `last` into their lanes, whether or not the subscriber is being called.
pub async fn collect(worker: &Arc<SubscriptionWorker>, last: MessageId, deadline: Instant) -> Result<(), Unread> {
    let is_sorted = |state: &WorkerState| {
        let unsorted_from = state.delivery.details().unsorted_from();
        state.delivery.report().phase.reads() && unsorted_from.is_none_or(|first| first > last)
    };
    let is_collected = |state: &WorkerState| next_read(state, last) == Ok(None) && is_sorted(state);
    if is_collected(&worker.lock()) {
        return Ok(());
    }
    let _mode = ReadingToEnd(worker);
    read_to(worker, last, deadline).await?;
    wait_reading(worker, deadline, is_sorted).await
}

/// Waits for a condition in the mode for reading to the end, which a seek or another command may turn off.
async fn wait_reading(
    worker: &Arc<SubscriptionWorker>,
    deadline: Instant,
    is_met: impl Fn(&WorkerState) -> bool,
) -> Result<(), Unread> {
    loop {
        worker.update(|state| state.handle(Event::ReadToEnd(true)));
        let changed = worker.until(|state| is_met(state) || !state.delivery.details().is_read_to_end());
        timeout_at(deadline, changed).await.map_err(|_| Unread::TimedOut)?;
        if is_met(&worker.lock()) {
            return Ok(());
        }
    }
}

/// How many messages can be read now on the way to `last`, or `None` if that has been read.
fn next_read(state: &WorkerState, last: MessageId) -> Result<Option<u32>, Unread> {
    let report = state.delivery.report();
    if report.read_position.id >= last && report.phase.reads() {
        return Ok(None);
    } else if report.is_span_full {
        return Err(Unread::SpanIsFull);
    }
    let is_free = report.phase.reads() && !state.reading.is_reading && !state.delivery.has_claim();
    Ok(Some(if is_free { state.delivery.details().room_left() } else { 0 }))
}

async fn read_to(worker: &Arc<SubscriptionWorker>, last: MessageId, deadline: Instant) -> Result<(), Unread> {
    let reader = BatchReader::without_sender(worker);
    while Instant::now() < deadline {
        wait_reading(worker, deadline, |state| next_read(state, last) != Ok(Some(0))).await?;
        let memory = reader.reserve().await;
        let (messages, epoch) = worker.update(|state| (next_read(state, last), state.reading.epoch));
        let Some(messages) = messages? else { return Ok(()) };
        let mut has_read = messages > 0;
        if has_read && let Err(error) = reader.read(messages, epoch).await {
            reader.on_error(&error);
            has_read = false;
        }
        drop(memory);
        // The newest messages may have expired, so that reading ends before `last`.
        let is_at_end = || {
            let state = worker.lock();
            state.reading.epoch == epoch && !state.reading.is_behind && !state.reading.is_reading && !state.reading.has_unread
        };
        if has_read && is_at_end() {
            return Ok(());
        }
        let backoff = worker.lock().reading.suspended_until;
        if let Some(until) = backoff.filter(|_| !has_read) {
            sleep_until(until.min(deadline)).await;
        }
        tokio::task::yield_now().await;
    }
    Err(Unread::TimedOut)
}
