//! Finds the messages of a running job in the record or the log, and starts a call for them.

use std::sync::Arc;

use hqueue_delivery::{Action, Demand, Event, Rows, Unadopted};
use hqueue_protocol::id::MessageId;
use tokio::time::{Instant, sleep};

use super::hold::Jobs;
use super::host::Host;
use super::keeper::Keeper;
use super::reader::BatchReader;
use super::state::WorkerState;
use crate::partition::{Found, look_up};
use crate::subscription::endpoint::{Batch, await_workers};
use crate::subscription::outcome::JOB_GRACE;
use crate::time::Moment;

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
    endpoint: Arc<str>,
    began: Moment,
) -> Result<Batch, Unadopted> {
    let topic = topic_of_first(&**worker, ids).await;
    let mut batch = start_call(worker, ids, endpoint, began).await?;
    if let Some(topic) = topic {
        batch.note_topic(batch.first, &topic);
    }
    Ok(batch)
}

/// The list of attempts needs it if the job fails.
async fn topic_of_first(worker: &impl Host, ids: &[MessageId]) -> Option<Vec<u8>> {
    let first = *ids.first()?;
    let _one_at_a_time = worker.context().adopting.lock().await;
    let Ok(Found::Stored(slice)) = look_up(&*worker.context().store, worker.partition(), first).await else { return None };
    slice.messages().flatten().next().map(|message| message.topic.to_vec())
}

async fn start_call(worker: &Arc<impl Host>, ids: &[MessageId], endpoint: Arc<str>, began: Moment) -> Result<Batch, Unadopted> {
    let _one_at_a_time = worker.context().adopting.lock().await;
    let _exclusive = Exclusive::new(worker);
    let reader = BatchReader::without_sender(worker);
    let mut keeper = Keeper::new(worker).await;
    // The keeper or the next sender reports a store error.
    keeper.load(Rows::Of { ids, key: None }).await.ok_or(Unadopted::NotYet)?;
    loop {
        let (step, epoch) = {
            let state: &mut WorkerState = &mut worker.lock();
            let demand = Demand::Adoption { ids, can_read: state.reading.has_unread };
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
            Some(Action::Scan(queries)) => keeper.scan(&queries).await.ok_or(Unadopted::NotYet)?,
            _ => return Err(Unadopted::NotYet),
        }
    }
}

/// Gives the workers of these jobs time to report, and then keeps the jobs of those that have not.
pub(super) async fn search(worker: Arc<impl Host>, jobs: Jobs) {
    let since = Instant::now();
    sleep(JOB_GRACE).await;
    await_workers(&worker.context().dispatcher, &(Arc::clone(&worker) as _), &jobs, since).await;
    worker.update(|state| state.hold.end_search(worker.context().gate.is_leaving(worker.partition())));
}
