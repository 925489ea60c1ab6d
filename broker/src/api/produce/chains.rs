//! The requests of a `publishMany` call that have to wait, be forwarded, or follow another request for their partition.
//!
//! The requests of each partition form a chain, and the chains run concurrently. A chain stores one step at a time, so that nothing follows
//! a failure. Consecutive requests without deduplication or a delay share a step, and a chain of only delayed requests goes to its owner at once.
//!
//! Requests with `orderedByKey` form a chain for each key instead. The store then receives many of them at once, and writes them together.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, join3};
use futures_util::stream::{self, FuturesUnordered};
use hqueue_protocol::stored::{PublishOutcome, PublishPart};

use super::bundler::Bundler;
use super::chain::{Chain, start_chain};
use super::checks::CheckedPut;
use super::delayed_round::DelayedRound;
use super::forward_chain::forward_chain;
use super::idempotent_chain::store_idempotent;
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
    /// For named puts without a key.
    Name(String),
    /// Only the request with this place in the call.
    Alone(usize),
}

impl ChainKey {
    pub(super) fn of(index: usize, part: &PublishPart) -> Self {
        if !part.options.ordered_by_key {
            return Self::Partition;
        }
        let key = part.options.key.as_deref().or_else(|| common_key(part.batch.as_ref().ok()?));
        match (key, &part.options.naming) {
            (Some(key), _) => Self::Key(key.to_vec()),
            (None, Some(naming)) => Self::Name(naming.name.clone()),
            (None, None) => Self::Alone(index),
        }
    }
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
        let mut delayed = DelayedRound::new(&queue);
        let mut waiting = Vec::new();
        for ((key, partition), chain) in chains {
            waiting.extend(delayed.offer(placer, chain).map(|chain| (key, partition, chain)));
        }
        let delayed = delayed.start();
        let of_partitions = FuturesUnordered::new();
        let mut of_keys = Vec::new();
        for (key, partition, chain) in waiting {
            match key {
                ChainKey::Partition => of_partitions.push(start_chain(placer, Arc::clone(&queue), partition, chain)),
                ChainKey::Key(_) | ChainKey::Name(_) | ChainKey::Alone(_) => of_keys.push((partition, chain)),
            }
        }
        let placer = placer.clone();
        Box::pin(async move {
            let store = |(partition, chain)| store_key(&placer, &queue, &bundler, partition, chain);
            let of_keys = stream::iter(of_keys).map(store).buffer_unordered(CONCURRENT_KEYS);
            let (mut outcomes, of_partitions, of_keys) =
                bundler.run(join3(delayed, of_partitions.concat(), of_keys.concat())).await;
            outcomes.extend(of_partitions);
            outcomes.extend(of_keys);
            outcomes
        })
    }
}

async fn store_key(
    placer: &Placer,
    queue: &Arc<Queue>,
    bundler: &Bundler,
    partition: Option<i16>,
    mut chain: Chain,
) -> Vec<(usize, PublishOutcome)> {
    let mut outcomes = forward_chain(placer, queue, bundler, &mut chain).await;
    if chain.is_all_idempotent(queue) {
        outcomes.extend(Box::pin(store_idempotent(placer, queue, partition, &mut chain)).await);
    }
    outcomes.extend(start_chain(placer, Arc::clone(queue), partition, chain).await);
    outcomes
}
