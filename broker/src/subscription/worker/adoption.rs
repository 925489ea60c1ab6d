//! Finds the messages of a running job in the record or the log, and starts a call for them.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use tokio::time::{Instant, sleep};

use super::hold::Jobs;
use super::keeper::Keeper;
use super::reader::BatchReader;
use super::state::{Update, WorkerState};
use super::subscription_worker::SubscriptionWorker;
use crate::subscription::delivery::{Adoption, Event, Unadopted};
use crate::subscription::endpoint::{Batch, await_workers};
use crate::subscription::outcome::JOB_GRACE;

/// No sender reads from the partition while this exists.
struct Exclusive<'a>(&'a Arc<SubscriptionWorker>);

impl<'a> Exclusive<'a> {
    fn new(worker: &'a Arc<SubscriptionWorker>) -> Self {
        worker.update(|state| {
            state.hold.adoptions += 1;
            state.reading.restart();
        });
        Self(worker)
    }
}

impl Drop for Exclusive<'_> {
    fn drop(&mut self) {
        self.0.update(|state| {
            state.hold.adoptions -= 1;
            state.reading.restart();
        });
    }
}

pub(super) async fn adopt(worker: &Arc<SubscriptionWorker>, ids: &[MessageId], endpoint: Arc<str>) -> Result<Batch, Unadopted> {
    let _one_at_a_time = worker.context.adopting.lock().await;
    let _exclusive = Exclusive::new(worker);
    let reader = BatchReader::without_sender(worker);
    let mut keeper = Keeper::new(worker).await;
    // The keeper or the next sender reports a store error.
    keeper.load(ids, None).await.ok_or(Unadopted::NotYet)?;
    loop {
        let (step, epoch) = {
            let state: &mut WorkerState = &mut worker.state.lock();
            match state.delivery.adopt(ids, state.reading.has_unread)? {
                Adoption::Done(request) => return Ok(state.start_adopted(request, ids, endpoint)),
                step => {
                    // The reservation covers one read.
                    state.handle(Event::Evict);
                    (step, state.reading.epoch)
                }
            }
        };
        if let Adoption::Read(messages) = step {
            let _memory = reader.reserve().await;
            reader.read(messages, epoch).await.map_err(|_| Unadopted::NotYet)?;
        } else {
            keeper.load_needed().await.ok_or(Unadopted::NotYet)?;
        }
    }
}

/// Gives the workers of these jobs time to report, and then keeps the jobs of those that have not.
pub(super) async fn search(worker: Arc<SubscriptionWorker>, jobs: Jobs) {
    let since = Instant::now();
    sleep(JOB_GRACE).await;
    await_workers(&worker.context.dispatcher, &(Arc::clone(&worker) as _), &jobs, since).await;
    worker.update(|state| state.hold.end_search(worker.context.gate.is_leaving(worker.partition())));
}
