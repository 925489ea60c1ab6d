//! The store's two background tasks. Neither sends anything while the broker is idle and connected.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::log_gate::LogGate;
use hqueue_storage::engine::Engine;
use hqueue_storage::marks::Marks;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::backend::PostgresBackend;
use super::pool::{Role, is_transient};
use super::shared::Shared;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// A shorter interruption is not reported.
const OUTAGE_AFTER: Duration = Duration::from_secs(3);
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Since when no connection can be opened, and why.
#[derive(Debug, Default)]
pub(super) struct Outage(Mutex<Option<(Instant, String)>>);

impl Outage {
    pub(super) fn reason(&self) -> Option<String> {
        self.0.lock().as_ref().filter(|(since, _)| since.elapsed() >= OUTAGE_AFTER).map(|(_, reason)| reason.clone())
    }
}

/// Keeps one connection open, which shows outages and a change of the server. The session's heartbeats go to the same server, so its
/// loss stands in for a probe: the connections may be dead without having been closed.
pub(super) async fn watch(shared: Arc<Shared>, marks: Arc<dyn Marks>, outage: Arc<Outage>) {
    let mut known = None;
    loop {
        let session = marks.current().map(|mark| mark.session);
        if std::mem::replace(&mut known, session).is_some_and(|known| Some(known) != session) {
            shared.pool.reset();
        }
        let began = Instant::now();
        let connected = if shared.pool.trim() { Ok(()) } else { shared.pool.lend(Role::Read).await.map(drop) };
        {
            let mut outage = outage.0.lock();
            let since = outage.as_ref().map_or(began, |(since, _)| *since);
            *outage = connected.err().map(|error| (since, error.to_string()));
        }
        sleep(WATCH_INTERVAL).await;
    }
}

/// Runs retention, keeps the reserve, and looks for lost commits.
pub(super) async fn sweep(shared: Arc<Shared>, engine: Arc<Engine<PostgresBackend>>, marks: Arc<dyn Marks>) {
    let (mut has_more, warnings) = (false, LogGate::new(LOG_INTERVAL));
    loop {
        if !std::mem::take(&mut has_more) {
            sleep(SWEEP_INTERVAL).await;
        }
        if marks.current().is_some() {
            shared.reserve.replenish(&shared.pool).await;
        }
        for (backend, owned) in engine.open_queues() {
            if marks.current().is_none() || owned.is_closed() {
                continue;
            }
            let (queue, name) = (&backend.queue, &owned.spec.name);
            let swept = async {
                queue.witness.verify(queue.pool(), &queue.table, name).await?;
                backend.sweep.lock().await.run(queue, &owned).await
            };
            match swept.await {
                Ok(more) => has_more |= more,
                Err(error) if is_transient(&error) || owned.is_closed() || warnings.pass().is_none() => {
                    tracing::debug!(queue = name, %error, "retention will be retried");
                }
                Err(error) => {
                    tracing::warn!(queue = name, %error, "cannot delete old messages from PostgreSQL");
                }
            }
        }
    }
}
