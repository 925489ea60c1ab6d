//! Appends that wait for the backend.

use std::sync::Arc;

use hqueue_protocol::stored::{PutReservation, StoredSlice, TopicTable};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::dedup::{Receipt, Tag};
use crate::store::StoreError;

/// How much a partition holds before a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The message's running number.
    pub number: u64,
    pub bytes: u64,
}

impl Position {
    pub(super) fn after(self, slice: &StoredSlice) -> Self {
        Self { number: self.number + u64::from(slice.count), bytes: self.bytes + slice.bytes.len() as u64 }
    }
}

/// An append. It becomes visible once all its chunks are written and all earlier appends are settled.
#[derive(Debug)]
pub struct Pending {
    pub partition: i16,
    pub slice: StoredSlice,
    pub topics: TopicTable,
    pub arrival_ms: i64,
    /// For a deduplicated append: its tag, and the receipt to store with it.
    pub tagged: Option<(Tag, Receipt)>,
    pub(super) progress: Mutex<Progress>,
    pub(super) _reservation: Option<PutReservation>,
}

#[derive(Debug)]
pub(super) struct Progress {
    chunks_left: usize,
    failure: Option<StoreError>,
    /// Its receipt has been withdrawn.
    is_withdrawn: bool,
    waiters: Vec<oneshot::Sender<Result<(), StoreError>>>,
}

impl Progress {
    pub(super) const fn new(chunks: usize) -> Mutex<Self> {
        Mutex::new(Self { chunks_left: chunks, failure: None, is_withdrawn: false, waiters: Vec::new() })
    }
}

impl Pending {
    pub fn has_failed(&self) -> bool {
        self.progress.lock().failure.is_some()
    }

    /// Fails the append, whatever becomes of its chunks in flight. The first error counts.
    pub fn fail(&self, error: StoreError) {
        self.progress.lock().failure.get_or_insert(error);
    }

    pub(super) fn receipt(&self) -> Option<Receipt> {
        self.tagged.map(|(_, receipt)| receipt)
    }

    /// Returns its receipt, the first time.
    pub(super) fn withdraw(&self) -> Option<Receipt> {
        self.receipt().filter(|_| !std::mem::replace(&mut self.progress.lock().is_withdrawn, true))
    }

    /// Waits for the outcome. The append must not be settled yet.
    pub(super) fn subscribe(&self) -> oneshot::Receiver<Result<(), StoreError>> {
        let (waiter, done) = oneshot::channel();
        self.progress.lock().waiters.push(waiter);
        done
    }

    /// `None` while chunks are outstanding.
    pub(super) fn outcome(&self) -> Option<Result<(), StoreError>> {
        let progress = self.progress.lock();
        (progress.chunks_left == 0).then(|| progress.failure.clone().map_or(Ok(()), Err))
    }

    pub(super) fn answer(&self, result: &Result<(), StoreError>) {
        for waiter in self.progress.lock().waiters.drain(..) {
            // The caller may have gone.
            let _ = waiter.send(result.clone());
        }
    }
}

/// The part of an append that goes into one write.
#[derive(Debug)]
pub struct Chunk {
    pub of: Arc<Pending>,
    pub slice: StoredSlice,
    /// Where it would start if no append of this owner had failed.
    pub(super) offset: Position,
    pub(super) deadline: Instant,
}

impl Chunk {
    /// Records the result of its write, for the engine and for simulations. True if it was the append's last chunk.
    pub fn finish(&self, result: Result<(), StoreError>) -> bool {
        let mut progress = self.of.progress.lock();
        progress.chunks_left = progress.chunks_left.saturating_sub(1);
        if let Err(error) = result {
            progress.failure.get_or_insert(error);
        }
        progress.chunks_left == 0
    }
}
