//! The jobs that wait to be sent, for the first time or again.

use std::collections::{HashMap, HashSet};
use std::mem::{replace, take};
use std::time::Duration;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep_until};

use super::calls::{OrderKey, SLOW_AFTER, Way, order_key};
use super::requests::repeatable_for;
use crate::put::{BACKOFF, Job};
use crate::tasks::retry::is_outage;
use crate::{Error, ErrorCode, Published};

pub(super) struct Backlog {
    arrivals: UnboundedReceiver<Vec<Job>>,
    arrived: u64,
    /// The jobs to look at next.
    due: Vec<Job>,
    /// The jobs that cannot go before a call ends or `wake_at` has come, and their keys.
    held: Vec<Job>,
    held_keys: HashSet<OrderKey>,
    wake_at: Option<Instant>,
    /// When the partition count was read, unless a refusal has put it in doubt.
    pub(super) counted_at: Option<Instant>,
    /// The latest failure of each partition.
    pub(super) failed_at: HashMap<i16, Instant>,
}

impl Backlog {
    pub(super) fn new(arrivals: UnboundedReceiver<Vec<Job>>) -> Self {
        let (due, held, held_keys, failed_at) = Default::default();
        Self { arrivals, arrived: 0, due, held, held_keys, wake_at: None, counted_at: None, failed_at }
    }

    /// Waits for a job that may be able to go. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        let wake_at = self.wake_at;
        tokio::select! {
            Some(jobs) = self.arrivals.recv() => self.admit(jobs),
            () = async { match wake_at { Some(at) => sleep_until(at).await, None => std::future::pending().await } } => self.release(),
        }
    }

    fn admit(&mut self, mut jobs: Vec<Job>) {
        for job in &mut jobs {
            self.arrived += 1;
            job.tries.serial = self.arrived;
        }
        self.due.append(&mut jobs);
    }

    fn release(&mut self) {
        self.held.retain(|job| !job.ticket.is_withdrawn());
        self.due.append(&mut self.held);
        self.due.sort_by_key(|job| job.tries.serial);
        self.held_keys.clear();
        self.wake_at = None;
    }

    pub(super) fn due_count(&self) -> usize {
        self.due.len()
    }

    /// Offers each job whose turn it is, in order. One that `place` returns holds back the later ones of its key.
    pub(super) fn offer(&mut self, now: Instant, mut place: impl FnMut(Job) -> Option<Job>) {
        while let Ok(jobs) = self.arrivals.try_recv() {
            self.admit(jobs);
        }
        for job in take(&mut self.due).into_iter().filter(|job| job.tries.repeatable_until.is_none_or(|until| now < until)) {
            let retry_at = job.tries.retry_at.filter(|at| now < *at);
            let waits = retry_at.is_some() || order_key(&job).is_some_and(|key| self.held_keys.contains(&key));
            if let Some(job) = if waits { Some(job) } else { place(job) } {
                let wake_at = retry_at.unwrap_or(now + SLOW_AFTER);
                self.wake_at = Some(self.wake_at.map_or(wake_at, |other| other.min(wake_at)));
                self.held_keys.extend(order_key(&job));
                self.held.push(job);
            }
        }
    }

    /// Counts a failure to connect or to find the queue as a try of every job that is not pausing.
    pub(super) fn fail_due(&mut self, error: &Error) {
        let now = Instant::now();
        let jobs = self.due.extract_if(.., |job| job.tries.retry_at.is_none_or(|at| at <= now)).collect();
        self.conclude(jobs, std::iter::repeat(Err(error.clone().without_effect())), now);
        self.offer(now, Some);
    }

    /// Settles each job of a try that started at `began`, or keeps it for another.
    pub(super) fn conclude(&mut self, jobs: Vec<Job>, outcomes: impl Iterator<Item = Result<Published, Error>>, began: Instant) {
        let now = Instant::now();
        // Jobs that have failed together are retried together.
        let dice = fastrand::f64();
        for (mut job, outcome) in jobs.into_iter().zip(outcomes) {
            let pause = outcome.as_ref().err().and_then(|error| self.pause_after(&mut job, error, began, dice));
            // Jobs with the same key and name go one call after another, so a long run of them can outlast the retry time.
            if outcome.is_ok() && matches!(Way::of(&job, now), Way::Named { .. }) {
                job.ticket.renew(now);
            }
            job.ticket.end_try(outcome);
            if let Some(pause) = pause {
                job.tries.retry_at = Some(now + pause);
                self.held.push(job);
            }
        }
        self.release();
    }

    /// Returns `None` if the job has failed for good.
    fn pause_after(&mut self, job: &mut Job, error: &Error, began: Instant, dice: f64) -> Option<Duration> {
        let now = Instant::now();
        // The queue may have been dropped, or created again with fewer partitions.
        if matches!(error.code(), Some(ErrorCode::NotFound | ErrorCode::Invalid)) && !replace(&mut job.tries.is_recounted, true) {
            self.counted_at = None;
            return Some(Duration::ZERO);
        }
        self.failed_at.extend(job.tries.partition.filter(|_| error.may_be_done_elsewhere()).map(|partition| (partition, now)));
        if !is_outage(error) {
            // The later requests of its key have failed with it. On a full queue, each retry would settle only one more.
            if job.options.is_some() {
                job.ticket.stop_retries();
            }
            return None;
        }
        if error.may_have_been_carried_out() {
            // The sender has already repeated a batch for as long as it could.
            let until = began + repeatable_for(job.options.as_ref()?, began);
            job.tries.repeatable_until.get_or_insert(until);
        }
        job.tries.failures = job.tries.failures.saturating_add(1);
        let pause = BACKOFF.jittered(job.tries.failures, dice);
        (pause < job.ticket.time_left(now)).then_some(pause)
    }
}
