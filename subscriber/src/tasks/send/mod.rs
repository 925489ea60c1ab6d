//! Feeds jobs to the producer's [`Sender`], which numbers, splits and repeats their batches.
//!
//! A job gets its partition only when it can be sent at once, and comes back here after a failure unless its batch may be stored.
//! So it can be withdrawn or moved for as long as possible. A job that a batch cannot carry is sent as a [request](requests).

mod backlog;
mod calls;
mod requests;
mod runtimes;

use std::mem::take;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use self::backlog::Backlog;
use self::calls::{Calls, Way};
use self::requests::Answer;
pub(super) use self::requests::DEFAULT_WINDOW;
use super::connection::Connection;
use crate::put::{Job, Sender};
use crate::queue::PARTITIONS_MAX_AGE;
use crate::{Error, ErrorCode, Published};

/// After this time, jobs are placed by the previous partition count. It is enough to replace a connection that has failed its ping.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// It needs no bound, because a caller waits for each job.
type Inbox = UnboundedSender<Vec<Job>>;

/// One task for each runtime that enqueues, so that none depends on another that is idle or has shut down.
#[derive(Debug, Default)]
pub(super) struct Feeders(Mutex<Vec<(u64, Inbox, AbortOnDropHandle<()>)>>);

impl Feeders {
    pub(super) fn submit(&self, connection: &Connection, jobs: Vec<Job>) {
        let (runtime_id, runtime) = runtimes::for_caller();
        let mut feeders = self.0.lock();
        feeders.retain(|(_, inbox, _)| !inbox.is_closed());
        if let Some((_, inbox, _)) = feeders.iter().find(|(id, ..)| *id == runtime_id) {
            // If the runtime is shutting down, the jobs are dropped, which settles them.
            return drop(inbox.send(jobs));
        }
        let (inbox, arrivals) = mpsc::unbounded_channel();
        drop(inbox.send(jobs));
        let task = runtime.spawn(Box::pin(Feeder::run(connection.without_feeders(), Backlog::new(arrivals))));
        feeders.push((runtime_id, inbox, AbortOnDropHandle::new(task)));
    }
}

struct Feeder {
    connection: Connection,
    backlog: Backlog,
    calls: Calls,
    sender: Sender,
    /// Tasks of their own: while one connects, it holds a lock that the feeder may be waiting for.
    requests: JoinSet<Answer>,
    /// Whether there was more than one job when calls were last started.
    is_busy: bool,
    /// Whether this feeder has yet to declare the queue.
    is_declaration_due: bool,
}

impl Feeder {
    async fn run(connection: Connection, mut backlog: Backlog) {
        let sender = loop {
            backlog.changed().await;
            match connection.queue().await {
                Ok(queue) => break Sender::for_jobs(queue),
                Err(error) => backlog.fail_due(&error),
            }
        };
        let mut feeder = Self {
            connection,
            backlog,
            calls: Calls::default(),
            sender,
            requests: JoinSet::new(),
            is_busy: false,
            is_declaration_due: true,
        };
        loop {
            feeder.step().await;
        }
    }

    async fn step(&mut self) {
        if self.backlog.due_count() > 0 {
            if self.is_busy {
                // Lets other callers add their jobs, and other calls end.
                yield_now().await;
            }
            while let Some(Ok(answer)) = self.requests.try_join_next() {
                self.receive(answer);
            }
            match self.prepare().await {
                Ok(()) => self.start_calls(),
                Err(error) => self.backlog.fail_due(&error),
            }
        }
        self.sender.send_ready().await;
        if self.sender.returned.is_empty() {
            tokio::select! {
                () = self.sender.wait() => {}
                Some(Ok(answer)) = self.requests.join_next() => self.receive(answer),
                () = self.backlog.changed() => {}
            }
        }
        for (jobs, result) in take(&mut self.sender.returned) {
            let outcome = |index| {
                let stored = result.as_ref().map_err(Clone::clone)?;
                Ok(Published {
                    partition: stored.partition,
                    ids: Vec::from_iter(stored.ids.get(index).copied()),
                    ..Published::default()
                })
            };
            self.calls.end_batches(|partition| self.sender.is_idle(partition));
            self.backlog.conclude(jobs, (0..).map(outcome), Instant::now());
        }
    }

    async fn prepare(&mut self) -> Result<(), Error> {
        if self.backlog.counted_at.is_none_or(|at| at.elapsed() >= PARTITIONS_MAX_AGE) {
            let has_count = self.backlog.counted_at.is_some();
            match timeout(if has_count { LOOKUP_TIMEOUT } else { Duration::MAX }, Box::pin(self.look_up())).await {
                Ok(Err(error)) if !(has_count && error.is_retryable()) => return Err(error),
                _ => self.backlog.counted_at = Some(Instant::now()),
            }
        }
        // Connecting comes first, so that a caller who gives up meanwhile knows that its job was not sent.
        self.sender.routes.gateway().local_address().await?;
        Ok(())
    }

    async fn look_up(&mut self) -> Result<(), Error> {
        if self.is_declaration_due {
            self.connection.declare_queue().await?;
            self.is_declaration_due = false;
        }
        match self.sender.routes.load().await {
            Err(error) if error.code() == Some(ErrorCode::NotFound) => self.connection.declare_queue().await?,
            loaded => return loaded,
        }
        self.sender.routes.load().await
    }

    fn start_calls(&mut self) {
        self.is_busy = self.calls.are_running();
        for call in self.calls.plan(&mut self.backlog, &self.sender.routes.owners) {
            self.is_busy |= call.jobs.len() > 1;
            if call.way == Way::Numbered {
                self.sender.add_jobs(call.partition, call.jobs);
            } else {
                self.requests.spawn(requests::send(self.sender.routes.queue.clone(), call));
            }
        }
    }

    fn receive(&mut self, (call, outcomes): Answer) {
        self.calls.end(&call);
        self.backlog.conclude(call.jobs, outcomes.into_iter(), call.began);
    }
}
