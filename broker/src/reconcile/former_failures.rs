//! Moves failed attempts into the history from the two other places where stored data can have them.
//!
//! The file `attempts.jsonl` has a [`FailedCall`] on each line. In a shared store, the table of waiting messages has rows like this:
//!
//! ```text
//! 8 zeros   'F'   8 end of the attempt, in ms   8 hash      a line of `attempts.jsonl`
//! ```
//!
//! Each is deleted once the history has its failures. What cannot be read, and what belongs to a deleted queue or subscriber, is dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use hqueue_storage::delayed::Change;
use serde::Deserialize;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::Reconciler;
use crate::catalog::Queue;
use crate::placement::Placement;
use crate::refusal::Refusal;
use crate::subscription::{Attempt, SubscriberId};

pub const FAILURES_FILE: &str = "attempts.jsonl";
const FIRST_KEY: &[u8] = b"\0\0\0\0\0\0\0\0F";
const END_KEY: &[u8] = b"\0\0\0\0\0\0\0\0G";
/// With a stack trace in each, they take about a megabyte.
const PAGE_ROWS: usize = 200;
/// A start waits this long for the file, which is enough unless the store is distant.
const START_PATIENCE: Duration = Duration::from_secs(2);
/// The pause between two rounds doubles, because a broker gains most of its partitions soon after its start.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(30);

#[derive(Debug, Deserialize)]
struct FailedCall {
    queue: Uuid,
    subscriber: String,
    /// The field `created` of the subscriber's record. A failure without it belongs to the current subscriber of that name.
    subscriber_created: Option<i64>,
    attempt: Attempt,
}

impl Reconciler {
    /// Call this once the queues are open. What takes long continues in the background.
    pub async fn move_former_failures(self: &Arc<Self>, file: PathBuf) {
        if matches!(self.placement, Placement::Shared(_)) {
            // A write that is cancelled would also fail the records that share it.
            self.scope.spawn_until_abort(Arc::clone(self).move_rows());
        }
        let (done, is_done) = oneshot::channel::<()>();
        let broker = Arc::clone(self);
        self.scope.spawn_until_stop(async move {
            if let Err(error) = broker.move_file(&file).await
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!("the failed attempts in {} are not listed: {error}", file.display());
            }
            drop(done);
        });
        let _ = timeout(START_PATIENCE, is_done).await;
    }

    async fn move_file(&self, file: &Path) -> io::Result<()> {
        // A crash may have left an unfinished copy.
        let _ = fs::remove_file(file.with_extension("tmp"));
        let opened = File::open(file)?;
        let mut by_queue = spawn_blocking(|| read_by_queue(opened)).await??;
        loop {
            let mut is_done = self.registry.unavailable().is_empty();
            for queue in self.registry.queues() {
                let Some(calls) = by_queue.get(&queue.uid) else { continue };
                if self.import(&queue, calls).await.is_ok() {
                    by_queue.remove(&queue.uid);
                } else {
                    is_done = false;
                }
            }
            if is_done || by_queue.is_empty() {
                return fs::remove_file(file);
            }
            sleep(MAX_PAUSE).await;
        }
    }

    /// Looks at a queue again after it has gained a partition, because a member of the last release may have written rows there.
    async fn move_rows(self: Arc<Self>) {
        let mut moved = BTreeMap::new();
        let mut pause = FIRST_PAUSE;
        loop {
            let before = std::mem::take(&mut moved);
            for queue in self.registry.queues().into_iter().take_while(|_| !self.scope.stop.is_cancelled()) {
                let gains = queue.records.gains.load(Relaxed);
                let owned: BTreeSet<i16> = (0..queue.partitions()).filter(|p| queue.ownership.held(*p).is_some()).collect();
                let seen = (gains, owned.len());
                if owned.is_empty() || before.get(&queue.uid) == Some(&seen) || self.move_rows_of(&queue, &owned).await.is_ok() {
                    moved.insert(queue.uid, seen);
                }
            }
            if self.scope.stop.run_until_cancelled(sleep(pause)).await.is_none() {
                return;
            }
            pause = (pause * 2).min(MAX_PAUSE);
        }
    }

    async fn move_rows_of(&self, queue: &Queue, partitions: &BTreeSet<i16>) -> Result<(), Refusal> {
        let table = &queue.records;
        for partition in table.partitions_with_rows().await?.into_iter().filter(|partition| partitions.contains(partition)) {
            let lease = table.acquire(partition).await?;
            while !self.scope.stop.is_cancelled() {
                let rows = table.scan(lease, Bytes::from_static(FIRST_KEY)..Bytes::from_static(END_KEY), PAGE_ROWS).await?;
                if rows.is_empty() {
                    break;
                }
                let calls: Vec<_> = rows.iter().filter_map(|(_, value)| serde_json::from_slice(value).ok()).collect();
                self.import(queue, &calls).await?;
                table.write(lease, rows.into_iter().map(|(key, value)| Change::delete(key, value.len())).collect()).await?;
            }
        }
        Ok(())
    }

    async fn import(&self, queue: &Queue, calls: &[FailedCall]) -> Result<(), Refusal> {
        let Some(journal) = &queue.history else { return Ok(()) };
        let mut by_subscriber = BTreeMap::<_, Vec<_>>::new();
        for call in calls {
            by_subscriber.entry((&call.subscriber, call.subscriber_created)).or_default().push(call.attempt.clone());
        }
        for ((name, created), failures) in by_subscriber {
            let current = self.metadata.subscription(queue.name.as_str(), name).await?.map(|record| record.created);
            let Some(created) = current.filter(|current| created.is_none_or(|created| created == *current)) else { continue };
            journal.import(SubscriberId::new(name, created), &failures).await?;
            if let Ok(subscription) = queue.subscription(name) {
                subscription.reporter().calls.remember(failures);
            }
        }
        Ok(())
    }
}

fn read_by_queue(file: File) -> io::Result<BTreeMap<Uuid, Vec<FailedCall>>> {
    let mut by_queue = BTreeMap::<_, Vec<_>>::new();
    for line in BufReader::new(file).split(b'\n') {
        if let Ok(call) = serde_json::from_slice::<FailedCall>(&line?) {
            by_queue.entry(call.queue).or_default().push(call);
        }
    }
    Ok(by_queue)
}
