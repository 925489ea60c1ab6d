//! The tasks of a subscription's endpoints: one per busy socket, and those that open, test and close connections.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Event, Wanted};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::connections::Connection;
use super::context::SenderContext;
use super::failed_ping;
use super::scheduler::{Start, Task};
use super::sender::MessageSender;
use super::server::Endpoint;
use super::source::Source;
use crate::subscription::transport::STREAM_TIMER_STEP;
use crate::time::{Moment, aligned};

/// How often `auto` reviews its extra connections. Another client of a full thread pool waits about this long for a thread.
const REVIEW_INTERVAL: Duration = Duration::from_secs(2);
/// Limits and backoffs lapse with time, which no other event may notice while every call of a worker is a long job.
const DISPATCH_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct Dispatcher {
    pub context: SenderContext,
}

impl Dispatcher {
    /// Adds a source to the ready queue of its endpoint, unless it has none or is suspended. The caller then has to release its own
    /// lock and [`dispatch`](Self::dispatch).
    pub fn enqueue(&self, source: Arc<dyn Source>, wanted: &Wanted) -> Option<Arc<Endpoint>> {
        let SenderContext { gate, group, reporter, .. } = &self.context;
        let endpoint = gate.is_open(source.partition()).then(|| group.enqueue(source, wanted))?;
        match &endpoint {
            None => reporter.trouble.on_unreachable("the subscriber has no endpoint"),
            // Its next ping may be an hour away.
            Some(endpoint) if endpoint.is_unreachable() && !endpoint.is_cut_off() => {
                reporter.trouble.on_unreachable(&endpoint.reason())
            }
            Some(_) => {}
        }
        endpoint
    }

    /// Starts a sender or opens a connection, if ready sources need one.
    pub fn dispatch(self: &Arc<Self>, endpoint: &Arc<Endpoint>) {
        if endpoint.is_sharing() {
            for worker in &self.context.group.assign(endpoint) {
                self.start(worker);
            }
        }
        self.start(endpoint);
    }

    fn start(self: &Arc<Self>, endpoint: &Arc<Endpoint>) {
        // A paused subscription still greets its endpoints, but a held one must not even connect.
        if self.context.gate.is_held() {
            return;
        }
        let Some(start) = endpoint.scheduler().dispatch() else { return };
        let connection = match start {
            Start::Sender(connection) => connection.unwrap_or_else(|| endpoint.connection()),
            Start::Probe => return self.spawn(endpoint, Self::run_probe),
        };
        let Some(task) = &endpoint.stream_task else {
            return self.spawn(endpoint, |dispatcher, endpoint| async move { dispatcher.run(&endpoint, connection).await });
        };
        if task.add(connection) {
            self.spawn(endpoint, Self::run_stream);
        }
    }

    fn spawn<F>(self: &Arc<Self>, endpoint: &Arc<Endpoint>, task: impl FnOnce(Arc<Self>, Arc<Endpoint>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.context.scope.spawn(task(Arc::clone(self), Arc::clone(endpoint)));
    }

    async fn run_probe(self: Arc<Self>, endpoint: Arc<Endpoint>) {
        endpoint.closed.run_until_cancelled(self.add_connection(&endpoint)).await;
    }

    async fn run_stream(self: Arc<Self>, endpoint: Arc<Endpoint>) {
        let Some(task) = &endpoint.stream_task else { return };
        let mut senders = pin!(task.run(&endpoint.closed, |connection| self.run(&endpoint, connection)));
        // Other calls dispatch whenever they are checked.
        if endpoint.worker.is_none() {
            return senders.await;
        }
        while timeout(aligned(DISPATCH_INTERVAL, STREAM_TIMER_STEP), &mut senders).await.is_err() {
            self.dispatch(&endpoint);
        }
    }

    /// One sender. It runs for as long as the endpoint has ready sources, or is down.
    async fn run(self: &Arc<Self>, endpoint: &Arc<Endpoint>, mut connection: Connection) {
        let dispatch = || self.dispatch(endpoint);
        loop {
            if endpoint.closed.is_cancelled() {
                endpoint.close();
            } else if endpoint.is_sharing() {
                dispatch();
            }
            // The settings are replaced after the connectors, so current settings imply a current connection.
            let settings = self.context.settings();
            endpoint.renew(&mut connection);
            let tasks = endpoint.tasks().map(Arc::as_ref);
            let Some((task, next)) = endpoint.scheduler().next_task(connection, &self.context.group.shares, tasks) else { break };
            connection = next;
            match task {
                Task::Serve { source, capacity, free_slots } => {
                    dispatch();
                    let sender =
                        MessageSender { context: &self.context, endpoint, connection: &mut connection, dispatch: &dispatch };
                    sender.serve(source, capacity, free_slots, &settings).await;
                }
                Task::Recover => Box::pin(self.recover(endpoint, &mut connection)).await,
            }
        }
        endpoint.sender_exited.notify_waiters();
        dispatch();
        if endpoint.scheduler().connections.begin_idle_timer() {
            self.context.scope.spawn(close_when_unused(Arc::clone(endpoint)));
        }
    }

    /// Waits as long as the endpoint has asked for. Otherwise pings it, and backs off if that fails.
    ///
    /// It returns early if the endpoint is closed. It is not cancel safe, because it may have a source's turn.
    async fn recover(&self, endpoint: &Arc<Endpoint>, connection: &mut Connection) {
        let SenderContext { group, reporter, .. } = &self.context;
        let retry_now = endpoint.retry_now.notified();
        let paused_until = endpoint.scheduler().paused_until(Instant::now());
        if let Some(until) = paused_until {
            if !endpoint.has_asked_for_pause() {
                let seconds = until.saturating_duration_since(Instant::now()).as_secs() + 1;
                reporter.note_error(&format!(
                    "requests hit the timeout in the webhook's queue, so it gets {seconds}s to catch up; `resume {} {}` ends the wait",
                    reporter.queue, reporter.name
                ));
            }
            if endpoint.closed.run_until_cancelled(timeout_at(until, retry_now)).await.is_some() {
                group.review(endpoint);
            }
            return;
        }
        let began = Moment::now();
        let Some(answer) = endpoint.closed.run_until_cancelled(connection.transport.ping()).await else { return };
        let error = match answer {
            Ok(is_proof) => {
                // A call that breaks an idle connection is resent at once. If this one were kept during a backoff, a handler that
                // fails by closing it would get each attempt twice.
                if endpoint.scheduler().ready.is_empty() {
                    *connection = endpoint.connection();
                }
                endpoint.scheduler().on_ping_answered(is_proof);
                return group.review(endpoint);
            }
            Err(error) => error,
        };
        let is_cut_off = endpoint.is_cut_off();
        // All webhooks wait for the same proxy, and must not go on waiting for an hour after its repair.
        let is_sole = group.is_sole() && !is_cut_off;
        let (backoff, has_answered) = {
            let health = &mut endpoint.scheduler().health;
            (health.on_ping_failed(is_sole, fastrand::f64()), health.has_answered())
        };
        // Once an endpoint is known to speak Thrift, the error that began the outage is more useful than a failed detection.
        if !(error.is_undetected && has_answered && endpoint.has_failed()) {
            endpoint.note_error(&error.reason);
            reporter.note_error(&error.reason);
        }
        group.review(endpoint);
        // Another endpoint's backoff may have ended in the meantime.
        group.reroute();
        failed_ping::list(&self.context, endpoint, &error.reason, began).await;
        let waiting = endpoint.scheduler().ready.clone();
        if !waiting.is_empty() && !is_cut_off {
            reporter.trouble.on_unreachable(&error.reason);
        }
        for source in waiting {
            source.notify(Event::Evict);
        }
        endpoint.closed.run_until_cancelled(timeout(backoff, retry_now)).await;
    }

    /// Opens an extra connection. For `auto`, the first such task stays to review the extra connections until none is left.
    async fn add_connection(self: &Arc<Self>, endpoint: &Arc<Endpoint>) {
        self.probe(endpoint, true).await;
        if !endpoint.scheduler().begin_reviews() {
            return;
        }
        loop {
            sleep(REVIEW_INTERVAL).await;
            if !endpoint.scheduler().close_idle() {
                return;
            }
            // Check that the server could still serve another broker or subscription.
            if endpoint.scheduler().begin_probe() {
                self.probe(endpoint, false).await;
            }
        }
    }

    /// A failure is not an attempt, and does not affect the endpoint's health.
    async fn probe(self: &Arc<Self>, endpoint: &Arc<Endpoint>, keep: bool) {
        let mut connection = endpoint.connection();
        let is_served = connection.transport.probe().await;
        endpoint.scheduler().end_probe(is_served, (is_served && keep).then_some(connection));
        self.dispatch(endpoint);
    }
}

async fn close_when_unused(endpoint: Arc<Endpoint>) {
    while !endpoint.closed.is_cancelled() {
        let Some(next_check) = endpoint.scheduler().close_last() else { return };
        endpoint.closed.run_until_cancelled(sleep_until(next_check)).await;
    }
}
