//! What this broker's outbox relays report to the status, the metrics and the log.
#![cfg_attr(not(feature = "postgres"), allow(dead_code))]

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use hqueue_protocol::duration;
use hqueue_protocol::generated::{TOutboxBacklog, TProblem};
use hqueue_protocol::log_gate::LogGate;
use parking_lot::Mutex;

use crate::problem::Kind;

/// Rows that wait this long get a warning even if nothing blocks them.
const LATE: Duration = Duration::from_secs(60);
/// A failover or a short outage blocks rows for less than this, which is not worth a log line.
const LOGGED_AGE: Duration = Duration::from_secs(5);
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// The status of a cluster names this many queues of an outbox, which fit on a screen.
const NAMED_QUEUES: usize = 20;

#[derive(Clone, Debug)]
pub enum RelayState {
    /// Another broker of this cluster relays.
    Standby,
    Active(Vec<TOutboxBacklog>),
    /// The broker was started with `--hold-delivery`.
    Held,
    Failed(String),
    /// The outbox belongs to another cluster. The text says which, and what to do.
    Refused(String),
    /// This session has the lock, and is not that of a member.
    Displaced(String),
}

impl RelayState {
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Standby => "standby",
            Self::Active(_) => "active",
            Self::Held => "held",
            Self::Failed(_) => "failed",
            Self::Refused(_) => "refused",
            Self::Displaced(_) => "displaced",
        }
    }
}

#[derive(Debug)]
pub struct OutboxReport {
    pub database: String,
    pub relayed: AtomicU64,
    state: Mutex<RelayState>,
    state_gate: LogGate,
    failures_gate: LogGate,
    schema_gate: LogGate,
}

impl OutboxReport {
    pub fn set(&self, state: RelayState) {
        self.log(&state);
        *self.state.lock() = state;
    }

    fn log(&self, state: &RelayState) {
        let database = &self.database;
        let passes = |reason: &str| self.state_gate.pass_reason(reason).is_some();
        match state {
            RelayState::Failed(error) if passes(error) => {
                tracing::warn!(event = "outbox_relay_failed", database, error, "cannot relay the outbox");
            }
            RelayState::Refused(reason) if passes(reason) => {
                tracing::warn!(event = "outbox_refused", database, reason, "not relaying the outbox of another cluster");
            }
            RelayState::Displaced(holder) if passes(holder) => {
                tracing::warn!(event = "outbox_displaced", database, holder, "the outbox is locked from outside this cluster");
            }
            RelayState::Active(backlogs) => {
                let mut stuck = backlogs.iter().filter(|backlog| age(backlog) > LOGGED_AGE);
                if let Some((backlog, cause)) = stuck.find_map(|backlog| Some((backlog, cause(backlog)?)))
                    && passes("waiting")
                {
                    let TOutboxBacklog { queue, waiting, .. } = backlog;
                    tracing::warn!(
                        event = "outbox_rows_waiting",
                        database,
                        queue,
                        rows = waiting,
                        cause,
                        "rows wait in the outbox"
                    );
                }
            }
            _ => {}
        }
    }

    pub fn warn_of_failures(&self, queue: &str, rows: usize, error: &str) {
        if self.failures_gate.pass().is_some() {
            let database = &self.database;
            tracing::warn!(event = "outbox_rows_failed", database, queue, rows, error, "moving rows to hqueue_outbox.failed");
        }
    }

    pub fn warn_of_old_schema(&self) {
        if self.schema_gate.pass().is_some() {
            tracing::warn!(
                event = "outbox_schema_old",
                database = self.database,
                "the outbox does not record its cluster: run the script that `hqueue outbox sql` prints"
            );
        }
    }

    pub fn state(&self) -> RelayState {
        self.state.lock().clone()
    }
}

#[derive(Debug, Default)]
pub struct OutboxReports(Mutex<Vec<Arc<OutboxReport>>>);

impl OutboxReports {
    pub fn add(&self, database: String) -> Arc<OutboxReport> {
        let report = Arc::new(OutboxReport {
            database,
            relayed: AtomicU64::new(0),
            state: Mutex::new(RelayState::Standby),
            state_gate: LogGate::new(LOG_INTERVAL),
            failures_gate: LogGate::new(LOG_INTERVAL),
            schema_gate: LogGate::new(LOG_INTERVAL),
        });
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

    /// The warnings about relays that do not work. They concern every queue, because any may have rows.
    pub fn relay_warnings(&self, broker: &str) -> Vec<String> {
        let of = |report: &Arc<OutboxReport>| match &*report.state.lock() {
            // The hold has a warning of its own.
            RelayState::Standby | RelayState::Held | RelayState::Active(_) => None,
            RelayState::Failed(error) => Some(format!("{broker} cannot relay the outbox in {}: {error}", report.database)),
            RelayState::Refused(reason) => Some(format!("{broker} does not relay the outbox in {}: {reason}", report.database)),
            RelayState::Displaced(holder) => Some(format!(
                "the lock of the outbox in {} is held by {holder}, which is not a broker of this cluster: its messages may be going \
                 to another installation, such as a restored copy",
                report.database
            )),
        };
        self.all().iter().filter_map(of).collect()
    }

    /// Queues that do not exist are summed up, apart from those whose rows have waited longest.
    pub fn row_problems(&self, exists: impl Fn(&str) -> bool) -> Vec<TProblem> {
        let mut all = Vec::new();
        for report in self.all() {
            let RelayState::Active(mut backlogs) = report.state() else { continue };
            backlogs.retain(|backlog| cause(backlog).is_some() || backlog.failed > Some(0));
            let rest = backlogs.split_off(backlogs.len().min(NAMED_QUEUES)).into_iter();
            let (existing, others): (Vec<_>, Vec<_>) = rest.partition(|backlog| backlog.queue.as_deref().is_some_and(&exists));
            all.extend(backlogs.into_iter().chain(existing).flat_map(problems));
            let waiting = others.iter().filter(|backlog| cause(backlog).is_some()).count();
            let failed = others.iter().filter(|backlog| backlog.failed > Some(0)).count();
            for (kind, queues) in [("waiting", waiting), ("failed", failed)].into_iter().filter(|(_, queues)| *queues > 0) {
                let database = &report.database;
                all.push(Kind::Outbox.problem(format!(
                    "the outbox in {database} has {kind} rows for other queues too, at least {queues}: see --format json"
                )));
            }
        }
        all
    }

    pub fn queue_problems(&self, queue: &[u8]) -> Vec<TProblem> {
        let is_wanted = |backlog: &TOutboxBacklog| backlog.queue.as_ref().is_some_and(|name| name.as_bytes() == queue);
        self.backlogs().into_iter().filter(is_wanted).flat_map(problems).collect()
    }
}

fn age(backlog: &TOutboxBacklog) -> Duration {
    Duration::try_from_secs_f64(backlog.oldest_seconds.map_or(0.0, f64::from).ceil()).unwrap_or_default()
}

/// Why the rows wait, if that deserves a warning.
fn cause(backlog: &TOutboxBacklog) -> Option<String> {
    backlog.cause.clone().or_else(|| (age(backlog) > LATE).then(|| "the relay is catching up".to_owned()))
}

fn problems(backlog: TOutboxBacklog) -> Vec<TProblem> {
    let age = age(&backlog);
    let cause = cause(&backlog);
    let database = backlog.database.unwrap_or_default();
    let name = backlog.queue.unwrap_or_default();
    let queue = if name.is_empty() { "\"\"" } else { name.as_str() };
    let rows = |count: i64, kind: &str| {
        format!("the outbox in {database} has {count} {kind} row{} for queue {queue}", if count == 1 { "" } else { "s" })
    };
    let waiting = rows(backlog.waiting.unwrap_or(0), "waiting");
    let late = cause.map(|cause| format!("{waiting}, the oldest put {} ago: {cause}", duration::format(age)));
    let failed = backlog.failed.filter(|count| *count > 0).map(|count| rows(count, "failed") + ": see hqueue_outbox.failed");
    late.into_iter().chain(failed).map(|text| Kind::Outbox.of_queue(&name, text)).collect()
}
