//! Accepts HTTP/1.1 connections, with or without TLS, and limits their number and idle time.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::Request;
use futures_util::FutureExt;
use hqueue_protocol::tls::{Stream, TlsAcceptor, starts_with_handshake};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

const MAX_CONNECTIONS: usize = 512;
/// The read buffer, which also limits the request line and headers.
const BUFFER_BYTES: usize = 128 << 10;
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

/// From when a connection has been waiting for its peer, until when it may. `None` while a request is being handled.
type Idle = Arc<Mutex<Option<Range<Instant>>>>;

fn idle_for(timeout: Duration) -> Option<Range<Instant>> {
    let now = Instant::now();
    Some(now..now + timeout)
}

pub(super) async fn serve(listener: TcpListener, routes: Router, tls: Option<TlsAcceptor>, stop: CancellationToken) {
    let (mut tasks, mut open) = (JoinSet::new(), HashMap::<Id, (AbortHandle, Idle)>::new());
    let mut sweeps = interval(SWEEP_INTERVAL);
    sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            Some(ended) = tasks.join_next_with_id() => drop(open.remove(&ended.map_or_else(|error| error.id(), |(id, _)| id))),
            now = sweeps.tick(), if !open.is_empty() => {
                let expired = open.values().filter(|(_, idle)| idle.lock().as_ref().is_some_and(|idle| idle.end <= now));
                expired.for_each(|(task, _)| task.abort());
            }
            accepted = listener.accept() => match accepted {
                Ok((socket, _)) if open.len() < MAX_CONNECTIONS || evict(&mut open) => {
                    let idle = Arc::new(Mutex::new(idle_for(HEADER_TIMEOUT)));
                    let task = tasks.spawn(connection(socket, routes.clone(), tls.clone(), Arc::clone(&idle), stop.clone()));
                    open.insert(task.id(), (task, idle));
                }
                Ok((_, peer)) => tracing::debug!(%peer, "HTTP connection rejected: {MAX_CONNECTIONS} are busy"),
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
fn evict(open: &mut HashMap<Id, (AbortHandle, Idle)>) -> bool {
    let idle = open.iter().filter_map(|(id, (_, idle))| Some((*id, idle.lock().as_ref()?.start)));
    let first = idle.min_by_key(|(_, since)| *since);
    first.and_then(|(id, _)| open.remove(&id)).inspect(|(task, _)| task.abort()).is_some()
}

async fn connection(
    socket: TcpStream,
    routes: Router,
    tls: Option<TlsAcceptor>,
    idle: Idle,
    stop: CancellationToken,
) -> io::Result<()> {
    let address = socket.peer_addr()?;
    let Some(stream) = stop.run_until_cancelled(handshake(socket, tls)).await else { return Ok(()) };
    let mut stream = stream.inspect_err(|error| tracing::debug!(peer = %address, "HTTP connection failed: {error}"))?;
    let (peer, routes) = (Peer { address, is_tls: stream.is_tls() }, TowerToHyperService::new(routes));
    let service = service_fn(move |mut request: Request<Incoming>| {
        let idle = Arc::clone(&idle);
        *idle.lock() = None;
        request.extensions_mut().insert(peer);
        routes.call(request).inspect(move |_| *idle.lock() = idle_for(IDLE_TIMEOUT))
    });
    let mut builder = http1::Builder::new();
    // `half_close` lets a command finish after its client has gone. `writev` keeps a body in the memory that is reserved for it.
    builder.half_close(true).writev(true).max_buf_size(BUFFER_BYTES);
    {
        let mut serving = pin!(builder.serve_connection(TokioIo::new(&mut stream), service));
        if stop.run_until_cancelled(serving.as_mut()).await.is_none() {
            serving.as_mut().graceful_shutdown();
            return serving.await.map_err(io::Error::other);
        }
    }
    // Closing with unread input resets the connection, and the client would lose the response to a rejected upload.
    stop.run_until_cancelled(timeout(LINGER_TIMEOUT, tokio::io::copy(&mut stream, &mut tokio::io::sink()))).await;
    Ok(())
}

/// A TLS port accepts plaintext too. The routes decide what it may be used for.
async fn handshake(socket: TcpStream, tls: Option<TlsAcceptor>) -> io::Result<Stream> {
    socket.set_nodelay(true)?;
    match tls {
        Some(acceptor) if starts_with_handshake(&socket).await? => acceptor.accept(socket).await,
        _ => Ok(socket.into()),
    }
}
