//! Forwards the delayed or idempotent puts of one key together. They form a chain at their owner too, which stores them in one write.

use hqueue_protocol::generated::TErrorReason;
use hqueue_protocol::stored::PublishOutcome;
use hqueue_storage::delayed::{GROUP_BYTES, GROUP_PUTS};

use super::append::{PutReceipt, rejected};
use super::bundler::{Bundler, Delivery, parcel_bytes};
use super::chain::{Chain, earlier_failed};
use super::place::{DeferredPut, Placer};
use super::put_order::Stage;
use crate::catalog::Queue;
use crate::peer::{Origin, Peer, PeerError, Route};

/// Removes the requests that get an outcome from the chain. The rest is not stored, and has to follow its route step by step.
pub(super) async fn forward_chain(
    placer: &Placer,
    queue: &Queue,
    bundler: &Bundler,
    chain: &mut Chain,
) -> Vec<(usize, PublishOutcome)> {
    let mut outcomes = Vec::new();
    while let Some((partition, peer)) = owner_of(placer, queue, chain) {
        let puts = next_group(chain);
        if puts.is_empty() {
            break;
        }
        let mut deliveries = bundler.send_all(&peer, &puts).await;
        let stored = deliveries.iter().take_while(|delivery| delivery.is_ok()).count();
        let is_returned = deliveries.get(stored).zip(puts.get(stored)).is_some_and(|(delivery, put)| may_resend(delivery, put));
        let has_failed = stored < puts.len() && !is_returned;
        // Each put that was sent keeps its own error, because it may be stored.
        let finished = if has_failed { chain.requests.len() } else { stored };
        deliveries.resize_with(finished, || Err(earlier_failed().into()));
        for ((index, _), delivery) in chain.requests.drain(..finished).zip(deliveries) {
            let outcome = match delivery.map_err(|error| error.refusal) {
                Ok(result) => Ok(PutReceipt::forwarded(queue, result).into()),
                Err(refusal) => Err((rejected(queue, refusal).into(), Some(partition))),
            };
            outcomes.push((index, outcome));
        }
        if stored > 0 {
            placer.outages.end(peer.address());
        }
        chain.steps.drain(..stored);
        if has_failed {
            *chain = Chain::default();
        }
        if is_returned {
            break;
        }
    }
    outcomes
}

/// The chain's partition and its owner, if several puts can be sent there now.
fn owner_of(placer: &Placer, queue: &Queue, chain: &Chain) -> Option<(i16, Peer)> {
    let [first, _, ..] = chain.steps.as_slice() else { return None };
    let is_next =
        || placer.order.is_clear(first.put.context.peer, queue.name.as_str().as_bytes(), Stage::Partition(first.put.requested));
    let shares_write = chain.is_all_delayed(queue) || (chain.is_all_idempotent(queue) && is_next());
    if first.put.context.origin == Origin::Broker || !shares_write {
        return None;
    }
    let partition = placer.pick(Origin::Client, queue, Some(first.put.requested?), &[]).ok()?;
    let Route::Remote(address) = placer.broker.router.put_route(queue, partition) else { return None };
    Some((partition, placer.broker.router.peer_for_puts(queue, &address).ok()?))
}

/// As many of the first puts as the owner writes at once. There are none if the first is larger than that.
fn next_group(chain: &Chain) -> Vec<&DeferredPut> {
    let mut bytes = 0;
    let fits = |put: &&DeferredPut| {
        bytes += parcel_bytes(put);
        bytes <= GROUP_BYTES
    };
    chain.steps.iter().map(|step| &step.put).take(GROUP_PUTS).take_while(fits).collect()
}

/// Whether the put is certainly not stored, and only its route was at fault.
fn may_resend(delivery: &Delivery, put: &DeferredPut) -> bool {
    let Err(PeerError { refusal, unsent }) = delivery else { return false };
    *unsent || refusal.reason == Some(TErrorReason::NOT_OWNER) || put.is_outdated_by(refusal)
}
