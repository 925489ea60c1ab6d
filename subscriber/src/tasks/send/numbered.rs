//! Stores ordinary jobs in numbered batches.

use std::collections::BTreeMap;
use std::mem::replace;
use std::time::Duration;

use futures_util::future::join_all;

use super::batch::Batch;
use super::lanes::{self, BATCH_BYTES, Seat};
use super::partitions::{Owners, suggests_change};
use crate::tasks::connection::Connection;
use crate::tasks::put::{Indexed, JobPut};
use crate::tasks::retry::{Attempt, Retry};
use crate::{Error, ErrorCode, Published};

/// A broker remembers a batch for 10 minutes, and the protocol allows repeats for half of that.
const REPEATABLE_FOR: Duration = Duration::from_secs(300);

/// Stores a job, together with any that are being enqueued at the same time.
pub(in crate::tasks) async fn store_one(connection: &Connection, job: &JobPut) -> Result<Published, Error> {
    let mut run = Run::new(connection, vec![(0, job)]);
    run.shares = job.byte_len() <= BATCH_BYTES;
    run.store_next(Retry::new(connection.retry_for)).await
}

/// Returns the index and the error of each job that is not known to be stored.
pub(in crate::tasks) async fn store_many(connection: &Connection, jobs: Vec<Indexed<'_>>) -> Vec<(usize, Error)> {
    if jobs.is_empty() {
        return Vec::new();
    }
    let mut retry = Retry::new(connection.retry_for);
    let owners = match retry.run(|attempt| attempt.prepare(connection.shared.partitions.owners(connection))).await {
        Ok(owners) => owners,
        Err(error) => return jobs.iter().map(|(index, _)| (*index, error.clone())).collect(),
    };
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (index, job) in jobs {
        groups.entry(owners.partition_of(job)).or_default().push((index, job));
    }
    let runs: Vec<_> = groups.into_values().map(|jobs| Run::new(connection, jobs).store_all(&retry)).collect();
    join_all(runs).await.concat()
}

/// Jobs that are stored in order. They take one batch, unless it is refused or the number of partitions changes.
struct Run<'a> {
    connection: &'a Connection,
    /// The jobs of the current batch.
    taken: Vec<Indexed<'a>>,
    later: Vec<Indexed<'a>>,
    max_jobs: usize,
    /// Whether its only job may share a batch with those of other callers.
    shares: bool,
    /// Kept between tries once the batch may be stored. Until then, its jobs can move to another.
    seat: Option<Seat>,
}

impl<'a> Run<'a> {
    fn new(connection: &'a Connection, jobs: Vec<Indexed<'a>>) -> Self {
        Self { connection, taken: jobs, later: Vec::new(), max_jobs: usize::MAX, shares: false, seat: None }
    }

    async fn store_all(mut self, retry: &Retry) -> Vec<(usize, Error)> {
        while !self.taken.is_empty() {
            if let Err(error) = self.store_next(retry.clone()).await {
                let skipped = Error::NotSent(format!("not sent, because an earlier job failed: {error}"));
                let failed = self.taken.iter().map(|(index, _)| (*index, error.clone()));
                return failed.chain(self.later.iter().map(|(index, _)| (*index, skipped.clone()))).collect();
            }
            self.seat = None;
            self.taken = std::mem::take(&mut self.later);
        }
        Vec::new()
    }

    /// Stores one batch, and returns the receipt of the first job.
    async fn store_next(&mut self, mut retry: Retry) -> Result<Published, Error> {
        let mut has_looked_again = false;
        loop {
            let error = match self.try_once(retry.begin(REPEATABLE_FOR)).await {
                Ok(published) => return Ok(published),
                Err(error) => error,
            };
            let refused = self.seat.take_if(|_| retry.uncertain.is_none() && !error.may_have_been_carried_out());
            if suggests_change(&error) && !replace(&mut has_looked_again, true) {
                continue;
            }
            let may_be_for_one_job = matches!(error.code(), Some(ErrorCode::TooLarge | ErrorCode::NoSpace | ErrorCode::Invalid));
            if may_be_for_one_job && refused.is_some_and(|(batch, _)| batch.messages().count() > 1) {
                self.shares = false;
                self.max_jobs = self.taken.len().div_ceil(2);
                continue;
            }
            retry.after(error).await?;
        }
    }

    async fn try_once(&mut self, attempt: Attempt) -> Result<Published, Error> {
        let shared = &self.connection.shared;
        let owners = attempt.prepare(shared.partitions.owners(self.connection)).await?;
        let queue = self.connection.queue().await?;
        let seat = match (self.seat.clone(), self.taken.first()) {
            (Some((mut batch, index)), _) => {
                batch.repeat(attempt.connect(queue).await?);
                (batch, index)
            }
            (None, Some((_, job))) if self.shares => {
                let partition = owners.partition_of(job);
                lanes::join(shared, queue, owners, partition, job.keyed_message(), attempt).await?
            }
            (None, _) => {
                let client = attempt.connect(queue).await?;
                let partition = self.take(&owners).unwrap_or_else(|| shared.partitions.pick(&owners));
                let batch = Batch::new(shared, client, queue.name(), partition);
                for (_, job) in &self.taken {
                    batch.messages().push(&job.keyed_message())?;
                }
                (batch, 0)
            }
        };
        let (batch, index) = self.seat.insert(seat);
        let stored = attempt.call(batch.outcome()).await?;
        let ids = Vec::from_iter(stored.ids.get(*index).copied());
        Ok(Published { partition: stored.partition, ids, ..Published::default() })
    }

    /// Chooses the jobs of the next batch, and returns the partition that their keys select.
    fn take(&mut self, owners: &Owners) -> Option<i16> {
        let mut jobs = std::mem::take(&mut self.taken);
        jobs.append(&mut self.later);
        let partition = jobs.first().and_then(|(_, job)| owners.partition_of(job));
        for (index, job) in jobs {
            if self.taken.len() < self.max_jobs && owners.partition_of(job) == partition {
                self.taken.push((index, job));
            } else {
                self.later.push((index, job));
            }
        }
        partition
    }
}
