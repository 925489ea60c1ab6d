//! Accepts HTTP/1.1 connections, with or without TLS, and limits their number and idle time.

use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Method, Request};
use axum::response::Response;
use futures_util::TryFutureExt;
use hqueue_protocol::tls::{Stream, TlsAcceptor, starts_with_handshake};
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Bytes, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::body::{CONTENDED_STALL, is_streamed};
use super::socket::{Blocked, Socket};
use crate::memory::limit::Limit;

/// The read buffer, which also limits the request line and headers.
const BUFFER_BYTES: usize = 128 << 10;
const MIN_READ_BYTES: usize = 15 << 10;
/// How long a `GET` goes on after its client has closed the connection, or only its sending side.
const ABANDONED_TIMEOUT: Duration = Duration::from_secs(1);
/// For the TLS handshake and the headers of the first request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// For reading a response and sending the next request's headers. Longer than the 60 s for which proxies usually keep a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
const ACCEPT_BACKOFF: Duration = Duration::from_secs(1);

/// The connection that a request arrived on, as a request extension.
#[derive(Clone, Copy, Debug)]
pub(super) struct Peer {
    pub address: SocketAddr,
    pub is_tls: bool,
}

#[derive(Debug)]
pub(super) struct Limits {
    pub connections: usize,
    /// For the read buffers of all connections.
    pub buffer_bytes: usize,
    /// Set when a response has found no memory.
    pub responses_contended: Arc<AtomicBool>,
}

/// What the listener knows about a connection.
#[derive(Debug, Default)]
struct Activity {
    /// From when it has been waiting for its peer, until when it may. `None` while a request is being handled.
    idle: Mutex<Option<Range<Instant>>>,
    /// The request being handled changes nothing.
    is_reading: AtomicBool,
    /// Part of the current request's body has not been read.
    has_unread_body: AtomicBool,
    blocked: Blocked,
}

impl Activity {
    fn is_expired(&self, now: Instant, is_contended: bool) -> bool {
        self.idle.lock().as_ref().is_some_and(|idle| idle.end <= now)
            || (is_contended && self.blocked.lock().is_some_and(|since| since + CONTENDED_STALL <= now))
    }
}

/// A request body that records when it has been read to its end.
struct TrackedBody(Incoming, Arc<Activity>);

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.0).poll_frame(cx));
        self.1.has_unread_body.store(frame.is_some() && !self.0.is_end_stream(), Relaxed);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

type Open = HashMap<Id, (AbortHandle, Arc<Activity>)>;

fn idle_for(timeout: Duration) -> Option<Range<Instant>> {
    let now = Instant::now();
    Some(now..now + timeout)
}

pub(super) async fn serve(
    listener: TcpListener,
    routes: Router,
    tls: Option<TlsAcceptor>,
    limits: Limits,
    stop: CancellationToken,
) {
    let (mut tasks, mut open) = (JoinSet::new(), Open::new());
    let read_bytes = Arc::new(AtomicUsize::new(BUFFER_BYTES));
    let mut sweeps = interval(SWEEP_INTERVAL);
    sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        // A connection holds about two reads: one in hyper's buffer, and one on its way to the handler.
        read_bytes.store((limits.buffer_bytes / 2 / open.len().max(1)).max(MIN_READ_BYTES), Relaxed);
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            Some(ended) = tasks.join_next_with_id() => drop(open.remove(&ended.map_or_else(|error| error.id(), |(id, _)| id))),
            now = sweeps.tick(), if !open.is_empty() => {
                let is_contended = limits.responses_contended.swap(false, Relaxed);
                let expired = open.values().filter(|(_, activity)| activity.is_expired(now, is_contended));
                expired.for_each(|(task, _)| task.abort());
            }
            accepted = listener.accept() => match accepted {
                Ok((socket, _)) if open.len() < limits.connections || evict(&mut open) => {
                    let idle = Mutex::new(idle_for(HEADER_TIMEOUT));
                    let activity = Arc::new(Activity { idle, ..Activity::default() });
                    let (routes, read_bytes) = (routes.clone(), Arc::clone(&read_bytes));
                    let task = tasks.spawn(connection(socket, routes, tls.clone(), Arc::clone(&activity), read_bytes, stop.clone()));
                    open.insert(task.id(), (task, activity));
                }
                Ok((_, peer)) => {
                    Limit::HttpConnections.busy(Some(peer), format_args!("all {} HTTP connections are busy", limits.connections));
                }
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    tracing::warn!("cannot accept an HTTP connection: {error}");
                    stop.run_until_cancelled(sleep(ACCEPT_BACKOFF)).await;
                }
            },
        }
    }
    drop(listener);
    let _ = timeout(SHUTDOWN_TIMEOUT, async { while tasks.join_next().await.is_some() {} }).await;
    tasks.shutdown().await;
}

/// Closes the connection that has been idle longest, so that idle peers cannot lock out a health check.
fn evict(open: &mut Open) -> bool {
    let idle = open.iter().filter_map(|(id, (_, activity))| Some((*id, activity.idle.lock().as_ref()?.start)));
    let first = idle.min_by_key(|(_, since)| *since);
    first.and_then(|(id, _)| open.remove(&id)).inspect(|(task, _)| task.abort()).is_some()
}

async fn connection(
    socket: TcpStream,
    routes: Router,
    tls: Option<TlsAcceptor>,
    activity: Arc<Activity>,
    read_bytes: Arc<AtomicUsize>,
    stop: CancellationToken,
) -> io::Result<()> {
    let address = socket.peer_addr()?;
    let Some(stream) = stop.run_until_cancelled(handshake(socket, tls)).await else { return Ok(()) };
    let stream = stream.inspect_err(|error| tracing::debug!(peer = %address, "HTTP connection failed: {error}"))?;
    let (peer, routes) = (Peer { address, is_tls: stream.is_tls() }, TowerToHyperService::new(routes));
    let mut socket = Socket::new(stream, Arc::clone(&activity.blocked), read_bytes);
    let service = service_fn(|mut request: Request<Incoming>| {
        let activity = Arc::clone(&activity);
        *activity.idle.lock() = None;
        activity.is_reading.store(request.method() == Method::GET, Relaxed);
        request.extensions_mut().insert(peer);
        activity.has_unread_body.store(!request.body().is_end_stream(), Relaxed);
        routes.call(request.map(|body| TrackedBody(body, Arc::clone(&activity)))).map_ok(move |mut response| {
            *activity.idle.lock() = idle_for(IDLE_TIMEOUT);
            activity.is_reading.store(false, Relaxed);
            // hyper may close the connection instead of reading the rest, so the client must not send its next request there.
            if activity.has_unread_body.load(Relaxed) {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            renew_while_streaming(response, activity)
        })
    });
    let mut builder = http1::Builder::new();
    // `half_close` lets a command finish after its client has gone. `writev` keeps a body in the memory that is reserved for it.
    builder.half_close(true).writev(true).max_buf_size(BUFFER_BYTES);
    {
        let mut serving = pin!(builder.serve_connection(TokioIo::new(socket.clone()), service));
        let is_abandoned = poll_fn(|cx| match serving.as_mut().poll(cx) {
            Poll::Ready(_) => Poll::Ready(false),
            Poll::Pending if activity.is_reading.load(Relaxed) => socket.poll_closed(cx).map(|()| true),
            Poll::Pending => Poll::Pending,
        });
        let is_abandoned = stop.run_until_cancelled(is_abandoned).await;
        if is_abandoned != Some(false) {
            serving.as_mut().graceful_shutdown();
            if is_abandoned.is_some() && timeout(ABANDONED_TIMEOUT, serving.as_mut()).await.is_ok() {
                return Ok(());
            }
            let is_wanted = is_abandoned.is_none() || !activity.is_reading.load(Relaxed);
            return if is_wanted { serving.await.map_err(io::Error::other) } else { Ok(()) };
        }
    }
    // Closing with unread input resets the connection, and the client would lose the response to a rejected upload.
    stop.run_until_cancelled(timeout(LINGER_TIMEOUT, tokio::io::copy(&mut socket, &mut tokio::io::sink()))).await;
    Ok(())
}

/// A streamed response may take any time, as long as its client keeps reading.
fn renew_while_streaming(response: Response, activity: Arc<Activity>) -> Response {
    if !is_streamed(&response) {
        return response;
    }
    let renew = move |frame| {
        *activity.idle.lock() = idle_for(IDLE_TIMEOUT);
        frame
    };
    response.map(|body| Body::new(body.map_frame(renew)))
}

/// A TLS port accepts plaintext too. The routes decide what it may be used for.
async fn handshake(socket: TcpStream, tls: Option<TlsAcceptor>) -> io::Result<Stream> {
    socket.set_nodelay(true)?;
    match tls {
        Some(acceptor) if starts_with_handshake(&socket).await? => acceptor.accept(socket).await,
        _ => Ok(socket.into()),
    }
}
