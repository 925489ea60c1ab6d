//! Jobs that have lost their stream or their owner. A worker lets them run, and names them to every broker that it is attached to.
//!
//! The results of a lost stream go to the same brokers, and must get there first. They are therefore kept under the same lock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use hqueue_protocol::JobId;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::{Attach, AttachArgs, Method};
use hqueue_protocol::wire::Protocol;
use tokio_util::sync::CancellationToken;

use super::finished::{Answered, MAX_REPORT_BYTES, Origin};
use super::frames::{Answer, JobName};
use super::outbox::Outbox;
use super::unconfirmed::Unconfirmed;
use crate::message::Message;
use crate::progress::Progress;

const KEEP_RESULT: Duration = Duration::from_secs(600);
/// More than a worker has slots, and few enough for a registration. Beyond it the names of finished jobs are forgotten.
const MAX_JOBS: usize = 12_000;
/// How long after its last job a worker that is leaving tries to report its results. This is enough for a broker to restart.
const REPORT_WINDOW: Duration = Duration::from_secs(5);
/// A call on a shared channel may have 1 MiB, including its header.
const MAX_ATTACH_BYTES: usize = 1023 << 10;

/// What a stream's registration has told the broker.
#[derive(Debug)]
pub(super) struct Registered {
    jobs: BTreeSet<i64>,
    unconfirmed_version: u64,
}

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
    /// The job id of the message that is running, for the log.
    pub(super) job_id: Option<String>,
}

impl Orphan {
    /// The message that its listener is running. A batch of several has none.
    pub(super) fn running_message(&self, is_batch: bool) -> Option<MessageId> {
        if is_batch && self.name.ids.len() > 1 {
            return None;
        }
        self.name.ids.iter().take(self.progress.close().saturating_sub(self.progress.reported())).next_back().copied()
    }

    /// Its messages, if their results have to be remembered.
    fn to_remember(&self) -> Option<Answered<impl Iterator<Item = MessageId>>> {
        let epoch = self.name.epoch.filter(|_| !self.abandoned.is_cancelled())?;
        let origin = Origin { partition: self.name.partition, epoch };
        Some(Answered { origin, ids: self.name.ids.iter().copied(), attempt: self.name.attempt })
    }

    fn tell(&self, id: i64, stream: &Outbox, is_named: bool) {
        stream.send(|frames| {
            if !is_named {
                frames.name(id, &self.name);
            }
            self.result.iter().for_each(|result| frames.add(id, result));
        });
        if let Some(result) = &self.result
            && let Some(messages) = self.to_remember()
        {
            stream.remember(messages, result, Instant::now());
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Orphans {
    /// Each has one negative id on all streams, so the newest comes first.
    jobs: BTreeMap<i64, Orphan>,
    last_id: i64,
    /// The open streams whose brokers know the worker protocol.
    streams: Vec<Arc<Outbox>>,
    unconfirmed: Unconfirmed,
    last_job_ended: Option<Instant>,
    /// Whether a broker has completed a detach since a stream was last lost or a named job last ended. That broker has every result.
    is_reported: bool,
    is_closed: bool,
}

impl Orphans {
    /// The jobs that a new stream must hear of.
    fn current(&self) -> impl Iterator<Item = (i64, &Orphan)> {
        let is_current =
            |job: &Orphan| !job.abandoned.is_cancelled() && job.name.finished.is_none_or(|at| at.elapsed() < KEEP_RESULT);
        self.jobs.iter().rev().filter(move |(_, job)| is_current(job)).map(|(id, job)| (*id, job))
    }

    pub(super) fn has_running(&self) -> bool {
        self.current().any(|(_, job)| job.result.is_none())
    }

    /// Whether a new stream would be told of any job, running or finished.
    pub(super) fn has_jobs(&mut self) -> bool {
        self.current().next().is_some() || !self.unconfirmed.current(Instant::now()).is_empty()
    }

    /// For how much longer a worker that is leaving should attach to report its results, if at all.
    pub(super) fn time_to_report(&mut self) -> Option<Duration> {
        if self.is_reported || !self.has_jobs() {
            return None;
        }
        REPORT_WINDOW.checked_sub(self.last_job_ended?.elapsed())
    }

    /// Call this when a named job returns, and for the last job of a stream before it is [forgotten](Self::forget).
    pub(super) fn note_job_ended(&mut self, at: Instant) {
        self.last_job_ended = self.last_job_ended.max(Some(at));
        self.is_reported = false;
    }

    /// Adds the running and the finished jobs to the registration of a new stream.
    pub(super) fn register(&mut self, args: &mut AttachArgs) -> Registered {
        let (jobs, running) = self.current().map(|(id, job)| (id, job.name.to_wire(id))).unzip();
        args.registration.running = Some(running);
        let results = self.unconfirmed.current(Instant::now());
        if !results.is_empty() {
            let room = MAX_ATTACH_BYTES.saturating_sub(Attach::encode_args(Protocol::Binary, args).len());
            args.registration.finished = Some(results.to_wire(room.min(MAX_REPORT_BYTES)));
        }
        Registered { jobs, unconfirmed_version: self.unconfirmed.version }
    }

    /// Tells a new stream the results, and what has changed since its registration.
    pub(super) fn introduce(&mut self, stream: &Arc<Outbox>, mut registered: Registered) {
        self.streams.push(Arc::clone(stream));
        self.unconfirmed.resume(Instant::now());
        if registered.unconfirmed_version != self.unconfirmed.version {
            stream.report_finished(self.unconfirmed.current(Instant::now()));
        }
        for (id, job) in self.current() {
            job.tell(id, stream, registered.jobs.remove(&id));
        }
        registered.jobs.into_iter().for_each(|forgotten| stream.answer(forgotten, &Answer::GIVEN_BACK));
    }

    /// A stream has ended. Unless its broker has completed a detach, its results become unconfirmed.
    pub(super) fn forget(&mut self, stream: &Arc<Outbox>, is_detached: bool) {
        self.streams.retain(|other| !Arc::ptr_eq(other, stream));
        self.is_reported = is_detached && stream.is_empty() && !self.has_running();
        let now = Instant::now();
        if self.streams.is_empty() {
            self.unconfirmed.pause(now);
        }
        let results = stream.take_recent(now);
        if !self.is_reported && !results.is_empty() {
            self.streams.iter().for_each(|other| other.report_finished(&results));
            self.unconfirmed.add(results, now);
        }
    }

    /// Returns the job's new id.
    pub(super) fn add(&mut self, job: Orphan) -> i64 {
        if self.is_closed {
            job.abandoned.cancel();
        }
        self.last_id -= 1;
        self.streams.iter().for_each(|stream| job.tell(self.last_id, stream, false));
        self.jobs.insert(self.last_id, job);
        if self.jobs.len() > MAX_JOBS
            && let Some((&oldest, _)) = self.jobs.iter().rfind(|(_, job)| job.result.is_some())
        {
            self.jobs.remove(&oldest);
        }
        self.last_id
    }

    pub(super) fn finish(&mut self, id: i64, result: Answer) {
        if let Some(job) = self.jobs.get_mut(&id) {
            let now = Instant::now();
            if let Some(messages) = job.to_remember() {
                self.unconfirmed.add_answer(messages, &result, now);
            }
            job.result = Some(result);
            job.name.finished = Some(now);
            self.streams.iter().for_each(|stream| job.tell(id, stream, true));
        }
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
    pub(super) fn note_push(&mut self, stream: &Outbox, partition: i16, now: Instant) {
        if let Some(results) = self.unconfirmed.take_partition(partition, now) {
            stream.adopt(results, now);
        }
        self.jobs.retain(|_, job| job.result.is_none() || job.name.partition != partition);
    }

    /// The finished jobs whose results may have reached no broker, newest first.
    fn unreported(&self) -> Vec<JobId> {
        if self.is_closed || self.is_reported || !self.streams.is_empty() {
            return Vec::new();
        }
        let mut messages: Vec<_> = self.unconfirmed.unreported(Instant::now()).collect();
        for (_, job) in self.current().filter(|(_, job)| job.result.is_some() && job.name.epoch.is_none()) {
            messages.extend(job.name.ids.iter().map(|id| (job.name.partition, *id)));
        }
        let mut seen = BTreeSet::new();
        let distinct = messages.into_iter().rev().filter(|message| seen.insert(*message));
        distinct.map(|(partition, id)| JobId::of_message(partition, id, None)).collect()
    }

    /// The subscriber has ended, so no broker will hear of its jobs again. The first call returns those that it could not report.
    pub(super) fn close(&mut self) -> Vec<JobId> {
        let unreported = self.unreported();
        self.is_closed = true;
        self.streams.clear();
        self.jobs.values().for_each(|job| job.abandoned.cancel());
        unreported
    }
}
