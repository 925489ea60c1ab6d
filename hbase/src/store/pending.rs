//! Appends on their way to HBase.

use std::sync::{Mutex, PoisonError};

use hqueue_protocol::stored::{StoredSlice, TopicTable};
use hqueue_storage::store::StoreError;
use tokio::sync::oneshot;

use crate::schema::Anchor;

pub(super) type Answer = oneshot::Sender<Result<(), StoreError>>;

/// One append: visible when all its rows are written and all appends before it are settled.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) partition: i16,
    pub(super) slice: StoredSlice,
    pub(super) topics: TopicTable,
    pub(super) number: u64,
    pub(super) arrival_ms: i64,
    progress: Mutex<Progress>,
}

#[derive(Debug)]
struct Progress {
    chunks_left: usize,
    may_have_rows: bool,
    failure: Option<StoreError>,
    /// Its rows must not be sent: its intent is not stored, or it has failed.
    is_blocked: bool,
    answers: Vec<Answer>,
}

impl Pending {
    pub(super) fn new(
        partition: i16,
        slice: StoredSlice,
        topics: TopicTable,
        number: u64,
        arrival_ms: i64,
        chunks: usize,
    ) -> (Self, oneshot::Receiver<Result<(), StoreError>>) {
        let (answer, done) = oneshot::channel();
        let progress = Mutex::new(Progress {
            chunks_left: chunks,
            may_have_rows: false,
            failure: None,
            is_blocked: false,
            answers: vec![answer],
        });
        (Self { partition, slice, topics, number, arrival_ms, progress }, done)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Part of it was written, or not. True: that was the last part.
    pub(super) fn settle(&self, result: Result<(), StoreError>) -> bool {
        let mut progress = self.lock();
        progress.chunks_left = progress.chunks_left.saturating_sub(1);
        progress.may_have_rows |= result.as_ref().err().is_none_or(StoreError::is_retryable);
        if let Err(error) = result {
            progress.failure.get_or_insert(error);
        }
        progress.chunks_left == 0
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.lock().is_blocked
    }

    pub(super) fn set_blocked(&self, is_blocked: bool) {
        self.lock().is_blocked = is_blocked;
    }

    /// Fails it, whatever becomes of the chunks in flight.
    pub(super) fn fail(&self, error: StoreError) {
        let mut progress = self.lock();
        progress.is_blocked = true;
        progress.failure.get_or_insert(error);
    }

    /// Lets a repeat of this unsettled append wait for its outcome.
    pub(super) fn subscribe(&self) -> oneshot::Receiver<Result<(), StoreError>> {
        let (answer, done) = oneshot::channel();
        self.lock().answers.push(answer);
        done
    }

    /// How it ended; `None` while it has not.
    pub(super) fn outcome(&self) -> Option<Result<(), StoreError>> {
        let progress = self.lock();
        (progress.chunks_left == 0).then(|| progress.failure.clone().map_or(Ok(()), Err))
    }

    /// False if HBase has rejected every part so far.
    pub(super) fn may_have_rows(&self) -> bool {
        self.lock().may_have_rows
    }

    /// Tells whoever waits; only the first word counts.
    pub(super) fn answer(&self, result: Result<(), StoreError>) {
        for answer in self.lock().answers.drain(..) {
            // Nobody may be waiting any more.
            let _ = answer.send(result.clone());
        }
    }
}

/// Some rows of an append that go in one call.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) of: std::sync::Arc<Pending>,
    pub(super) slice: StoredSlice,
    /// What its first row carries.
    pub(super) anchor: Option<Anchor>,
    /// It fails then.
    pub(super) deadline: tokio::time::Instant,
}
