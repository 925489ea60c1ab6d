//! The bounded buffer between a producer's callers and its sender.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use super::args::PutArgs;
use super::drops::Drops;
use super::failures::{Caller, Failures};
use super::gather::{Batch, Gathering};
use super::{NewMessage, PendingPut, PlacedBatch, ProducerOptions};
use crate::error::Error;
use crate::queue::Queue;

#[derive(Debug)]
pub(super) struct Buffer {
    state: Mutex<State>,
    pub(super) drops: Drops,
    changed: Notify,
    messages: Semaphore,
    bytes: Semaphore,
    max_messages: u32,
    max_bytes: usize,
    retrying: Mutex<Option<Error>>,
    stops_on_failure: AtomicBool,
    stopped_by: OnceLock<Error>,
}

#[derive(Debug)]
struct State {
    gathering: Gathering,
    /// The messages that are waiting or in flight.
    unsettled: u64,
    failures: Failures,
    has_ended: bool,
}

impl Buffer {
    pub(super) fn new(queue: &Queue, options: &ProducerOptions) -> Self {
        let gathering = Gathering::new(queue.name().to_owned(), options.batch_messages, options.batch_bytes);
        let max_messages = options.pending_messages;
        let max_bytes = options.pending_bytes as usize;
        Self {
            state: Mutex::new(State { gathering, unsettled: 0, failures: Failures::default(), has_ended: false }),
            drops: Drops::new(queue.name().to_owned(), queue.hqueue.callback.clone()),
            changed: Notify::new(),
            messages: Semaphore::new(max_messages as usize),
            bytes: Semaphore::new(max_bytes),
            max_messages,
            max_bytes,
            retrying: Mutex::default(),
            stops_on_failure: AtomicBool::new(false),
            stopped_by: OnceLock::new(),
        }
    }

    pub(super) async fn push(&self, partition: i16, message: &NewMessage) -> Result<PendingPut, Error> {
        let bytes = PutArgs::message_len(message).min(self.max_bytes);
        let one = self.messages.acquire().await.map_err(|_| Error::Closed)?;
        let room = self.bytes.acquire_many(u32::try_from(bytes).unwrap_or(u32::MAX)).await.map_err(|_| Error::Closed)?;
        let mut state = self.state.lock();
        if state.has_ended {
            return Err(Error::Closed);
        }
        let pending = state.gathering.push(partition, message, bytes)?;
        state.unsettled += 1;
        drop(state);
        // Returned by `settle`.
        one.forget();
        room.forget();
        if pending.starts_batch() {
            self.changed.notify_one();
        }
        Ok(pending)
    }

    /// Adds a batch of jobs. They do not count towards the bounds, because a caller waits for each.
    pub(super) fn add(&self, batch: Batch) {
        self.state.lock().gathering.add(batch);
    }

    /// Takes the oldest batch for a partition that `is_ready`.
    pub(super) fn pop(&self, is_ready: impl Fn(i16) -> bool) -> Option<Batch> {
        self.state.lock().gathering.pop(is_ready)
    }

    /// Takes the oldest batch of each partition that `is_ready`, up to `max_bytes` in total.
    pub(super) fn pop_each(&self, max_bytes: usize, is_ready: impl Fn(i16) -> bool) -> Vec<Batch> {
        self.state.lock().gathering.pop_each(max_bytes, is_ready)
    }

    /// Waits for a new batch.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    pub(super) fn settle(&self, batch: Batch, result: Result<PlacedBatch, Error>) {
        if let Err(error) = &result
            && self.stops_on_failure()
        {
            self.stopped_by.get_or_init(|| error.clone());
        }
        let (mut state, count) = (self.state.lock(), u64::from(batch.args.count()));
        if !state.has_ended {
            state.unsettled -= count;
            if let Err(error) = &result {
                state.failures.add(batch.callers.iter().map(|(caller, _)| *caller), error);
                self.drops.add(count, error);
            }
        }
        drop(state);
        batch.outcome.settle(result);
        self.messages.add_permits(batch.args.count() as usize);
        self.bytes.add_permits(batch.held_bytes);
    }

    pub(super) async fn flush(&self) -> Result<(), Error> {
        self.messages.acquire_many(self.max_messages).await.map(drop).map_err(|_| Error::Closed)
    }

    /// Waits until every message is settled, and rejects further ones.
    pub(super) async fn close(&self) -> Result<(), Error> {
        let _all = self.messages.acquire_many(self.max_messages).await.map_err(|_| Error::Closed)?;
        self.messages.close();
        Ok(())
    }

    /// Fails if the caller's flush has a failure to report.
    pub(super) fn check(&self) -> Result<(), Error> {
        self.state.lock().failures.take(Caller::current()).map_or(Ok(()), Err)
    }

    /// Fails the waiting messages and all later calls, and logs what is left. The batches in flight fail when the sender is dropped.
    pub(super) fn end(&self, reason: &Error) {
        let mut state = self.state.lock();
        state.has_ended = true;
        while state.gathering.pop(|_| true).is_some() {}
        let left = std::mem::take(&mut state.unsettled);
        drop(state);
        self.messages.close();
        self.bytes.close();
        self.drops.log();
        if left > 0 {
            self.drops.add(left, reason);
            self.drops.log();
        }
    }

    pub(super) fn stop_on_failure(&self) {
        self.stops_on_failure.store(true, Ordering::Relaxed);
    }

    pub(super) fn stops_on_failure(&self) -> bool {
        self.stops_on_failure.load(Ordering::Relaxed)
    }

    /// The error for all further batches, once the producer has stopped.
    pub(super) fn stopped(&self) -> Option<Error> {
        self.stopped_by.get().map(|error| Error::NotSent(format!("not sent, because another batch failed: {error}")))
    }

    pub(super) fn retrying(&self) -> Option<Error> {
        self.retrying.lock().clone()
    }

    pub(super) fn set_retrying(&self, error: Option<Error>) {
        *self.retrying.lock() = error;
    }
}
