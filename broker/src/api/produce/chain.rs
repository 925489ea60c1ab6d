//! Requests of one call that are stored in order. None is stored after one has failed.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::generated::{TErrorReason, TPublishResult};
use hqueue_protocol::stored::{Naming, PublishOutcome};
use smallvec::SmallVec;

use super::place::{DeferredPut, Placer};
use super::step::Step;
use crate::catalog::Queue;
use crate::refusal::Refusal;

/// Each request's index in the call, and its number of messages. Most keys have a single request.
pub(super) type Requests = SmallVec<[(usize, usize); 1]>;

#[derive(Default)]
pub(super) struct Chain {
    pub(super) requests: Requests,
    pub(super) steps: Vec<Step>,
    /// Why the request after the last step is invalid.
    pub(super) invalid: Option<Refusal>,
}

impl Chain {
    /// Whether each step is one delayed request that needs no other partition. The owner can then keep their order by itself.
    ///
    /// Schedules are left out, because planning thousands of them at once would hold up other requests.
    pub(super) fn is_all_delayed(&self, queue: &Queue) -> bool {
        self.steps.iter().all(|Step { put, .. }| {
            put.options.is_delayed() && is_placed(put, queue) && !put.options.naming.as_deref().is_some_and(Naming::is_schedule)
        })
    }

    /// The same for several undelayed requests with idempotency keys.
    pub(super) fn is_all_idempotent(&self, queue: &Queue) -> bool {
        let is_idempotent =
            |Step { put, .. }: &Step| put.options.idempotency_key.is_some() && !put.options.is_delayed() && is_placed(put, queue);
        self.steps.len() > 1 && queue.store.has_chains() && self.steps.iter().all(is_idempotent)
    }
}

fn is_placed(put: &DeferredPut, queue: &Queue) -> bool {
    put.batch.count() > 0
        && put.former.is_empty()
        && !put.options.lookup_only
        && put.options.placed_among().is_none_or(|count| count == queue.partitions())
}

/// Stores one step at a time. Every step has its place in the connection's order when this returns.
pub(super) fn start_chain(
    placer: &Placer,
    queue: Arc<Queue>,
    partition: Option<i16>,
    chain: Chain,
) -> impl Future<Output = Vec<(usize, PublishOutcome)>> + Send + use<> {
    let Chain { requests, steps, invalid } = chain;
    let start = |(number, step): (usize, Step)| step.start(placer, Arc::clone(&queue), number == 0);
    let steps: Vec<_> = steps.into_iter().enumerate().map(start).collect();
    async move {
        let mut outcomes = Vec::with_capacity(requests.len());
        let mut requests = requests.into_iter();
        let mut failure = invalid.map(|refusal| (refusal, 1));
        let mut counted = 0;
        'steps: for step in steps {
            for (result, covered) in step.await {
                match result {
                    Ok(receipt) => split(receipt.into(), requests.by_ref().take(covered), &mut outcomes),
                    Err(refusal) => {
                        failure = Some((refusal, covered));
                        counted = 1;
                        break 'steps;
                    }
                }
            }
        }
        if let Some((refusal, covered)) = failure {
            queue.puts.refused.fetch_add(requests.len() as u64 - counted, Relaxed);
            let refusals = std::iter::repeat_n(refusal, covered).chain(std::iter::repeat_with(earlier_failed));
            outcomes.extend(requests.zip(refusals).map(|((index, _), refusal)| (index, Err((refusal.into(), partition)))));
        }
        outcomes
    }
}

/// Gives each request of a step its share of the ids.
fn split(
    mut result: TPublishResult,
    requests: impl Iterator<Item = (usize, usize)>,
    outcomes: &mut Vec<(usize, PublishOutcome)>,
) {
    let mut ids = result.ids.take().into_iter().flatten();
    let share =
        |(index, messages)| (index, Ok(TPublishResult { ids: Some(ids.by_ref().take(messages).collect()), ..result.clone() }));
    outcomes.extend(requests.map(share));
}

pub(super) fn earlier_failed() -> Refusal {
    Refusal::busy("not stored, because an earlier request for its partition failed").because(TErrorReason::EARLIER_FAILED)
}
