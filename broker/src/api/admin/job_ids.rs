//! Finds the job ids of messages. Only its message says that a job was delayed, and so has a handle as its id.
//!
//! A message that cannot be read in time keeps the id that its position gives it, which every command accepts too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use hqueue_protocol::JobId;
use hqueue_protocol::id::MessageId;
use tokio::time::sleep;

use crate::catalog::Queue;
use crate::partition::{Found, look_up};
use crate::peer::job_calls::{FindDelayedJobs, JobIds};
use crate::peer::{Access, Route, Router, ask};
use crate::refusal::Refusal;
use crate::wire::job_id;

/// Someone is waiting for the list that gets these ids.
const READ_TIME: Duration = Duration::from_secs(1);
/// It leaves another broker its [`READ_TIME`].
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// Each read holds a block of the log.
const CONCURRENT_READS: usize = 4;

/// The job id of each of these messages.
pub(super) async fn of_messages(router: &Router, queue: &Queue, messages: &[(i16, MessageId)]) -> Vec<String> {
    let mut by_owner = BTreeMap::<Option<String>, BTreeSet<_>>::new();
    for &(partition, id) in messages {
        let owner = match router.route(queue, partition, Access::Read) {
            Route::Local => None,
            Route::Remote(address) => Some(address),
            Route::Pending(_) | Route::Offline(_) => continue,
        };
        by_owner.entry(owner).or_default().insert((partition, id.timestamp, id.sequence));
    }
    let find = |(owner, messages): (Option<String>, BTreeSet<_>)| async move {
        let Some(address) = owner else { return find_delayed(queue, messages).await.ok() };
        let peer = router.peer_for(queue, &address).ok()?.within(PEER_TIMEOUT);
        ask(&peer, FindDelayedJobs { queue: queue.name.to_string(), messages }).await.ok()
    };
    let delayed: BTreeMap<_, _> = join_all(by_owner.into_iter().map(find)).await.into_iter().flatten().flatten().collect();
    let id_of = |&(partition, id): &(i16, MessageId)| {
        let handle = delayed.get(&(partition, id.timestamp, id.sequence)).cloned();
        handle.unwrap_or_else(|| JobId::Stored { partition, id }.to_string())
    };
    messages.iter().map(id_of).collect()
}

/// The ids of the delayed jobs among these messages of this broker's partitions.
pub(super) async fn find_delayed(queue: &Queue, mut messages: BTreeSet<(i16, i64, i16)>) -> Result<JobIds, Refusal> {
    let with_delays = queue.delayed.partitions().await?;
    messages.retain(|(partition, ..)| with_delays.contains(partition));
    let read = |position @ (partition, timestamp, sequence)| async move {
        let Ok(Found::Stored(slice)) = look_up(&*queue.store, partition, MessageId::new(timestamp, sequence)).await else {
            return None;
        };
        let job = job_id(&slice.messages().next()?.ok()?);
        matches!(job, JobId::Delayed { .. }).then(|| (position, job.to_string()))
    };
    let reads = stream::iter(messages).map(read).buffer_unordered(CONCURRENT_READS).take_until(sleep(READ_TIME));
    let found: Vec<_> = reads.boxed().collect().await;
    Ok(found.into_iter().flatten().collect())
}
