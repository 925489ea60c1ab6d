//! Keeps a consumer attached to the owners of its partitions.
//!
//! The streams run on a thread of their own, so that heartbeats continue even if listeners block the application's runtime.

use std::cell::RefCell;
use std::collections::HashMap;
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
use super::owners::Owners;
use super::stream::{self, Role};
use crate::error::{Error, ErrorCode};

const ATTACH_TIMEOUT: Duration = Duration::from_secs(5);
/// Creating a subscriber of many partitions takes longer, and with no other broker to try there is no hurry.
const FIRST_ATTACH_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait while no broker is known.
const MAX_WAIT: Duration = Duration::from_secs(1);

type Ready = oneshot::Sender<Result<(), Error>>;

#[derive(Debug)]
pub(super) struct Attachment {
    pub(super) brokers: watch::Receiver<Vec<String>>,
    pub(super) credentials: Credentials,
    pub(super) connect_timeout: Duration,
    pub(super) args: AttachArgs,
    pub(super) consumer: Arc<Consumer>,
    /// Detaches gracefully.
    pub(super) leave: CancellationToken,
}

impl Attachment {
    /// `ready` gets the result of the first attach. The returned future ends with the thread, which `abort` ends at once.
    pub(super) fn start(self, ready: Ready, abort: CancellationToken) -> Result<impl Future<Output = ()> + use<>, Error> {
        let (running, ended) = oneshot::channel::<()>();
        let run = move || {
            let _running = running;
            match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => _ = runtime.block_on(abort.run_until_cancelled(Supervisor::new(self, ready).run())),
                Err(error) => _ = ready.send(Err(cannot_start(&error))),
            }
        };
        std::thread::Builder::new().name("hqueue-attach".to_owned()).spawn(run).map_err(|error| cannot_start(&error))?;
        Ok(async move { drop(ended.await) })
    }

    async fn open(&self, address: &str) -> Result<(FrameStream, TAttached), Error> {
        let mut stream = FrameStream::connect(address, &self.credentials, self.connect_timeout).await?;
        match stream.call::<Attach>(&self.args).await {
            Err(error) if error.is_unknown_method() => Err(Error::Refused {
                code: ErrorCode::WrongState,
                message: format!(
                    "{address} does not support attached consumers, which require a broker of version 0.1.1 or later"
                ),
            }),
            attached => Ok((stream, attached?)),
        }
    }
}

struct Supervisor {
    attachment: Attachment,
    owners: RefCell<Owners>,
    owners_changed: Notify,
    /// Present until the first attach has succeeded or failed.
    ready: RefCell<Option<Ready>>,
}

impl Supervisor {
    fn new(attachment: Attachment, ready: Ready) -> Self {
        Self { attachment, owners: RefCell::default(), owners_changed: Notify::new(), ready: Some(ready).into() }
    }

    async fn run(self) {
        let Attachment { brokers, leave, args, .. } = &self.attachment;
        let (mut streams, mut last_errors) = (FuturesUnordered::new(), HashMap::new());
        let queue = String::from_utf8_lossy(&args.queue_name);
        while !leave.is_cancelled() {
            let (configured, now) = (brokers.borrow().clone(), Instant::now());
            let (addresses, again) = self.owners.borrow_mut().next(&configured, now);
            streams.extend(addresses.into_iter().map(|address| self.serve(address)));
            let again = again.or(streams.is_empty().then(|| now + MAX_WAIT));
            let (address, error, was_open) = tokio::select! {
                Some(ended) = streams.next() => ended,
                () = self.owners_changed.notified() => continue,
                () = sleep_until(again.unwrap_or(now)), if again.is_some() => continue,
                () = leave.cancelled() => break,
            };
            let is_final = self.owners.borrow().is_last_resort(&address, &configured)
                || !(error.may_be_done_elsewhere() || error.is_retryable());
            self.owners.borrow_mut().ended(&address, Instant::now());
            if let Some(ready) = self.ready.borrow_mut().take_if(|_| is_final) {
                return drop(ready.send(Err(error)));
            }
            let is_new = last_errors.insert(address.clone(), error.clone()).as_ref() != Some(&error);
            if (is_new || was_open) && !leave.is_cancelled() {
                tracing::warn!(%queue, broker = address, reason = %error, "not attached to a broker, retrying");
            }
        }
        streams.count().await;
    }

    /// Opens a stream and serves it. Returns why it ended, and whether it had been open.
    async fn serve(&self, address: String) -> (String, Error, bool) {
        let Attachment { brokers, consumer, leave, .. } = &self.attachment;
        let is_patient = self.ready.borrow().is_some() && self.owners.borrow().is_last_resort(&address, &brokers.borrow());
        let within = if is_patient { FIRST_ATTACH_TIMEOUT } else { ATTACH_TIMEOUT };
        let (stream, attached) = match leave.run_until_cancelled(timeout(within, self.attachment.open(&address))).await {
            Some(Ok(Ok(opened))) => opened,
            Some(Ok(Err(error))) => return (address, error, false),
            Some(Err(_)) | None => {
                let error = Error::Unreachable(format!("no reply from {address} within {within:?} (timeout)"));
                return (address, error, false);
            }
        };
        let (broker, owners) = (attached.address.unwrap_or_default(), attached.owners.unwrap_or_default());
        let is_recovery = self.owners.borrow_mut().opened(&address, broker, owners);
        tracing::info!(broker = address, consumer = self.attachment.args.consumer_id, is_recovery, "attached");
        self.owners_changed.notify_one();
        self.ready.take().into_iter().for_each(|ready| drop(ready.send(Ok(()))));
        let heartbeat = Duration::from_millis(attached.heartbeat_ms.unwrap_or_default().max(100).unsigned_abs().into());
        let on_owners = |owners| {
            self.owners.borrow_mut().report(&address, owners);
            self.owners_changed.notify_one();
        };
        let reason = stream::serve(stream, consumer, Role::Attached { heartbeat }, leave, on_owners).await;
        (address, Error::Unknown(reason.to_string()), true)
    }
}

/// The host name makes the consumer recognizable in `status`.
pub(super) fn consumer_id() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").or_else(|_| std::env::var("HOSTNAME")).unwrap_or_default();
    let host: String = host.chars().filter(|c| c.is_ascii_alphanumeric() || "_.-".contains(*c)).take(64).collect();
    format!("{}-{}-{:08x}", if host.is_empty() { "consumer" } else { &host }, std::process::id(), fastrand::u32(..))
}

fn cannot_start(error: &std::io::Error) -> Error {
    Error::Unreachable(format!("cannot start the subscriber's thread: {error}"))
}
