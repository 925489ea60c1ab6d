//! Enqueues any number of jobs, one chunk at a time.

use std::fmt;

use futures_util::future::BoxFuture;

use super::put::JobPut;
use super::{NewJob, Tasks};
use crate::{Error, Published};

/// A chunk of this size makes the cost of its sync negligible.
const CHUNK_JOBS: usize = 1000;
const CHUNK_BYTES: usize = 1 << 20;

/// Why [`Tasks::enqueue_many`] has stopped. Every job that was taken and is not listed is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EnqueueManyError {
    /// How many jobs were taken from the iterator.
    pub taken: usize,
    /// The jobs that are not known to be stored, in order.
    pub failed: Vec<FailedJob>,
}

/// A job that was not stored, unless its error [says that it may have been](Error::may_have_been_carried_out).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedJob {
    /// Its position in the iterator, from 0.
    pub index: usize,
    pub job: NewJob,
    pub error: Error,
}

impl fmt::Display for EnqueueManyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of the first {} jobs failed", self.failed.len(), self.taken)?;
        self.failed.first().map_or(Ok(()), |first| write!(f, "; at index {}: {}", first.index, first.error))
    }
}

impl std::error::Error for EnqueueManyError {}

impl Tasks {
    /// Enqueues jobs of any tasks in batches, and returns their number once all are durable. Jobs with the same key keep their order.
    ///
    /// It holds about 1,000 jobs or 1 MiB at a time, and [`retry_for`](Self::retry_for) applies to each such chunk. It is not atomic: it
    /// stops at the first failure, and the earlier jobs stay stored. If the future is dropped, the current chunk may be partly stored.
    ///
    /// Named jobs are stored one by one, because the iterator may block or cancel them. [`enqueue_all`](Self::enqueue_all) is faster.
    ///
    #[cfg_attr(doc, doc = concat!("```no_run\n", include_str!("../../tests/sdk/manual/many.rs"), "```"))]
    pub fn enqueue_many<'a>(
        &'a self,
        jobs: impl IntoIterator<Item = NewJob, IntoIter: Send + 'a>,
    ) -> BoxFuture<'a, Result<usize, EnqueueManyError>> {
        // Without the box, the compiler cannot prove the caller's future `Send` if the iterator has a closure that takes a reference.
        Box::pin(self.enqueue_chunks(jobs.into_iter(), true, drop))
    }

    /// Like [`enqueue_many`](Self::enqueue_many), but named jobs share their calls too.
    pub async fn enqueue_all(&self, jobs: Vec<NewJob>) -> Result<usize, EnqueueManyError> {
        Box::pin(self.enqueue_chunks(jobs.into_iter(), false, drop)).await
    }

    /// Like [`enqueue_all`](Self::enqueue_all), but returns the [id](Published::job_id) of each job, in the order of `jobs`.
    ///
    /// A duplicate has the id of the original job. After a failure, the ids of the jobs that were stored are not returned.
    pub async fn enqueue_many_with_ids(&self, jobs: Vec<NewJob>) -> Result<Vec<String>, EnqueueManyError> {
        let mut ids = Vec::with_capacity(jobs.len());
        Box::pin(self.enqueue_chunks(jobs.into_iter(), false, |published| ids.push(published.job_id()))).await?;
        Ok(ids)
    }

    /// Calls `on_stored` for each job that is stored, in order.
    async fn enqueue_chunks(
        &self,
        jobs: impl Iterator<Item = NewJob>,
        is_lazy: bool,
        mut on_stored: impl FnMut(Published),
    ) -> Result<usize, EnqueueManyError> {
        let mut chunk = Chunk::default();
        let mut failed = Vec::new();
        let mut taken = 0;
        for job in jobs {
            let index = taken;
            taken += 1;
            let put = JobPut::of(&job);
            let has_name = job.options.name.is_some() || chunk.jobs.last().is_some_and(|last| last.options.name.is_some());
            if (is_lazy && has_name) || !put.as_ref().is_ok_and(|put| chunk.accepts(put)) {
                failed = chunk.flush(self, index, &mut on_stored).await;
            }
            match put {
                Ok(put) if failed.is_empty() => chunk.push(put),
                put => {
                    let error = put.err().unwrap_or_else(|| Error::NotSent("not sent, because an earlier job failed".to_owned()));
                    failed.push(FailedJob { index, job, error });
                    return Err(EnqueueManyError { taken, failed });
                }
            }
        }
        failed = chunk.flush(self, taken, &mut on_stored).await;
        if failed.is_empty() { Ok(taken) } else { Err(EnqueueManyError { taken, failed }) }
    }
}

/// Jobs that can be sent at the same time.
#[derive(Default)]
pub(super) struct Chunk {
    pub(super) jobs: Vec<JobPut>,
    bytes: usize,
}

impl Chunk {
    pub(super) fn accepts(&self, put: &JobPut) -> bool {
        self.jobs.is_empty() || (self.jobs.len() < CHUNK_JOBS && self.bytes + put.byte_len() <= CHUNK_BYTES)
    }

    pub(super) fn push(&mut self, put: JobPut) {
        self.bytes += put.byte_len();
        self.jobs.push(put);
    }

    /// `end` is the index after that of its last job.
    async fn flush(&mut self, tasks: &Tasks, end: usize, mut on_stored: impl FnMut(Published)) -> Vec<FailedJob> {
        let puts = std::mem::take(self).jobs;
        let outcomes = tasks.store(&puts).await;
        let mut failed = Vec::new();
        for ((index, put), outcome) in (end - puts.len()..).zip(puts).zip(outcomes) {
            match outcome {
                Ok(published) => on_stored(published),
                Err(error) => failed.push(FailedJob { index, job: put.into_job(), error }),
            }
        }
        failed
    }
}
