//! A webhook's HTTP server on the simulated network.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::simulation::cluster::Cluster;
use crate::simulation::history::Label;
use crate::simulation::world::host::Host;

const PORT: u16 = 8000;

/// Starts a job, and returns how long it takes.
pub(super) type Handler = Arc<dyn Fn(Label) -> Duration + Send + Sync>;

pub(super) fn url(host: &Host) -> String {
    format!("http://{}:{PORT}/", host.ip)
}

/// Accepts every raw request, until the handle is dropped.
pub(super) fn spawn(cluster: &Cluster, host: &Arc<Host>, handler: Handler) -> AbortOnDropHandle<()> {
    let mut arrivals = cluster.switch.listen(host, SocketAddr::new(host.ip, PORT));
    AbortOnDropHandle::new(tokio::spawn(async move {
        let mut connections = JoinSet::new();
        while let Some((stream, _)) = arrivals.recv().await {
            let handler = Arc::clone(&handler);
            let service = service_fn(move |request| respond(request, Arc::clone(&handler)));
            connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    }))
}

async fn respond(request: Request<Incoming>, handler: Handler) -> Result<Response<String>, Infallible> {
    let value = request.into_body().collect().await.unwrap().to_bytes();
    sleep(handler(Label::of_value(&value))).await;
    Ok(Response::default())
}
