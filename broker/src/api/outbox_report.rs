//! What this broker's outbox relays report to the status and the metrics.
#![cfg_attr(not(feature = "postgres"), allow(dead_code))]

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use hqueue_protocol::duration;
use hqueue_protocol::generated::TOutboxBacklog;
use hqueue_protocol::log_gate::LogGate;
use parking_lot::Mutex;

/// Rows that wait this long get a warning even if nothing blocks them.
const LATE: Duration = Duration::from_secs(60);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub enum RelayState {
    Standby,
    Active(Vec<TOutboxBacklog>),
    Failed(String),
}

#[derive(Debug)]
pub struct OutboxReport {
    pub database: String,
    pub relayed: AtomicU64,
    pub log_gate: LogGate,
    state: Mutex<RelayState>,
}

impl OutboxReport {
    pub fn set(&self, state: RelayState) {
        *self.state.lock() = state;
    }

    pub fn state(&self) -> RelayState {
        self.state.lock().clone()
    }
}

#[derive(Debug, Default)]
pub struct OutboxReports(Mutex<Vec<Arc<OutboxReport>>>);

impl OutboxReports {
    pub fn add(&self, database: String) -> Arc<OutboxReport> {
        let (log_gate, state) = (LogGate::new(LOG_INTERVAL), Mutex::new(RelayState::Standby));
        let report = Arc::new(OutboxReport { database, relayed: AtomicU64::new(0), log_gate, state });
        self.0.lock().push(Arc::clone(&report));
        report
    }

    pub fn all(&self) -> Vec<Arc<OutboxReport>> {
        self.0.lock().clone()
    }

    pub fn backlogs(&self) -> Vec<TOutboxBacklog> {
        let of =
            |report: &Arc<OutboxReport>| if let RelayState::Active(backlogs) = report.state() { backlogs } else { Vec::new() };
        self.all().iter().flat_map(of).collect()
    }

    pub fn warnings(&self, broker: &str) -> Vec<String> {
        let of = |report: &Arc<OutboxReport>| match report.state() {
            RelayState::Standby => Vec::new(),
            RelayState::Active(backlogs) => backlogs.into_iter().flat_map(warnings).collect(),
            RelayState::Failed(error) => vec![format!("{broker} cannot relay the outbox in {}: {error}", report.database)],
        };
        self.all().iter().flat_map(of).collect()
    }

    pub fn queue_warnings(&self, queue: &[u8]) -> Vec<String> {
        let is_wanted = |backlog: &TOutboxBacklog| backlog.queue.as_ref().is_some_and(|name| name.as_bytes() == queue);
        self.backlogs().into_iter().filter(is_wanted).flat_map(warnings).collect()
    }
}

fn warnings(backlog: TOutboxBacklog) -> impl Iterator<Item = String> {
    let (database, queue) = (backlog.database.unwrap_or_default(), backlog.queue.unwrap_or_default());
    let rows = |count: i64, kind: &str| {
        format!("the outbox in {database} has {count} {kind} row{} for queue {queue}", if count == 1 { "" } else { "s" })
    };
    let age = Duration::try_from_secs_f64(backlog.oldest_seconds.map_or(0.0, f64::from).ceil()).unwrap_or_default();
    let cause = backlog.cause.or_else(|| (age > LATE).then(|| "the relay is catching up".to_owned()));
    let waiting = rows(backlog.waiting.unwrap_or(0), "waiting");
    let late = cause.map(|cause| format!("{waiting}, the oldest put {} ago: {cause}", duration::format(age)));
    let failed = backlog.failed.filter(|count| *count > 0).map(|count| rows(count, "failed") + ": see hqueue_outbox.failed");
    late.into_iter().chain(failed)
}
