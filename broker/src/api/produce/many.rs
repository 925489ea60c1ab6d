//! `publishMany`: the requests of each partition form a lane, and the lanes run concurrently.
//!
//! A lane stores one step at a time, so that nothing follows a failure. Consecutive requests without deduplication or a delay share a
//! step.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hqueue_protocol::generated::{TErrorReason, TPublishResult};
use hqueue_protocol::stored::{PublishOutcome, PublishPart, PutBatch};

use super::checks::prepare;
use super::outbox::Outbox;
use super::place::{Placer, Transport};
use super::select::select;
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

pub(super) fn start_lanes(
    placer: &Placer,
    context: RequestContext,
    queue: &Arc<Queue>,
    parts: Vec<PublishPart>,
) -> impl Future<Output = Vec<PublishOutcome>> + Send + use<> {
    let (count, outbox) = (parts.len(), Arc::new(Outbox::new(Arc::clone(queue))));
    let router = &placer.broker.router;
    let selections: Vec<_> = parts.iter().map(|part| select(router, queue, context.origin, part)).collect();
    // Requests for any partition join a lane now if there are others whose order they could disturb.
    let has = |selected: bool| selections.iter().any(|selection| selection.partition.is_some() == selected);
    let any = (has(true) && has(false)).then(|| placer.pick(context.origin, queue, None, &[]).ok()).flatten();
    let (mut lanes, max_bytes) = (BTreeMap::<Option<i16>, Lane>::new(), queue.max_bytes());
    for (index, (part, mut selection)) in parts.into_iter().zip(selections).enumerate() {
        selection.partition = selection.partition.or(any);
        let lane = lanes.entry(selection.partition).or_insert_with(|| Lane { steps: Vec::with_capacity(1), ..Lane::default() });
        lane.requests.push((index, part.batch.as_ref().map_or(0, PutBatch::count)));
        if lane.invalid.is_none() {
            let put = prepare(router, context, part, selection, Transport::Together(Arc::clone(&outbox)));
            lane.invalid = put.and_then(|put| Step::add(&mut lane.steps, put, max_bytes)).err();
        }
    }
    let lanes: FuturesUnordered<_> =
        lanes.into_iter().map(|(partition, lane)| start_lane(placer, Arc::clone(queue), partition, lane)).collect();
    async move {
        let mut outcomes = Vec::with_capacity(count);
        outbox.run(lanes.map(|lane| outcomes.extend(lane)).collect::<()>()).await;
        outcomes.sort_unstable_by_key(|(index, _)| *index);
        outcomes.into_iter().map(|(_, outcome)| outcome).collect()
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
