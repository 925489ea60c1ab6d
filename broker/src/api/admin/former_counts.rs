//! Recovers the earlier partition counts of an adopted queue from its named puts.
//!
//! Those counts were lost with the queue's record. Without them, declaring a schedule again would store it a second time.

use hqueue_metadata::{FormerPartitions, QueueRecord, paths};
use hqueue_protocol::generated::TDelayedPut;
use hqueue_protocol::key::{key_hash, selector_of_name};
use hqueue_protocol::limits::MAX_PARTITIONS;
use hqueue_protocol::rpc;

use super::delayed::DelayedAdmin;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::peer::SETTLE_TIMEOUT;
use crate::refusal::Refusal;

/// Bounds the search for one count, which tries each candidate on all puts of a page.
const PAGE: i32 = 2000;

/// A named put: the hash that selects its partition, and the partition in which it is.
#[derive(Clone, Copy, Debug)]
struct Placed {
    hash: u64,
    partition: i16,
}

impl Placed {
    fn of(put: &TDelayedPut) -> Option<Self> {
        let hash = key_hash(selector_of_name(put.name.as_ref()?, put.key.as_deref().unwrap_or_default()));
        Some(Self { hash, partition: put.partition_i_d? })
    }

    fn is_found_among(self, count: i16) -> bool {
        self.hash % u64::from(count.unsigned_abs()) == u64::from(self.partition.unsigned_abs())
    }
}

pub(super) async fn recover(
    broker: &Context,
    delayed: &DelayedAdmin,
    context: RequestContext,
    name: &str,
) -> Result<(), Refusal> {
    let queue = broker.registry.find(name.as_bytes()).await?;
    let mut counts = vec![queue.partitions()];
    let mut args = rpc::ListDelayedArgs { queue_name: name.into(), after_handle: String::new(), limit: PAGE };
    loop {
        let page = delayed.list(context, args.clone()).await?;
        add_counts(&mut counts, page.iter().filter_map(Placed::of).collect());
        let Some(last) = page.get(PAGE as usize - 1).and_then(|last| last.handle.clone()) else { break };
        args.after_handle = last;
    }
    let former = counts.split_off(1);
    if former.is_empty() {
        return Ok(());
    }
    let add = |record: &mut QueueRecord| {
        record.former_partitions.extend(former.iter().map(|count| FormerPartitions { count: *count, until_ms: 0 }));
        Ok::<_, Refusal>(())
    };
    if let Some(stored) = broker.metadata.update(&paths::queue(name), add).await? {
        broker.registry.wait_until(SETTLE_TIMEOUT, || queue.record().1 >= stored.version).await;
    }
    Ok(())
}

/// Adds counts until each put is found under one of them. Each is the one that finds the most of the remaining puts.
fn add_counts(counts: &mut Vec<i16>, mut puts: Vec<Placed>) {
    puts.retain(|put| !counts.iter().any(|count| put.is_found_among(*count)));
    while let Some(next) = puts.pop() {
        let candidates = (1..=MAX_PARTITIONS).rev().filter(|count| next.is_found_among(*count));
        if let Some(best) = candidates.max_by_key(|count| puts.iter().filter(|put| put.is_found_among(*count)).count()) {
            counts.push(best);
            puts.retain(|put| !put.is_found_among(best));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counts_under_which_puts_were_placed_are_found_again() {
        let placed = |number: u64| {
            let hash = key_hash(format!("customer-{number}").as_bytes());
            Placed { hash, partition: (hash % [3, 8, 20][number as usize % 3]) as i16 }
        };
        let mut counts = vec![20];
        add_counts(&mut counts, (0..300).map(placed).collect());
        counts.sort_unstable();
        assert_eq!(counts, [3, 8, 20]);
    }
}
