//! Replaces a queue's damaged table of waiting messages, once that repeats nothing.

use std::sync::Arc;

use hqueue_delivery::Event;

use super::records::RecordTable;
use super::subscription::Subscription;

/// The table stays as it is while a partition is stopped or has lanes that are only in it. The others then write their records again.
pub async fn clear_damaged_records(table: &RecordTable, subscriptions: &[Arc<Subscription>]) {
    if !table.is_damaged() {
        return;
    }
    let workers =
        || subscriptions.iter().flat_map(|subscription| subscription.workers()).filter(|worker| worker.token().is_some());
    match table.clear_damaged(|| workers().any(|worker| worker.depends_on_table())).await {
        Ok(true) => {
            for worker in workers() {
                worker.handle(Event::RecordLost);
            }
        }
        Ok(false) => {}
        // Each worker that needs the table reports that it is damaged, and the watchdog tries again.
        Err(error) => tracing::debug!("the damaged table of waiting messages is replaced later: {error}"),
    }
}
