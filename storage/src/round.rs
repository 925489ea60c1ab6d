//! Appends several batches in one step, so that they share a lock, a commit and a wakeup.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt};
use hqueue_protocol::stored::PutBatch;
use parking_lot::Mutex;

use crate::dedup::{Skipped, Tag};
use crate::model::append::IdRuns;
use crate::model::error::StoreError;

/// One batch of a round.
#[derive(Debug)]
pub struct RoundPart {
    pub partition: i16,
    pub batch: PutBatch,
    /// With a tag, the batch is stored at most once.
    pub tag: Option<Tag>,
}

impl RoundPart {
    #[must_use]
    pub const fn new(partition: i16, batch: PutBatch, tag: Option<Tag>) -> Self {
        Self { partition, batch, tag }
    }
}

/// The ids of a durable batch, or the reason why a tagged one was not stored.
pub type Appended = Result<Result<IdRuns, Skipped>, StoreError>;

/// Yields the index and the result of each part of a round, in any order.
#[derive(Debug)]
pub struct AppendRound(Results);

#[derive(Debug)]
enum Results {
    Together(Completion),
    Apart(FuturesUnordered<BoxFuture<'static, (usize, Appended)>>),
}

impl AppendRound {
    /// For a store whose partitions commit independently. Each result is yielded as soon as it is known.
    pub(crate) fn apart(appends: impl Iterator<Item = BoxFuture<'static, (usize, Appended)>>) -> Self {
        Self(Results::Apart(appends.collect()))
    }
}

impl From<Completion> for AppendRound {
    fn from(completion: Completion) -> Self {
        Self(Results::Together(completion))
    }
}

impl Stream for AppendRound {
    type Item = (usize, Appended);

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match &mut self.0 {
            Results::Together(completion) => completion.poll_next(cx),
            Results::Apart(appends) => appends.poll_next_unpin(cx),
        }
    }
}

/// Collects the results of parts that are committed together, and wakes their caller after the last one.
#[derive(Debug)]
pub(crate) struct Completion(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    results: VecDeque<(usize, Appended)>,
    open_slots: usize,
    waker: Option<Waker>,
}

impl Completion {
    pub(crate) fn with_capacity(parts: usize) -> Self {
        Self(Arc::new(Mutex::new(State { results: VecDeque::with_capacity(parts), open_slots: 0, waker: None })))
    }

    /// Adds the place for one part's result.
    pub(crate) fn slot(&self, index: usize) -> Slot {
        self.0.lock().open_slots += 1;
        Slot { state: Some(Arc::clone(&self.0)), index }
    }

    pub(crate) fn poll_next(&self, cx: &Context<'_>) -> Poll<Option<(usize, Appended)>> {
        let mut state = self.0.lock();
        if state.open_slots == 0 {
            return Poll::Ready(state.results.pop_front());
        }
        if !state.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            state.waker = Some(cx.waker().clone());
        }
        Poll::Pending
    }
}

/// A slot that is dropped without a result reports that the store is closed.
#[derive(Debug)]
pub(crate) struct Slot {
    state: Option<Arc<Mutex<State>>>,
    index: usize,
}

impl Slot {
    pub(crate) fn fill(mut self, result: Appended) {
        self.set(|| result);
    }

    fn set(&mut self, result: impl FnOnce() -> Appended) {
        let Some(state) = self.state.take() else { return };
        let mut state = state.lock();
        state.results.push_back((self.index, result()));
        state.open_slots -= 1;
        let waker = if state.open_slots == 0 { state.waker.take() } else { None };
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.set(|| Err(StoreError::Closed));
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn results_come_after_the_last_slot_even_if_that_is_dropped() {
        let completion = Completion::with_capacity(2);
        let [first, second] = [0, 1].map(|index| completion.slot(index));
        let mut round = AppendRound::from(completion);
        second.fill(Ok(Err(Skipped::Stale)));
        assert!(round.next().now_or_never().is_none());
        drop(first);
        let results = round.collect::<Vec<_>>().now_or_never().unwrap();
        assert!(matches!(results[..], [(1, Ok(Err(Skipped::Stale))), (0, Err(StoreError::Closed))]));
    }
}
