//! The requests of a `publishMany` call that have to wait, be forwarded, or follow another request for their partition.
//!
//! The requests of each partition form a chain, and the chains run concurrently. A chain stores one step at a time, so that nothing follows
//! a failure. Consecutive requests without deduplication or a delay share a step.
//!
//! Requests with `orderedByKey` form a chain for each key instead. The store then receives many of them at once, and writes them together.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, join};
use futures_util::stream::{self, FuturesUnordered};
use hqueue_protocol::generated::{TErrorReason, TPublishResult};
use hqueue_protocol::stored::{PublishOutcome, PublishPart};

use super::bundler::Bundler;
use super::checks::CheckedPut;
use super::place::{DeferredPut, Placer, Transport};
use super::select::common_key;
use super::step::Step;
use crate::api::RequestContext;
use crate::catalog::Queue;
use crate::refusal::Refusal;

/// This many chains of keys run at once. That makes a write's cost small for each, and keeps a call's futures at about 1 MiB.
const CONCURRENT_KEYS: usize = 256;

/// Which of a partition's requests share a chain.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ChainKey {
    Partition,
    Key(Vec<u8>),
    /// Only the request with this place in the call.
    Alone(usize),
}

impl ChainKey {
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
struct Chain {
    /// Each request's index in the call, and its number of messages.
    requests: Vec<(usize, usize)>,
    steps: Vec<Step>,
    /// Why the request after the last step is invalid.
    invalid: Option<Refusal>,
}

pub(super) struct Chains {
    context: RequestContext,
    queue: Arc<Queue>,
    bundler: Arc<Bundler>,
    chains: BTreeMap<(ChainKey, Option<i16>), Chain>,
}

impl Chains {
    pub(super) fn new(context: RequestContext, queue: &Arc<Queue>) -> Self {
        Self { context, queue: Arc::clone(queue), bundler: Arc::new(Bundler::new(Arc::clone(queue))), chains: BTreeMap::new() }
    }

    /// Adds the request that has this place in the call.
    pub(super) fn add(&mut self, index: usize, key: ChainKey, partition: Option<i16>, put: Result<CheckedPut, Refusal>) {
        let chain =
            self.chains.entry((key, partition)).or_insert_with(|| Chain { steps: Vec::with_capacity(1), ..Chain::default() });
        chain.requests.push((index, put.as_ref().map_or(0, |put| put.batch.count())));
        if chain.invalid.is_none() {
            let put = put.map(|put| DeferredPut::new(self.context, put, Transport::Together(Arc::clone(&self.bundler))));
            chain.invalid = put.and_then(|put| Step::add(&mut chain.steps, put, self.queue.max_bytes())).err();
        }
    }

    /// Resolves to each request's place in the call and its outcome.
    pub(super) fn start(self, placer: &Placer) -> BoxFuture<'static, Vec<(usize, PublishOutcome)>> {
        let Self { queue, bundler, chains, .. } = self;
        let of_partitions = FuturesUnordered::new();
        let mut of_keys = Vec::new();
        for ((key, partition), chain) in chains {
            match key {
                ChainKey::Partition => of_partitions.push(start_chain(placer, Arc::clone(&queue), partition, chain)),
                ChainKey::Key(_) | ChainKey::Alone(_) => of_keys.push((partition, chain)),
            }
        }
        let placer = placer.clone();
        let start = move |(partition, chain)| start_chain(&placer, Arc::clone(&queue), partition, chain);
        let of_keys = stream::iter(of_keys).map(start).buffer_unordered(CONCURRENT_KEYS);
        Box::pin(async move {
            let (mut outcomes, others) = bundler.run(join(of_partitions.concat(), of_keys.concat())).await;
            outcomes.extend(others);
            outcomes
        })
    }
}

/// Every step has its place in the connection's order when this returns.
fn start_chain(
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

fn earlier_failed() -> Refusal {
    Refusal::busy("not stored, because an earlier request for its partition failed").because(TErrorReason::EARLIER_FAILED)
}
