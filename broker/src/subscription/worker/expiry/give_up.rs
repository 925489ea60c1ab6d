//! The task that tells the state machine which messages are older than `--give-up-after`, and reads those that no sender has read.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Action, Demand, Event, Need};
use hqueue_metadata::{GiveUpAfter, Replayed};
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::StoreError;
use tokio::time::Instant;

use super::GiveUpCheck;
use super::age_limit::AgeLimit;
use super::log_start::TIMER_HORIZON;
use crate::partition::{MessageScanner, TopicFilter};
use crate::subscription::worker::context::WorkerContext;
use crate::subscription::worker::read::reader::BatchReader;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// Lets the letters of a steady stream share their writes, and is a quarter of the shortest margin before expiry.
const INTERVAL: Duration = Duration::from_millis(500);
/// Room for the letters of the messages that have been read ahead, which is 32 MiB for each of 32 partitions by default.
const SPARE_DISK_BYTES: u64 = 1 << 30;

/// Starts the task if the state calls for it. Otherwise returns when it will, if that is soon.
pub fn schedule(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState, now: Instant) -> Option<Instant> {
    let context = &worker.context;
    if matches!(state.expiry.give_up, GiveUpCheck::Distant | GiveUpCheck::Running) {
        return None;
    }
    let report = state.delivery.report();
    if (report.oldest.is_none() && !state.reading.has_unread()) || state.is_closed() || context.scope.stop.is_cancelled() {
        return None;
    }
    if state.expiry.give_up == GiveUpCheck::Unknown {
        state.expiry.give_up = next_check(context, state, report.oldest.unwrap_or(report.read_position.id), now, Duration::ZERO);
    }
    let GiveUpCheck::At(at) = state.expiry.give_up else { return None };
    if at > now && !(state.delivery.needs(Need::GivenUp) && can_read(state, now)) {
        return Some(at);
    }
    state.expiry.give_up = GiveUpCheck::Running;
    context.scope.spawn_until_stop(run(Arc::clone(worker)));
    None
}

/// Makes the age of the messages after this position count from now, and keeps their tasks' policies from skipping them.
pub fn note_replay(context: &WorkerContext, state: &mut WorkerState, position: MessageId) {
    let mut past = state.checkpoint.past();
    // An earlier seek still counts while some of its messages are unfinished.
    let earlier = past.replayed.filter(|earlier| earlier.at >= state.checkpoint.current().id.timestamp);
    let from = earlier.map_or(position.timestamp, |earlier| earlier.from.min(position.timestamp));
    past.replayed = Some(Replayed::new(from, context.store.now().latest_ms));
    state.checkpoint.set_past(past);
    state.checkpoint.touch();
    state.expiry.review_give_up();
}

fn age_limit(context: &WorkerContext, state: &WorkerState) -> Option<AgeLimit> {
    let replayed = state.checkpoint.past().replayed;
    // A new subscriber gets its creation time before its options, so they are read in the opposite order.
    let option = context.options().give_up_after();
    let created = context.reporter.calls.created();
    AgeLimit::new(option, context.retention.ttl_ms(), replayed, created).filter(|_| context.can_dead_letter())
}

/// No unfinished message is older than `oldest`.
fn next_check(context: &WorkerContext, state: &WorkerState, oldest: MessageId, now: Instant, at_least: Duration) -> GiveUpCheck {
    let left = age_limit(context, state).map(|limit| limit.time_left(oldest.timestamp, &context.store.now()));
    match left {
        Some(left) if left < TIMER_HORIZON && !is_suspended(context) => GiveUpCheck::At(now + left.max(at_least)),
        _ => GiveUpCheck::Distant,
    }
}

fn is_suspended(context: &WorkerContext) -> bool {
    context.gate.is_held() || context.gate.is_disabled()
}

fn can_read(state: &WorkerState, now: Instant) -> bool {
    state.reading.can_read(now) && !state.scheduling.is_in_turn() && !state.reading.is_suspended(now)
}

/// A letter is a copy, and a message that waits for its letter is not delivered. Letters that filled the disk would therefore stop the
/// work that can free it. A duration still applies, because it says that older messages must not be delivered.
fn lacks_space(context: &WorkerContext) -> bool {
    context.options().give_up_after() == GiveUpAfter::Ttl
        && context.store.free_bytes().is_some_and(|free| free < SPARE_DISK_BYTES)
}

/// The id below which messages are given up now.
fn cutoff(worker: &SubscriptionWorker, state: &WorkerState, lacks_space: bool) -> MessageId {
    let context = &worker.context;
    // A job that is still running since before a restart may finish first, so its worker gets time to name it.
    let may_be_named = state.delivery.hold().awaits_jobs() && state.takeover.age() < context.options().worker_timeout();
    let is_stopped = lacks_space || state.delivery.is_held() || is_suspended(context);
    if may_be_named || is_stopped || context.gate.is_leaving(worker.partition()) {
        return MessageId::MIN;
    }
    MessageId::new(age_limit(context, state).map_or(0, |limit| limit.cutoff_ms(&context.store.now())), 0)
}

/// Makes one check and at most one read. The last update starts the task again if there is more to read.
async fn run(worker: Arc<SubscriptionWorker>) {
    let context = &worker.context;
    let reader = BatchReader::without_sender(&worker);
    let memory = reader.reserve().await;
    let lacks_space = lacks_space(context);
    let (report, below) = {
        let state = worker.lock();
        (state.delivery.report(), cutoff(&worker, &state, lacks_space))
    };
    let read_to = report.read_position.id;
    // The checkpoint of a quiet queue is old although its next message is not. A store error is reported by the next read.
    let unread = if read_to < below { first_after(&worker, read_to).await.ok() } else { None };
    let (action, epoch) = worker.update(|state| {
        let below = cutoff(&worker, state, lacks_space);
        let has_old_unread = unread.is_some_and(|unread| unread < below);
        let read_end = state.delivery.report().read_position.id.successor();
        state.handle(Event::GiveUp(if has_old_unread { below } else { below.min(read_end) }));
        if let Some(limit) = age_limit(context, state) {
            state.handle(Event::Expiring(below.min(MessageId::new(limit.expiring_ms(&context.store.now()), 0))));
        }
        let action = if can_read(state, Instant::now()) { state.poll(Demand::GivenUp) } else { None };
        (action, state.reading.epoch())
    });
    if let Some(Action::Read(messages)) = action
        && let Err(error) = reader.read(messages, epoch).await
    {
        reader.on_error(&error);
    }
    drop(memory);
    worker.update(|state| {
        let report = state.delivery.report();
        let unread = if report.read_position.id == read_to { unread } else { None };
        let oldest = report.oldest.or(unread).unwrap_or(report.read_position.id);
        state.expiry.give_up = next_check(context, state, oldest, Instant::now(), INTERVAL);
    });
}

/// The id of the next message of any topic. If there is none yet, it will be no older than the result.
async fn first_after(worker: &SubscriptionWorker, id: MessageId) -> Result<MessageId, StoreError> {
    let store = &worker.context.store;
    let now = MessageId::new(store.now().earliest_ms, 0);
    let mut scanner =
        MessageScanner::new(Arc::clone(store), worker.partition(), TopicFilter::default(), id.successor(), MessageId::MAX);
    Ok(scanner.next_message().await?.map_or(now, |slice| slice.first))
}
