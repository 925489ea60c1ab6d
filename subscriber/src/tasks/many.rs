//! Enqueues any number of jobs, one chunk at a time.

use std::collections::HashMap;
use std::fmt;

use futures_util::future::BoxFuture;

use super::put::{JobPut, Way};
use super::send::{numbered, tagged};
use super::{NewJob, Tasks};
use crate::Error;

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
    pub fn enqueue_many<'a>(
        &'a self,
        jobs: impl IntoIterator<Item = NewJob, IntoIter: Send + 'a>,
    ) -> BoxFuture<'a, Result<usize, EnqueueManyError>> {
        // Without the box, the compiler cannot prove the caller's future `Send` if the iterator has a closure that takes a reference.
        Box::pin(self.enqueue_chunks(jobs.into_iter()))
    }

    async fn enqueue_chunks(&self, jobs: impl Iterator<Item = NewJob>) -> Result<usize, EnqueueManyError> {
        let mut chunk = Chunk::default();
        let mut failed = Vec::new();
        let mut taken = 0;
        for job in jobs {
            let index = taken;
            taken += 1;
            let put = JobPut::of(&job);
            if !put.as_ref().is_ok_and(|put| chunk.accepts(put)) {
                failed = chunk.flush(self).await;
            }
            match put {
                Ok(put) if failed.is_empty() => chunk.push(index, put),
                put => {
                    let error = put.err().unwrap_or_else(|| Error::NotSent("not sent, because an earlier job failed".to_owned()));
                    failed.push(FailedJob { index, job, error });
                    return Err(EnqueueManyError { taken, failed });
                }
            }
        }
        failed = chunk.flush(self).await;
        if failed.is_empty() { Ok(taken) } else { Err(EnqueueManyError { taken, failed }) }
    }
}

/// Jobs that can be sent at the same time.
#[derive(Default)]
struct Chunk {
    jobs: Vec<(usize, JobPut)>,
    bytes: usize,
    /// How the immediate jobs of each key are sent. The two ways could overtake each other.
    ways: HashMap<String, Way>,
}

impl Chunk {
    /// A named job has a chunk to itself.
    fn accepts(&self, put: &JobPut) -> bool {
        let Some((_, last)) = self.jobs.last() else { return true };
        self.jobs.len() < CHUNK_JOBS
            && self.bytes + put.byte_len() <= CHUNK_BYTES
            && ![last.way(), put.way()].contains(&Way::Named)
            && immediate_key(put).and_then(|key| self.ways.get(key)).is_none_or(|way| *way == put.way())
    }

    fn push(&mut self, index: usize, put: JobPut) {
        if let Some(key) = immediate_key(&put) {
            self.ways.insert(key.to_owned(), put.way());
        }
        self.bytes += put.byte_len();
        self.jobs.push((index, put));
    }

    async fn flush(&mut self, tasks: &Tasks) -> Vec<FailedJob> {
        let mut errors = self.store(tasks).await;
        let jobs = std::mem::take(self).jobs.into_iter();
        jobs.filter_map(|(index, put)| errors.remove(&index).map(|error| FailedJob { index, job: put.into_job(), error }))
            .collect()
    }

    async fn store(&self, tasks: &Tasks) -> HashMap<usize, Error> {
        let mut errors = HashMap::new();
        let Some(connection) = tasks.connection().ok().filter(|_| self.jobs.len() > 1) else {
            for (index, put) in &self.jobs {
                if let Err(error) = tasks.enqueue_put(put).await {
                    errors.insert(*index, error);
                }
            }
            return errors;
        };
        let (ordinary, others) =
            self.jobs.iter().map(|(index, put)| (*index, put)).partition(|(_, put)| put.way() == Way::Numbered);
        let (failures, outcomes) =
            tokio::join!(numbered::store_many(connection, ordinary), tagged::store_many(connection, others));
        errors.extend(failures);
        errors.extend(outcomes.into_iter().filter_map(|(index, outcome)| Some((index, outcome.err()?))));
        errors
    }
}

fn immediate_key(put: &JobPut) -> Option<&str> {
    put.fixed_key().filter(|_| !put.options.has_time())
}
