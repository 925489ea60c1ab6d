//! The metrics of a broker with `--security`.

use std::sync::atomic::Ordering::Relaxed;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::series::{count, level};
use crate::api::AccessControl;

pub(super) fn security_metrics(registry: &mut Registry, access: &AccessControl) {
    let Some(security) = access.security() else { return };
    let expiries = Family::<Vec<(&'static str, &'static str)>, Gauge>::default();
    for expiry in security.expiries() {
        expiries.get_or_create(&vec![("file", expiry.file)]).set(expiry.unix_seconds);
    }
    let help = "The earliest expiry in `broker.pem` and in `ca.pem`, as Unix time";
    registry.register_with_unit("certificate_expiry_timestamp", help, Unit::Seconds, expiries);
    level(registry, "security_reload_failed", "1 if the last reload failed", u64::from(security.reload_failed()));
    let counters = access.counters();
    for (name, help, counter) in [
        ("unauthenticated_requests", "Requests without valid credentials", &counters.unauthenticated),
        ("forbidden_requests", "Requests without the required grant", &counters.forbidden),
        ("audit_lines_suppressed", "Audit lines omitted by the rate limit", &counters.suppressed),
        ("plaintext_connections", "Thrift connections accepted because of `--allow-plaintext`", &counters.plaintext_connections),
    ] {
        count(registry, name, help, counter.load(Relaxed));
    }
}
