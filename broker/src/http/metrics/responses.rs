//! Counts the responses of the API and the console.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use axum::http::StatusCode;
use prometheus_client::registry::Registry;

use super::series::Count;

#[derive(Debug, Default)]
pub struct ResponseCounters {
    successes: AtomicU64,
    client_errors: AtomicU64,
    server_errors: AtomicU64,
}

impl ResponseCounters {
    pub fn record(&self, status: StatusCode) {
        let counter = match status.as_u16() {
            500.. => &self.server_errors,
            400.. => &self.client_errors,
            _ => &self.successes,
        };
        counter.fetch_add(1, Relaxed);
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        let responses = Count::default();
        for (status, counter) in [("2xx", &self.successes), ("4xx", &self.client_errors), ("5xx", &self.server_errors)] {
            responses.get_or_create(&[("status", status)]).inc_by(counter.load(Relaxed));
        }
        registry.register("http_responses", "Responses of the HTTP API and the console: `2xx`, `4xx` or `5xx`", responses);
    }
}
