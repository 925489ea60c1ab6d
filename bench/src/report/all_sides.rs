//! What is compared with the peers, all sides beside one another: the page's first table.

use std::fmt::Write;

use super::ScenarioReport;
use super::summary::sides;
use super::table::short;

/// One row of medians for each figure that is compared with one of these peers.
pub(super) fn write(text: &mut String, scenarios: &[&ScenarioReport], peers: &[&str]) {
    let compared: Vec<_> = scenarios
        .iter()
        .map(|scenario| (*scenario, figures(scenario, peers)))
        .filter(|(_, figures)| !figures.is_empty())
        .collect();
    let sides = sides(&compared.iter().map(|(scenario, _)| *scenario).collect::<Vec<_>>());
    if sides.is_empty() {
        return;
    }
    let _ = writeln!(text, "\n## Results\n\nMedians over the rounds. Lower is better, except for `msgs/s` and `MB/s`.\n");
    let _ = writeln!(text, "| Scenario | Figure | {} |\n|---|---|{}", sides.join(" | "), "---|".repeat(sides.len()));
    for (scenario, figures) in compared {
        for figure in figures {
            let cell = |side: &&str| scenario.summary(side, figure).map(|all| short(all.median)).unwrap_or_default();
            let cells: Vec<_> = sides.iter().map(cell).collect();
            let _ = writeln!(text, "| {} | {figure} | {} |", scenario.name, cells.join(" | "));
        }
    }
}

/// The figures that are compared with a peer's, each once.
fn figures<'a>(scenario: &'a ScenarioReport, peers: &[&str]) -> Vec<&'a str> {
    let mut figures = Vec::new();
    for ratio in &scenario.ratios {
        let is_over_peer = ratio.over.as_deref().is_some_and(|over| peers.contains(&over));
        if is_over_peer && !figures.contains(&ratio.figure.as_str()) {
            figures.push(ratio.figure.as_str());
        }
    }
    figures
}

#[cfg(test)]
mod tests {
    use super::super::{Bound, Figures, Goal, Round};
    use super::*;

    #[test]
    fn only_what_is_compared_with_a_peer_has_a_row() {
        let mut round = Round::default();
        round.add("hqueue", Figures::default().with("msgs/s", 30.0).with("RSS MiB", 5.0));
        round.add("kafka", Figures::default().with("msgs/s", 10.0));
        let over = |side| Goal { side: "hqueue", figure: "msgs/s", over: Some((side, "msgs/s")), bound: Bound::AtLeast(1.5) };
        let goals = [over("kafka"), over("floor"), Goal::alone("RSS MiB", Bound::AtMost(400.0))];
        let scenario = ScenarioReport::new("tput", serde_json::json!({}), vec![round], Vec::new(), &goals);
        let mut text = String::new();
        write(&mut text, &[&scenario], &["kafka"]);
        assert!(text.ends_with("|---|---|---|---|\n| tput | msgs/s | 30.0 | 10.0 |\n"), "{text}");
        text.clear();
        write(&mut text, &[&scenario], &[]);
        assert_eq!(text, "");
    }
}
