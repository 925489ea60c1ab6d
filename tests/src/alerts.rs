//! Evaluates the alert rules on two scrapes: `promtool` replays the first for half an hour, and then the second.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::sync::Mutex;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::Metrics;

pub const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/prometheus");
const FAULT_MINUTE: u32 = 30;
const MINUTES: u32 = 60;
/// Counters that keep rising at the observed rate per minute, because clients keep trying.
const RECURRING: [&str; 2] = ["hqueue_puts_refused_total", "hqueue_unauthenticated_requests_total"];
/// Gauges that grow with time while nothing moves.
const AGES: [&str; 2] = ["hqueue_delayed_overdue_seconds", "hqueue_outbox_oldest_seconds"];

/// The samples of a series, one a minute.
fn series(key: &str, before: &Metrics, after: &Metrics) -> Value {
    let (name, labels) = key.trim_end_matches('}').split_once('{').unwrap_or((key, ""));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
    let (old, new) = (before.samples.get(key).copied(), after.samples.get(key).copied());
    let sample = |minute: u32| {
        let Some(value) = (if minute < FAULT_MINUTE { old } else { new }) else { return "stale".to_owned() };
        let elapsed = f64::from(minute.saturating_sub(FAULT_MINUTE));
        let change = match name {
            _ if name.ends_with("_timestamp_seconds") => f64::from(FAULT_MINUTE * 60) - now,
            _ if RECURRING.contains(&name) => elapsed * (value - old.unwrap_or(0.0)),
            _ if AGES.contains(&name) && value > 0.0 => elapsed * 60.0,
            _ => 0.0,
        };
        (value + change).to_string()
    };
    let values: Vec<_> = (0..=MINUTES).map(sample).collect();
    json!({"series": format!("{name}{{instance=\"b\",job=\"hqueue\",{labels}}}"), "values": values.join(" ")})
}

/// Checks that exactly the `expected` alerts fire after the fault, and none before.
pub fn assert_alerts(before: &Metrics, after: &Metrics, expected: &[&str]) {
    evaluate(before, after, "", expected);
}

/// Checks that this alert fires after the fault and not before, whatever the others do.
pub fn assert_fires(before: &Metrics, after: &Metrics, alert: &str) {
    evaluate(before, after, &format!("alertname={alert:?}"), &[alert.trim_start_matches("HQueue")]);
}

/// Compares the alerts that have the label `selector` with those that are `expected`.
fn evaluate(before: &Metrics, after: &Metrics, selector: &str, expected: &[&str]) {
    // The first call may have to download it.
    static PROMTOOL: Mutex<()> = Mutex::new(());
    let keys: BTreeSet<_> = before.samples.keys().chain(after.samples.keys()).collect();
    let mut input: Vec<_> = keys.into_iter().map(|key| series(key, before, after)).collect();
    let up = format!("1x{} {}x{}", FAULT_MINUTE - 1, u8::from(!after.samples.is_empty()), MINUTES - FAULT_MINUTE);
    input.push(json!({"series": "up{instance=\"b\",job=\"hqueue\"}", "values": up}));
    let fired = |minutes: u32, until: u32, alerts: &[&str]| {
        let samples: Vec<_> =
            alerts.iter().map(|name| json!({"labels": format!("{{alertname=\"HQueue{name}\"}}"), "value": 1})).collect();
        let expr = format!("max by (alertname) (max_over_time(ALERTS{{alertstate=\"firing\",{selector}}}[{minutes}m]))");
        json!({"expr": expr, "eval_time": format!("{until}m"), "exp_samples": samples})
    };
    let checks = [fired(15, FAULT_MINUTE - 1, &[]), fired(MINUTES - FAULT_MINUTE, MINUTES, expected)];
    let test = json!({"interval": "1m", "input_series": input, "promql_expr_test": checks});
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, json!({"rule_files": [format!("{DIRECTORY}/alerts.yml")], "tests": [test]}).to_string()).unwrap();
    let guard = PROMTOOL.lock().unwrap();
    let output = Command::new(format!("{DIRECTORY}/promtool")).args(["test", "rules"]).arg(file.path()).output().unwrap();
    drop(guard);
    assert!(output.status.success(), "{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
}
