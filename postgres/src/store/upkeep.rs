//! The store's background task. It sends nothing while the broker is idle.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use hqueue_protocol::log_gate::LogGate;
use hqueue_storage::engine::{Engine, OpenQueue};
use hqueue_storage::marks::Marks;
use tokio::time::{Instant, sleep};

use super::backend::PostgresBackend;
use super::pool::is_transient;
use super::shared::Shared;
use super::{history, waiting};

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Longer than the time between two renewals of a session, within which a restore is noticed.
const WITNESS_INTERVAL: Duration = Duration::from_secs(10);
/// Orphaned rows only take space, so there is no hurry.
const ORPHAN_RETRY: Duration = Duration::from_secs(10);
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Their statements share round trips, and a locked queue does not hold up the others.
const CONCURRENT_QUEUES: usize = 16;

pub(super) async fn run(shared: Arc<Shared>, engine: Arc<Engine<PostgresBackend>>, marks: Arc<dyn Marks>) {
    tokio::join!(sweep(&shared, &engine, &*marks), delete_orphans(&shared, &*marks));
}

/// Deletes what is left of dropped queues. It runs once after each start.
async fn delete_orphans(shared: &Shared, marks: &dyn Marks) {
    loop {
        if marks.current().is_some() {
            let waiting = waiting::delete_orphans(&shared.pool).await;
            let Err(error) = history::drop_orphans(&shared.pool).await.and(waiting) else { return };
            tracing::debug!(%error, "cannot delete what is left of dropped queues");
        }
        sleep(ORPHAN_RETRY).await;
    }
}

/// Runs retention, keeps the reserve, and looks for lost commits.
async fn sweep(shared: &Shared, engine: &Engine<PostgresBackend>, marks: &dyn Marks) {
    let (mut has_more, warnings) = (false, LogGate::new(LOG_INTERVAL));
    let mut session = marks.current().map(|mark| mark.session);
    let mut saved_at = Instant::now();
    loop {
        if !std::mem::take(&mut has_more) {
            sleep(SWEEP_INTERVAL).await;
        }
        if let Some(mark) = marks.current() {
            // A restore ends the session, even if the server keeps running.
            if session.replace(mark.session) != Some(mark.session) {
                engine.open_queues().iter().for_each(|(backend, _)| backend.queue.witness.doubt_all());
            }
            shared.reserve.replenish(&shared.pool).await;
        }
        if saved_at.elapsed() >= WITNESS_INTERVAL {
            save_witnesses(shared, &engine.open_queues()).await;
            saved_at = Instant::now();
        }
        let (mut queues, mut running) = (engine.open_queues().into_iter(), FuturesUnordered::new());
        loop {
            for queue in queues.by_ref().take(CONCURRENT_QUEUES - running.len()) {
                running.push(sweep_queue(queue, marks, &warnings));
            }
            let Some(more) = running.next().await else { break };
            has_more |= more;
        }
    }
}

/// Writes nothing if nothing was committed or lost since the last call.
pub(super) async fn save_witnesses(shared: &Shared, queues: &[OpenQueue<PostgresBackend>]) {
    let mut has_changed = false;
    for (backend, _) in queues {
        has_changed |= backend.queue.witness.age();
    }
    if has_changed && let Some(file) = shared.witness_file.get() {
        let ids: Vec<_> = queues.iter().map(|(backend, _)| (backend.queue.table.uid, backend.queue.witness.last_ids())).collect();
        file.save(&ids).await;
    }
}

/// Returns whether more rows are waiting to be deleted.
async fn sweep_queue((backend, owned): OpenQueue<PostgresBackend>, marks: &dyn Marks, warnings: &LogGate) -> bool {
    if marks.current().is_none() || owned.is_closed() {
        return false;
    }
    let (queue, name) = (&backend.queue, &owned.spec.name);
    let swept = async {
        queue.witness.verify(&queue.shared.pool, &queue.table, name).await?;
        let has_blocks = backend.sweep.lock().await.run(queue, &owned).await?;
        let has_history = backend.history_sweep.lock().await.run(queue, &owned).await?;
        Ok(has_blocks || has_history)
    };
    swept.await.unwrap_or_else(|error| {
        if is_transient(&error) || owned.is_closed() || warnings.pass().is_none() {
            tracing::debug!(queue = name, %error, "retention will be retried");
        } else {
            tracing::warn!(queue = name, %error, "cannot delete old messages from PostgreSQL");
        }
        false
    })
}
