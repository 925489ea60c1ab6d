//! Chooses the partition of a job.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::queue::PARTITIONS_MAX_AGE;
use crate::tasks::connection::Connection;
use crate::tasks::put::JobPut;
use crate::{Error, ErrorCode, partition_of_key};

/// About as long as a failover takes.
const AVOID_FOR: Duration = Duration::from_secs(5);
/// A healthy partition answers sooner, even under load.
const SLOW_AFTER: Duration = Duration::from_millis(500);

/// The address of each partition's owner, which is empty if there is none.
#[derive(Clone, Debug)]
pub(super) struct Owners(Arc<[String]>);

impl Owners {
    /// `None` if any partition will do.
    pub(super) fn partition_of(&self, job: &JobPut) -> Option<i16> {
        let count = u16::try_from(self.0.len()).unwrap_or(u16::MAX);
        job.fixed_key().map(|key| partition_of_key(key.as_bytes(), count))
    }

    fn of(&self, partition: i16) -> &str {
        self.0.get(usize::from(partition.unsigned_abs())).map_or("", String::as_str)
    }
}

#[derive(Debug)]
pub(super) struct Partitions {
    /// Held during a lookup, so that concurrent enqueues share it and keep their order.
    known: tokio::sync::Mutex<Option<(Owners, Instant)>>,
    is_outdated: AtomicBool,
    failed_at: Mutex<HashMap<i16, Instant>>,
    turn: AtomicUsize,
}

impl Default for Partitions {
    fn default() -> Self {
        // Processes that enqueue only one job must not all choose the same partition.
        let turn = AtomicUsize::new(fastrand::u16(..).into());
        Self { known: Default::default(), is_outdated: false.into(), failed_at: Mutex::default(), turn }
    }
}

impl Partitions {
    /// Creates the queue if it is missing. A lookup that fails in an outage returns the previous owners.
    pub(super) async fn owners(&self, connection: &Connection) -> Result<Owners, Error> {
        let mut known = self.known.lock().await;
        if self.is_outdated.swap(false, Relaxed) {
            *known = None;
        }
        if let Some((owners, _)) = known.as_ref().filter(|(_, read)| read.elapsed() < PARTITIONS_MAX_AGE) {
            return Ok(owners.clone());
        }
        let owners = match (Box::pin(look_up(connection)).await, known.take()) {
            (Ok(owners), _) => Owners(owners.into()),
            (Err(error), Some((previous, _))) if error.is_retryable() => previous,
            (Err(error), _) => return Err(error),
        };
        *known = Some((owners.clone(), Instant::now()));
        Ok(owners)
    }

    /// Takes the partitions in turn. It prefers one whose owner has had no failure lately, and then one that has had none itself.
    pub(super) fn pick(&self, owners: &Owners) -> i16 {
        let mut failed = self.failed_at.lock();
        failed.retain(|_, at| at.elapsed() < AVOID_FOR);
        let count = owners.0.len().max(1);
        let first = self.turn.load(Relaxed) % count;
        let in_turn = || (first..count).chain(0..first).filter_map(|index| i16::try_from(index).ok());
        let up = || in_turn().filter(|partition| !owners.of(*partition).is_empty() && !failed.contains_key(partition));
        let has_healthy_owner = |partition: &i16| failed.keys().all(|other| owners.of(*other) != owners.of(*partition));
        let chosen = up().find(has_healthy_owner).or_else(|| up().next()).or_else(|| in_turn().next()).unwrap_or_default();
        self.turn.store(usize::from(chosen.unsigned_abs()) + 1, Relaxed);
        chosen
    }

    /// Awaits a put, and avoids its partition while it is overdue. A frozen owner refuses nothing.
    pub(super) async fn watch<T>(&self, partition: Option<i16>, put: impl Future<Output = T>) -> T {
        let mut put = pin!(put);
        loop {
            match timeout(SLOW_AFTER, &mut put).await {
                Ok(outcome) => return outcome,
                Err(_) => self.failed_at.lock().extend(partition.map(|partition| (partition, Instant::now()))),
            }
        }
    }

    pub(super) fn note_failure(&self, partition: Option<i16>, error: &Error) {
        if suggests_change(error) {
            self.is_outdated.store(true, Relaxed);
        } else if let Some(partition) = partition.filter(|_| error.may_be_done_elsewhere()) {
            self.failed_at.lock().insert(partition, Instant::now());
        }
    }
}

/// Whether the queue may have been dropped, or created again with fewer partitions.
pub(super) const fn suggests_change(error: &Error) -> bool {
    matches!(error.code(), Some(ErrorCode::NotFound | ErrorCode::Invalid))
}

async fn look_up(connection: &Connection) -> Result<Vec<String>, Error> {
    let queue = connection.queue().await?;
    let admin = queue.hqueue.admin();
    match admin.locations(queue.name()).await {
        Err(error) if error.code() == Some(ErrorCode::NotFound) => {
            connection.ensure_queue().await?;
            admin.locations(queue.name()).await
        }
        found => found,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_overdue_put_turns_jobs_away_from_all_partitions_of_its_owner() {
        let partitions = Partitions::default();
        let owners = Owners(["frozen", "healthy", "frozen"].map(str::to_owned).into());
        let picks = async {
            while partitions.failed_at.lock().is_empty() {
                tokio::time::sleep(SLOW_AFTER / 10).await;
            }
            [(); 3].map(|()| partitions.pick(&owners))
        };
        assert_eq!(partitions.watch(Some(0), picks).await, [1; 3]);
    }
}
