//! Keeps a consumer attached to the owners of its partitions.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use hqueue_protocol::client::{Credentials, FrameStream};
use hqueue_protocol::generated::TAttached;
use hqueue_protocol::rpc::{Attach, AttachArgs};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::consumer::Consumer;
use super::health::Monitor;
use super::hub::{Attempt, Connections, Hub};
use super::orphans::Registered;
use super::owners::Owners;
use super::stream::{self, Role};
use super::worker::Worker;
use crate::error::{Error, ErrorCode};
use crate::identity::{Identity, OTHER_CLUSTER, WILDCARD, is_wildcard, unverified};

const ATTACH_TIMEOUT: Duration = Duration::from_secs(5);
/// Creating a subscriber of many partitions takes longer, and with no other broker to try there is no hurry.
const FIRST_ATTACH_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait while no broker is known.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// The extra wait before an address that led to another cluster is tried again.
const FOREIGN_DELAY: Duration = Duration::from_secs(4);

type Ready = oneshot::Sender<Result<(), Error>>;

#[derive(Debug)]
pub(super) struct Attachment {
    pub(super) brokers: watch::Receiver<Vec<String>>,
    pub(super) credentials: Credentials,
    pub(super) connect_timeout: Duration,
    pub(super) args: AttachArgs,
    pub(super) consumer: Arc<Consumer>,
    pub(super) monitor: Arc<Monitor>,
    /// Detaches gracefully.
    pub(super) leave: CancellationToken,
}

impl Attachment {
    /// `ready` gets the result of the first attach. The returned future ends with the streams, which `abort` ends at once.
    pub(super) fn start(
        self,
        hub: &Hub,
        ready: Ready,
        abort: CancellationToken,
    ) -> Result<impl Future<Output = ()> + use<>, Error> {
        let (running, ended) = oneshot::channel::<()>();
        let run = move |connections| async move {
            let _running = running;
            abort.run_until_cancelled(Supervisor::new(self, connections, ready).run()).await;
        };
        hub.spawn(run).map_err(|error| cannot_start(&error))?;
        Ok(async move { drop(ended.await) })
    }
}

/// Why a stream has ended or could not be opened.
struct Ended {
    error: Error,
    /// The address does not lead to our cluster, which is unlikely to change soon.
    is_foreign: bool,
}

impl Ended {
    fn foreign(address: &str, reason: &str) -> Self {
        Self { error: Error::Unreachable(format!("cannot connect to {address}: {reason}")), is_foreign: true }
    }
}

impl<E: Into<Error>> From<E> for Ended {
    fn from(error: E) -> Self {
        Self { error: error.into(), is_foreign: false }
    }
}

struct Supervisor {
    attachment: Attachment,
    connections: Rc<Connections>,
    owners: RefCell<Owners>,
    owners_changed: Notify,
    /// That of the configured broker which was reached last.
    identity: RefCell<Option<Identity>>,
    /// From the latest reply, so that a broker can tell that the queue has been created again.
    queue_id: RefCell<Option<String>>,
    /// Present until the first attach has succeeded or failed.
    ready: RefCell<Option<Ready>>,
}

impl Supervisor {
    fn new(attachment: Attachment, connections: Rc<Connections>, ready: Ready) -> Self {
        let (owners, owners_changed, identity, queue_id) = Default::default();
        Self { attachment, connections, owners, owners_changed, identity, queue_id, ready: Some(ready).into() }
    }

    async fn run(self) {
        let Attachment { brokers, consumer, leave, monitor, .. } = &self.attachment;
        let mut streams = FuturesUnordered::new();
        loop {
            let is_leaving = leave.is_cancelled();
            let attaches = !is_leaving || self.timeout_while_leaving().is_some();
            if !attaches && streams.is_empty() {
                return;
            }
            let (configured, now) = (brokers.borrow().clone(), Instant::now());
            self.owners.borrow_mut().has_jobs = consumer.orphans.lock().has_jobs();
            let (addresses, again) = if attaches { self.owners.borrow_mut().next(&configured, now) } else { Default::default() };
            streams.extend(addresses.into_iter().map(|address| self.serve(address)));
            let again = again.or(streams.is_empty().then(|| now + MAX_WAIT));
            let (address, Ended { error, is_foreign }) = tokio::select! {
                Some(ended) = streams.next() => ended,
                () = self.owners_changed.notified() => continue,
                () = sleep_until(again.unwrap_or(now)), if again.is_some() => continue,
                () = leave.cancelled(), if !is_leaving => continue,
            };
            let is_final = self.owners.borrow().is_last_resort(&address, &configured)
                || !(error.may_be_done_elsewhere() || error.is_retryable());
            self.owners.borrow_mut().ended(&address, Instant::now());
            if is_foreign {
                self.owners.borrow_mut().postpone(&address, FOREIGN_DELAY);
            }
            if leave.is_cancelled() {
                continue;
            }
            if let Some(ready) = self.ready.borrow_mut().take_if(|_| is_final) {
                return drop(ready.send(Err(error)));
            }
            if self.owners.borrow().is_complete() {
                tracing::info!(broker = address, reason = error.to_string(), "left a broker that owns none of the partitions");
                monitor.connected(true);
            } else {
                monitor.failed(&error, Some(&address), "not attached to a broker, retrying");
            }
        }
    }

    /// A consumer that is leaving attaches only to name its running jobs or to report its last results. Returns how long an attempt may
    /// take, or `None` if it needs none.
    fn timeout_while_leaving(&self) -> Option<Duration> {
        let mut orphans = self.attachment.consumer.orphans.lock();
        if orphans.has_running() { Some(ATTACH_TIMEOUT) } else { orphans.time_to_report() }
    }

    /// Connects to a configured broker and adopts its identity, or to a learned address and verifies it.
    async fn connect(&self, address: &str, attempt: &mut Attempt) -> Result<FrameStream, Ended> {
        let Attachment { brokers, credentials, connect_timeout, .. } = &self.attachment;
        let identified = async {
            let mut stream = self.connections.open(address, credentials, *connect_timeout, attempt).await?;
            Identity::of(&mut stream).await.map(|identity| (stream, identity))
        };
        if brokers.borrow().iter().any(|configured| configured == address) {
            let (stream, identity) = identified.await?;
            self.identity.replace(Some(identity));
            return Ok(stream);
        } else if is_wildcard(address) {
            return Err(Ended::foreign(address, WILDCARD));
        }
        let (stream, identity) = identified.await.map_err(|error| unverified(address, error))?;
        let is_ours = *self.identity.borrow() == Some(identity);
        if is_ours { Ok(stream) } else { Err(Ended::foreign(address, OTHER_CLUSTER)) }
    }

    async fn open(&self, address: &str) -> Result<(FrameStream, TAttached, Registered), Ended> {
        let mut attempt = Attempt::default();
        let (mut stream, mut args) = (self.connect(address, &mut attempt).await?, self.attachment.args.clone());
        args.registration.queue_i_d.clone_from(&self.queue_id.borrow());
        let registered = self.attachment.consumer.orphans.lock().register(&mut args);
        let attached = stream.call::<Attach>(&args).await.map_err(Error::from);
        if attached.as_ref().err().is_none_or(|error| error.code() == Some(ErrorCode::NotFound)) {
            attempt.keep_connection();
        }
        let attached = attached?;
        if attached.worker != Some(true) {
            return Err(Error::unsupported(address, "it does not accept workers").into());
        }
        Ok((stream, attached, registered))
    }

    fn on_change(&self) {
        self.attachment.monitor.connected(self.owners.borrow().is_complete());
        self.owners_changed.notify_one();
    }

    fn log_warnings(&self, attached: &TAttached) {
        let Attachment { args, monitor, .. } = &self.attachment;
        // Apart from the one about its slots, an additional attachment gets the same warnings as the main one.
        let is_main = args.registration.main_worker_i_d.is_none();
        if is_main || attached.slots.is_some_and(|granted| Some(granted) < args.registration.slots) {
            monitor.warn(attached.warnings.as_deref().unwrap_or_default());
        }
    }

    /// Opens a stream and serves it until it ends.
    async fn serve(&self, address: String) -> (String, Ended) {
        let Attachment { brokers, consumer, monitor, leave, .. } = &self.attachment;
        let is_patient = self.ready.borrow().is_some() && self.owners.borrow().is_last_resort(&address, &brokers.borrow());
        let within = if leave.is_cancelled() {
            self.timeout_while_leaving().unwrap_or_default()
        } else if is_patient {
            FIRST_ATTACH_TIMEOUT
        } else {
            ATTACH_TIMEOUT
        };
        let give_up = if leave.is_cancelled() { CancellationToken::new() } else { leave.clone() };
        let asked = Instant::now().into_std();
        let (stream, attached, registered) = match give_up.run_until_cancelled(timeout(within, self.open(&address))).await {
            Some(Ok(Ok(opened))) => opened,
            Some(Ok(Err(ended))) => return (address, ended),
            Some(Err(_)) | None => {
                let error = Error::Unreachable(format!("no reply from {address} within {within:?} (timeout)"));
                return (address, error.into());
            }
        };
        self.log_warnings(&attached);
        let (broker, owners) = (attached.address.unwrap_or_default(), attached.owners.unwrap_or_default());
        let is_recovery = self.owners.borrow_mut().opened(&address, broker, owners);
        tracing::info!(broker = address, consumer = self.attachment.args.consumer_id, is_recovery, "attached");
        self.queue_id.replace_with(|known| attached.queue_i_d.or(known.take()));
        self.on_change();
        self.ready.take().into_iter().for_each(|ready| drop(ready.send(Ok(()))));
        let heartbeat = Duration::from_millis(attached.heartbeat_ms.unwrap_or_default().max(100).unsigned_abs().into());
        let on_owners = |owners| {
            self.owners.borrow_mut().report(&address, owners);
            self.on_change();
        };
        let worker = Worker::new(Arc::clone(monitor), heartbeat, asked);
        let role = Role::Attached { heartbeat, worker, registered };
        let reason = stream::serve(stream, consumer, role, leave, on_owners).await;
        (address, Error::Unknown(reason.to_string()).into())
    }
}

/// The host name makes the consumer recognizable in `status`.
pub(super) fn consumer_id() -> String {
    let host: String = host_name().chars().filter(|c| c.is_ascii_alphanumeric() || "_.-".contains(*c)).take(64).collect();
    format!("{}-{}-{:08x}", if host.is_empty() { "consumer" } else { &host }, std::process::id(), fastrand::u32(..))
}

#[cfg(unix)]
fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

#[cfg(not(unix))]
fn host_name() -> String {
    std::env::var("HOSTNAME").unwrap_or_default()
}

fn cannot_start(error: &std::io::Error) -> Error {
    Error::Unreachable(format!("cannot start the subscriber's thread: {error}"))
}
