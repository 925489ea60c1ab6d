//! The life of one attached stream: its registration, and the reasons for ending it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use hqueue_metadata::{Connections, EndpointRecord, MetadataError, RegistrationWriter, SubscriptionConfig};
use hqueue_protocol::client::FrameStream;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::schedule_list::{Announcement, ScheduleList};
use super::share::Share;
use super::{AttachContext, HEARTBEAT};
use crate::catalog::{Change, Queue};
use crate::cluster::Lease;
use crate::memory::{ConsumerMemory, Reservation};
use crate::refusal::Refusal;
use crate::subscription::{ConsumerName, EndpointSpec, Link, STREAM_TIMER_STEP};
use crate::time::aligned;

/// How often the grant and the assignment are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Deleted znodes and upgraded brokers are looked for at every Nth check.
const REPAIR_EVERY: u32 = 6;
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
const REMOVAL_RETRY: Duration = Duration::from_secs(2);
/// How long a stream with pushes outlasts its session. Without a session, a worker's jobs are released within 1.75 s.
const LAST_RESULTS_TIMEOUT: Duration = Duration::from_secs(2);
/// This is small against that timeout, since it delays the consumer's return.
const LAST_RESULTS_CHECK: Duration = Duration::from_millis(50);

pub(super) struct Attachment {
    pub(super) context: Arc<AttachContext>,
    pub(super) id: i64,
    pub(super) name: ConsumerName,
    pub(super) queue: Arc<Queue>,
    pub(super) endpoint: EndpointRecord,
    /// The [`concurrency`] in the reply to `attach`.
    pub(super) connections: Option<i32>,
    pub(super) link: Arc<Link>,
    pub(super) schedules: ScheduleList,
    pub(super) writer: RegistrationWriter,
    pub(super) authorize: Box<dyn Fn() -> Result<(), Refusal> + Send + Sync>,
    pub(super) lease: Lease,
    pub(super) metadata_session: i64,
    pub(super) _memory: ConsumerMemory,
    pub(super) _task_memory: Option<Reservation>,
}

/// How many pushes a consumer should run at a time, unless its application has chosen that.
pub(super) fn concurrency(endpoint: &EndpointRecord, options: &SubscriptionConfig) -> Option<i32> {
    match endpoint.connections(options) {
        Some(Connections::Fixed(count)) if endpoint.connections_is_default => Some(count.into()),
        _ => None,
    }
}

/// Where the connection is to be sent, once the registration is written.
type Ready = oneshot::Sender<Result<oneshot::Sender<FrameStream>, Refusal>>;

impl Attachment {
    pub(super) async fn run(self, share: Share, owners: Vec<String>, ready: Ready) {
        let AttachContext { consumers, scope, .. } = &*self.context;
        consumers.insert(self.id, self.name.clone(), Arc::clone(&self.link));
        // Before the registration, so that the worker is not sent a job that it is running.
        let _ = timeout(APPLY_TIMEOUT, self.adopt_jobs()).await;
        let (sender, stream) = oneshot::channel();
        let written = self.write(share.partitions()).await;
        let announce = || self.schedules.announce(&self.link, &self.queue.delayed, &self.context.placement);
        let announcement = written.is_ok().then(announce).flatten();
        // If the caller is gone, so is `sender`.
        drop(ready.send(written.map(|()| sender).map_err(Refusal::from)));
        if let Some(Ok(stream)) = scope.stop.run_until_cancelled(stream).await {
            self.serve(stream, share, owners, announcement.as_ref()).await;
        }
        drop(announcement);
        self.link.close(None);
        self.withdraw();
        scope.stop.run_until_cancelled(async { tokio::join!(self.keep_last_results(), self.remove_nodes()) }).await;
    }

    /// A worker can drain between another broker's crash and the failover. Its results stay until they expire, in case we take over.
    async fn keep_last_results(&self) {
        if !self.link.is_drained() {
            return;
        }
        let AttachContext { consumers, registry, .. } = &*self.context;
        let has_queue = || registry.get(self.name.queue.as_bytes()).is_some_and(|queue| queue.uid == self.queue.uid);
        consumers.keep_departed(self.id, self.name.clone(), Arc::clone(&self.link));
        while self.link.has_reports() && consumers.has_departed(self.id) && has_queue() {
            self.adopt_jobs().await;
            let _ = timeout(CHECK_INTERVAL, self.link.news()).await;
        }
        consumers.forget_departed(self.id);
    }

    async fn serve(&self, stream: FrameStream, share: Share, owners: Vec<String>, announcement: Option<&Announcement<'_>>) {
        let (ConsumerName { queue, subscriber, consumer }, ended) = (&self.name, CancellationToken::new());
        tracing::info!(queue, subscriber, consumer, "consumer attached");
        let supervise = async {
            let error = tokio::select! {
                refusal = self.follow(share, owners, announcement) => Some(refusal),
                () = self.lease.over() => Some(self.await_last_results().await),
                () = self.lease.other_than(Some(self.metadata_session)) => Some(self.await_last_results().await),
                () = self.stopped() => Some(Refusal::busy("the broker is stopping")),
                () = self.detached() => None,
                () = self.follow_worker() => None,
            };
            self.link.close(error);
        };
        let on_end = || {
            ended.cancel();
            self.withdraw();
        };
        // This gives the supervision a waker of its own, so that it is not polled for every frame.
        let supervise = FuturesUnordered::from_iter([ended.run_until_cancelled(supervise)]).count();
        let (reason, _) = tokio::join!(self.link.run(stream, Some(HEARTBEAT), on_end), supervise);
        tracing::info!(queue, subscriber, consumer, reason, "consumer detached");
    }

    /// Keeps the znodes and the consumer's list of owners up to date, until the consumer may no longer receive.
    async fn follow(&self, mut share: Share, mut owners: Vec<String>, announcement: Option<&Announcement<'_>>) -> Refusal {
        let (mut is_stale, mut checks, mut connections) = (false, 0, self.connections);
        loop {
            sleep(aligned(CHECK_INTERVAL, STREAM_TIMER_STEP)).await;
            if let Err(refusal) = (self.authorize)() {
                return refusal;
            } else if self.context.registry.get(self.name.queue.as_bytes()).is_none_or(|queue| queue.uid != self.queue.uid) {
                return Refusal::no_queue(&self.name.queue);
            }
            is_stale |= share.refresh(&self.context);
            let current = share.owners(&self.context);
            if current != owners {
                owners.clone_from(&current);
                self.link.announce_owners(current);
            }
            if let Ok(options) = self.queue.subscription(&self.name.subscriber).map(|subscription| subscription.options()) {
                self.link.worker().inspect(|worker| worker.set_timeout(options.worker_timeout()));
                if let Some(current) = concurrency(&self.endpoint, &options)
                    && connections.replace(current) != Some(current)
                {
                    self.link.announce_connections(current);
                }
            }
            checks = (checks + 1) % REPAIR_EVERY;
            if let Some(announcement) = announcement.filter(|_| checks == 0) {
                announcement.follow_upgrade();
            }
            is_stale |= checks == 0 && !self.writer.missing().is_empty();
            if is_stale {
                // An added partition has no checkpoint at first, so a failure is normal.
                let written = self.write(share.partitions()).await;
                is_stale = written.inspect_err(|error| tracing::debug!("a registration is not written yet: {error}")).is_err();
            }
        }
    }

    /// Applies what a worker says about its jobs and slots. It never returns.
    async fn follow_worker(&self) {
        loop {
            tokio::select! {
                biased;
                () = self.link.news() => {}
                // The partition of a named job or a result may arrive later.
                () = sleep(CHECK_INTERVAL), if self.link.has_reports() => {}
                () = self.follow_slots() => {}
            }
            self.adopt_jobs().await;
            self.use_slots();
        }
    }

    /// The slots can change with every result, which is too often to go through the named jobs. It never returns.
    async fn follow_slots(&self) {
        loop {
            self.link.slots_changed().await;
            self.use_slots();
        }
    }

    fn use_slots(&self) {
        if let Ok(subscription) = self.queue.subscription(&self.name.subscriber) {
            subscription.use_slots(self.id);
        }
    }

    async fn adopt_jobs(&self) {
        if let Ok(subscription) = self.queue.subscription(&self.name.subscriber) {
            Box::pin(subscription.adopt_jobs(EndpointSpec::attached(&self.name.consumer, self.id), &self.link)).await;
        }
    }

    async fn write(&self, partitions: &[i16]) -> Result<(), MetadataError> {
        let cluster = self.context.placement.cluster();
        let was_ours = |session| cluster.is_some_and(|cluster| cluster.claims.book.contains(session));
        let written = self.writer.write(partitions, was_ours).await;
        written.and(self.writer.retain(|partition| partitions.binary_search(&partition).is_ok()).await)
    }

    /// Waits until the consumer has asked to leave, its pushes have ended and their checkpoints are stored.
    async fn detached(&self) {
        self.link.detached().await;
        self.withdraw();
        let is_gone = || self.queue.subscription(&self.name.subscriber).map_or(true, |s| s.endpoint_of(self.id).is_none());
        self.context.registry.wait_until(APPLY_TIMEOUT, is_gone).await;
        self.drained().await;
        if let Ok(subscription) = self.queue.subscription(&self.name.subscriber) {
            subscription.store_checkpoints().await;
        }
    }

    /// After a lost session, waits until the pushes in flight have ended or were released. Closing the stream at once would discard
    /// their results. Returns the error for the last frame.
    async fn await_last_results(&self) -> Refusal {
        let refusal = Refusal::no_session(self.lease.cut_off());
        // The next session may begin during the wait, and must not push on this stream.
        self.withdraw();
        let deadline = Instant::now() + LAST_RESULTS_TIMEOUT;
        while self.link.has_pushes() && Instant::now() < deadline {
            sleep(LAST_RESULTS_CHECK).await;
        }
        refusal
    }

    async fn stopped(&self) {
        let scope = &self.context.scope;
        scope.stop.cancelled().await;
        scope.abort.run_until_cancelled(self.drained()).await;
        if self.link.is_leaving() && self.link.released_at().is_none() && !self.link.has_reports() {
            // `detached` is about to end the stream without an error, which tells the consumer that its results are stored.
            scope.abort.cancelled().await;
        }
    }

    /// Every push ends within the call timeout, or within a worker's run time.
    async fn drained(&self) {
        let Ok(subscription) = self.queue.subscription(&self.name.subscriber) else { return };
        let limit =
            if self.link.worker().is_some() { Duration::MAX } else { subscription.options().call_timeout + APPLY_TIMEOUT };
        if let Some(endpoint) = subscription.endpoint_of(self.id).or_else(|| subscription.leaving_of(self.id)) {
            endpoint.drained(limit).await;
        }
        // A job that began on another stream, or under other options, belongs to another endpoint.
        while subscription.needs_reports_of(&self.link) || self.link.has_pushes() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Takes the consumer out of its subscription, without waiting for the znodes.
    fn withdraw(&self) {
        self.context.consumers.withdraw(self.id);
        self.queue.inbox.waker(Change::Subscriber(self.name.subscriber.as_str().into())).wake();
    }

    /// The session may survive an outage, and its nodes with it.
    async fn remove_nodes(&self) {
        while let Err(error) = self.writer.remove().await {
            tracing::debug!(subscriber = self.name.subscriber, "a registration is not removed yet: {error}");
            if self.lease.last_session().is_some_and(|session| session != self.metadata_session) {
                return;
            }
            sleep(REMOVAL_RETRY).await;
        }
    }
}
