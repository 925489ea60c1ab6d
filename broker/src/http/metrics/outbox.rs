//! Metrics of the outboxes that this broker relays.

use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::generated::TErrorCode;
use prometheus_client::registry::Registry;

use super::series::{Count, Level, Seconds, label};
use crate::api::{OutboxReports, RelayState};

pub(super) fn outbox_metrics(registry: &mut Registry, outboxes: &OutboxReports) {
    let reports = outboxes.all();
    if reports.is_empty() {
        return;
    }
    let (active, relayed) = (Level::default(), Count::default());
    let states = Level::default();
    for report in reports {
        let state = report.state();
        states.get_or_create(&[("database", label(report.database.as_bytes())), ("state", state.name().to_owned())]).set(1);
        let labels = [("database", label(report.database.as_bytes()))];
        active.get_or_create(&labels).inc_by(matches!(state, RelayState::Active(_)).into());
        relayed.get_or_create(&labels).inc_by(report.relayed.load(Relaxed));
    }
    let (waiting, oldest, blocked, failed) = (Level::default(), Seconds::default(), Level::default(), Level::default());
    for backlog in outboxes.backlogs() {
        let labels = [("database", backlog.database), ("queue", backlog.queue)];
        let labels = labels.map(|(name, value)| (name, label(value.unwrap_or_default().as_bytes())));
        waiting.get_or_create(&labels).set(backlog.waiting.unwrap_or(0));
        oldest.get_or_create(&labels).set(backlog.oldest_seconds.map_or(0.0, f64::from));
        failed.get_or_create(&labels).set(backlog.failed.unwrap_or(0));
        if let (Some(code), [database, queue]) = (backlog.code, labels) {
            blocked.get_or_create(&[database, queue, ("cause", cause(code).to_owned())]).set(1);
        }
    }
    registry.register("outbox_active", "1 while this broker relays the outbox", active);
    registry.register("outbox_state", "1 for the state of this broker's relay", states);
    registry.register("outbox_relayed_rows", "Rows that were stored and deleted", relayed);
    registry.register("outbox_waiting_rows", "Committed rows that are not stored yet", waiting);
    registry.register("outbox_oldest_seconds", "The age of the oldest waiting row", oldest);
    let help = "1 while rows wait because their queue is `missing`, `disabled`, `full`, `forbidden` or `unavailable`";
    registry.register("outbox_blocked", help, blocked);
    registry.register("outbox_failed_rows", "Rows in `hqueue_outbox.failed`", failed);
}

const fn cause(code: i32) -> &'static str {
    match TErrorCode(code) {
        TErrorCode::NOT_FOUND => "missing",
        TErrorCode::WRONG_STATE => "disabled",
        TErrorCode::NO_SPACE => "full",
        TErrorCode::FORBIDDEN | TErrorCode::UNAUTHENTICATED => "forbidden",
        _ => "unavailable",
    }
}
