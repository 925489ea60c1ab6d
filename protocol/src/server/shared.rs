//! What all connections of a server share.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hqueue_budget::{Budget, Share};

use super::counters::ServerCounters;
use super::options::ServerOptions;
use super::pace::PaceLimits;
use super::security::ServerSecurity;
use super::service::Service;
use super::throttle::RequestThrottle;
use super::watch::Clock;
use crate::log_gate::LogGate;
use crate::wire::Foreign;

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) service: Arc<dyn Service>,
    pub(super) counters: Arc<ServerCounters>,
    pub(super) budget: Budget,
    pub(super) throttle: Arc<RequestThrottle>,
    pub(super) clock: Clock,
    pub(super) request_pace: PaceLimits,
    pub(super) reply_pace: PaceLimits,
    pub(super) options: ServerOptions,
    pub(super) security: Option<ServerSecurity>,
    stopping: AtomicBool,
    logs: Logs,
}

/// A gate for each kind of line, so that a flood of one does not hide another.
#[derive(Debug)]
struct Logs {
    foreign: [LogGate; 6],
    protocol_error: LogGate,
    handshake: LogGate,
    late: LogGate,
    over_budget: LogGate,
}

pub(super) const fn log_gate() -> LogGate {
    LogGate::new(Duration::from_secs(1))
}

impl Shared {
    pub(super) fn new(options: ServerOptions, service: Arc<dyn Service>, throttle: Arc<RequestThrottle>) -> Self {
        Self {
            service,
            counters: Arc::default(),
            budget: Budget::new(options.max_buffered_bytes, Share::All),
            throttle,
            clock: Clock::start(),
            request_pace: PaceLimits::new(options.request_stall, options.transfer_time, options.min_rate),
            reply_pace: PaceLimits::new(options.write_stall, options.transfer_time, options.min_rate),
            options,
            security: None,
            stopping: AtomicBool::new(false),
            logs: Logs {
                foreign: [const { log_gate() }; 6],
                protocol_error: log_gate(),
                handshake: log_gate(),
                late: log_gate(),
                over_budget: log_gate(),
            },
        }
    }

    pub(super) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    pub(super) fn log_foreign(&self, peer: SocketAddr, foreign: &Foreign) {
        let kind = match foreign {
            Foreign::Http => 0,
            Foreign::Tls => 1,
            Foreign::Ssh => 2,
            Foreign::Text => 3,
            Foreign::Frame(_) => 4,
            Foreign::Unknown => 5,
        };
        if let Some(suppressed) = self.logs.foreign.get(kind).and_then(LogGate::pass) {
            tracing::warn!(%peer, suppressed, "connection closed: {foreign}");
        }
    }

    pub(super) fn log_protocol_error(&self, peer: SocketAddr, reason: &str) {
        if let Some(suppressed) = self.logs.protocol_error.pass() {
            tracing::warn!(%peer, suppressed, "connection closed after an invalid request: {reason}");
        }
    }

    pub(super) fn handshake_failed(&self, peer: SocketAddr, error: &std::io::Error) {
        self.counters.handshake_failed();
        if let Some(suppressed) = self.logs.handshake.pass() {
            tracing::warn!(%peer, suppressed, "TLS handshake failed: {error}");
        }
    }

    pub(super) fn log_late(&self, peer: SocketAddr, what: &'static str) {
        if let Some(suppressed) = self.logs.late.pass() {
            tracing::warn!(%peer, suppressed, "connection closed: {what}");
        }
    }

    pub(super) fn log_over_budget(&self, peer: SocketAddr) {
        if let Some(suppressed) = self.logs.over_budget.pass() {
            let (used, limit) = (self.budget.used(), self.budget.capacity());
            tracing::warn!(%peer, suppressed, used, limit, "connection closed: too many bytes are buffered across all connections");
        }
    }
}
