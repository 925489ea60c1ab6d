//! Finds the messages of a running job in the record or the log, and starts a call for them.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Action, Demand, Event, Rows, Unadopted};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::{Instant, sleep_until, timeout};

use super::hold::Jobs;
use super::host::Host;
use super::keeper::Keeper;
use super::reader::BatchReader;
use super::state::WorkerState;
use crate::partition::{Found, look_up};
use crate::subscription::endpoint::{Batch, await_workers};
use crate::time::Moment;

/// A worker's jobs are adopted in turn, and must not wait for a dead-letter queue that is offline.
const LETTER_TIMEOUT: Duration = Duration::from_millis(250);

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
    let topic = topic_of_first(&**worker, ids).await;
    let mut batch = match (start_call(worker, ids, attempt, Arc::clone(&endpoint), began).await, ids) {
        // A job that runs for long is alone in its call.
        (Err(Unadopted::Never), &[id]) => start_redriven_call(worker, id, endpoint, began).await?,
        (result, _) => result?,
    };
    if let Some(topic) = topic {
        batch.note_topic(batch.first, &topic);
    }
    Ok(batch)
}

/// The list of attempts needs it if the job fails.
async fn topic_of_first(worker: &impl Host, ids: &[MessageId]) -> Option<Vec<u8>> {
    let first = *ids.first()?;
    let _one_at_a_time = worker.context().adopting.lock().await;
    let slice = fetch(worker, first).await.ok()?;
    slice.messages().flatten().next().map(|message| message.topic.to_vec())
}

async fn fetch(worker: &impl Host, id: MessageId) -> Result<StoredSlice, Unadopted> {
    match look_up(&*worker.context().store, worker.partition(), id).await {
        Ok(Found::Stored(slice)) => Ok(slice),
        Ok(_) => Err(Unadopted::Never),
        Err(_) => Err(Unadopted::NotYet),
    }
}

async fn start_call(
    worker: &Arc<impl Host>,
    ids: &[MessageId],
    attempt: u32,
    endpoint: Arc<str>,
    began: Moment,
) -> Result<Batch, Unadopted> {
    let _one_at_a_time = worker.context().adopting.lock().await;
    let _exclusive = Exclusive::new(worker);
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
                Some(Action::Send(request)) => return Ok(state.start_adopted(request, ids, endpoint, began)),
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
