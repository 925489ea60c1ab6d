//! Finds the messages of a running job in the store, and starts a call for them.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;

use super::reader::BatchReader;
use super::state::{Update, WorkerState};
use super::subscription_worker::SubscriptionWorker;
use crate::subscription::delivery::{Action, Capacity, Event, Unadopted};
use crate::subscription::endpoint::Batch;

const READ_BYTES: usize = 256 << 10;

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
    let reader =
        BatchReader::new(worker, Capacity { messages: u32::MAX, brief_messages: u32::MAX, bytes: READ_BYTES, connections: 1 });
    let mut memory = None;
    loop {
        let (action, epoch) = {
            let state: &mut WorkerState = &mut worker.state.lock();
            match state.delivery.adopt(ids, state.reading.has_unread)? {
                Action::Send(request) => return Ok(state.start_adopted(request, ids, endpoint)),
                action => {
                    // The reservation covers one read.
                    state.handle(Event::Evict);
                    (action, state.reading.epoch)
                }
            }
        };
        drop(memory.take());
        memory = Some(worker.context.budget.reserve(READ_BYTES).await);
        let result = match action {
            Action::Read(messages) => reader.read(messages, epoch).await,
            Action::Reload(ids, bytes) => reader.reload(ids, bytes, epoch).await,
            Action::Send(_) => Ok(()),
        };
        // The next sender reports a store error.
        result.map_err(|_| Unadopted::NotYet)?;
    }
}
