//! Checks the four signals that `holdups.md` lists for each part that can hold messages back.

use std::time::Duration;

use crate::alerts::assert_fires;
use crate::{Broker, Metrics, wait, wait_for};

const PAGE: &str = include_str!("holdups.md");
/// The slowest event comes from the watchdog, which runs every 30 s.
const LIMIT: Duration = Duration::from_secs(120);
/// Many brokers are watched at once, and each look at the status starts a process.
const STEP: Duration = Duration::from_millis(500);

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Part {
    pub name: &'static str,
    pub status: &'static str,
    /// A name, which may be followed by one label in braces.
    pub metric: &'static str,
    pub alert: &'static str,
    pub event: &'static str,
}

/// # Panics
/// If a row lacks one of the four signals.
pub fn parts() -> Vec<Part> {
    let table = PAGE.lines().skip_while(|line| !line.starts_with("| What holds")).skip(2).take_while(|line| !line.is_empty());
    let part = |row: &'static str| {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let signal = |column: usize| cells[column].split('`').nth(1).unwrap_or_else(|| panic!("a signal is missing: {row}"));
        Part { name: cells[1], status: signal(2), metric: signal(3), alert: signal(4), event: signal(5) }
    };
    table.map(part).collect()
}

/// A healthy broker, before something is made to hold back the messages of its queue `q`.
#[derive(Debug)]
pub struct Baseline {
    status: String,
    metrics: Metrics,
}

impl Baseline {
    pub fn observe(broker: &Broker) -> Self {
        Self { status: status(broker), metrics: broker.metrics() }
    }

    /// Waits until the broker shows all four signals of the part with this name.
    pub fn assert_signals(&self, broker: &Broker, name: &str) {
        let part = parts().into_iter().find(|part| part.name == name).unwrap_or_else(|| panic!("{name:?} is not in holdups.md"));
        let (metric, label) = part.metric.trim_end_matches('}').split_once('{').unwrap_or((part.metric, ""));
        let event = format!("event={:?}", part.event);
        let cause = if part.event == "messages_held_back" { label } else { "" };

        assert!(!self.status.contains(part.status), "{name}: a healthy broker has this status too: {}", self.status);
        wait(&format!("{name}: the status says {:?}", part.status), LIMIT, || {
            std::thread::sleep(STEP);
            status(broker).contains(part.status)
        });
        let has_changed = |metrics: &Metrics| (metrics.sum(metric, &[label]) - self.metrics.sum(metric, &[label])).abs() > 0.0;
        let metrics = wait_for(&format!("{name}: {} changes", part.metric), LIMIT, || Some(broker.metrics()).filter(has_changed));
        // The problem behind the lag rule takes 15 minutes, so `broker/src/simulation/alerts` provokes it.
        if !matches!(part.alert, "none" | "HQueueSubscriberLagging") {
            assert_fires(&self.metrics, &metrics, part.alert);
        }
        wait(&format!("{name}: the log has {event} {cause}"), LIMIT, || {
            std::thread::sleep(STEP);
            broker.log().lines().any(|line| line.contains(&event) && line.contains(cause))
        });
    }
}

/// What both forms of the command print.
fn status(broker: &Broker) -> String {
    let printed = [broker.run(&["status"]), broker.run(&["status", "q"])];
    printed.iter().map(|done| String::from_utf8_lossy(&done.out) + done.err.as_str()).collect()
}
