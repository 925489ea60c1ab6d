//! Reads without a sender: past backlogs while every connection is busy, and to apply a new ordering or filter.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use tokio::time::{Instant, sleep};

use super::reader::BatchReader;
use super::state::{Turn, Update, WorkerState};
use super::subscription_worker::SubscriptionWorker;

/// How often a command that reads to the end checks whether an eviction has made room.
const ROOM_CHECK: Duration = Duration::from_millis(10);

/// Why a command could not read every message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unread {
    SpanIsFull,
    TimedOut,
}

/// Keeps the state machine in the mode for reading to the end.
struct ReadingToEnd<'a>(&'a Arc<SubscriptionWorker>);

impl Drop for ReadingToEnd<'_> {
    fn drop(&mut self) {
        self.0.update(|state| state.delivery.read_to_end(false));
    }
}

/// Starts the task if the state calls for it. `is_served_soon`: the worker has just asked for a sender, which may be free.
pub(super) fn schedule(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState, is_served_soon: bool, now: Instant) {
    let may_read = !is_served_soon || state.reading.is_behind;
    if !state.reading.is_ahead_running && has_step(worker, state, may_read, now) {
        state.reading.is_ahead_running = true;
        worker.context.scope.spawn(run(Arc::clone(worker)));
    }
}

fn has_step(worker: &SubscriptionWorker, state: &mut WorkerState, may_read: bool, now: Instant) -> bool {
    ((may_read && wanted(worker, state, now) > 0) || state.delivery.upkeep().can_regroup())
        && !state.is_closed
        && state.timers.suspended_until.is_none_or(|until| until <= now)
        && !worker.context.scope.stop.is_cancelled()
}

fn wanted(worker: &SubscriptionWorker, state: &WorkerState, now: Instant) -> u32 {
    let wanted = if state.can_read(now) && state.turn != Turn::Running { state.delivery.view().wanted_ahead() } else { 0 };
    if wanted > 0 && !state.hold.is_active(now) && worker.context.gate.is_open(worker.partition()) { wanted } else { 0 }
}

async fn run(worker: Arc<SubscriptionWorker>) {
    let reader = BatchReader::without_sender(&worker);
    loop {
        let step = async {
            let _memory = reader.reserve().await;
            let (regroups, messages, epoch) = {
                let mut state = worker.state.lock();
                (state.delivery.upkeep().can_regroup(), wanted(&worker, &state, Instant::now()), state.reading.epoch)
            };
            match (regroups, messages) {
                (true, _) => reader.regroup().await,
                (false, 0) => Ok(()),
                (false, _) => reader.read(messages, epoch).await,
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

/// Reads every message up to `last`, whether or not the subscriber is being called.
pub(super) async fn read_to(worker: &Arc<SubscriptionWorker>, last: MessageId, deadline: Instant) -> Result<(), Unread> {
    let reader = BatchReader::without_sender(worker);
    let _mode = ReadingToEnd(worker);
    while Instant::now() < deadline {
        let memory = reader.reserve().await;
        let (messages, epoch) = worker.update(|state| {
            state.delivery.read_to_end(true);
            let view = state.delivery.view();
            if view.read_position().id >= last && !view.is_changing() {
                return Ok((None, 0));
            } else if view.is_span_full() {
                return Err(Unread::SpanIsFull);
            }
            let is_free = !state.reading.is_reading && state.hold.adoptions == 0;
            Ok((Some(if is_free { view.room_left() } else { 0 }), state.reading.epoch))
        })?;
        let Some(messages) = messages else { return Ok(()) };
        let has_read = messages > 0 && reader.read(messages, epoch).await.inspect_err(|error| reader.on_error(error)).is_ok();
        drop(memory);
        // The newest messages may have expired, so that reading ends before `last`.
        let is_at_end = || {
            let state = worker.state.lock();
            state.reading.epoch == epoch && !state.reading.is_behind && !state.reading.is_reading && !state.reading.has_unread
        };
        if !has_read {
            sleep(ROOM_CHECK).await;
        } else if is_at_end() {
            return Ok(());
        }
        tokio::task::yield_now().await;
    }
    Err(Unread::TimedOut)
}
