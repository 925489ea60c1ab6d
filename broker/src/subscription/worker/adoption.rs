//! Finds the messages of a running job in the record or the log, and starts a call for them.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Action, Demand, Event, Request, Rows, TopicId, TopicRuns, Unadopted};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::{Instant, sleep_until, timeout};

use super::hold::Jobs;
use super::host::Host;
use super::keeper::Keeper;
use super::overtaken;
use super::reader::BatchReader;
use super::state::WorkerState;
use crate::partition::{Found, look_up};
use crate::subscription::endpoint::{Batch, await_workers};
use crate::subscription::report::CallTally;
use crate::time::Moment;

/// A worker's jobs are adopted in turn, and must not wait for a dead-letter queue that is offline.
const LETTER_TIMEOUT: Duration = Duration::from_millis(250);
/// For the same reason, only this many messages of a call are read for their topics.
const MAX_TOPIC_READS: usize = 32;

/// No sender reads from the partition while this exists.
struct Exclusive<'a, W: Host>(&'a Arc<W>);

impl<'a, W: Host> Exclusive<'a, W> {
    fn new(worker: &'a Arc<W>) -> Self {
        worker.update(|state| {
            state.hold.adoptions += 1;
            state.reading.restart();
        });
        Self(worker)
    }
}

impl<W: Host> Drop for Exclusive<'_, W> {
    fn drop(&mut self) {
        self.0.update(|state| {
            state.hold.adoptions -= 1;
            state.reading.restart();
        });
    }
}

pub(super) async fn adopt(
    worker: &Arc<impl Host>,
    ids: &[MessageId],
    attempt: u32,
    endpoint: Arc<str>,
    began: Moment,
) -> Result<Batch, Unadopted> {
    let topics = topics_of(&**worker, ids).await;
    let mut result = start_call(worker, ids, attempt, Arc::clone(&endpoint), began).await;
    if matches!(result, Err(Unadopted::Never)) {
        result = hold_overtaken(worker, ids, Arc::clone(&endpoint), began).await;
    }
    let mut batch = match (result, ids) {
        // A job that runs for long is alone in its call.
        (Err(Unadopted::Never), &[id]) => start_redriven_call(worker, id, endpoint, began).await?,
        (result, _) => result?,
    };
    let mut runs = TopicRuns::default();
    for (id, topic) in ids.iter().zip(&topics) {
        batch.note_topic(*id, topic);
        runs.push(worker.context().reporter.tasks.admit(topic));
    }
    // No task has the empty topic, so these are counted with the rest.
    for _ in topics.len()..ids.len() {
        runs.push(TopicId::of(b""));
    }
    batch.tally = CallTally::new(runs);
    Ok(batch)
}

/// The topics of the first messages. The list of attempts needs one if the job fails, and the figures by task need all.
async fn topics_of(worker: &impl Host, ids: &[MessageId]) -> Vec<Vec<u8>> {
    let wanted = if worker.context().reporter.tasks.is_enabled() { MAX_TOPIC_READS } else { 1 };
    let _one_at_a_time = worker.context().adopting.lock().await;
    let mut topics = Vec::new();
    for id in ids.iter().take(wanted) {
        let Ok(slice) = fetch(worker, *id).await else { break };
        topics.extend(slice.messages().flatten().next().map(|message| message.topic.to_vec()));
    }
    topics
}

async fn fetch(worker: &impl Host, id: MessageId) -> Result<StoredSlice, Unadopted> {
    match look_up(&*worker.context().store, worker.partition(), id).await {
        Ok(Found::Stored(slice)) => Ok(slice),
        Ok(_) => Err(Unadopted::Never),
        Err(_) => Err(Unadopted::NotYet),
    }
}

pub(super) async fn start_call(
    worker: &Arc<impl Host>,
    ids: &[MessageId],
    attempt: u32,
    endpoint: Arc<str>,
    began: Moment,
) -> Result<Batch, Unadopted> {
    let _one_at_a_time = worker.context().adopting.lock().await;
    let _exclusive = Exclusive::new(worker);
    claim(worker, ids, attempt, |state, request| state.start_adopted(request, ids, endpoint, began)).await
}

/// Starts a call that holds the messages which a job has [overtaken].
async fn hold_overtaken(
    worker: &Arc<impl Host>,
    ids: &[MessageId],
    endpoint: Arc<str>,
    began: Moment,
) -> Result<Batch, Unadopted> {
    if worker.lock().hold.is_repositioned || !ids.is_sorted_by(|a, b| a < b) {
        return Err(Unadopted::Never);
    }
    let _one_at_a_time = worker.context().adopting.lock().await;
    let _exclusive = Exclusive::new(worker);
    let held = overtaken::find(worker, ids).await.ok_or(Unadopted::Never)?;
    let start = |state: &mut WorkerState, mut request: Request| {
        // Reports show the job, and not the messages that wait for it.
        request.gaps.clear();
        state.hold.overtaking.insert(request.call, ids.to_vec());
        state.start_adopted(request, ids, endpoint, began)
    };
    let mut batch = claim(worker, &held, 0, start).await?;
    batch.has_overtaken = true;
    Ok(batch)
}

/// Begins a call for these messages in the state machine, and passes it to `start` under the same lock.
async fn claim(
    worker: &Arc<impl Host>,
    ids: &[MessageId],
    attempt: u32,
    start: impl FnOnce(&mut WorkerState, Request) -> Batch,
) -> Result<Batch, Unadopted> {
    let reader = BatchReader::without_sender(worker);
    let mut keeper = Keeper::new(worker).await;
    // The keeper or the next sender reports a store error.
    keeper.load(Rows::Of { ids, message: None }).await.ok_or(Unadopted::NotYet)?;
    // A worker repeats a recent result to each new owner, and an earlier owner may have counted that failure.
    if ids.first().is_some_and(|first| (1..=worker.lock().delivery.details().attempts_of(*first)).contains(&attempt)) {
        return Err(Unadopted::Never);
    }
    let mut fetched = None;
    loop {
        let (step, epoch) = {
            let state: &mut WorkerState = &mut worker.lock();
            let demand = Demand::Adoption { ids, fetched: fetched.as_ref(), can_read: state.reading.has_unread };
            match state.poll(demand) {
                Some(Action::Send(request)) => return Ok(start(state, request)),
                Some(Action::Refuse(why)) => return Err(why),
                step => {
                    // The reservation covers one read.
                    state.handle(Event::Evict);
                    (step, state.reading.epoch)
                }
            }
        };
        match step {
            Some(Action::Read(messages)) => {
                let _memory = reader.reserve().await;
                reader.read(messages, epoch).await.map_err(|_| Unadopted::NotYet)?;
            }
            Some(Action::Fetch(id)) => {
                let slice = fetched.insert(fetch(&**worker, id).await?);
                let message = slice.messages().flatten().next();
                keeper.load(Rows::Of { ids: &[], message: message.as_ref() }).await.ok_or(Unadopted::NotYet)?;
            }
            Some(Action::Scan(queries)) => keeper.scan(&queries).await.ok_or(Unadopted::NotYet)?,
            _ => return Err(Unadopted::NotYet),
        }
    }
}

/// Adopts a finished message if it has a dead letter, so that the letter is removed if the job succeeds.
async fn start_redriven_call(
    worker: &Arc<impl Host>,
    id: MessageId,
    endpoint: Arc<str>,
    began: Moment,
) -> Result<Batch, Unadopted> {
    let context = worker.context();
    let search = context.letters.has(&context.reporter.queue, &context.reporter.name, worker.partition(), id);
    match timeout(LETTER_TIMEOUT, search).await {
        Ok(Ok(true)) => {}
        Ok(Ok(false)) => return Err(Unadopted::Never),
        _ => return Err(Unadopted::NotYet),
    }
    let _one_at_a_time = context.adopting.lock().await;
    let slice = fetch(&**worker, id).await?;
    worker.update(|state| match state.poll(Demand::LetterAdoption(&slice)) {
        Some(Action::Send(request)) => Ok(state.start_adopted(request, &[id], endpoint, began)),
        Some(Action::Refuse(why)) => Err(why),
        _ => Err(Unadopted::Never),
    })
}

/// Gives the workers of these jobs time to report, and then keeps the jobs of those that have not.
pub(super) async fn search(worker: Arc<impl Host>, jobs: Jobs) {
    let since = Instant::now();
    // The hold lasts a full grace from the latest release. Jobs that were released during the previous search have had part of it.
    let until = worker.lock().hold.until();
    sleep_until(until.unwrap_or(since)).await;
    await_workers(&worker.context().dispatcher, &(Arc::clone(&worker) as _), &jobs, since).await;
    worker.update(|state| state.hold.end_search(worker.context().gate.is_leaving(worker.partition())));
}
