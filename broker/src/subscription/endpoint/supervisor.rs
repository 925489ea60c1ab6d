//! Follows a job for as long as its worker holds it.
//!
//! | Event | The job |
//! |---|---|
//! | The worker reports progress | continues with the messages that the worker keeps |
//! | The stream breaks | continues on the worker's next stream, or is lost after [`JOB_GRACE`] |
//! | The partition leaves or is repositioned | is released, and the worker names it to whoever owns the partition then |
//! | `--max-run-time` passes | is cancelled |

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::duration;
use tokio::time::{Instant, sleep, timeout};

use super::batch::Batch;
use super::context::SenderContext;
use super::scheduler::Ticket;
use super::server::Endpoint;
use super::source::Source;
use crate::subscription::flow::Room;
use crate::subscription::outcome::{Doubt, JOB_GRACE, Outcome};
use crate::subscription::transport::{Job, Report};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Limits and backoffs lapse with time, which no other event may notice while every call is a long job.
const DISPATCH_INTERVAL: Duration = Duration::from_secs(3);
/// A job gets this long to finish before it is released, which spares the next owner its wait.
const RELEASE_AFTER: Duration = Duration::from_secs(1);

pub struct Supervisor<'a> {
    pub context: &'a SenderContext,
    pub endpoint: &'a Arc<Endpoint>,
    pub source: &'a Arc<dyn Source>,
    pub batch: &'a mut Batch,
    pub ticket: &'a mut Ticket,
    /// What the call takes of the windows.
    pub rooms: &'a mut [Room],
    pub dispatch: &'a (dyn Fn() + Sync),
}

impl Supervisor<'_> {
    /// Returns the outcome, and how many of the batch's remaining messages were acknowledged before it. The job has run for `age`.
    pub async fn follow(mut self, mut job: Job, mut age: Duration) -> (Outcome, u32) {
        let mut since = Instant::now();
        let mut unwanted_since = None;
        let (mut messages, mut dispatched) = (self.batch.messages, since);
        self.batch.free_bodies();
        loop {
            match timeout(CHECK_INTERVAL, job.report(messages)).await {
                Ok(Ok(Report::Ended { outcome, acknowledged })) => break (outcome, acknowledged),
                Ok(Ok(Report::Kept { consumed, kept })) => {
                    if consumed > 0 {
                        (since, age) = (Instant::now(), Duration::ZERO);
                    }
                    messages = kept;
                    self.keep(consumed, kept);
                }
                Ok(Err(lost)) => match self.find_again(&job, &lost.reason).await {
                    Ok(found) => job = found,
                    Err(outcome) => break (outcome, 0),
                },
                Err(_) => {}
            }
            let limit = self.context.options().run_time_limit();
            if age.saturating_add(since.elapsed()) >= limit {
                let (address, limit) = (&self.endpoint.address, duration::format(limit));
                break (Outcome::Overrun(format!("{address} did not finish within {limit} (--max-run-time)")), 0);
            }
            unwanted_since = self.is_unwanted().then(|| unwanted_since.unwrap_or_else(Instant::now));
            if unwanted_since.is_some_and(|at| at.elapsed() >= RELEASE_AFTER) || self.context.scope.abort.is_cancelled() {
                job.handle.release();
                break (Outcome::Moved, 0);
            }
            if self.endpoint.scheduler().tuning.check_overdue(&mut self.ticket.call) || dispatched.elapsed() >= DISPATCH_INTERVAL
            {
                dispatched = Instant::now();
                (self.dispatch)();
            }
        }
    }

    fn is_unwanted(&self) -> bool {
        self.context.gate.is_leaving(self.source.partition()) || self.source.is_obsolete(self.batch)
    }

    fn keep(&mut self, consumed: u32, kept: u32) {
        let messages = self.batch.messages as usize;
        self.rooms.iter_mut().for_each(|room| room.fit(kept, room.bytes() / messages * kept as usize));
        if consumed > 0 {
            self.context.group.on_consumed(self.endpoint, self.ticket, self.batch, consumed);
            Arc::clone(self.source).acknowledge(self.batch, consumed);
        }
        if kept < self.batch.messages {
            self.endpoint.scheduler().tuning.on_split(consumed);
            Arc::clone(self.source).keep(self.batch, kept);
        }
    }

    /// Waits for the worker to name the job on a new stream.
    async fn find_again(&mut self, job: &Job, reason: &str) -> Result<Job, Outcome> {
        let SenderContext { attached, reporter, .. } = self.context;
        let (deadline, partition) = (Instant::now() + JOB_GRACE, self.source.partition());
        loop {
            for link in attached.successors(job.handle.link(), &reporter.queue, &reporter.name) {
                let ids = self.batch.free_bodies();
                if let Some(named) = link.named().iter().find(|named| named.partition == partition && ids.starts_with(&named.ids))
                    && let Ok(kept) = u32::try_from(named.ids.len())
                    && let Some(handle) = link.take_named(named.id)
                {
                    return Ok(Job { handle, unread: Some(Report::Kept { consumed: 0, kept }) });
                }
            }
            if self.is_unwanted() {
                return Err(Outcome::Moved);
            } else if Instant::now() >= deadline {
                let reason = format!("{} did not answer: {reason}", self.endpoint.address);
                return Err(Outcome::Doubtful { reason, doubt: Doubt { can_ping: true, ..Doubt::default() } });
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}
