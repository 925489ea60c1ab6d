//! Merges the pending puts of many partitions into one page.

use futures_util::{StreamExt, stream};
use hqueue_storage::delayed::{DelayedPut, Handle};

use crate::refusal::Refusal;

const CONCURRENT_READS: usize = 16;
/// A partition that may have more puts for the page is asked for this many times more in the next round.
const GROWTH: usize = 4;

/// The first `limit` puts after `after`. Each partition is first asked for a little more than an even share, so that the cost
/// follows the size of the page. Every partition is read, even if one fails.
pub(super) async fn page<F: Future<Output = Result<Vec<DelayedPut>, Refusal>>>(
    partitions: Vec<i16>,
    after: Option<Handle>,
    limit: usize,
    read: impl Fn(i16, Option<Handle>, usize) -> F,
) -> Result<Vec<DelayedPut>, Refusal> {
    let mut count = ((limit + limit / 4) / partitions.len().max(1) + 1).min(limit);
    let mut cursors: Vec<_> = partitions.into_iter().map(|partition| (partition, after)).collect();
    let mut puts = Vec::new();
    let mut result = Ok(());
    while !cursors.is_empty() && result.is_ok() {
        let reads = stream::iter(cursors).map(|(partition, after)| read(partition, after, count));
        let mut reads = reads.buffer_unordered(CONCURRENT_READS);
        let mut unfinished = Vec::new();
        while let Some(found) = reads.next().await {
            result = result.and(found.map(|found| {
                unfinished.extend(found.last().filter(|_| found.len() == count).map(|last| last.handle));
                puts.extend(found);
            }));
            if puts.len() > 2 * limit {
                keep_first(&mut puts, limit);
            }
        }
        drop(reads);
        keep_first(&mut puts, limit);
        let end = puts.last().filter(|_| puts.len() == limit).map(|last| last.handle);
        unfinished.retain(|last| end.is_none_or(|end| *last < end));
        cursors = unfinished.into_iter().map(|last| (last.partition(), Some(last))).collect();
        count = (count * GROWTH).min(limit);
    }
    result.map(|()| puts)
}

fn keep_first(puts: &mut Vec<DelayedPut>, limit: usize) {
    puts.sort_by_key(|put| put.handle);
    puts.truncate(limit);
}
