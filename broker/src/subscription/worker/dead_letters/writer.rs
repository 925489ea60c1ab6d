//! The task that stores a partition's dead letters, in batches. Later messages wait for a letter only while that works promptly.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hqueue_delivery::{Action, Demand, Event, Letter, MessageState, Need, TopicId};
use hqueue_protocol::JobId;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use hqueue_storage::store::StoreError;
use tokio::time::{Instant, sleep, timeout};

use super::cause::add_causes;
use super::gate::{LetterPass, WRITE_BYTES};
use super::removal;
use crate::memory::Tenant;
use crate::partition::{MessageScanner, TopicFilter};
use crate::problem::redaction::redacted;
use crate::subscription::letter::DeadLetter;
use crate::subscription::report::Reporter;
use crate::subscription::worker::account::Circumstances;
use crate::subscription::worker::context::WorkerContext;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;
use crate::wire::job_id;

const BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
/// A write that takes longer returns its share of the budget, which other subscriptions may be waiting for.
const SLOW_WRITE: Duration = Duration::from_millis(200);
/// After this long, later messages stop waiting for the write.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// A batch of this size still shares its sync with those of other partitions. A larger letter is written alone.
const BATCH_BYTES: usize = 240 << 10;
/// The memory of a letter apart from its message, error and stack trace, which is mostly its headers.
const LETTER_BYTES: usize = 1 << 10;
/// The letters of one key are often close together, but they may each need a read.
const READ_BYTES: usize = 64 << 10;
/// Keeps the reads of a batch from a remote store well within `MAX_WAIT`.
const MAX_READS: usize = 64;

/// The first letters of an action, with their messages.
#[derive(Default)]
struct LetterBatch {
    letters: Vec<DeadLetter>,
    /// One for each letter that the batch covers.
    fates: Vec<Fate>,
    bytes: usize,
}

/// What becomes of a condemned message, with its topic.
enum Fate {
    Letter(TopicId, JobId),
    Cancelled(TopicId),
    Gone,
    /// It has ended while it was being read. A cancel can do that, and is forgotten once the checkpoint has passed the job.
    Ended,
}

/// Starts the task if the state calls for it.
pub fn schedule(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState) {
    if !has_letters(&worker.context, state) {
        // A seek can leave traces whose letters are never stored.
        state.letters.traces.clear();
    } else if !state.letters.is_storing {
        state.letters.is_storing = true;
        worker.context.scope.spawn(run(Arc::clone(worker)));
    }
}

/// Follows the end of a call. While writes are slow, nothing waits for a new letter either.
pub fn extend_delay(state: &mut WorkerState) {
    if state.letters.are_delayed && state.delivery.needs(Need::Letters) {
        delay(state);
    }
}

/// Lets later messages overtake the letters that are not stored yet.
fn delay(state: &mut WorkerState) {
    state.letters.are_delayed = true;
    state.handle(Event::DeadLettersDelayed);
}

fn has_letters(context: &WorkerContext, state: &WorkerState) -> bool {
    state.delivery.needs(Need::Letters) && !state.is_closed() && !context.scope.stop.is_cancelled()
}

/// Stores one batch. The last update starts the task again if more letters are waiting.
async fn run(worker: Arc<SubscriptionWorker>) {
    let context = &worker.context;
    // Without ordering, no message waits for a letter.
    if context.options().ordering == hqueue_metadata::Ordering::None && context.letter_gate.is_open() {
        context.letter_gate.gather().await;
    }
    let mut storing = pin!(store(&worker));
    let result = loop {
        match timeout(MAX_WAIT, &mut storing).await {
            Ok(result) => break result,
            Err(_) if context.scope.abort.is_cancelled() => return,
            Err(_) => worker.update(delay),
        }
    };
    if let Err(reason) = result {
        worker.update(|state| {
            if let Some(skip) = state.letters.skip.take() {
                // The requester may have timed out.
                let _ = skip.1.send(Err(format!("{reason}; the broker keeps trying")));
            }
            delay(state);
        });
        context.reporter.note_error(&format!("cannot store a dead letter, so the checkpoint waits: {reason}"));
        context.scope.stop.run_until_cancelled(sleep(context.options().retry_min.clamp(BACKOFF.0, BACKOFF.1))).await;
    }
    worker.update(|state| state.letters.is_storing = false);
}

async fn store(worker: &Arc<SubscriptionWorker>) -> Result<(), String> {
    let context = &worker.context;
    let turn = context.letter_gate.enter().await;
    let limit = if context.letter_gate.is_open() { BATCH_BYTES / LETTER_BYTES } else { 1 };
    let action = worker.update(|state| if has_letters(context, state) { state.poll(Demand::Letters(limit)) } else { None });
    let Some(Action::StoreLetters(mut letters)) = action else { return Ok(()) };
    add_causes(&mut letters, context, worker.partition());
    removal::spare(worker, &letters).await;
    let fates = write(worker, &letters, turn).await?;
    worker.update(|state| finish(context, worker.partition(), state, letters.iter().zip(fates)));
    worker.command_signal.notify();
    Ok(())
}

/// Finishes and logs the letters of a batch.
fn finish<'a>(context: &WorkerContext, partition: i16, state: &mut WorkerState, batch: impl Iterator<Item = (&'a Letter, Fate)>) {
    let mut stored = Vec::new();
    for (letter, fate) in batch {
        let id = letter.id;
        state.letters.traces.remove(&id);
        // After a seek, or once another worker has taken over, it is no longer ours to finish.
        let is_waiting = state.delivery.details().state_of(id) == Some(MessageState::DeadLettering);
        if state.is_closed() || !is_waiting || matches!(fate, Fate::Ended) {
            continue;
        }
        if let Fate::Letter(topic, job) = fate {
            if let Some(skip) = state.letters.skip.take_if(|skip| skip.0 == id) {
                // The requester may have timed out.
                let _ = skip.1.send(Ok(()));
            }
            state.handle_with(Event::DeadLettered(id), Circumstances::Letter(letter, topic));
            stored.push((letter, job));
        } else if let Fate::Cancelled(topic) = fate {
            state.handle(Event::LetterCancelled(id, topic));
            // It says nothing about the dead-letter queue.
            continue;
        } else {
            state.handle(Event::LetterMissed(id));
        }
        state.letters.are_delayed = false;
    }
    let Reporter { queue, name: subscriber, .. } = &*context.reporter;
    // A message that has failed gets a line of its own. Those that were never tried share one.
    let share_a_line =
        |one: &Letter, next: &Letter| one.attempts == 0 && next.attempts == 0 && redacted(&one.error) == redacted(&next.error);
    for group in stored.chunk_by(|(one, _), (next, _)| share_a_line(one, next)) {
        let Some((Letter { id, attempts, error }, job_id)) = group.first() else { continue };
        tracing::warn!(
            queue, subscriber, partition, %id, attempts, count = group.len(), event = "dead_lettered", %job_id,
            "dead-lettered: {}", redacted(error)
        );
    }
}

/// Stores the first of these letters, and returns the fate of each.
async fn write(worker: &Arc<SubscriptionWorker>, letters: &[Letter], turn: LetterPass<'_>) -> Result<Vec<Fate>, String> {
    let context = &worker.context;
    let pool = &context.budget.letters;
    let tenant = Tenant::anonymous(None, context.reporter.queue.as_bytes());
    let mut grant = None;
    let (batch, mut memory) = loop {
        let memory = context.budget.reserve(if letters.len() > 1 { BATCH_BYTES + READ_BYTES } else { 0 }).await;
        let batch = read(worker, letters).await.map_err(|error| error.to_string())?;
        if batch.letters.is_empty() {
            return Ok(batch.fates);
        }
        let needed = batch.bytes + WRITE_BYTES;
        grant = grant.or_else(|| pool.try_reserve(tenant, needed));
        if grant.is_some() {
            break (batch, memory);
        }
        // Waiting letters hold no memory, so they cannot delay deliveries. They are read again afterwards.
        drop((batch, memory));
        grant = Some(pool.reserve(tenant, needed).await);
    };
    memory.shrink_to(batch.bytes);
    let mut keep = pin!(turn.write(batch.bytes, context.letters.keep(batch.letters)));
    let quick = timeout(SLOW_WRITE, &mut keep).await;
    drop(memory);
    match quick {
        Ok(result) => result?,
        Err(_) => keep.await?,
    }
    drop(grant);
    Ok(batch.fates)
}

/// Reads the messages of as many letters as fit in a batch. The letters are sorted by id.
async fn read(worker: &Arc<SubscriptionWorker>, letters: &[Letter]) -> Result<LetterBatch, StoreError> {
    let context = &worker.context;
    let partition = worker.partition();
    let mut batch = LetterBatch::default();
    let Some((first, last)) = letters.first().zip(letters.last()) else { return Ok(batch) };
    let mut scanner =
        MessageScanner::new(Arc::clone(&context.store), partition, TopicFilter::default(), first.id, last.id.successor());
    let mut reads = 0;
    let mut next: Option<StoredSlice> = None;
    for letter in letters {
        while next.as_ref().is_none_or(|message| message.first < letter.id) {
            if scanner.is_hand_empty() {
                if reads == MAX_READS {
                    return Ok(batch);
                }
                reads += 1;
                scanner.reset(letter.id, None);
                scanner.fill_cold(1, if letter.id == last.id { 1 } else { READ_BYTES }).await?;
            }
            next = scanner.take(1, usize::MAX)?.pop();
            if next.is_none() {
                break;
            }
        }
        let Some(mut message) = next.take_if(|message| message.first == letter.id) else {
            batch.fates.push(Fate::Gone);
            continue;
        };
        if let Some(fate) = message.messages().flatten().next().and_then(|job| fate_without_letter(worker, &job)) {
            batch.fates.push(fate);
            continue;
        }
        let trace = trace_of(worker, letter);
        let bytes = message.bytes.len() + letter.error.len() + trace.as_ref().map_or(0, String::len) + LETTER_BYTES;
        if batch.bytes + bytes <= BATCH_BYTES {
            // A copy does not keep the rest of its block in memory.
            message.bytes = Bytes::copy_from_slice(&message.bytes);
        } else if !batch.letters.is_empty() {
            break;
        }
        batch.bytes += bytes;
        let described = message.messages().flatten().next().map(|stored| (stored.topic, job_id(&stored)));
        let (topic, job) = described.unwrap_or((&[], JobId::Stored { partition, id: letter.id }));
        batch.fates.push(Fate::Letter(context.reporter.tasks.admit(topic), job));
        batch.letters.push(DeadLetter {
            queue: context.reporter.queue.clone(),
            subscriber: context.reporter.name.clone(),
            partition,
            message,
            attempts: letter.attempts,
            error: letter.error.to_string(),
            trace,
        });
        if batch.bytes >= BATCH_BYTES {
            break;
        }
    }
    Ok(batch)
}

fn fate_without_letter(worker: &SubscriptionWorker, job: &StoredMessage<'_>) -> Option<Fate> {
    let state = worker.lock();
    let details = state.delivery.details();
    if details.is_cancelled(job.id, Some(job)) {
        drop(state);
        return Some(Fate::Cancelled(worker.context.reporter.tasks.admit(job.topic)));
    }
    details.message(job.id, Some(job), false, Instant::now()).is_finished.then_some(Fate::Ended)
}

/// No trace is held for a message that is skipped or given up some time after it failed, but the recent failures may still have it.
fn trace_of(worker: &Arc<SubscriptionWorker>, letter: &Letter) -> Option<String> {
    let held = worker.lock().letters.traces.get(&letter.id).map(|trace| trace.text().to_owned());
    if held.is_some() || letter.attempts == 0 {
        return held;
    }
    worker.context.reporter.calls.last_trace(worker.partition(), letter.id)
}
