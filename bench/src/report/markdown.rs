//! `docs/benchmarks.md`, made from reports.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;

use super::table::short;
use super::{Machine, Ratio, Report, ScenarioReport, Summary, all_sides, pictures};
use crate::failure::{Doing, Outcome};

/// What is said whatever the figures are.
const PREFACE: &str = include_str!("preface.md");

/// Writing into a string cannot fail.
macro_rules! put {
    ($($arg:tt)*) => { let _ = writeln!($($arg)*); };
}

/// Writes the page, and its pictures and rounds into a folder beside it that is named as it is.
pub fn write(reports: &[Report], page: &Path) -> Outcome<()> {
    let folder = page.with_extension("");
    std::fs::create_dir_all(&folder).doing(|| format!("making {}", folder.display()))?;
    let rounds = folder.join("rounds.json");
    let json = serde_json::to_vec(reports).map_err(std::io::Error::from);
    json.and_then(|json| std::fs::write(&rounds, json)).doing(|| format!("writing {}", rounds.display()))?;
    let scenarios: Vec<_> = reports.iter().flat_map(|report| &report.scenarios).collect();
    let mut text = PREFACE.to_owned();
    environment(&mut text, reports);
    let peers: Vec<_> = reports.iter().flat_map(|report| &report.peers).map(|peer| peer.name.as_str()).collect();
    all_sides::write(&mut text, &scenarios, &peers);
    ratios(&mut text, &scenarios);
    other_figures(&mut text, &scenarios);
    failures(&mut text, &scenarios);
    if let Some(scenario) = scenarios.iter().find(|scenario| scenario.name == "soak") {
        soak(&mut text, scenario);
    }
    put!(text, "\n## Plots\n");
    let beside = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
    for (name, title, picture) in pictures::all(&scenarios) {
        let path = folder.join(format!("{name}.svg"));
        std::fs::write(&path, picture).doing(|| format!("writing {}", path.display()))?;
        put!(text, "![{title}]({beside}/{name}.svg)\n");
    }
    put!(text, "[rounds.json]({beside}/rounds.json) has every figure of every round, and each peer setting with its reason.");
    std::fs::write(page, text).doing(|| format!("writing {}", page.display()))
}

/// Names each machine, peer and version once.
fn environment(text: &mut String, reports: &[Report]) {
    let machine = |Report { machine, .. }: &Report| {
        let Machine { cores, processor, memory, kernel, file_system, .. } = machine;
        format!("{cores} cores of {processor}, {memory}, Linux {kernel}, {file_system}")
    };
    put!(text, "\nMeasured on {}.", distinct(reports.iter().map(machine)).join("; and on "));
    let peers = reports.iter().flat_map(|report| &report.peers);
    let peers = distinct(peers.map(|peer| format!("{} {} (client: {})", peer.name, peer.version, peer.client)));
    if !peers.is_empty() {
        put!(text, "Peers: {}.", peers.join("; "));
    }
    put!(text, "\nRun time in minutes, including startup and warm-up:\n");
    for version in distinct(reports.iter().map(|report| report.machine.hqueue.clone())) {
        let took = reports.iter().filter(|report| report.machine.hqueue == version).flat_map(|report| &report.took);
        let each: Vec<_> = took.map(|took| format!("{} {:.1}", took.scenario, took.minutes)).collect();
        put!(text, "- With {version}: {}", if each.is_empty() { "not recorded".to_owned() } else { each.join(", ") });
    }
}

fn distinct(texts: impl Iterator<Item = String>) -> Vec<String> {
    texts.collect::<BTreeSet<_>>().into_iter().collect()
}

/// The ratios between sides, each once: against the best peer where it is about peers.
fn ratios(text: &mut String, scenarios: &[&ScenarioReport]) {
    put!(text, "\n## Ratios\n\nA ratio to a peer is given for the best peer.\n");
    put!(text, "| Scenario | Ratio | Median (range) | Rounds |\n|---|---|---|---|");
    for scenario in scenarios {
        for ratio in hardest(&scenario.ratios).into_iter().filter(|ratio| compares_sides(ratio)) {
            let median = ratio.median.map_or_else(|| "no figure".to_owned(), short);
            let range = ratio.least.zip(ratio.most).map(|(least, most)| format!(" ({} to {})", short(least), short(most)));
            put!(text, "| {} | {} | {median}{} | {} |", scenario.name, ratio.of, range.unwrap_or_default(), ratio.values.len());
        }
    }
}

fn compares_sides(ratio: &Ratio) -> bool {
    ratio.over.as_ref().is_some_and(|over| *over != ratio.side)
}

/// The figures that are compared with no other side.
fn other_figures(text: &mut String, scenarios: &[&ScenarioReport]) {
    put!(text, "\n## Other figures\n\n| Scenario | Figure | Median |\n|---|---|---|");
    for scenario in scenarios {
        let (compared, alone): (Vec<_>, Vec<_>) = hardest(&scenario.ratios).into_iter().partition(|ratio| compares_sides(ratio));
        let mut seen: Vec<_> = compared.iter().map(|ratio| &ratio.figure).collect();
        for figure in alone.iter().map(|ratio| &ratio.figure) {
            if seen.contains(&figure) {
                continue;
            }
            seen.push(figure);
            let sides = alone.iter().filter(|ratio| ratio.figure == *figure).map(|ratio| &ratio.side);
            let medians = sides.filter_map(|side| Some(format!("{side}: {}", short(scenario.summary(side, figure)?.median))));
            put!(text, "| {} | {figure} | {} |", scenario.name, medians.collect::<Vec<_>>().join("; "));
        }
    }
}

/// Of goals that differ only in the peer, the one that is furthest from being met: that of the best peer.
fn hardest(ratios: &[Ratio]) -> Vec<&Ratio> {
    let mut hardest: Vec<&Ratio> = Vec::new();
    for ratio in ratios.iter().filter(|ratio| !ratio.goal.is_empty()) {
        let same = |other: &&mut &Ratio| {
            let about = |ratio: &Ratio| (ratio.side.clone(), ratio.figure.clone(), ratio.goal.clone(), ratio.is_over_peer());
            ratio.is_over_peer() && about(other) == about(ratio)
        };
        match hardest.iter_mut().find(same) {
            Some(other) if ratio.is_harder_than(other) => *other = ratio,
            Some(_) => {}
            None => hardest.push(ratio),
        }
    }
    hardest
}

fn failures(text: &mut String, scenarios: &[&ScenarioReport]) {
    for scenario in scenarios {
        for failure in &scenario.failures {
            // The last line of a process that has exited gives the reason.
            let mut lines = failure.lines();
            let ends: Vec<_> = lines.next().into_iter().chain(lines.next_back()).collect();
            put!(text, "\nNo result for {}, {}", scenario.name, ends.join(" "));
        }
    }
}

fn soak(text: &mut String, scenario: &ScenarioReport) {
    put!(
        text,
        "\n## Sustained load\n\n`soak` runs the `tput-1k` load on one broker with a 15 s TTL. Medians of each quarter of the run:\n"
    );
    put!(text, "| Figure | 1 | 2 | 3 | 4 |\n|---|---|---|---|---|");
    for figure in pictures::SOAK_FIGURES {
        let quarters = scenario.rounds.chunks(scenario.rounds.len().div_ceil(4).max(1));
        let medians = quarters
            .filter_map(|rounds| Summary::of(rounds.iter().filter_map(|round| round.get("hqueue-sdk", figure)).collect()));
        put!(text, "| {figure} | {} |", medians.map(|summary| short(summary.median)).collect::<Vec<_>>().join(" | "));
    }
}
