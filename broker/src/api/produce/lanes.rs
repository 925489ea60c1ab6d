//! The requests of a `publishMany` call that have to wait, be forwarded, or follow another request for their partition.
//!
//! The requests of each partition form a lane, and the lanes run concurrently. A lane stores one step at a time, so that nothing follows
//! a failure. Consecutive requests without deduplication or a delay share a step.
//!
//! Requests with `orderedByKey` form a lane for each key instead. The store then receives many of them at once, and writes them together.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, join};
use futures_util::stream::{self, FuturesUnordered};
use hqueue_protocol::generated::{TErrorReason, TPublishResult};
use hqueue_protocol::stored::{PublishOutcome, PublishPart};

use super::checks::CheckedPut;
use super::outbox::Outbox;
use super::place::{DeferredPut, Placer, Transport};
use super::select::common_key;
use super::step::Step;
use crate::api::RequestContext;
use crate::catalog::Queue;
use crate::refusal::Refusal;

/// This many lanes of keys run at once. That makes a write's cost small for each, and keeps a call's futures at about 1 MiB.
const CONCURRENT_KEYS: usize = 256;

/// Which of a partition's requests share a lane.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LaneKey {
    Partition,
    Key(Vec<u8>),
    /// Only the request with this place in the call.
    Alone(usize),
}

impl LaneKey {
    pub(super) fn of(index: usize, part: &PublishPart) -> Self {
        if !part.options.ordered_by_key {
            return Self::Partition;
        }
        let key = part.options.key.as_deref().or_else(|| common_key(part.batch.as_ref().ok()?));
        key.map_or(Self::Alone(index), |key| Self::Key(key.to_vec()))
    }
}

/// Requests that are stored in order.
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
    lanes: BTreeMap<(LaneKey, Option<i16>), Lane>,
}

impl Lanes {
    pub(super) fn new(context: RequestContext, queue: &Arc<Queue>) -> Self {
        Self { context, queue: Arc::clone(queue), outbox: Arc::new(Outbox::new(Arc::clone(queue))), lanes: BTreeMap::new() }
    }

    /// Adds the request that has this place in the call.
    pub(super) fn add(&mut self, index: usize, key: LaneKey, partition: Option<i16>, put: Result<CheckedPut, Refusal>) {
        let lane = self.lanes.entry((key, partition)).or_insert_with(|| Lane { steps: Vec::with_capacity(1), ..Lane::default() });
        lane.requests.push((index, put.as_ref().map_or(0, |put| put.batch.count())));
        if lane.invalid.is_none() {
            let put = put.map(|put| DeferredPut::new(self.context, put, Transport::Together(Arc::clone(&self.outbox))));
            lane.invalid = put.and_then(|put| Step::add(&mut lane.steps, put, self.queue.max_bytes())).err();
        }
    }

    /// Resolves to each request's place in the call and its outcome.
    pub(super) fn start(self, placer: &Placer) -> BoxFuture<'static, Vec<(usize, PublishOutcome)>> {
        let Self { queue, outbox, lanes, .. } = self;
        let of_partitions = FuturesUnordered::new();
        let mut of_keys = Vec::new();
        for ((key, partition), lane) in lanes {
            match key {
                LaneKey::Partition => of_partitions.push(start_lane(placer, Arc::clone(&queue), partition, lane)),
                LaneKey::Key(_) | LaneKey::Alone(_) => of_keys.push((partition, lane)),
            }
        }
        let placer = placer.clone();
        let start = move |(partition, lane)| start_lane(&placer, Arc::clone(&queue), partition, lane);
        let of_keys = stream::iter(of_keys).map(start).buffer_unordered(CONCURRENT_KEYS);
        Box::pin(async move {
            let (mut outcomes, others) = outbox.run(join(of_partitions.concat(), of_keys.concat())).await;
            outcomes.extend(others);
            outcomes
        })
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

fn earlier_failed() -> Refusal {
    Refusal::busy("not stored, because an earlier request for its partition failed").because(TErrorReason::EARLIER_FAILED)
}
