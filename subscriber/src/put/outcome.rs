//! What became of a gathered batch, for everyone who waits for it.

use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

use super::{Placed, PlacedBatch};
use crate::error::Error;

/// Set once. Shared by all messages of the batch, so that a message costs no memory of its own.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    result: OnceLock<Fate>,
    settled: Notify,
}

#[derive(Debug)]
enum Fate {
    Settled(Result<PlacedBatch, Error>),
    /// The batch was split before the message at this index.
    Split(usize, [Arc<Outcome>; 2]),
}

impl Outcome {
    /// Has no effect if the batch has already been settled or split.
    pub(super) fn settle(&self, result: Result<PlacedBatch, Error>) {
        self.set(Fate::Settled(result));
    }

    pub(super) fn split(&self, middle: usize, halves: [Arc<Self>; 2]) {
        self.set(Fate::Split(middle, halves));
    }

    fn set(&self, fate: Fate) {
        if self.result.set(fate).is_ok() {
            self.settled.notify_waiters();
        }
    }

    /// Follows a message through the splits of its batch.
    fn find(&self, index: usize) -> (&Self, usize) {
        match self.result.get() {
            Some(Fate::Split(middle, [first, _])) if index < *middle => first.find(index),
            Some(Fate::Split(middle, [_, second])) => second.find(index - middle),
            _ => (self, index),
        }
    }

    pub(super) fn is_settled(&self) -> bool {
        self.result.get().is_some()
    }
}

/// A message that a producer has accepted. Dropping this does not cancel the put.
#[derive(Debug)]
#[must_use = "the outcome of the put is only available by awaiting it"]
pub struct PendingPut {
    outcome: Arc<Outcome>,
    /// Of the message in its batch.
    index: usize,
}

impl PendingPut {
    pub(super) const fn new(outcome: Arc<Outcome>, index: usize) -> Self {
        Self { outcome, index }
    }

    pub(super) const fn starts_batch(&self) -> bool {
        self.index == 0
    }

    /// The outcome is known: [`placed`](Self::placed) will not wait.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        matches!(self.outcome.find(self.index).0.result.get(), Some(Fate::Settled(_)))
    }

    /// Waits until the message is durable or the put has failed.
    pub async fn placed(self) -> Result<Placed, Error> {
        loop {
            let (outcome, index) = self.outcome.find(self.index);
            // This receives `notify_waiters` from its creation on.
            let settled = outcome.settled.notified();
            match outcome.result.get() {
                None => settled.await,
                Some(Fate::Split(..)) => {}
                Some(Fate::Settled(result)) => {
                    let batch = result.as_ref().map_err(Clone::clone)?;
                    return Ok(Placed { partition: batch.partition, id: batch.ids.get(index).copied().ok_or(Error::Closed)? });
                }
            }
        }
    }
}
