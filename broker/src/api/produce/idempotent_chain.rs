//! Stores the undelayed, idempotent puts of one key in shared writes.
//!
//! The store takes a put only if it has taken the previous one. So it also passes over those after a duplicate, which go again.

use std::collections::HashSet;
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use futures_util::StreamExt;
use hqueue_protocol::stored::PublishOutcome;
use hqueue_storage::dedup::Skipped;
use hqueue_storage::store::{AppendRound, RoundPart};

use super::append::{PendingAppend, admit, rejected};
use super::chain::{Chain, earlier_failed};
use super::place::{Entry, Placer};
use super::step::Step;
use crate::catalog::Queue;
use crate::memory::Awaited;

/// A group is copied, and may go again after each duplicate. At these sizes a sync already costs less than the puts.
const GROUP_PUTS: usize = 256;
const GROUP_BYTES: usize = 1 << 20;

static LAST_GROUP: AtomicU32 = AtomicU32::new(0);

struct Group {
    puts: Vec<PendingAppend>,
    results: AppendRound,
    awaited: Awaited,
}

/// Removes the requests that get an outcome from the chain. The rest is not stored, and has to follow its route step by step.
pub(super) async fn store_idempotent(
    placer: &Placer,
    queue: &Queue,
    partition: Option<i16>,
    chain: &mut Chain,
) -> Vec<(usize, PublishOutcome)> {
    let mut outcomes = Vec::new();
    while let Some(Group { puts, results, mut awaited }) = start_group(placer, queue, &chain.steps) {
        let mut results: Vec<_> = results.collect().await;
        awaited.answered();
        results.sort_unstable_by_key(|(position, _)| *position);
        let mut finished = Vec::new();
        let mut has_failed = false;
        for (put, (_, appended)) in puts.into_iter().zip(results) {
            let result = match appended {
                Ok(Err(_)) if has_failed => Err(rejected(queue, earlier_failed())),
                Ok(Err(Skipped::OutOfOrder)) => break,
                // Each put of a failed write keeps its own error, because it may be stored.
                appended => put.finish(queue, appended),
            };
            has_failed |= result.is_err();
            finished.push(result);
        }
        if has_failed {
            finished.resize_with(chain.requests.len(), || Err(rejected(queue, earlier_failed())));
            chain.steps.clear();
            chain.invalid = None;
        } else {
            chain.steps.drain(..finished.len());
        }
        for ((index, _), result) in chain.requests.drain(..finished.len()).zip(finished) {
            outcomes.push((index, result.map(Into::into).map_err(|refusal| (refusal.into(), partition))));
        }
    }
    outcomes
}

/// Hands the first puts to the store, as far as they can enter their partition here and now.
fn start_group(placer: &Placer, queue: &Queue, steps: &[Step]) -> Option<Group> {
    let _same_count = queue.keep_partition_count();
    let id = NonZeroU32::MIN.saturating_add(LAST_GROUP.fetch_add(1, Relaxed));
    let mut keys = HashSet::new();
    let mut bytes = 0;
    let mut previous = None;
    let mut puts = Vec::new();
    let mut parts = Vec::new();
    for Step { put, .. } in steps.iter().take(GROUP_PUTS) {
        bytes += put.batch.byte_len();
        if bytes > GROUP_BYTES || !keys.insert(&put.options.idempotency_key) {
            break;
        }
        let entry = placer.enter_now(put.context, queue, put.requested, &[], &put.batch, &put.options);
        let Ok(Entry::Now(partition, guard)) = entry else { break };
        let Ok(tags) = admit(placer, put.context, queue, partition, &put.batch, &put.options) else { break };
        previous = tags.tag.map(|tag| tag.in_chain(id, previous.as_ref()));
        puts.push(PendingAppend::new(partition, guard, &put.batch, &tags));
        parts.push(RoundPart::new(partition, put.batch.clone(), previous));
    }
    if parts.is_empty() {
        return None;
    }
    let awaited = placer.memory.reserve(queue.uid, parts.iter_mut().map(|part| &mut part.batch));
    Some(Group { puts, results: queue.store.append_round(parts), awaited })
}
