//! Jobs that have lost their stream or their owner. A worker lets them run, and names them to every broker that it is attached to.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use hqueue_protocol::id::MessageId;
use tokio_util::sync::CancellationToken;

use super::frames::{Answer, JobName};
use super::outbox::Outbox;
use crate::message::Message;
use crate::progress::Progress;

const KEEP_RESULT: Duration = Duration::from_secs(600);
const MAX_RESULTS: usize = 512;

#[derive(Debug)]
pub(super) struct Orphan {
    pub(super) name: JobName,
    pub(super) abandoned: CancellationToken,
    pub(super) progress: Arc<Progress>,
    /// The size of its push, which its task keeps alive.
    pub(super) bytes: Weak<usize>,
    pub(super) result: Option<Answer>,
    /// The task of its running message, if this is the last attempt.
    pub(super) last_attempt_of: Option<String>,
}

impl Orphan {
    /// The message that its listener is running. A batch of several has none.
    pub(super) fn running_message(&self, is_batch: bool) -> Option<MessageId> {
        if is_batch && self.name.ids.len() > 1 {
            return None;
        }
        self.name.ids.iter().take(self.progress.close().saturating_sub(self.progress.reported())).next_back().copied()
    }

    fn tell(&self, id: i64, stream: &Outbox, is_named: bool) {
        stream.send(|frames| {
            if !is_named {
                frames.name(id, &self.name);
            }
            self.result.iter().for_each(|result| frames.add(id, result));
        });
    }
}

#[derive(Debug, Default)]
pub(super) struct Orphans {
    /// Each has one negative id on all streams, so the newest comes first.
    jobs: BTreeMap<i64, Orphan>,
    last_id: i64,
    /// The open streams whose brokers know the worker protocol.
    streams: Vec<Arc<Outbox>>,
    is_closed: bool,
}

impl Orphans {
    /// The jobs that a new stream must hear of.
    pub(super) fn current(&self) -> impl Iterator<Item = (i64, &Orphan)> {
        let is_current =
            |job: &Orphan| !job.abandoned.is_cancelled() && job.name.finished.is_none_or(|at| at.elapsed() < KEEP_RESULT);
        self.jobs.iter().rev().filter(move |(_, job)| is_current(job)).map(|(id, job)| (*id, job))
    }

    pub(super) fn has_running(&self) -> bool {
        self.current().any(|(_, job)| job.result.is_none())
    }

    /// Tells a new stream the results, and what has changed since its registration.
    pub(super) fn introduce(&mut self, stream: &Arc<Outbox>, mut registered: Vec<i64>) {
        self.streams.push(Arc::clone(stream));
        for (id, job) in self.current() {
            job.tell(id, stream, registered.contains(&id));
            registered.retain(|other| *other != id);
        }
        registered.into_iter().for_each(|forgotten| stream.answer(forgotten, &Answer::GIVEN_BACK));
    }

    pub(super) fn forget(&mut self, stream: &Arc<Outbox>) {
        self.streams.retain(|other| !Arc::ptr_eq(other, stream));
    }

    /// Returns the job's new id.
    pub(super) fn add(&mut self, job: Orphan) -> i64 {
        if self.is_closed {
            job.abandoned.cancel();
        }
        self.last_id -= 1;
        self.streams.iter().for_each(|stream| job.tell(self.last_id, stream, false));
        self.jobs.insert(self.last_id, job);
        self.last_id
    }

    pub(super) fn finish(&mut self, id: i64, result: Answer) {
        if let Some(job) = self.jobs.get_mut(&id) {
            (job.result, job.name.finished) = (Some(result), Some(Instant::now()));
            self.streams.iter().for_each(|stream| job.tell(id, stream, true));
        }
        let mut room = 0..MAX_RESULTS;
        self.jobs.retain(|_, job| job.result.is_none() || room.next().is_some());
    }

    /// A broker forgets a job that has moved, although its partition may come back.
    pub(super) fn name_again(&self, stream: &Outbox, id: i64) {
        self.current().filter(|(other, _)| *other == id).for_each(|(_, job)| job.tell(id, stream, false));
    }

    /// Returns the job if it is running, unless it had been given up before.
    pub(super) fn cancel(&self, origin: &Arc<Outbox>, id: i64) -> Option<&Orphan> {
        let job = self.jobs.get(&id)?;
        let was_abandoned = job.abandoned.is_cancelled();
        job.abandoned.cancel();
        job.progress.cancelled.notify_one();
        if was_abandoned {
            return None;
        }
        let others = self.streams.iter().filter(|stream| job.result.is_none() && !Arc::ptr_eq(stream, origin));
        others.for_each(|stream| stream.answer(id, &Answer::GIVEN_BACK));
        job.result.is_none().then_some(job)
    }

    /// The running jobs that have one of these messages. Their partition's owner has not adopted them.
    pub(super) fn repeated_by(&self, messages: &[Message]) -> impl Iterator<Item = &Orphan> {
        let running = self.jobs.values().filter(|job| job.result.is_none() && !job.abandoned.is_cancelled());
        running.filter(|job| messages.iter().any(|each| each.partition == job.name.partition && job.name.ids.contains(&each.id)))
    }

    /// A push shows that its partition's owner has been told the results.
    pub(super) fn note_push(&mut self, partition: i16) {
        self.jobs.retain(|_, job| job.result.is_none() || job.name.partition != partition);
    }

    /// The subscriber has ended, so no broker will hear of its jobs again.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.streams.clear();
        self.jobs.values().for_each(|job| job.abandoned.cancel());
    }
}
