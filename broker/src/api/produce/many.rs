//! `publishMany`: divides a call's requests between the round and the chains, and puts their outcomes in order.

use std::sync::Arc;

use futures_util::future::{OptionFuture, join};
use hqueue_protocol::stored::{PublishOutcome, PublishPart};
use smallvec::SmallVec;

use super::append::admit;
use super::chains::{ChainKey, Chains};
use super::checks::check_put;
use super::place::{Entry, Placer};
use super::round::Round;
use super::select::{Selection, select};
use crate::api::RequestContext;
use crate::catalog::Queue;
use crate::refusal::Refusal;

/// Most calls have a single request, which then needs no allocation here.
type PerRequest<T> = SmallVec<[T; 1]>;

/// Every request has its place in the connection's order when this returns.
pub(super) fn start_call(
    placer: &Placer,
    context: RequestContext,
    queue: Arc<Queue>,
    parts: Vec<PublishPart>,
) -> impl Future<Output = Vec<PublishOutcome>> + Send + use<> {
    let selections = select_all(placer, context, &queue, &parts);
    let shared = shared_partitions(&selections);
    let mut outcomes: Vec<Option<PublishOutcome>> = parts.iter().map(|_| None).collect();
    let mut round = Round::with_capacity(parts.len() - shared.len());
    let mut chains = None;
    let mut same_count = None;
    for (index, ((part, selection), outcome)) in parts.into_iter().zip(selections).zip(&mut outcomes).enumerate() {
        let requested = selection.partition;
        let key = ChainKey::of(index, &part);
        let put = check_put(part, selection);
        let plain = put.as_ref().ok().filter(|put| put.batch.count() > 0 && !put.options.is_delayed());
        let alone = plain.filter(|put| !put.options.ordered_by_key && shared.binary_search(&requested).is_err());
        if same_count.is_none() && alone.is_some_and(|put| put.options.partitions.is_some()) {
            same_count = Some(queue.keep_partition_count());
        }
        let entry =
            alone.map(|put| placer.enter_now(context, &queue, requested, &put.selection.former, &put.batch, &put.options));
        match (entry, put) {
            (Some(Ok(Entry::Now(partition, guard))), Ok(put)) => {
                match admit(placer, context, &queue, partition, &put.batch, &put.options) {
                    Ok(tags) => round.add(index, put, partition, guard, &tags),
                    Err(refusal) => *outcome = Some(Err((refusal.into(), requested))),
                }
            }
            (_, put) => chains.get_or_insert_with(|| Chains::new(context, &queue)).add(index, key, requested, put),
        }
    }
    let mut round = round.start(&placer.memory, &queue);
    drop(same_count);
    let chains = OptionFuture::from(chains.map(|chains| chains.start(placer)));
    async move {
        let mut report = |index: usize, outcome| {
            if let Some(place) = outcomes.get_mut(index) {
                *place = Some(outcome);
            }
        };
        let appended = OptionFuture::from(round.as_mut().map(|round| round.finish(&queue, &mut report)));
        let (_, others) = join(appended, chains).await;
        for (index, outcome) in others.into_iter().flatten() {
            report(index, outcome);
        }
        let unanswered = || Err((Refusal::failed("the store did not answer this request").into(), None));
        outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(unanswered)).collect()
    }
}

fn select_all(placer: &Placer, context: RequestContext, queue: &Queue, parts: &[PublishPart]) -> PerRequest<Selection> {
    // The requests of one key must select the same partition, or they would not share a chain.
    let _same_count = (parts.len() > 1).then(|| queue.keep_partition_count());
    let mut selections: PerRequest<_> =
        parts.iter().map(|part| select(&placer.broker.router, queue, context.origin, part)).collect();
    // Requests for any partition get one now if there are others whose order they could disturb.
    let has = |selected: bool| selections.iter().any(|selection| selection.partition.is_some() == selected);
    if has(true) && has(false) {
        let any = placer.pick(context.origin, queue, None, &[]).ok();
        for selection in selections.iter_mut() {
            selection.partition = selection.partition.or(any);
        }
    }
    selections
}

/// The partition of each request that follows another one for the same partition, in ascending order.
fn shared_partitions(selections: &[Selection]) -> Vec<Option<i16>> {
    let mut partitions: PerRequest<_> = selections.iter().map(|selection| selection.partition).collect();
    partitions.sort_unstable();
    partitions.chunk_by(PartialEq::eq).flat_map(|same| same.iter().skip(1)).copied().collect()
}
