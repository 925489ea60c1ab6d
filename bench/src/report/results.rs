//! The table of one section of the results page.

use super::figures::HIGHEST_RATE;
use super::sections::Section;
use super::summary::sides;
use super::{ScenarioReport, wording};

#[derive(Debug)]
struct Row<'a> {
    label: String,
    scenario: &'a ScenarioReport,
    figure: &'static str,
}

/// Returns nothing if none of the section's workloads was measured.
pub(super) fn section(section: &Section, scenarios: &[&ScenarioReport]) -> String {
    let rows = rows(section, scenarios);
    let Some(first) = rows.first() else { return String::new() };
    let mut sides = sides(&rows.iter().map(|row| row.scenario).collect::<Vec<_>>());
    sides.sort_by_key(|side| (*side == "floor", !side.starts_with("hqueue")));
    let mut text = format!("\n## {}\n\n{}\n{}\n", section.title, section.introduction, first.method());
    text.push_str(&table(&sides, &rows));
    text
}

fn rows<'a>(section: &Section, scenarios: &[&'a ScenarioReport]) -> Vec<Row<'a>> {
    let mut rows = Vec::new();
    for (class, note) in [("", ""), (", sync", ""), (", async", ", not synced")] {
        for &(name, label) in section.workloads {
            let Some(&scenario) = scenarios.iter().find(|scenario| scenario.name == format!("{name}{class}")) else { continue };
            for &(figure, suffix) in section.figures {
                rows.push(Row { label: format!("{label}{note}{suffix}"), scenario, figure });
            }
        }
    }
    rows
}

/// Leaves out empty rows, and is empty itself if all are.
fn table(sides: &[&str], rows: &[Row<'_>]) -> String {
    let columns: Vec<&str> = sides.iter().copied().map(wording::side).collect();
    let mut lines = Vec::new();
    for row in rows {
        let cells: Vec<Option<String>> = sides.iter().map(|side| row.cell(side)).collect();
        if cells.iter().any(Option::is_some) {
            let cells: Vec<String> = cells.into_iter().map(Option::unwrap_or_default).collect();
            lines.push(format!("| {} | {} |\n", row.label, cells.join(" | ")));
        }
    }
    if lines.is_empty() {
        return String::new();
    }
    format!("\n| | {} |\n|---|{}\n{}", columns.join(" | "), "---|".repeat(columns.len()), lines.concat())
}

impl Row<'_> {
    fn method(&self) -> String {
        let count = |side: &str| self.scenario.rounds.iter().filter(|round| round.get(side, self.figure).is_some()).count();
        let seconds = self.scenario.settings.get("seconds").and_then(serde_json::Value::as_f64);
        let length =
            seconds.filter(|_| self.figure != HIGHEST_RATE).map(|seconds| format!(" of {seconds} s")).unwrap_or_default();
        match self.scenario.sides().into_iter().map(count).max().unwrap_or(0) {
            1 => format!("These figures are from one round{length}."),
            rounds => format!("These figures are medians of up to {rounds} rounds{length}."),
        }
    }

    /// The median, and for HQueue also the range of the rounds.
    fn cell(&self, side: &str) -> Option<String> {
        let summary = self.scenario.summary(side, self.figure)?;
        if self.scenario.is_overloaded(side) {
            return Some("overloaded".to_owned());
        }
        let is_time = self.figure.ends_with(" us") || self.figure.ends_with(" ms");
        let unit = if is_time { " ms" } else { "" };
        let [median, least, most] = [summary.median, summary.least, summary.most].map(|value| self.number(value));
        let has_range = side.starts_with("hqueue") && least != most;
        Some(if has_range { format!("{median}{unit} ({least} to {most})") } else { format!("{median}{unit}") })
    }

    fn number(&self, value: f64) -> String {
        match self.figure {
            HIGHEST_RATE if value < 500.0 => "under 500".to_owned(),
            figure if figure.ends_with(" us") => wording::rounded(value / 1000.0),
            _ => wording::rounded(value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::sections::SECTIONS;
    use super::super::{Figures, OVERLOADED, Round};
    use super::*;

    #[test]
    fn an_overloaded_side_has_no_latency() {
        let (mut round, figure) = (Round::default(), "age p50 us");
        round.add("hqueue-sdk", Figures::default().with(figure, 478.0));
        round.add("redis", Figures::default().with(figure, 956.0));
        round.add("kafka", Figures::default().with(figure, 9e5).with(OVERLOADED, 1.0));
        let scenario = ScenarioReport::new("e2e-fixed, 5000/s, sync", serde_json::json!({}), vec![round; 3], Vec::new(), &[]);
        let text: String = SECTIONS.iter().map(|each| section(each, &[&scenario])).collect();
        assert!(text.ends_with("| 5,000 per second, median | 0.48 ms | 0.96 ms | overloaded |\n"), "{text}");
    }

    #[test]
    fn the_figures_of_hqueue_have_their_range() {
        let rounds = [700.0, 400.0, 500.0].map(|micros| {
            let mut round = Round::default();
            round.add("hqueue-sdk", Figures::default().with("age p50 us", micros));
            round.add("redis", Figures::default().with("age p50 us", micros));
            round
        });
        let scenario = ScenarioReport::new("e2e-fixed, 5000/s, sync", serde_json::json!({}), rounds.into(), Vec::new(), &[]);
        let text: String = SECTIONS.iter().map(|each| section(each, &[&scenario])).collect();
        assert!(text.ends_with("| 0.50 ms (0.40 to 0.70) | 0.50 ms |\n"), "{text}");
    }
}
