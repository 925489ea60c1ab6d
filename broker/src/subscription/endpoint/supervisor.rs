//! Follows a job for as long as its worker holds it.
//!
//! | Event | The job |
//! |---|---|
//! | The worker reports progress | continues with the messages that the worker keeps |
//! | The worker's connection closes | continues or ends as its next stream says, or is lost after [`JOB_GRACE`] |
//! | The worker is silent or out of reach | is lost after `--worker-timeout`, or when `--max-run-time` has passed |
//! | The worker leaves before the job has ended | is given back, and listed as cut off |
//! | The partition leaves or is repositioned | is released, and the worker names it to whoever owns the partition then |
//! | The last broker stops while the worker drains | gets most of the shutdown's time to finish, and is then released |
//! | `--max-run-time` or its task's timeout passes | is cancelled |
//! | An operator interrupts it | is cancelled, and given back once the worker has confirmed that. A success that comes first counts |
//!
//! A job that just runs is not woken. It waits for a report, for its time limit, and for these signals:
//!
//! | Signal | Cause |
//! |---|---|
//! | `Source::poll_recalled` | An interruption or cancellation, a seek, a new filter or ordering, or the end of the partition's worker |
//! | `Gate::until_leaving` | A handover, a lost claim or session, or a shutdown |
//! | `Settings::replaced` | New options, which may change its time limit |
//!
//! Between one of the first two and its end, which takes a few seconds at most, it is checked at intervals. So is a job whose stream is lost.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Event, HoldEvent, JOB_GRACE};
use hqueue_protocol::duration;
use tokio::time::{Instant, sleep, timeout};

use super::context::{SenderContext, Settings};
use super::flight::Flight;
use super::lost_push::{Trace, trace};
use crate::subscription::outcome::Outcome;
use crate::subscription::transport::{Ending, Job, Link, Lost, Report};

/// How often a job is checked while it is about to be cancelled or released, or its stream is lost. It bounds how late that is acted on.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A job is cancelled this long after its time limit, which counts from the push. A handler that takes exactly that long still succeeds.
const RESULT_ALLOWANCE: Duration = Duration::from_millis(250);
/// Under `auto`, a job that may become late is checked after this part of its age, so the checks become rare as it runs.
const LATENESS_DIVISOR: u32 = 4;
/// A job gets this long to finish before it is released, which spares the next owner its wait.
const RELEASE_AFTER: Duration = Duration::from_secs(1);
/// The same if its worker is going to exit before any other broker can hear of its result. It leaves one of a shutdown's 8 seconds.
const LAST_RELEASE_AFTER: Duration = Duration::from_secs(7);
/// A worker holds the key of a cancelled job for this long, and then takes the job for hung. If its pushes do not name key
/// ordering, the broker has to wait instead.
pub const HUNG_AFTER: Duration = Duration::from_secs(1);
/// A call is not interrupted before this age while it may have other jobs. By then a worker has said which one it is running.
pub const INTERRUPT_AFTER: Duration = Duration::from_secs(1);

#[cfg(test)]
thread_local! {
    /// How often the supervisors on this thread have been polled while they waited.
    pub static JOB_WAKEUPS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

pub struct Supervisor<'a>(pub Flight<'a>);

/// A job whose stream has ended, as its worker's next stream has it.
enum Found {
    /// With its age by the worker's count.
    Running(Job, Duration),
    Ended(Outcome, u32),
}

impl Supervisor<'_> {
    /// Returns the outcome, and how many of the batch's remaining messages were acknowledged before it. The job has run for `age`.
    pub async fn follow(mut self, job: Job, age: Duration) -> (Outcome, u32) {
        let outcome = match self.await_result(job, age).await {
            Ok(result) if !self.0.batch.has_overtaken => return result,
            Err(outcome) if !self.0.batch.has_overtaken || outcome == Outcome::Moved => outcome,
            _ => Outcome::GivenBack,
        };
        self.0.batch.is_in_doubt = true;
        (outcome, 0)
    }

    /// Fails with the outcome of a job whose worker has given no result.
    async fn await_result(&mut self, mut job: Job, mut age: Duration) -> Result<(Outcome, u32), Outcome> {
        let Flight { context, endpoint, .. } = self.0;
        let mut since = Instant::now();
        let mut unwanted_since = None;
        let mut is_late = false;
        let mut settings = context.settings();
        self.0.batch.free_bodies();
        self.look_up_task(&job);
        self.note(&job);
        (self.0.dispatch)();
        // The result of an adopted job may be right behind its name, and has to be read before its age counts against it.
        let mut is_polled = self.0.batch.is_adopted;
        loop {
            let wait = if is_polled { CHECK_INTERVAL } else { self.next_check(age.saturating_add(since.elapsed()), is_late) };
            let signals = (!is_polled).then_some(&*settings);
            let report = self.next_report(&mut job, wait, signals).await;
            // A handler that was told to stop may return early, and the result of a lost push may be that of another run.
            self.0.batch.covers_to.take_if(|_| job.is_recalled() || matches!(report, Some(Err(_))));
            match report {
                Some(Ok(Report::Recalled)) => {
                    job.handle.cancel(HUNG_AFTER).await;
                    break Err(self.give_back_interrupted(0));
                }
                // The cancellation itself may have made the handler fail.
                Some(Ok(Report::Ended { outcome, acknowledged, .. }))
                    if job.is_recalled() && !matches!(outcome, Outcome::Consumed(_)) =>
                {
                    break Err(self.give_back_interrupted(acknowledged));
                }
                Some(Ok(Report::Ended { outcome, acknowledged, trace })) => {
                    self.0.batch.exchange.trace = trace;
                    break Ok((outcome, acknowledged));
                }
                Some(Ok(Report::AcknowledgedFailure { consumed, error, trace })) => {
                    self.0.batch.exchange.acknowledged_error = Some(error);
                    self.0.batch.exchange.trace = trace;
                    break Ok((Outcome::Consumed(consumed), 0));
                }
                Some(Ok(Report::Kept { consumed, kept })) => {
                    if consumed > 0 {
                        since = Instant::now();
                        age = Duration::ZERO;
                    }
                    self.0.keep(consumed, kept);
                    self.note(&job);
                }
                Some(Err(lost)) => match self.find_again(&job, &lost, age.saturating_add(since.elapsed())).await? {
                    Found::Running(found, named_age) => {
                        job = found;
                        self.look_up_task(&job);
                        age = age.max(named_age.saturating_sub(since.elapsed()));
                    }
                    Found::Ended(outcome, acknowledged) => break Ok((outcome, acknowledged)),
                },
                None => {}
            }
            // Before any option is read, so that a later change ends the next wait.
            settings = context.settings();
            let is_interrupted = self.0.source.is_interrupted(self.0.batch);
            if is_interrupted && (self.0.batch.messages == 1 || since.elapsed() >= INTERRUPT_AFTER) {
                job.recall(&context.reporter.queue);
            }
            let (limit, setting) = self.time_limit();
            if age.saturating_add(since.elapsed()) >= overdue_age(limit) {
                if context.options().relaxes_key_order() {
                    // The move would not wait for the cancellation, and the timeout would then not count. The next owner applies it.
                    if context.gate.is_leaving(self.0.source.partition()) && !context.attached.is_last_stop() {
                        job.handle.release();
                        break Err(Outcome::Moved);
                    }
                    job.handle.cancel(HUNG_AFTER).await;
                }
                let limit = duration::format(limit);
                break Err(Outcome::Overrun(format!("{} did not finish within {limit} ({setting})", endpoint.address)));
            }
            if !self.is_unwanted() {
                unwanted_since = None;
            } else if unwanted_since.is_none() {
                unwanted_since = Some(Instant::now());
            }
            if unwanted_since.is_some_and(|at| at.elapsed() >= self.release_after(&job)) || context.scope.abort.is_cancelled() {
                job.handle.release();
                break Err(Outcome::Moved);
            }
            is_polled = is_interrupted || unwanted_since.is_some();
            if endpoint.scheduler().flow.check_late(&mut self.0.active.measured) {
                is_late = true;
                (self.0.dispatch)();
            }
        }
    }

    fn give_back_interrupted(&mut self, acknowledged: u32) -> Outcome {
        self.0.keep(acknowledged, self.0.batch.messages - acknowledged);
        self.0.batch.exchange.is_interrupted = true;
        Outcome::GivenBack
    }

    /// How long a job of this age can be left alone.
    fn next_check(&self, age: Duration, is_late: bool) -> Duration {
        let time_left = overdue_age(self.time_limit().0).saturating_sub(age);
        let may_add_call = !is_late && self.0.endpoint.slots().is_none();
        if may_add_call { time_left.min(CHECK_INTERVAL.max(age / LATENESS_DIVISOR)) } else { time_left }
    }

    /// Returns `None` after `wait`. Given the `settings` that the job has seen, it also does so on any of the signals.
    async fn next_report(&mut self, job: &mut Job, wait: Duration, settings: Option<&Settings>) -> Option<Result<Report, Lost>> {
        let Flight { context, source, .. } = self.0;
        let batch = &*self.0.batch;
        let signal = async {
            let Some(settings) = settings else { return std::future::pending().await };
            let recalled = poll_fn(|cx| {
                #[cfg(test)]
                JOB_WAKEUPS.set(JOB_WAKEUPS.get() + 1);
                source.poll_recalled(batch, cx.waker())
            });
            tokio::select! {
                biased;
                () = recalled => {}
                () = context.gate.until_leaving(source.partition()) => {}
                () = settings.replaced.cancelled() => {}
            }
        };
        let mut succeeded_to = batch.exchange.succeeded_to;
        let report = tokio::select! {
            biased;
            report = timeout(wait, job.report(batch.messages, &mut succeeded_to)) => report.ok(),
            () = signal => None,
        };
        self.0.batch.exchange.succeeded_to = succeeded_to;
        report
    }

    /// The policy of an adopted job is known once its worker has named it.
    fn look_up_task(&mut self, job: &Job) {
        if let Some(tasks) = job.handle.link().tasks() {
            self.0.batch.look_up_task(tasks);
        }
    }

    /// The longest run time, and the setting that it comes from.
    fn time_limit(&self) -> (Duration, &'static str) {
        let limit = self.0.context.options().run_time_limit();
        match self.0.batch.task.and_then(|task| task.timeout) {
            // Until the worker has said which job of a push is slow, their time together is no sign of a timeout.
            Some(timeout) if self.0.batch.messages == 1 || timeout > limit => (timeout, "the task's timeout"),
            _ => (limit, "--max-run-time"),
        }
    }

    fn note(&self, job: &Job) {
        self.note_worker(job.handle.link().worker().map(|worker| worker.id));
    }

    fn note_worker(&self, worker: Option<u64>) {
        Arc::clone(self.0.source).note_job(self.0.batch, worker);
    }

    fn is_unwanted(&self) -> bool {
        self.0.context.gate.is_leaving(self.0.source.partition()) || self.0.source.is_obsolete(self.0.batch)
    }

    fn release_after(&self, job: &Job) -> Duration {
        let is_last_chance = self.0.context.attached.is_last_stop() && job.handle.link().is_leaving();
        if is_last_chance && !self.0.source.is_obsolete(self.0.batch) { LAST_RELEASE_AFTER } else { RELEASE_AFTER }
    }

    fn find_on(&mut self, link: &Arc<Link>) -> Option<Found> {
        match trace(link, &mut self.0) {
            Trace::Running { job, position, is_proven } => {
                let kept = u32::try_from(job.ids.len()).ok()?;
                let handle = link.take_named(job.id)?;
                if !is_proven {
                    self.0.keep(0, position + kept);
                    self.0.batch.has_overtaken = true;
                    self.0.source.clone().notify(Event::Hold(HoldEvent::Ahead { call: self.0.batch.call, ids: &job.ids }));
                }
                Some(Found::Running(Job::new(handle, Some(Report::Kept { consumed: position, kept })), job.age))
            }
            Trace::Ended(outcome, acknowledged) => Some(Found::Ended(outcome, acknowledged)),
            Trace::Consumed(count) => {
                self.0.keep(count, self.0.batch.messages - count);
                None
            }
        }
    }

    /// Waits for the worker to name the job or its result on a new stream. It has run for `age`.
    async fn find_again(&mut self, job: &Job, lost: &Lost, age: Duration) -> Result<Found, Outcome> {
        let SenderContext { attached, reporter, scope, .. } = self.0.context;
        let worker = job.handle.link().worker().map_or(0, |worker| worker.id);
        let mut deadline = match lost.ending {
            Ending::Closed | Ending::Left => {
                // The next owner must not wait longer for this worker than we would.
                self.note_worker(None);
                Instant::now() + JOB_GRACE
            }
            Ending::OutOfReach { since } => {
                let options = self.0.context.options();
                let time_left = self.time_limit().0.saturating_sub(age).min(options.worker_timeout()).max(JOB_GRACE);
                (since + options.worker_timeout()).min(Instant::now() + time_left)
            }
        };
        loop {
            let mut is_back = false;
            for link in attached.of_worker(worker, &reporter.queue, &reporter.name) {
                let partition = self.0.source.partition();
                let has_gone_on =
                    || job.handle.link().is_stand_in() && link.named().iter().any(|named| named.partition == partition);
                match self.find_on(&link) {
                    // Ending the call would free its key, whose next job the worker may be running. The hold applies both in order.
                    Some(Found::Ended(..)) if has_gone_on() => return Err(Outcome::Moved),
                    Some(found) => return Ok(found),
                    None => {}
                }
                is_back |= link.is_responsive();
            }
            if is_back {
                deadline = deadline.min(Instant::now() + JOB_GRACE);
            }
            // The checkpoint that listed the job was out of date. Releasing it holds the partition while the worker's real jobs are adopted.
            let is_outdated = is_back && job.handle.link().is_stand_in();
            if is_outdated || self.is_unwanted() || scope.stop.is_cancelled() {
                return Err(Outcome::Moved);
            } else if Instant::now() < deadline {
                sleep(CHECK_INTERVAL).await;
            } else if lost.ending == Ending::Left {
                self.0.batch.exchange.is_cut_off = true;
                return Err(Outcome::GivenBack);
            } else {
                let fate = if lost.ending == Ending::Closed { "died" } else { "died or became unreachable" };
                let worker = &self.0.endpoint.address;
                return Err(Outcome::Lost(format!("the worker {worker} {fate} during the job: {}", lost.reason)));
            }
        }
    }
}

/// The age at which a job with this time limit is cancelled. A limit below the allowance could be used up by the network alone.
fn overdue_age(limit: Duration) -> Duration {
    limit.max(RESULT_ALLOWANCE).saturating_add(RESULT_ALLOWANCE)
}
