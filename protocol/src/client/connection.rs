//! One connection: a task that owns the socket, writes calls in order and hands each reply to its call.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::ClientError;
use super::check::{Exchange, Handshake};
use super::credentials::Credentials;
use super::frame::{self, Arrived};
use super::silence::Silence;
use super::window::{MAX_WINDOW, Window};
use crate::dial::{Dialer, Lease};
use crate::rpc::{Authenticate, AuthenticateArgs, Method, Renew, ReorderReplies, Subscribe};
use crate::tls::{self, Stream};
use crate::wire::{self, MessageType};

/// Arguments up to this size are copied next to their header so that several calls leave in one write; larger ones are not copied.
const COPIED_ARGS: usize = 16 * 1024;
const WRITE_BYTES: usize = 64 * 1024;
/// With less room than this for what arrives next, more is made: [`READ_ROOM`] or what a frame needs.
const READ_ROOM_LOW: usize = 4 * 1024;
const READ_ROOM: usize = 32 * 1024;
/// Room is made for at most so many bytes of a frame before they have arrived.
const READ_ROOM_MAX: usize = 1024 * 1024;
/// A longer reply needs one of the [`ReplyLimits::large`] permits.
const LARGE_REPLY: usize = 64 * 1024;
const IDLE_AFTER: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(super) struct ReplyLimits {
    pub(super) max_bytes: usize,
    /// One permit for each large reply that is arriving, shared with other connections.
    pub(super) large: Option<Arc<Semaphore>>,
}

type ReplySender = oneshot::Sender<Result<Bytes, ClientError>>;
pub(super) type ReplyReceiver = oneshot::Receiver<Result<Bytes, ClientError>>;

/// A call on its way to the socket.
struct Request {
    method: &'static str,
    args: Bytes,
    reply: ReplySender,
    permit: OwnedSemaphorePermit,
}

/// A call that was written, or is being written.
struct Outstanding {
    method: &'static str,
    sequence: i32,
    reply: ReplySender,
    /// Given back when the reply is there, also if nobody waits for it any more.
    _permit: OwnedSemaphorePermit,
}

/// A connection that works until something goes wrong with it, and then never again.
#[derive(Debug)]
pub(super) struct Connection {
    address: String,
    local: SocketAddr,
    opened: Instant,
    /// When bytes last arrived.
    received: Arc<parking_lot::Mutex<Instant>>,
    pub(super) silence: Arc<Silence>,
    pub(super) login_version: u64,
    lease: Lease,
    /// Set once it has carried the id of a scanner or a registration, which only this broker knows.
    is_pinned: AtomicBool,
    requests: mpsc::Sender<Request>,
    window: Arc<Window>,
    given_up: Arc<Notify>,
    is_given_up: AtomicBool,
    task: JoinHandle<()>,
}

impl Connection {
    /// Connects, authenticates and checks the peer, each within `timeout`. Fails only with `Connect` or `Refused`.
    pub(super) async fn open(
        address: &str,
        dialer: &Dialer,
        credentials: &Credentials,
        timeout: Duration,
        limits: ReplyLimits,
    ) -> Result<Self, ClientError> {
        let login = credentials.login().await;
        let token = login.token.as_deref();
        if token.is_some() && !dialer.is_tls() {
            return Err(ClientError::unauthenticated("a token requires TLS and is never sent in plaintext".to_owned()));
        }
        let failed = |reason| ClientError::Connect { address: address.to_owned(), reason };
        let mut connection = Self::connect(address, dialer, timeout, limits).await.map_err(|error| failed(error.to_string()))?;
        connection.login_version = login.version;
        let handshake = async {
            let mut handshake = Handshake { address, connection: &mut connection };
            if let Some(token) = token {
                authenticate(&mut handshake, token, timeout).await?;
            }
            credentials.check(handshake, timeout).await
        };
        handshake.await.inspect_err(|_| connection.lease.report_failure())?;
        Ok(connection)
    }

    async fn connect(address: &str, dialer: &Dialer, timeout: Duration, limits: ReplyLimits) -> io::Result<Self> {
        let (stream, lease) = dialer.connect_stream(timeout).await?;
        let local = stream.local_addr()?;
        let (requests, receiver) = mpsc::channel(MAX_WINDOW);
        let window = Arc::new(Window::new());
        let given_up = Arc::new(Notify::new());
        let received = Arc::new(parking_lot::Mutex::new(Instant::now()));
        let silence = Arc::default();
        let task = Task {
            address: address.to_owned(),
            limits,
            received: Arc::clone(&received),
            window: Arc::clone(&window),
            outstanding: Mutex::default(),
            silence: Arc::clone(&silence),
        };
        let task = tokio::spawn(task.run(stream, receiver, Arc::clone(&given_up)));
        Ok(Self {
            address: address.to_owned(),
            local,
            opened: Instant::now(),
            received,
            silence,
            login_version: 0,
            lease,
            is_pinned: AtomicBool::new(false),
            requests,
            window,
            given_up,
            is_given_up: AtomicBool::new(false),
            task,
        })
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    pub(super) const fn opened(&self) -> Instant {
        self.opened
    }

    /// Our end of it.
    pub(super) const fn local(&self) -> SocketAddr {
        self.local
    }

    pub(super) fn is_broken(&self) -> bool {
        self.requests.is_closed() || self.is_given_up.load(Ordering::Relaxed)
    }

    /// Whether new calls should avoid it. A pinned connection cannot be replaced.
    pub(super) fn was_silent(&self) -> bool {
        self.silence.has_occurred() && !self.is_pinned.load(Ordering::Relaxed)
    }

    pub(super) fn owes_replies(&self) -> bool {
        !self.window.is_empty()
    }

    pub(super) fn is_crowded(&self) -> bool {
        self.window.is_crowded()
    }

    /// Whether it has been unused for so long that a load balancer or NAT may have forgotten it.
    pub(super) fn is_idle(&self) -> bool {
        self.window.is_empty() && self.received.lock().elapsed() > IDLE_AFTER
    }

    /// New calls use another connection. Those in flight still get their replies.
    pub(super) fn retire(&self) {
        self.is_given_up.store(true, Ordering::Relaxed);
    }

    /// Whether to replace it now. Never with a call in flight, which a call on the new connection could overtake.
    pub(super) fn is_expired(&self) -> bool {
        self.window.is_empty()
            && if self.is_pinned.load(Ordering::Relaxed) { self.lease.is_unlisted() } else { self.lease.is_expired() }
    }

    /// Ends the connection, because a call had no reply in time: every call that waits on it fails. Returns that call's error.
    pub(super) fn timed_out(&self, after: Duration) -> ClientError {
        self.retire();
        self.lease.report_failure();
        self.given_up.notify_one();
        ClientError::Timeout { address: self.address.clone(), after }
    }

    /// Like [`timed_out`](Self::timed_out), for a call that was still waiting for room.
    pub(super) fn start_timed_out(&self, after: Duration) -> ClientError {
        let error = self.timed_out(after);
        if !self.silence.is_watched() {
            return error;
        }
        let reason = format!("earlier calls had no reply within {after:?} (timeout)");
        ClientError::Lost { address: self.address.clone(), reason, sent: false }
    }

    /// Like [`timed_out`](Self::timed_out), but spares the other calls if their replies can overtake the late one.
    pub(super) fn call_timed_out(&self, after: Duration) -> ClientError {
        if !self.window.is_widened() || self.received.lock().elapsed() > IDLE_AFTER {
            return self.timed_out(after);
        }
        self.retire();
        ClientError::Timeout { address: self.address.clone(), after }
    }

    /// Queues a call behind those that were started before. Calls leave in the order in which this returned.
    pub(super) async fn start(&self, method: &'static str, args: Bytes) -> Result<ReplyReceiver, ClientError> {
        if method.contains("Scanner")
            || method.trim_end_matches(crate::rpc::FILTERED).ends_with(Subscribe::NAME)
            || method.ends_with(Renew::NAME)
        {
            self.is_pinned.store(true, Ordering::Relaxed);
        }
        let permit = Arc::clone(&self.window.permits).acquire_owned().await.map_err(|_| self.unsent())?;
        let (reply, receiver) = oneshot::channel();
        self.requests.send(Request { method, args, reply, permit }).await.map_err(|_| self.unsent())?;
        Ok(receiver)
    }

    /// Asks the broker, once, to answer puts in any order.
    pub(super) async fn reorder_replies(&self) {
        if !self.window.reorders.load(Ordering::Relaxed) && !self.window.reorders.swap(true, Ordering::Relaxed) {
            drop(self.start(ReorderReplies::NAME, Bytes::from_static(&[0])).await);
        }
    }

    fn unsent(&self) -> ClientError {
        ClientError::Lost { address: self.address.clone(), reason: "it was closed".to_owned(), sent: false }
    }

    /// Waits for a reply. A dropped future leaves the connection whole: the reply is read and forgotten.
    pub(super) async fn reply(&self, receiver: ReplyReceiver) -> Result<Bytes, ClientError> {
        receiver.await.unwrap_or_else(|_| {
            // Only when the task was torn down with its runtime.
            Err(ClientError::Lost { address: self.address.clone(), reason: "the client ended".to_owned(), sent: true })
        })
    }
}

impl Exchange for Connection {
    fn exchange(&mut self, method: &'static str, args: Bytes) -> BoxFuture<'_, Result<Bytes, ClientError>> {
        Box::pin(async move { self.reply(self.start(method, args).await?).await })
    }
}

async fn authenticate(handshake: &mut Handshake<'_>, token: &str, timeout: Duration) -> Result<(), ClientError> {
    let args = AuthenticateArgs { token: token.to_owned() };
    let reason = match tokio::time::timeout(timeout, handshake.call::<Authenticate>(&args)).await {
        Ok(answer @ (Ok(()) | Err(ClientError::Refused { .. }))) => return answer,
        Ok(Err(ClientError::Lost { reason, .. })) => format!("connection lost during authentication: {reason}"),
        Ok(Err(other)) => format!("cannot authenticate: {other}"),
        Err(_) => format!("no reply to authenticate within {timeout:?} (timeout)"),
    };
    Err(ClientError::Connect { address: handshake.address.to_owned(), reason })
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Task {
    address: String,
    limits: ReplyLimits,
    received: Arc<parking_lot::Mutex<Instant>>,
    window: Arc<Window>,
    /// In the order in which they were written. Never locked across an await.
    outstanding: Mutex<VecDeque<Outstanding>>,
    silence: Arc<Silence>,
}

/// What ended a connection.
enum End {
    Io(io::Error),
    Closed,
    Bad(String),
}

impl Task {
    async fn run(self, stream: Stream, mut requests: mpsc::Receiver<Request>, given_up: Arc<Notify>) {
        let (reader, writer) = tokio::io::split(stream);
        let end = tokio::select! {
            biased;
            () = given_up.notified() => End::Bad("it was closed after another call timed out".to_owned()),
            end = self.read_replies(reader) => end,
            end = self.write_requests(writer, &mut requests) => end,
            never = self.silence.measure(|| !self.lock().is_empty()) => match never {},
        };
        let is_rejected = matches!(&end, End::Io(error) if tls::is_rejection(error));
        let reason = match end {
            End::Io(error) => error.to_string(),
            End::Closed => "the broker closed it".to_owned(),
            End::Bad(reason) => reason,
        };
        let lost = |sent| {
            if is_rejected {
                ClientError::unauthenticated(format!("TLS handshake with {} failed: {reason}", self.address))
            } else {
                ClientError::Lost { address: self.address.clone(), reason: reason.clone(), sent }
            }
        };
        requests.close();
        for call in self.lock().drain(..) {
            let _ = call.reply.send(Err(lost(true)));
        }
        while let Some(request) = requests.recv().await {
            let _ = request.reply.send(Err(lost(false)));
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, VecDeque<Outstanding>> {
        self.outstanding.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn write_requests(&self, mut writer: WriteHalf<Stream>, requests: &mut mpsc::Receiver<Request>) -> End {
        let (mut out, mut sequence) = (BytesMut::new(), 0i32);
        while let Some(first) = requests.recv().await {
            if self.window.reorders.load(Ordering::Relaxed) {
                // Lets the producers of other queues add their calls to this write.
                tokio::task::yield_now().await;
            }
            let mut next = Some(first);
            while let Some(Request { method, args, reply, permit }) = next {
                sequence = sequence.wrapping_add(1);
                self.lock().push_back(Outstanding { method, sequence, reply, _permit: permit });
                self.silence.note_call();
                frame::put_call_header(&mut out, method, sequence, args.len());
                if args.len() <= COPIED_ARGS {
                    out.extend_from_slice(&args);
                } else {
                    let mut both = Buf::chain(&mut out, args);
                    if let Err(error) = self.write_large(&mut writer, &mut both).await {
                        return End::Io(error);
                    }
                    out.clear();
                }
                next = if out.len() < WRITE_BYTES { requests.try_recv().ok() } else { None };
            }
            if let Err(error) = writer.write_all_buf(&mut out).await {
                return End::Io(error);
            }
            if let Err(error) = writer.flush().await {
                return End::Io(error);
            }
            out.clear();
        }
        End::Closed
    }

    async fn write_large(&self, writer: &mut WriteHalf<Stream>, call: &mut impl Buf) -> io::Result<()> {
        while call.has_remaining() {
            if writer.write_buf(call).await? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            // A dead connection's buffer takes later calls too, so only writing the oldest one is progress.
            if self.lock().len() == 1 {
                self.silence.note_progress();
            }
        }
        Ok(())
    }

    async fn read_replies(&self, mut reader: ReadHalf<Stream>) -> End {
        let (mut arrived, mut permit) = (BytesMut::new(), None);
        loop {
            match frame::take_frame(&mut arrived, self.limits.max_bytes) {
                Arrived::Frame(frame) => {
                    if let Err(reason) = self.hand_over(&frame) {
                        return End::Bad(reason);
                    }
                    drop(frame);
                    if let Some(_permit) = permit.take() {
                        // Keep nothing of its memory, and let the caller take the reply before the next one is read.
                        arrived = BytesMut::from(&*arrived);
                        tokio::task::yield_now().await;
                    }
                }
                Arrived::TooLong(length) => return End::Bad(self.too_long(length, &arrived)),
                Arrived::Needs(more) => {
                    if let Some(large) = self.limits.large.as_ref().filter(|_| more > LARGE_REPLY && permit.is_none()) {
                        permit = large.acquire().await.ok();
                        arrived.reserve(more);
                    }
                    // Without a permit, a length that was announced takes no memory before the bytes are there.
                    if arrived.capacity() - arrived.len() < more.clamp(READ_ROOM_LOW, READ_ROOM_MAX) && permit.is_none() {
                        arrived.reserve(more.clamp(READ_ROOM, READ_ROOM_MAX));
                    }
                    match reader.read_buf(&mut arrived).await {
                        Ok(0) => return End::Closed,
                        Ok(_) => {
                            *self.received.lock() = Instant::now();
                            self.silence.note_progress();
                        }
                        Err(error) => return End::Io(error),
                    }
                }
            }
        }
    }

    /// Text where a length belongs is somebody else's protocol.
    fn too_long(&self, length: usize, begin: &[u8]) -> String {
        match begin.get(..4).and_then(|b| std::str::from_utf8(b).ok()).filter(|t| t.bytes().all(|b| b.is_ascii_graphic())) {
            Some(text) => format!("the peer is not a broker: its reply begins with {text:?}"),
            None if tls::is_alert(begin) => "the peer requires TLS, but the connection is plaintext".to_owned(),
            None => format!("a reply of {length} bytes is above the limit of {}", self.limits.max_bytes),
        }
    }

    /// Gives a reply to its call. An error ends the connection.
    fn hand_over(&self, frame: &Bytes) -> Result<(), String> {
        let reply = frame::read_reply(frame).map_err(|e| format!("invalid reply: {e}"))?;
        let (mut calls, is_ordered) = (self.lock(), !self.window.reorders.load(Ordering::Relaxed));
        let index = calls.iter().position(|call| is_ordered || call.sequence == reply.header.sequence);
        let call = index.and_then(|index| calls.remove(index)).ok_or("received an unsolicited reply")?;
        drop(calls);
        if let Err(reason) = wire::reply::check(&reply.header, call.method, call.sequence) {
            self.lock().push_front(call);
            return Err(reason);
        }
        let result = if reply.header.message_type == MessageType::Exception {
            let exception = wire::reply::read_exception(&reply.body).map_err(|e| format!("an exception cannot be read: {e}"))?;
            Err(ClientError::exception(self.address.clone(), exception))
        } else {
            if call.method == ReorderReplies::NAME {
                self.window.widen(&reply.body);
            }
            Ok(reply.body)
        };
        // Nobody may wait any more: then the reply is dropped.
        let _ = call.reply.send(result);
        Ok(())
    }
}
