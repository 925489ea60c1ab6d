//! Lets concurrent callers share one statement, and thus one commit.

use std::mem;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::error::{Error, ErrorKind};

type Reply = oneshot::Sender<Result<(), Error>>;

#[derive(Debug)]
pub(super) struct Group<T> {
    /// Each caller has at most one item here.
    waiting: Mutex<Vec<(T, Reply)>>,
    /// The caller that runs the statement holds this lock.
    last_began: tokio::sync::Mutex<Option<Instant>>,
}

impl<T> Default for Group<T> {
    fn default() -> Self {
        Self { waiting: Mutex::default(), last_began: tokio::sync::Mutex::default() }
    }
}

impl<T> Group<T> {
    /// Returns when `item` is written, either by this caller's `write` or by that of another. This caller's starts no sooner
    /// than `interval` after the previous one.
    ///
    /// Cancelling the caller that writes fails the others in its group.
    pub(super) async fn join<F>(&self, item: T, interval: Duration, write: impl FnOnce(Vec<T>) -> F) -> Result<(), Error>
    where
        F: Future<Output = Result<(), Error>>,
    {
        let (reply, mut outcome) = oneshot::channel();
        self.waiting.lock().push((item, reply));
        let mut last_began = tokio::select! {
            biased;
            result = &mut outcome => return result.unwrap_or_else(|_| Err(abandoned())),
            turn = self.last_began.lock() => turn,
        };
        match outcome.try_recv() {
            Ok(result) => return result,
            Err(oneshot::error::TryRecvError::Closed) => return Err(abandoned()),
            Err(oneshot::error::TryRecvError::Empty) => {}
        }
        if let Some(pause) = last_began.and_then(|began| interval.checked_sub(began.elapsed())) {
            sleep(pause).await;
        }
        *last_began = Some(Instant::now());
        let (items, replies): (Vec<_>, Vec<_>) = mem::take(&mut *self.waiting.lock()).into_iter().unzip();
        let result = write(items).await;
        for reply in replies {
            drop(reply.send(result.clone()));
        }
        result
    }
}

fn abandoned() -> Error {
    Error::new(ErrorKind::Unknown, "a shared statement was abandoned")
}
