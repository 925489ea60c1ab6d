//! The task that stores a partition's dead letters. Later messages wait for a letter only while that works promptly.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::{sleep, timeout};

use super::context::WorkerContext;
use super::letter_gate::{LetterPass, WRITE_BYTES};
use super::state::{Update, WorkerState};
use super::subscription_worker::SubscriptionWorker;
use crate::memory::Tenant;
use crate::partition::{MessageScanner, TopicFilter};
use crate::subscription::letter::DeadLetter;
use crate::subscription::report::{Reporter, What};
use crate::webhook::without_excerpt;
use hqueue_delivery::{Event, Letter};

const BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
/// A write that takes longer returns its share of the budget, which other subscriptions may be waiting for.
const SLOW_WRITE: Duration = Duration::from_millis(200);
/// After this long, later messages stop waiting for the write.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// The most letters of one partition that are written together.
const MAX_GROUP: usize = 64;

pub(super) async fn store_all(context: Arc<WorkerContext>, partition: i16, worker: Arc<SubscriptionWorker>) {
    let next = |state: &mut WorkerState| {
        let limit = if context.letter_gate.is_open() { MAX_GROUP } else { 1 };
        let letters = if is_running(&context, state) { state.delivery.letters(limit) } else { Vec::new() };
        // During shutdown the flag stays set, so that no other task starts.
        state.letters.is_storing = !letters.is_empty() || context.scope.stop.is_cancelled();
        Some(letters).filter(|letters| !letters.is_empty())
    };
    let store = |letter: Letter| async {
        let turn = context.letter_gate.enter().await;
        if !worker.update(|state| is_running(&context, state) && is_pending(state, &letter)) {
            return None;
        }
        Some((write(&context, partition, &letter, turn).await, letter))
    };
    loop {
        // Without ordering, no message waits for a letter.
        if context.options().ordering == hqueue_metadata::Ordering::None && context.letter_gate.is_open() {
            context.letter_gate.gather().await;
        }
        let Some(letters) = worker.update(next) else { return };
        let (mut writes, mut failure) = (letters.into_iter().map(store).collect::<FuturesUnordered<_>>(), None);
        loop {
            match timeout(MAX_WAIT, writes.next()).await {
                Ok(Some(Some((result, letter)))) => {
                    worker.update(|state| apply(&context, partition, state, &letter, &result));
                    worker.has_results.notify_waiters();
                    failure = failure.or(result.err());
                }
                Ok(Some(None)) => {}
                Ok(None) => break,
                Err(_) if context.scope.abort.is_cancelled() => return,
                Err(_) => worker.update(WorkerState::delay_letters),
            }
        }
        if let Some(reason) = failure {
            context.reporter.note_error(&format!("cannot store a dead letter, so the checkpoint waits: {reason}"));
            context.scope.stop.run_until_cancelled(sleep(context.options().retry_min.clamp(BACKOFF.0, BACKOFF.1))).await;
        }
    }
}

fn is_running(context: &WorkerContext, state: &WorkerState) -> bool {
    !state.is_closed && !context.scope.stop.is_cancelled()
}

fn is_pending(state: &WorkerState, letter: &Letter) -> bool {
    state.delivery.view().is_letter(letter.id)
}

fn apply(context: &WorkerContext, partition: i16, state: &mut WorkerState, letter: &Letter, result: &Result<bool, String>) {
    let (Reporter { queue, name: subscriber, counters, .. }, Letter { id, attempts, error }) = (&*context.reporter, letter);
    // After a seek, or once another worker has taken over, it is no longer ours to finish.
    if state.is_closed || !is_pending(state, letter) {
        return;
    }
    if let Some(skip) = state.letters.skip.take_if(|skip| (skip.0 == *id && *result == Ok(true)) || result.is_err()) {
        // The requester may have timed out.
        let _ = skip.1.send(result.clone().map(drop).map_err(|reason| format!("{reason}; the broker keeps trying")));
    }
    match result {
        Ok(true) => {
            counters.dead_lettered.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(
                queue, subscriber, partition, %id, attempts, event = "dead_lettered",
                "dead-lettered: {}", without_excerpt(error)
            );
            context.note(partition, What::Buried { id: *id });
        }
        Ok(false) => {
            state.count_missing(context, partition, id.predecessor(), 1, 0);
            context.note(partition, What::Missed { from: *id, to: id.successor() });
        }
        Err(_) => return state.delay_letters(),
    }
    state.letters.are_delayed = false;
    state.handle(Event::DeadLettered(*id));
}

/// Returns false if the message has expired in the meantime.
async fn write(context: &WorkerContext, partition: i16, letter: &Letter, turn: LetterPass<'_>) -> Result<bool, String> {
    let Letter { id, attempts, error } = letter.clone();
    let (pool, tenant) = (&context.budget.letters, Tenant::anonymous(None, context.reporter.queue.as_bytes()));
    let mut grant = None;
    let (message, mut memory) = loop {
        let memory = context.budget.reserve(0).await;
        let Some(message) = read(context, partition, id).await? else { return Ok(false) };
        let needed = message.bytes.len() + WRITE_BYTES;
        grant = grant.or_else(|| pool.try_reserve(tenant, needed));
        if grant.is_some() {
            break (message, memory);
        }
        // A waiting letter holds no memory, so it cannot delay deliveries. It is read again afterwards.
        drop((message, memory));
        grant = Some(pool.reserve(tenant, needed).await);
    };
    let bytes = message.bytes.len();
    memory.shrink_to(bytes);
    let (queue, subscriber) = (context.reporter.queue.clone(), context.reporter.name.clone());
    let mut keep =
        pin!(turn.write(bytes, context.letters.keep(DeadLetter { queue, subscriber, partition, message, attempts, error })));
    let quick = timeout(SLOW_WRITE, &mut keep).await;
    drop(memory);
    match quick {
        Ok(result) => result?,
        Err(_) => keep.await?,
    }
    drop(grant);
    Ok(true)
}

async fn read(context: &WorkerContext, partition: i16, id: MessageId) -> Result<Option<StoredSlice>, String> {
    let mut scanner = MessageScanner::new(Arc::clone(&context.store), partition, TopicFilter::default(), id, id.successor());
    let found = scanner.fill_cold(1, 1).await.and_then(|_| scanner.take(1, usize::MAX));
    Ok(found.map_err(|error| error.to_string())?.pop())
}
