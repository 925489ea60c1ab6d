//! A webhook receiver that never answers the hanging customers. It reads HTTP itself, because `axum::serve` does not show its connections.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;

use super::hangs;
use super::tally::Tally;
use crate::driver::Clock;
use crate::messages::{STAMP_BYTES, Stamp};

/// The time that a healthy customer takes to answer.
pub(super) const HANDLER: Duration = Duration::from_millis(3);
/// This is more than a broker opens at once. A connection that does not fit is retried only after a second, which would miss the goal.
const LISTEN_BACKLOG: u32 = 4096;

/// Serves until it is dropped.
pub(super) struct Receiver {
    pub(super) url: String,
    pub(super) tally: Arc<Mutex<Tally>>,
    _acceptor: JoinSet<()>,
}

impl Receiver {
    pub(super) fn start(clock: Clock) -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
        let url = format!("http://{}/", socket.local_addr()?);
        let tally = Arc::default();
        let mut acceptor = JoinSet::new();
        acceptor.spawn(accept(socket.listen(LISTEN_BACKLOG)?, Arc::clone(&tally), clock));
        Ok(Self { url, tally, _acceptor: acceptor })
    }
}

async fn accept(listener: TcpListener, tally: Arc<Mutex<Tally>>, clock: Clock) {
    let mut connections = JoinSet::new();
    let error = loop {
        let socket = match listener.accept().await {
            Ok((socket, _)) => socket,
            Err(error) => break error,
        };
        // A connection ends, often with an error, when the broker gives up on it or is killed.
        while connections.try_join_next().is_some() {}
        connections.spawn(serve(socket, Arc::clone(&tally), clock));
        let mut tally = tally.lock();
        tally.peak_connections = tally.peak_connections.max(connections.len());
    };
    tally.lock().fault = Some(format!("the receiver could not accept a connection: {error}"));
}

async fn serve(socket: TcpStream, tally: Arc<Mutex<Tally>>, clock: Clock) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let mut socket = BufReader::new(socket);
    loop {
        let Some(stamp) = read_request(&mut socket).await? else {
            tally.lock().fault = Some("a request's body is not one stamp".to_owned());
            return Ok(());
        };
        if hangs(stamp.number) {
            tally.lock().hung_requests += 1;
            return tokio::io::copy(&mut socket, &mut tokio::io::sink()).await.map(drop);
        }
        tally.lock().arrived_ns.entry(stamp.number).or_insert_with(|| clock.now_ns());
        tokio::time::sleep(HANDLER).await;
        socket.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
    }
}

/// Returns `None` unless the body is one stamp.
async fn read_request(socket: &mut BufReader<TcpStream>) -> io::Result<Option<Stamp>> {
    let mut length = None;
    let mut line = String::new();
    while line != "\r\n" {
        line.clear();
        if socket.read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some((_, value)) = line.split_once(':').filter(|(name, _)| name.eq_ignore_ascii_case("content-length")) {
            length = value.trim().parse().ok();
        }
    }
    if length != Some(STAMP_BYTES) {
        return Ok(None);
    }
    let mut body = [0; STAMP_BYTES];
    socket.read_exact(&mut body).await?;
    Ok(Stamp::read(&body))
}
