//! A subscriber registers itself: with nodes of its own session, in every partition that it wants.
//!
//! Level-triggered: one function reads how everything stands, and makes it as it should be; it runs again whenever something that it has
//! read changes, in every new session, and after a failure. So nodes that vanish, that others change or that an earlier session has left
//! are all the same case.

mod prepare;

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::{CoordinationError, Ended, Watched};
use hqueue_metadata::{
    EndpointRecord, MetadataError, QueueRecord, Record, RegistrationWriter, SubscriberRecord, TopicsRecord, paths,
};
use hqueue_protocol::backoff::Backoff;
use hqueue_protocol::client::{ClientError, RpcClient};
use hqueue_protocol::generated::{TErrorCode, TRegistration};
use hqueue_protocol::rpc::{Unsubscribe, UnsubscribeArgs};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::health::Monitor;
use super::subscription::Subscription;
use crate::cluster::Cluster;
use crate::error::{Error, ErrorCode};

/// At the start, what may pass by itself is waited for so long.
const START_PATIENCE: Duration = Duration::from_secs(10);
/// Changes that come together are looked at together: between two looks lies so long, or what the last one took twice, if that is more.
/// What we have just written is then seen, and not taken for missing.
const SETTLE: Duration = Duration::from_millis(100);
const MAX_SETTLE: Duration = Duration::from_secs(2);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(10));
/// For a broker's answer to what it has in memory; then another is asked.
const ANSWER: Duration = Duration::from_secs(2);
/// At a stop, removing the nodes may take so long.
const REMOVAL: Duration = Duration::from_secs(5);
/// A broker answers `unsubscribe` when the calls in flight are done, after 10 s at most.
const LEAVE: Duration = Duration::from_secs(12);

/// The registration of one endpoint of a subscription.
#[derive(Debug)]
pub(super) struct SubscriberZooKeeper {
    cluster: Arc<Cluster>,
    client: RpcClient,
    queue: String,
    subscription: Subscription,
    /// Each preparation updates its queue id.
    request: TRegistration,
    monitor: Arc<Monitor>,
    endpoint: EndpointRecord,
    writer: RegistrationWriter,
    /// Names this registration to brokers.
    registration: i64,
    address: String,
    /// Those that are wanted; none before they are known.
    partitions: Vec<i16>,
    /// Whether partitions that are added later are wanted too.
    wants_all: bool,
    /// The session of the last pass.
    session: i64,
    watched: Watched,
    /// Between a change and the next look.
    settle: Duration,
}

impl SubscriberZooKeeper {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        client: RpcClient,
        monitor: Arc<Monitor>,
        subscription: Subscription,
        request: TRegistration,
        address: String,
        connections: Option<u16>,
    ) -> Self {
        let registration = fastrand::i64(1..);
        let endpoint = EndpointRecord {
            address: address.clone(),
            transport: Some("framed".to_owned()),
            protocol: Some("binary".to_owned()),
            registration: Some(registration),
            connections: connections.map(hqueue_metadata::Connections::Fixed),
            stream: true,
            connections_is_default: request.connections_is_default == Some(true),
            ..EndpointRecord::default()
        };
        let queue = monitor.queue.clone();
        Self {
            writer: cluster.store().registration(&queue, &subscription.name, &endpoint, &TopicsRecord(Vec::new())),
            wants_all: false,
            endpoint,
            request,
            monitor,
            watched: Watched::new(Arc::clone(cluster.store().coordinator())),
            partitions: Vec::new(),
            session: 0,
            settle: SETTLE,
            cluster,
            client,
            queue,
            subscription,
            registration,
            address,
        }
    }

    /// Registers and says how that went; keeps it so until `leave`, then takes it back.
    pub(super) async fn run(mut self, ready: oneshot::Sender<Result<(), Error>>, leave: CancellationToken) {
        let begun = self.begin(&leave).await;
        let is_begun = begun.is_ok();
        // Nobody may wait any more: then `leave` is said.
        let _ = ready.send(begun);
        if is_begun {
            self.keep(&leave).await;
        }
        self.take_back(is_begun).await;
    }

    /// Looks until all is registered. Of several brokers each is asked before one that could not help is an answer.
    async fn begin(&mut self, leave: &CancellationToken) -> Result<(), Error> {
        let deadline = Instant::now() + START_PATIENCE;
        for failures in 1.. {
            let Err(error) = self.look(leave).await else { break };
            let elsewhere = error.may_be_done_elsewhere() && failures < self.client.addresses();
            if !(elsewhere || error.is_retryable()) || Instant::now() >= deadline || leave.is_cancelled() {
                return Err(error);
            }
            tracing::debug!(queue = self.queue, subscriber = self.subscription.name, %error, elsewhere, "retrying");
            self.leave_broker_after(&error).await;
            if elsewhere {
                continue;
            }
            tokio::select! {
                () = sleep(BACKOFF.jittered(u32::try_from(failures).unwrap_or(u32::MAX), fastrand::f64())) => {}
                _ = self.watched.changed() => {}
                () = leave.cancelled() => {}
            }
        }
        self.say_registered();
        Ok(())
    }

    /// The next try is another broker's, if it was this one that did not help.
    async fn leave_broker_after(&self, error: &Error) {
        if error.may_be_done_elsewhere() {
            self.client.leave_broker().await;
        }
    }

    async fn keep(&mut self, leave: &CancellationToken) {
        let (mut session, mut failures) = (Some(self.session), 0);
        loop {
            let again = async {
                match failures {
                    0 => std::future::pending().await,
                    failures => sleep(BACKOFF.jittered(failures, fastrand::f64())).await,
                }
            };
            tokio::select! {
                biased;
                () = leave.cancelled() => return,
                () = self.cluster.other_session(session) => {}
                () = again => {}
                changed = self.watched.changed() => match changed {
                    Ok(()) => sleep(self.settle).await,
                    Err(Ended) => return,
                },
            }
            session = self.cluster.session();
            let looked = self.look(leave).await;
            if leave.is_cancelled() {
                return;
            }
            match &looked {
                Err(error) => {
                    self.monitor.failed(error, None, "the registration is incomplete, retrying");
                    self.leave_broker_after(error).await;
                }
                Ok(()) if failures > 0 => self.say_registered(),
                Ok(()) => {}
            }
            failures = if looked.is_ok() { 0 } else { failures + 1 };
        }
    }

    fn say_registered(&self) {
        self.monitor.connected(true);
        let session = format!("{:#x}", self.session);
        let (queue, subscriber, partitions) = (&self.queue, &self.subscription.name, self.partitions.len());
        tracing::info!(queue, subscriber, address = self.address, session, partitions, "registered in ZooKeeper");
    }

    /// Looks at everything once and makes it so.
    async fn look(&mut self, leave: &CancellationToken) -> Result<(), Error> {
        let session = self.cluster.session().ok_or_else(|| {
            let place = self.cluster.place();
            Error::Unreachable(format!("there is no session with ZooKeeper now ({place})"))
        })?;
        let since = Instant::now();
        self.session = session;
        self.watched.begin();
        let looked = self.look_in_session(leave).await;
        self.watched.end();
        self.settle = (since.elapsed() * 2).clamp(SETTLE, MAX_SETTLE);
        looked
    }

    async fn look_in_session(&mut self, leave: &CancellationToken) -> Result<(), Error> {
        // Wakes when a queue that was dropped is recreated, or gains partitions.
        let queue = self.watched.node(&paths::queue(&self.queue)).await.map_err(closed)?;
        let options = self.watched.node(&paths::subscriber(&self.queue, &self.subscription.name)).await.map_err(closed)?;
        match &options {
            Some(options) => self.check_options(&options.payload)?,
            None => self.partitions.clear(),
        }
        let queue = queue.and_then(|node| QueueRecord::from_payload(&node.payload).ok());
        let is_recreated =
            queue.as_ref().zip(self.request.queue_i_d.as_ref()).is_some_and(|(now, id)| now.uid.to_string() != *id);
        if self.partitions.is_empty() || is_recreated {
            self.writer.remove().await?;
            leave.run_until_cancelled(self.prepare()).await.ok_or_else(|| Error::Unreachable("it is stopping".to_owned()))??;
        }
        if let Some(record) = queue.filter(|_| self.wants_all) {
            // Brokers create the checkpoints of added partitions.
            for partition in (0..record.partitions).skip(self.partitions.len()) {
                let checkpoint = paths::checkpoint(&self.queue, partition, &self.subscription.name);
                if record.growing_from.is_some() && self.watched.node(&checkpoint).await.map_err(closed)?.is_none() {
                    break;
                }
                self.partitions.push(partition);
            }
        }
        match self.writer.repair(&self.partitions, &mut self.watched).await {
            Err(MetadataError::Coordination(CoordinationError::NoNode(path))) => {
                self.watched.expect_node(&path);
                let message =
                    format!("the checkpoint {path} is missing: if the broker does not restore it, set a position with seek");
                Err(Error::Refused { code: ErrorCode::Offline, message })
            }
            other => Ok(other?),
        }
    }

    fn check_options(&self, options: &[u8]) -> Result<(), Error> {
        // Brokers report a record that cannot be read.
        let fixed = SubscriberRecord::from_payload(options).unwrap_or_default().displayed_addresses();
        if fixed.is_empty() {
            return Ok(());
        }
        let (name, queue, fixed) = (&self.subscription.name, &self.queue, fixed.join(", "));
        let message = format!(
            "subscriber {name} of queue {queue} has fixed endpoints ({fixed}): remove them with set_subscriber --no-address"
        );
        Err(Error::Refused { code: ErrorCode::Exists, message })
    }

    /// Removes our nodes, addresses first. Then waits until brokers make no more calls.
    async fn take_back(self, was_registered: bool) {
        let (queue, subscriber) = (&self.queue, &self.subscription.name);
        let deadline = Instant::now() + REMOVAL;
        while let Err(error) = self.writer.remove().await {
            if Instant::now() >= deadline || self.cluster.session() != Some(self.session) {
                tracing::warn!(queue, subscriber, %error, "cannot delete the registration; it expires with the session");
                return;
            }
            sleep(SETTLE).await;
        }
        if !was_registered {
            return;
        }
        let leave = UnsubscribeArgs { registration_id: self.registration };
        match self.client.with_call_timeout(LEAVE).call::<Unsubscribe>(&leave).await {
            // Brokers have forgotten it already.
            Ok(()) | Err(ClientError::Refused { code: TErrorCode::NOT_FOUND, .. }) => {
                tracing::info!(queue, subscriber, "unregistered");
            }
            Err(error) => {
                tracing::warn!(queue, subscriber, %error, "unregistered, but no broker has confirmed that its calls have finished");
            }
        }
    }
}

fn closed(_: Ended) -> Error {
    Error::from(CoordinationError::Closed)
}
