//! Gathers concurrent enqueues into batches.
//!
//! There is a *lane* for the keys of each partition, and one for jobs without a key. Jobs wait in it only during the first try of its
//! previous batch. A lane exists, with a task that serves it, only while it has work.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::client::{FIRST_PATIENCE, RpcClient};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Shared;
use super::batch::Batch;
use super::partitions::Owners;
use crate::put::PutArgs;
use crate::tasks::retry::Attempt;
use crate::{Error, NewMessage, Queue};

/// A larger batch saves nothing. A larger job does not use a lane.
pub(super) const BATCH_BYTES: usize = 1 << 20;
/// Jobs without a key wait this long for a slow partition, and then go to the next. A healthy disk syncs sooner.
const MAX_HOLD: Duration = Duration::from_millis(100);

/// A batch, and the index of a job in it.
pub(super) type Seat = (Batch, usize);

#[derive(Debug, Default)]
pub(super) struct Lanes(Mutex<HashMap<Option<i16>, VecDeque<Waiter>>>);

#[derive(Debug)]
struct Waiter {
    message: NewMessage,
    owners: Owners,
    seat: oneshot::Sender<Result<Seat, Error>>,
}

/// Adds a message to the lane's next batch. If this fails or is dropped while waiting, the message is never sent.
pub(super) async fn join(
    shared: &Arc<Shared>,
    queue: &Queue,
    owners: Owners,
    partition: Option<i16>,
    message: NewMessage,
    attempt: Attempt,
) -> Result<Seat, Error> {
    let (seat, mut seated) = oneshot::channel();
    if shared.lanes.push(partition, Waiter { message, owners, seat }) {
        let client = queue.hqueue.client().with_patience(Some(FIRST_PATIENCE));
        let lane = Lane { shared: Arc::clone(shared), client, queue: queue.name().to_owned(), partition, is_removed: false };
        tokio::spawn(lane.serve());
    }
    let ended = |_| Error::NotSent("the runtime that was to send the job has shut down".to_owned());
    let result = attempt.prepare(async { (&mut seated).await.map_err(ended) }).await;
    // The message may have been taken just as the time ran out.
    seated.close();
    result.or_else(|error| seated.try_recv().or(Err(error)))?
}

impl Lanes {
    /// Returns whether the lane is new.
    fn push(&self, partition: Option<i16>, waiter: Waiter) -> bool {
        let mut lanes = self.0.lock();
        let is_new = !lanes.contains_key(&partition);
        lanes.entry(partition).or_default().push_back(waiter);
        is_new
    }
}

struct Lane {
    shared: Arc<Shared>,
    client: RpcClient,
    queue: String,
    partition: Option<i16>,
    is_removed: bool,
}

impl Lane {
    async fn serve(mut self) {
        while !self.remove_if_empty() {
            // Connecting comes first, so that a caller who gives up meanwhile knows that its job was not sent.
            let connected = self.client.local_address().await;
            let waiters = self.take();
            if let Err(error) = connected {
                for waiter in waiters {
                    let _ = waiter.seat.send(Err(error.clone().into()));
                }
            } else if let Some(batch) = self.fill(waiters) {
                let hold = if self.partition.is_some() { Duration::MAX } else { MAX_HOLD };
                // The callers handle the outcome.
                let _ = timeout(hold, batch.outcome()).await;
            }
        }
    }

    fn remove_if_empty(&mut self) -> bool {
        let mut lanes = self.shared.lanes.0.lock();
        self.is_removed = lanes.get(&self.partition).is_none_or(VecDeque::is_empty);
        if self.is_removed {
            lanes.remove(&self.partition);
        }
        self.is_removed
    }

    fn take(&self) -> Vec<Waiter> {
        let mut lanes = self.shared.lanes.0.lock();
        let waiting = lanes.entry(self.partition).or_default();
        let mut taken = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(waiter) = waiting.pop_front()
        {
            if !waiter.seat.is_closed() {
                bytes += PutArgs::message_len(&waiter.message);
                taken.push(waiter);
            }
        }
        taken
    }

    fn fill(&self, waiters: Vec<Waiter>) -> Option<Batch> {
        let owners = &waiters.last()?.owners;
        let partition = self.partition.unwrap_or_else(|| self.shared.partitions.pick(owners));
        let batch = Batch::new(&self.shared, self.client.clone(), &self.queue, partition);
        let mut messages = batch.messages();
        for waiter in waiters {
            if waiter.seat.send(Ok((batch.clone(), messages.count() as usize))).is_ok() {
                let pushed = messages.push(&waiter.message);
                debug_assert!(pushed.is_ok(), "twice BATCH_BYTES fits into a request");
            }
        }
        (messages.count() > 0).then(|| batch.clone())
    }
}

/// If the task ends with its runtime, callers on other runtimes retry and start a new one.
impl Drop for Lane {
    fn drop(&mut self) {
        if !self.is_removed {
            self.shared.lanes.0.lock().remove(&self.partition);
        }
    }
}
