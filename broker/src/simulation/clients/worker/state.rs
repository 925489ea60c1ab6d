//! A worker's streams and jobs, and what it tells the brokers about them.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_protocol::generated::{TConsumerFrame, TDeclaredSchedule, TFinishedJobs, TPushFailure, TPushResult, TRunningJob};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::cut::Cut;
use super::ledger::{Ledger, run_of};
use super::{DEFERRAL, DEFERRED};
use crate::simulation::history::Label;

pub(super) type FrameSender = mpsc::Sender<TConsumerFrame>;

/// A message that has started, together with the earlier ones of its push that no result has reported.
pub(super) struct Job {
    pub(super) label: Label,
    /// The broker and the id of its push, until the job is named.
    pub(super) origin: Option<(u8, i64)>,
    /// Set if its result has to be remembered. Such a job has one message.
    pub(super) epoch: Option<i64>,
    pub(super) name: TRunningJob,
    pub(super) started: Instant,
    pub(super) result: Option<TPushResult>,
}

impl Job {
    fn name(&self) -> TRunningJob {
        let ended = (self.name.epoch.is_some() && self.result.is_some()).then_some(true);
        TRunningJob { running_ms: self.started.elapsed().as_millis().try_into().ok(), ended, ..self.name.clone() }
    }

    pub(super) fn is_from(&self, broker: u8) -> bool {
        self.origin.is_some_and(|(origin, _)| origin == broker)
    }

    /// Its result, if that belongs in the ledger.
    fn finished(&self) -> Option<TFinishedJobs> {
        let failure = self.result.as_ref()?.failure;
        let run = run_of(self.name.ids.as_ref()?.first()?);
        let finished = TFinishedJobs::new(self.name.partition_i_d, self.epoch?, run, failure, self.name.attempt, None, None);
        (failure != Some(TPushFailure::BUSY.0)).then_some(finished)
    }
}

#[derive(Default)]
pub(super) struct State {
    pub(super) streams: BTreeMap<u8, FrameSender>,
    /// By the id under which they are named.
    pub(super) jobs: BTreeMap<i64, Job>,
    /// The pushes that were cancelled or moved on the current streams, by broker and id.
    pub(super) withdrawn: BTreeSet<(u8, i64)>,
    pub(super) ledger: Ledger,
    pub(super) cut: Cut,
    pub(super) busy_threads: u16,
    pub(super) is_leaving: bool,
    /// Replaces the subscriber `s`.
    pub(super) subscriber: Option<&'static str>,
    pub(super) topics: Option<Vec<Vec<u8>>>,
    pub(super) schedules: Option<Vec<TDeclaredSchedule>>,
}

impl State {
    pub(super) fn broadcast(&self, frame: &TConsumerFrame) {
        self.streams.values().for_each(|to_broker| drop(to_broker.try_send(frame.clone())));
    }

    /// Ends a job that is forgotten. A broker that knows its name would otherwise adopt it later, and wait for its result.
    pub(super) fn give_back(&self, id: i64) {
        self.broadcast(&TConsumerFrame::new(vec![result_of(id, 0, None, Some(0))], None, None, None, None));
    }

    pub(super) fn named(&self) -> Vec<TRunningJob> {
        self.jobs.values().filter(|job| job.origin.is_none()).map(Job::name).collect()
    }

    /// Names jobs on every stream, and answers those that have ended.
    pub(super) fn name_jobs(&mut self, matches: impl Fn(i64, &Job) -> bool) {
        let brokers: Vec<u8> = self.streams.keys().copied().collect();
        self.name_jobs_to(&brokers, matches);
    }

    pub(super) fn name_jobs_to(&mut self, brokers: &[u8], matches: impl Fn(i64, &Job) -> bool) {
        for (_, job) in self.jobs.iter_mut().filter(|(id, job)| matches(**id, job)) {
            job.origin = None;
            let frame = TConsumerFrame::new(Vec::from_iter(job.result.clone()), None, vec![job.name()], None, None);
            for broker in brokers {
                drop(self.streams[broker].try_send(frame.clone()));
                if let Some(finished) = job.finished() {
                    self.ledger.add(*broker, finished);
                }
            }
        }
    }

    /// Records the result of a job, unless it was cancelled. A slow success is kept until its broker's next frame. A named job
    /// is kept until a push of its partition arrives, even if it has failed or was deferred.
    pub(super) fn end_job(&mut self, id: i64, consumed: i32, failure: Option<i32>, is_slow: bool) {
        let Some(job) = self.jobs.get_mut(&id) else { return };
        job.result = Some(result_of(id, consumed, failure, None));
        if let Some(finished) = job.finished().filter(|_| job.origin.is_none() && job.name.epoch.is_some()) {
            self.ledger.add_unconfirmed(finished);
        }
        let Some((broker, _)) = job.origin else { return self.name_jobs(|other, _| other == id) };
        if let Some(finished) = job.finished() {
            self.ledger.add(broker, finished);
        }
        if !is_slow || failure.is_some() {
            self.jobs.remove(&id);
        }
    }

    /// Adds a stream, and sends what has changed since its registration, which had these jobs and results.
    pub(super) fn begin_stream(&mut self, broker: u8, sender: FrameSender, running: &[TRunningJob], finished: &[TFinishedJobs]) {
        let unconfirmed = self.ledger.unconfirmed();
        if unconfirmed != finished {
            drop(sender.try_send(TConsumerFrame::new(None, None, None, None, unconfirmed)));
        }
        self.streams.insert(broker, sender);
        self.name_jobs_to(&[broker], |_, job| job.origin.is_none());
        for id in running.iter().filter_map(|job| job.push_i_d).filter(|id| !self.jobs.contains_key(id)) {
            self.give_back(id);
        }
        if self.is_leaving {
            drop(self.streams[&broker].try_send(TConsumerFrame::new(None, true, None, None, None)));
        }
    }

    pub(super) fn end_stream(&mut self, broker: u8) {
        self.streams.remove(&broker);
        self.withdrawn.retain(|(origin, _)| *origin != broker);
        let finished = self.ledger.end_stream(broker);
        if !finished.is_empty() {
            self.broadcast(&TConsumerFrame::new(None, None, None, None, finished));
        }
        self.name_jobs(|_, job| job.is_from(broker));
    }
}

pub(super) fn result_of(id: i64, consumed: i32, failure: Option<i32>, kept: Option<i32>) -> TPushResult {
    let mut result = TPushResult::new(id, consumed, failure, None, None, kept, None, None);
    if failure == Some(DEFERRED.0) {
        result.failure = Some(TPushFailure::BUSY.0);
        result.retry_after_ms = DEFERRAL.as_millis().try_into().ok();
    }
    result
}
