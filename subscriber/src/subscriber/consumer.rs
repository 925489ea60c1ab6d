//! Runs the listeners on one push, however it arrived.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::frames::SkippedJob;
use super::limit::Share;
use super::orphans::Orphans;
use super::overdue::Overdue;
use super::retirement::Jobs;
use super::run_limit::RunLimits;
use super::sequencer::{DeliveryOrder, Sequencer};
use super::unacknowledged::Unacknowledged;
use crate::consume_error::{BatchError, ConsumeError};
use crate::delivery::Delivery;
use crate::listener::Listeners;
use crate::message::Message;

/// Applications' log filters name it.
const LOG_TARGET: &str = "hqueue::subscriber::service";
/// Keeps the retry of a hung job from spinning, and lets another process get it soon.
const HUNG_RETRY_AFTER: Duration = Duration::from_secs(1);

/// How a push gets its turn under the client's limit on listeners.
#[derive(Debug)]
pub(super) enum Turn {
    /// A listening subscriber's push waits only briefly, because its call timeout is running.
    Timed,
    /// A worker's push waits until its stream gives it back.
    Untimed,
    Granted(OwnedSemaphorePermit),
}

#[derive(Debug)]
pub(super) struct Consumer {
    /// For the log.
    name: String,
    listeners: Listeners,
    /// `None`: each push says.
    order: Option<DeliveryOrder>,
    pub(super) sequencer: Arc<Sequencer>,
    unacknowledged: Unacknowledged,
    /// The application's runtime.
    runtime: Handle,
    pub(super) share: Option<Share>,
    pub(super) stopping: Arc<AtomicBool>,
    pub(super) overdue: Overdue,
    pub(super) orphans: Mutex<Orphans>,
    pub(super) calls: TaskTracker,
    pub(super) run_limits: RunLimits,
    /// Present in a task worker, which hung jobs can end.
    pub(super) supervised: Option<Jobs>,
}

/// Logs the last failure of a job that the broker has skipped instead of retrying it.
pub(super) fn log_skipped(job: SkippedJob) {
    let SkippedJob { message: Some(message), reason, trace } = job else { return };
    let task = &*String::from_utf8_lossy(&message.topic);
    let partition = message.partition;
    let id = message.id.to_string();
    let job_id = message.job_id();
    tracing::error!(target: LOG_TARGET, task, partition, id, job_id, reason, trace, "a job has failed for good");
}

impl Consumer {
    pub(super) fn new(name: String, listeners: Listeners, order: Option<DeliveryOrder>, share: Option<Share>) -> Self {
        Self {
            name,
            listeners,
            order,
            sequencer: Arc::default(),
            unacknowledged: Unacknowledged::default(),
            runtime: Handle::current(),
            share,
            stopping: Arc::default(),
            overdue: Overdue::default(),
            orphans: Mutex::default(),
            calls: TaskTracker::new(),
            run_limits: RunLimits::default(),
            supervised: None,
        }
    }

    /// Each push has a task of its own, so that a listener is not dropped halfway when the broker goes away.
    pub(super) fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        self.calls.spawn_on(task, &self.runtime)
    }

    pub(super) const fn takes_batches(&self) -> bool {
        self.listeners.takes_batches
    }

    /// From now on, no further message is started.
    pub(super) fn drain(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.share.iter().for_each(Share::give_up_place);
    }

    /// `abandoned` is cancelled when the broker stops waiting for the result.
    pub(super) async fn consume(
        &self,
        messages: &[Message],
        order: DeliveryOrder,
        abandoned: &CancellationToken,
        turn: Turn,
    ) -> Result<(), BatchError> {
        if messages.is_empty() {
            return Ok(());
        }
        let _permit = self.sequencer.admit(self.order.unwrap_or(order), messages, abandoned).await.ok_or(ConsumeError::Busy)?;
        let result = self.consume_remaining(messages, abandoned, turn).await;
        let done = result.as_ref().err().and_then(|error| messages.get(..error.consumed)).unwrap_or(messages);
        if abandoned.is_cancelled() {
            let reported = Delivery::current().map_or(0, |delivery| delivery.progress.reported());
            self.unacknowledged.insert(done.get(reported..).unwrap_or_default(), Delivery::current_epoch());
        } else {
            self.unacknowledged.remove(done);
        }
        if let Err(BatchError { consumed, error }) = &result
            && !error.is_busy()
            && let Some(message) = messages.get(*consumed)
        {
            self.log_failure(message, error, Delivery::current().as_ref());
        }
        result
    }

    /// The answer to the retry of a hung job. It costs an attempt, unless the worker is ending, so that the next process can run the job.
    pub(super) fn decline_retry_of_hung(&self, message: &Message, delivery: &Delivery) -> ConsumeError {
        let reason = "an earlier run of this job was given up and has not returned";
        if self.supervised.as_ref().is_some_and(Jobs::is_retiring) {
            return ConsumeError::retry_after(reason, HUNG_RETRY_AFTER);
        }
        let error = ConsumeError::failed(reason);
        if delivery.is_last_attempt {
            self.log_failure(message, &error, Some(delivery));
        }
        error
    }

    fn log_failure(&self, message: &Message, error: &ConsumeError, delivery: Option<&Delivery>) {
        let partition = message.partition;
        let id = message.id.to_string();
        let job_id = message.job_id();
        let reason = error.to_string();
        if self.listeners.tasks.is_some()
            && let Some(delivery) = delivery.filter(|delivery| !delivery.is_abandoned())
            && (delivery.is_last_attempt || matches!(error, ConsumeError::Rejected(_)))
        {
            let task = &*String::from_utf8_lossy(&message.topic);
            let trace = delivery.progress.trace.get();
            tracing::error!(target: LOG_TARGET, queue = delivery.queue(), task, partition, id, job_id, reason, trace, "a job has failed for good");
        } else {
            tracing::warn!(target: LOG_TARGET, subscriber = self.name, partition, id, job_id, reason, "a message was not consumed");
        }
    }

    /// Runs the listeners on the messages that no abandoned call has consumed.
    async fn consume_remaining(&self, messages: &[Message], abandoned: &CancellationToken, turn: Turn) -> Result<(), BatchError> {
        let skipped = self.unacknowledged.consumed(messages, Delivery::current_epoch());
        let Some(remaining @ [_, ..]) = messages.get(skipped..) else { return Ok(()) };
        if skipped > 0
            && let Some(delivery) = Delivery::current()
        {
            delivery.progress.skip(skipped);
        }
        self.run(remaining, abandoned, turn).await.map_err(|BatchError { consumed, error }| error.at(skipped + consumed))
    }

    async fn run(&self, messages: &[Message], abandoned: &CancellationToken, turn: Turn) -> Result<(), BatchError> {
        let is_stopping = || self.stopping.load(Ordering::Relaxed);
        let _permit = match (self.share.as_ref().filter(|_| !is_stopping()), turn) {
            (None, _) => None,
            (_, Turn::Granted(permit)) => Some(permit),
            (Some(share), Turn::Timed) => Some(share.acquire().await.ok_or(ConsumeError::Busy)?),
            (Some(share), Turn::Untimed) => {
                Some(abandoned.run_until_cancelled(share.acquire_in_turn()).await.flatten().ok_or(ConsumeError::Busy)?)
            }
        };
        // This comes before the check, so that a retiring worker sees every job that has passed it.
        let _tracked = self.supervised.as_ref().map(|jobs| jobs.track(abandoned));
        if is_stopping() {
            return Err(ConsumeError::Busy.into());
        }
        Delivery::check(0)?;
        tokio::select! {
            biased;
            result = self.listeners.consume(messages) => result,
            () = Delivery::cancelled(), if !self.listeners.has_threads => Err(ConsumeError::Busy.into()),
        }
    }
}
