//! The requests of a `publishMany` call that have to wait, be forwarded, or follow another request for their partition.
//!
//! The requests of each partition form a lane, and the lanes run concurrently. A lane stores one step at a time, so that nothing follows
//! a failure. Consecutive requests without deduplication or a delay share a step.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use hqueue_protocol::generated::{TErrorReason, TPublishResult};
use hqueue_protocol::stored::PublishOutcome;

use super::checks::CheckedPut;
use super::outbox::Outbox;
use super::place::{DeferredPut, Placer, Transport};
use super::step::Step;
use crate::api::RequestContext;
use crate::catalog::Queue;
use crate::refusal::Refusal;

/// The requests for one partition.
#[derive(Default)]
struct Lane {
    /// Each request's index in the call, and its number of messages.
    requests: Vec<(usize, usize)>,
    steps: Vec<Step>,
    /// Why the request after the last step is invalid.
    invalid: Option<Refusal>,
}

pub(super) struct Lanes {
    context: RequestContext,
    queue: Arc<Queue>,
    outbox: Arc<Outbox>,
    lanes: BTreeMap<Option<i16>, Lane>,
}

impl Lanes {
    pub(super) fn new(context: RequestContext, queue: &Arc<Queue>) -> Self {
        Self { context, queue: Arc::clone(queue), outbox: Arc::new(Outbox::new(Arc::clone(queue))), lanes: BTreeMap::new() }
    }

    /// Adds the request that has this place in the call.
    pub(super) fn add(&mut self, index: usize, partition: Option<i16>, put: Result<CheckedPut, Refusal>) {
        let lane = self.lanes.entry(partition).or_insert_with(|| Lane { steps: Vec::with_capacity(1), ..Lane::default() });
        lane.requests.push((index, put.as_ref().map_or(0, |put| put.batch.count())));
        if lane.invalid.is_none() {
            let put = put.map(|put| DeferredPut::new(self.context, put, Transport::Together(Arc::clone(&self.outbox))));
            lane.invalid = put.and_then(|put| Step::add(&mut lane.steps, put, self.queue.max_bytes())).err();
        }
    }

    /// Resolves to each request's place in the call and its outcome.
    pub(super) fn start(self, placer: &Placer) -> BoxFuture<'static, Vec<(usize, PublishOutcome)>> {
        let Self { queue, outbox, lanes, .. } = self;
        let lanes: FuturesUnordered<_> =
            lanes.into_iter().map(|(partition, lane)| start_lane(placer, Arc::clone(&queue), partition, lane)).collect();
        Box::pin(async move { outbox.run(lanes.concat()).await })
    }
}

/// Every step has its place in the connection's order when this returns.
fn start_lane(
    placer: &Placer,
    queue: Arc<Queue>,
    partition: Option<i16>,
    lane: Lane,
) -> impl Future<Output = Vec<(usize, PublishOutcome)>> + Send + use<> {
    let Lane { requests, steps, invalid } = lane;
    let start = |(number, step): (usize, Step)| step.start(placer, Arc::clone(&queue), number == 0);
    let steps: Vec<_> = steps.into_iter().enumerate().map(start).collect();
    async move {
        let (mut outcomes, mut requests) = (Vec::with_capacity(requests.len()), requests.into_iter());
        let (mut failure, mut counted) = (invalid.map(|refusal| (refusal, 1)), 0);
        'steps: for step in steps {
            for (result, covered) in step.await {
                match result {
                    Ok(receipt) => split(receipt.into(), requests.by_ref().take(covered), &mut outcomes),
                    Err(refusal) => {
                        (failure, counted) = (Some((refusal, covered)), 1);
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

fn earlier_failed() -> Refusal {
    Refusal::busy("not stored, because an earlier request for its partition failed").because(TErrorReason::EARLIER_FAILED)
}
