//! Checks that the command line, the console's overview, the metrics and the log show the same problem.

use std::time::Duration;

use crate::http::{Http, text};
use crate::{Broker, wait};

const PAGE: &str = include_str!("../../docs/status.md");
/// A problem is logged after up to 20 s, and many brokers share the machine meanwhile.
const LIMIT: Duration = Duration::from_secs(120);
/// Each look starts a process.
const STEP: Duration = Duration::from_millis(500);

/// The rows of the manual's table of problems, alerts and remedies.
pub fn rows() -> impl Iterator<Item = &'static str> {
    PAGE.lines().skip_while(|line| !line.starts_with("| Kind |")).skip(2).take_while(|line| !line.is_empty())
}

/// The documented kinds, with their severities.
pub fn kinds() -> Vec<(&'static str, &'static str)> {
    let mut all = Vec::new();
    // A row without a kind describes an alert that has no problem.
    for row in rows().filter(|row| !row.starts_with("| |")) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        all.extend(cells[1].split(", ").map(|kind| (kind.trim_matches('`'), cells[2])));
    }
    all
}

/// Waits until all four show it. `queue` is empty for a problem of the broker.
pub fn assert_agreement(broker: &Broker, kind: &str, queue: &str) {
    let (_, severity) = kinds().into_iter().find(|(name, _)| *name == kind).unwrap();
    let labels = [format!("kind={kind:?}"), format!("queue={queue:?}"), format!("severity={severity:?}")];
    let eventually = |place: &str, shows: &dyn Fn() -> bool| {
        wait(&format!("{kind} is in {place}"), LIMIT, || {
            let is_shown = shows();
            if !is_shown {
                std::thread::sleep(STEP);
            }
            is_shown
        });
    };
    eventually("the log", &|| broker.log().lines().any(|line| line.contains(&labels[0]) && line.contains(&labels[1])));
    eventually("the metrics", &|| broker.metrics().sum("hqueue_problem", &labels.each_ref().map(String::as_str)) > 0.0);
    eventually("the overview and the status", &|| {
        let overview = Http::new(broker).get("overview");
        let mut problems = overview["problems"].as_array().into_iter().flatten();
        let Some(problem) = problems.find(|found| found["kind"] == kind && found["queue"].as_str().unwrap_or("") == queue) else {
            return false;
        };
        assert_eq!(problem["severity"], severity);
        let done = broker.run(&["status", "--check"]);
        let printed = without_digits(&String::from_utf8_lossy(&done.out));
        let (notices, others) = printed.split_once("\nin trouble:\n").unwrap_or((&printed, ""));
        assert_eq!(done.code, Some((!others.is_empty()).into()), "{done}");
        let section = if severity == "notice" { notices } else { others };
        section.contains(&without_digits(text(&problem["text"])))
    });
}

/// Times and counts change between two reports.
fn without_digits(text: &str) -> String {
    text.replace(|character: char| character.is_ascii_digit(), "")
}
