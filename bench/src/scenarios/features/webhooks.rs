//! One POST per message to a minimal server, from a broker or from `wrk` on as many connections as there are partitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::StatusCode;
use bytes::Bytes;
use hqueue::{NewMessage, Position, SubscriberSpec};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::broker::{Broker, QUEUE};
use super::{BATCH, PARTITIONS, failed, rate, value, wrk};
use crate::failure::Outcome;
use crate::report::Figures;
use crate::scenarios::Bench;

#[derive(Debug)]
pub(super) struct Receiver {
    url: String,
    received: Arc<AtomicU64>,
    _server: JoinSet<std::io::Result<()>>,
}

impl Receiver {
    pub(super) async fn start() -> Outcome<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(failed)?;
        let (url, received) = (format!("http://{}/", listener.local_addr().map_err(failed)?), Arc::new(AtomicU64::new(0)));
        let counter = Arc::clone(&received);
        let handler = axum::routing::post(move |_: Bytes| {
            counter.fetch_add(1, Ordering::Relaxed);
            std::future::ready(StatusCode::NO_CONTENT)
        });
        let mut server = JoinSet::new();
        server.spawn(axum::serve(listener, axum::Router::new().route("/", handler)).into_future());
        Ok(Self { url, received, _server: server })
    }

    pub(super) async fn under_wrk(&self, bench: &Bench) -> Outcome<Figures> {
        let _load = wrk::post(bench, &self.url, &value(), PARTITIONS)?;
        rate(bench, &self.received).await
    }

    /// Drains a backlog that would outlast the measurement at `max_rate`.
    pub(super) async fn under_broker(&self, bench: &Bench, max_rate: f64) -> Outcome<Figures> {
        let broker = Broker::start(&bench.places, false).await?;
        let hqueue = broker.connect().await?;
        let (queue, messages) = (hqueue.queue(QUEUE).map_err(failed)?, vec![NewMessage::new("t", value()); BATCH]);
        let backlog = (max_rate * (bench.warm_up + bench.time).as_secs_f64() * 1.2) as usize;
        for partition in (0..PARTITIONS).cycle().take(backlog / BATCH) {
            queue.put_batch_to(partition, &messages).await.map_err(failed)?;
        }
        let spec = SubscriberSpec {
            name: "hook".to_owned(),
            addresses: vec![self.url.clone()],
            start: Some(Position::Earliest),
            ..SubscriberSpec::default()
        };
        hqueue.admin().add_subscriber(QUEUE, &spec).await.map_err(failed)?;
        rate(bench, &self.received).await
    }
}
