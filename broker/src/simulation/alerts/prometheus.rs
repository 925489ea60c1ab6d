//! Keeps the scrapes of a cluster, and has `promtool` evaluate the alert rules on them.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Interval, interval};

use crate::simulation::cluster::{BROKERS, Broker};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/prometheus");
const INTERVAL_SECONDS: u64 = 15;
const SCRAPES_PER_MINUTE: u64 = 60 / INTERVAL_SECONDS;
const FIRING: &str = r#"ALERTS{alertstate="firing"}"#;

pub struct Prometheus {
    rules: String,
    ticks: Interval,
    scrapes: u64,
    /// The values of each series that the rules use, by the number of the scrape.
    series: BTreeMap<String, BTreeMap<u64, String>>,
}

impl Prometheus {
    pub fn new() -> Self {
        let rules = fs::read_to_string(format!("{DIRECTORY}/alerts.yml")).unwrap();
        let ticks = interval(Duration::from_secs(INTERVAL_SECONDS));
        Self { rules, ticks, scrapes: 0, series: BTreeMap::new() }
    }

    /// The other brokers count as down.
    pub async fn scrape_for(&mut self, minutes: u64, brokers: &[Broker]) {
        for _ in 0..minutes * SCRAPES_PER_MINUTE {
            self.ticks.tick().await;
            for number in 0..BROKERS {
                let text = match brokers.iter().find(|broker| broker.number == number) {
                    Some(broker) => broker.metrics().await + "up 1",
                    None => "up 0".to_owned(),
                };
                self.store(number, &text);
            }
            self.scrapes += 1;
        }
    }

    fn store(&mut self, broker: u8, text: &str) {
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (series, value) = line.rsplit_once(' ').unwrap();
            let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
            if self.rules.contains(name) {
                let series = format!(r#"{name}{{job="hqueue",instance="{broker}",{labels}"#);
                self.series.entry(series).or_default().insert(self.scrapes, value.to_owned());
            }
        }
    }

    /// Each series of `hqueue_problem` so far, with the scrapes that had it.
    pub fn problems(&self) -> Vec<String> {
        let problems = self.series.iter().filter(|(series, _)| series.starts_with("hqueue_problem"));
        problems.map(|(series, values)| format!("{series} {:?}", values.keys())).collect()
    }

    pub fn assert_no_alert(&self) {
        self.evaluate(&[self.check_of_all_alerts(None)]);
    }

    /// Checks that no other alert has ever fired, and that this one did throughout these minutes and has ended.
    pub fn assert_one_alert(&self, alert: &str, minutes: Range<u64>) {
        let mut checks = vec![self.check_of_all_alerts(Some(alert)), check(FIRING, self.scrapes - 1, None)];
        for scrape in minutes.start * SCRAPES_PER_MINUTE..minutes.end * SCRAPES_PER_MINUTE {
            checks.push(check(FIRING, scrape, Some(alert)));
        }
        self.evaluate(&checks);
    }

    fn check_of_all_alerts(&self, expected: Option<&str>) -> Value {
        check(&format!("last_over_time({FIRING}[1h])"), self.scrapes - 1, expected)
    }

    fn evaluate(&self, checks: &[Value]) {
        let mut input = Vec::new();
        for (series, values) in &self.series {
            let values: Vec<_> = (0..self.scrapes).map(|scrape| values.get(&scrape).map_or("stale", String::as_str)).collect();
            input.push(json!({"series": series, "values": values.join(" ")}));
        }
        let interval = format!("{INTERVAL_SECONDS}s");
        let test = json!({"interval": interval, "input_series": input, "promql_expr_test": checks});
        let all = json!({"rule_files": [format!("{DIRECTORY}/alerts.yml")], "evaluation_interval": interval, "tests": [test]});
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, all.to_string()).unwrap();
        let mut promtool = Command::new(format!("{DIRECTORY}/promtool"));
        let output = promtool.args(["test", "rules"]).arg(file.path()).env_remove("LD_PRELOAD").output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{printed}{}", self.problems().join("\n"));
    }
}

/// Expects `alerts` to have no series at this scrape, or a single one with this name.
fn check(alerts: &str, scrape: u64, expected: Option<&str>) -> Value {
    let sample = expected.map(|name| json!({"labels": format!("{{alertname={name:?}}}"), "value": 1}));
    json!({
        "expr": format!("count by (alertname) ({alerts})"),
        "eval_time": format!("{}s", scrape * INTERVAL_SECONDS),
        "exp_samples": Vec::from_iter(sample),
    })
}
