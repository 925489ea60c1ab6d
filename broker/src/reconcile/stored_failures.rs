//! The task that loads and saves the failed attempts of all queues in a shared store. Delivery never waits for it.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::log_gate::LogGate;
use tokio::time::{Instant, sleep};

use super::Reconciler;
use crate::placement::Placement;

/// Failures within this time share their writes. It is about what a crash loses.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// A pause is this many times as long as the round before it, so a flood of failures leaves the store to the messages.
const PAUSE_FACTOR: u32 = 4;
/// A round that an outage has prolonged says nothing about the next.
const MAX_PAUSE: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);
/// A handover can fail a round or two, which is not worth a warning.
const ROUNDS_BEFORE_WARNING: u32 = 10;

impl Reconciler {
    /// Call this once the broker's own file of failures has been read, so that the store's copies of them are recognised.
    pub fn keep_failures_in_store(self: &Arc<Self>) {
        if matches!(self.placement, Placement::Shared(_)) {
            // A write that is cancelled would also fail the records that share it.
            self.scope.spawn_until_abort(run(Arc::clone(self)));
        }
    }
}

async fn run(broker: Arc<Reconciler>) {
    let failures = &broker.subscriptions.calls.failures;
    let stop = &broker.scope.stop;
    let warnings = LogGate::new(WARNING_INTERVAL);
    let mut failed_rounds = 0_u32;
    while stop.run_until_cancelled(failures.store_outdated.notified()).await.is_some() {
        let began = Instant::now();
        let mut result = Ok(());
        for queue in broker.registry.queues() {
            if stop.is_cancelled() || broker.store.outage().is_some() {
                failures.store_outdated.notify_one();
                break;
            }
            let loaded = queue.failure_rows.load(failures, &broker.metadata, queue.name.as_str()).await;
            let saved = queue.failure_rows.save(failures).await;
            result = result.and(loaded).and(saved);
            tokio::task::coop::consume_budget().await;
        }
        failed_rounds = if result.is_ok() { 0 } else { failed_rounds.saturating_add(1) };
        if let Err(refusal) = result {
            failures.store_outdated.notify_one();
            if failed_rounds >= ROUNDS_BEFORE_WARNING && warnings.pass_up_to(1).is_some() {
                tracing::warn!("the list of failed attempts is not kept in the store: {}", refusal.message);
            }
        }
        stop.run_until_cancelled(sleep((began.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE))).await;
    }
}
