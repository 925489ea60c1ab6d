//! The tasks of a started subscriber, and the group of all started subscribers of a client.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::consumer::Consumer;
use super::health::Monitor;
use super::hung::{EndAt, GroupHangs};
use super::listening::STOP_GRACE;
use super::retirement::{self, Jobs};
use crate::error::Error;

/// How long unregistering or detaching may take, including the pushes in flight.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Keeps a line of the log to about 2 KiB.
const MAX_LOGGED_JOBS: usize = 100;

#[derive(Debug)]
pub(super) struct Running {
    pub(super) consumer: Arc<Consumer>,
    pub(super) monitor: Arc<Monitor>,
    /// The tasks that keep it registered or attached.
    pub(super) registration: TaskTracker,
    /// The steps of a stop, in order: unregister, close the server after the calls in flight, and drop what is left.
    pub(super) leave: CancellationToken,
    pub(super) close: CancellationToken,
    pub(super) abort: CancellationToken,
    group: Arc<Group>,
}

impl Running {
    pub(super) fn new(mut consumer: Consumer, monitor: Monitor, group: &Arc<Group>) -> Arc<Self> {
        consumer.supervised = group.hangs.end_at.map(|_| Jobs::new(group.hangs.fatal.clone()));
        let (consumer, monitor, (registration, leave, close, abort)) = (consumer.into(), monitor.into(), Default::default());
        let running = Arc::new(Self { consumer, monitor, registration, leave, close, abort, group: Arc::clone(group) });
        let mut members = group.members.lock();
        members.retain(|member| member.strong_count() > 0);
        members.push(Arc::downgrade(&running));
        running
    }

    /// Wraps a task that must last until the stop. If it ends or panics before, the subscriber fails.
    pub(super) fn essential<F: Future<Output = ()>>(&self, task: F) -> impl Future<Output = ()> + use<F> {
        let (monitor, group) = (Arc::clone(&self.monitor), Arc::clone(&self.group));
        let steps = [self.leave.clone(), self.abort.clone()];
        AssertUnwindSafe(task).catch_unwind().map(move |_| {
            if let Some(error) = monitor.task_ended() {
                steps.iter().for_each(CancellationToken::cancel);
                *group.failure.lock() = Some(error);
                group.failed.notify_one();
            }
        })
    }

    /// Starts no further message and leaves the brokers, but sets no time limit for the running listeners.
    pub(super) fn begin_stop(&self) {
        self.monitor.stopping();
        self.consumer.drain();
        self.leave.cancel();
    }

    pub(super) async fn stop(&self, reason: &str) {
        let Monitor { queue, subscriber, .. } = &*self.monitor;
        tracing::info!(queue, subscriber, reason, "stopping");
        self.begin_stop();
        self.registration.close();
        let _ = timeout(LEAVE_TIMEOUT, self.registration.wait()).await;
        self.close.cancel();
        self.consumer.calls.close();
        if timeout(STOP_GRACE, self.consumer.calls.wait()).await.is_err() {
            tracing::warn!(queue, subscriber, "a listener is still running after the subscriber stopped");
        }
        self.end();
    }

    fn end(&self) {
        let unreported = self.consumer.orphans.lock().close();
        if !unreported.is_empty() {
            let Monitor { queue, subscriber, .. } = &*self.monitor;
            let total = unreported.len();
            let job_ids = unreported.iter().take(MAX_LOGGED_JOBS).map(ToString::to_string).collect::<Vec<_>>().join(" ");
            tracing::warn!(
                queue,
                subscriber,
                total,
                job_ids,
                "could not report finished jobs to a broker, so they may run again"
            );
        }
        self.monitor.stopped(None);
        self.consumer.drain();
        self.leave.cancel();
        self.abort.cancel();
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.end();
    }
}

#[derive(Debug, Default)]
pub(crate) struct Group {
    members: Mutex<Vec<Weak<Running>>>,
    failure: Mutex<Option<Error>>,
    failed: Notify,
    pub(crate) hangs: Arc<GroupHangs>,
}

impl Group {
    /// The group of one worker, which is [retired](Self::retire) when hung jobs end it.
    pub(crate) fn of_worker(end_at: EndAt) -> Self {
        Self { hangs: Arc::new(GroupHangs::of_worker(end_at)), ..Self::default() }
    }

    /// Completes when a stop would cut off no healthy job.
    pub(crate) async fn retire(&self) {
        let members: Vec<_> = self.members.lock().iter().filter_map(Weak::upgrade).collect();
        retirement::retire(&members).await;
    }

    /// Completes when a stop has only hung jobs left to wait for, or has used up its time. It needs no timer of the runtime, because
    /// hung jobs may block all the threads that drive those.
    pub(crate) async fn drained_except_hung(&self) {
        let deadline = Instant::now() + LEAVE_TIMEOUT + STOP_GRACE;
        while Instant::now() < deadline && !self.has_only_hung_jobs() {
            retirement::pause().await;
        }
    }

    fn has_only_hung_jobs(&self) -> bool {
        let members: Vec<_> = self.members.lock().iter().filter_map(Weak::upgrade).collect();
        members.iter().all(|member| member.registration.is_empty() && member.consumer.calls.len() <= member.monitor.hung_jobs())
    }

    pub(crate) async fn run(&self, shutdown: impl Future) -> Result<(), Error> {
        let failure = async {
            while self.failure.lock().is_none() {
                self.failed.notified().await;
            }
        };
        let reason = tokio::select! {
            _ = shutdown => "the client is shutting down",
            () = failure => "a subscriber of the client has failed",
        };
        // A listener may start another subscriber while it drains.
        loop {
            let mut members: Vec<_> = self.members.lock().iter().filter_map(Weak::upgrade).collect();
            join_all(members.iter().map(|member| member.stop(reason))).await;
            members = self.members.lock().iter().filter_map(Weak::upgrade).collect();
            if members.iter().all(|member| member.abort.is_cancelled()) {
                break;
            }
        }
        self.failure.lock().take().map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Listeners, SubscriberHealth, SubscriberState};

    #[tokio::test]
    async fn a_task_that_dies_stops_the_group_with_an_error() {
        let (group, healths) = (Arc::default(), <[SubscriberHealth; 2]>::default());
        let members = healths.clone().map(|health| {
            let monitor = Monitor::new("q".to_owned(), "s".to_owned(), health, Default::default());
            monitor.connected(true);
            Running::new(Consumer::new("s".to_owned(), Listeners::default(), None, None), monitor, &group)
        });
        members[0].registration.spawn(members[0].essential(async { panic!("a bug") }));
        let error = group.run(std::future::pending::<()>()).await.unwrap_err();
        assert_eq!(healths[0].last_error(), Some(error));
        assert_eq!(healths.map(|health| health.state()), [SubscriberState::Stopped; 2]);
    }
}
