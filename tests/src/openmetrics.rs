//! Checks `/metrics` with the official OpenMetrics parser.

use std::path::Path;
use std::process::Command;

use crate::{Broker, Consumer, http_get};

/// Validates the metrics of a new broker, before and after it has delivered messages.
///
/// # Panics
/// If the parser rejects them, or the sync histogram does not count the put.
pub fn check(broker: &Broker) {
    validate(broker);
    let consumer = Consumer::start();
    broker.create("q", 2);
    broker.subscribe("q", "s", &consumer.address(), &[]);
    broker.put("q", 0, &["one", "two"]);
    broker.wait_for_no_lag("q", "s");
    validate(broker);
    let samples = broker.metrics().samples;
    assert!(samples.keys().filter(|name| name.starts_with("hqueue_sync_seconds_bucket")).count() > 1, "{samples:?}");
    assert!(samples["hqueue_sync_seconds_count"] >= 1.0);
}

fn validate(broker: &Broker) {
    let (_, text) = http_get(broker.http_port(), "/metrics");
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, &text).expect("the file is writable");
    let mut parser = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("openmetrics/check"));
    let parsed = parser.stdin(file.reopen().expect("the file is readable")).output().expect("the parser runs");
    assert!(parsed.status.success(), "{}\n{text}", String::from_utf8_lossy(&parsed.stderr));
    assert!(String::from_utf8_lossy(&parsed.stdout).contains("hqueue_sync_seconds histogram"));
}
