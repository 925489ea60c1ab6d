//! The mocks of all endpoints: one server with a path for each, and one port that refuses connections.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::serve::ListenerExt;
use bytes::Bytes;
use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;

use super::fleet::Behaviour;
use super::tally::Tally;
use crate::driver::Clock;
use crate::failure::{Doing, Failure, Outcome};
use crate::messages::Stamp;

/// Linux allows no more by default. A connection that does not fit is retried only after a second, which would miss the goal.
const LISTEN_BACKLOG: u32 = 4096;
/// Beyond one connection for each endpoint, this leaves room for second connections and the driver's own files.
const SPARE_DESCRIPTORS: u64 = 1000;

/// Serves until it is dropped.
pub(super) struct Receiver {
    pub(super) tally: Arc<Mutex<Tally>>,
    open: SocketAddr,
    closed: SocketAddr,
    /// It is bound and does not listen, so connections are refused and no other program can take the port.
    _closed_socket: TcpSocket,
    _server: JoinSet<io::Result<()>>,
}

impl Receiver {
    pub(super) fn start(clock: Clock, endpoints: u32) -> Outcome<Self> {
        allow_descriptors(u64::from(endpoints) + SPARE_DESCRIPTORS)?;
        Self::listen(clock).doing(|| "opening the receiver's ports".to_owned())
    }

    fn listen(clock: Clock) -> io::Result<Self> {
        let open_socket = loopback_socket()?;
        let closed_socket = loopback_socket()?;
        let open = open_socket.local_addr()?;
        let closed = closed_socket.local_addr()?;
        let tally = Arc::new(Mutex::new(Tally::default()));
        let counted = Arc::clone(&tally);
        let listener = open_socket.listen(LISTEN_BACKLOG)?.tap_io(move |_| counted.lock().connections += 1);
        let routes = Router::new().route("/hooks/{endpoint}", axum::routing::post(receive));
        let mut server = JoinSet::new();
        server.spawn(axum::serve(listener, routes.with_state((Arc::clone(&tally), clock))).into_future());
        Ok(Self { tally, open, closed, _closed_socket: closed_socket, _server: server })
    }

    pub(super) fn url(&self, endpoint: u32) -> String {
        let address = if Behaviour::of(endpoint) == Behaviour::Refuses { self.closed } else { self.open };
        format!("http://{address}/hooks/{endpoint}")
    }
}

fn loopback_socket() -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    Ok(socket)
}

/// A receiver that ran out of descriptors would make the broker look slow.
fn allow_descriptors(needed: u64) -> Outcome<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if maximum.is_some_and(|maximum| maximum < needed) {
        return Err(Failure::Usage(format!("`endpoints` needs a `ulimit -n` of at least {needed}")));
    }
    let raised = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    raised.map_err(io::Error::from).doing(|| "raising the limit of open files".to_owned())
}

async fn receive(
    State((tally, clock)): State<(Arc<Mutex<Tally>>, Clock)>,
    Path(endpoint): Path<u32>,
    headers: HeaderMap,
    body: Bytes,
) -> StatusCode {
    let stamp = Stamp::read(&body).filter(|stamp| stamp.producer == endpoint && headers.contains_key("webhook-signature"));
    let Some(stamp) = stamp else {
        tally.lock().fault = Some(format!("endpoint {endpoint} got a request that is unsigned or not its own"));
        return StatusCode::BAD_REQUEST;
    };
    if Behaviour::of(endpoint) == Behaviour::Hangs {
        tally.lock().hung_requests += 1;
        return std::future::pending().await;
    }
    tally.lock().arrive(stamp.number, clock.now_ns());
    StatusCode::NO_CONTENT
}
