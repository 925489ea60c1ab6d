//! `docs/benchmarks.md`, made from reports.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;

use super::sections::SECTIONS;
use super::{Machine, Report, ScenarioReport, Summary, pictures, results, wording};
use crate::failure::{Doing, Failure, Outcome};

const BEGIN: &str = "<!-- `hqueue-bench report` replaces the text from here to the end marker. -->\n";
const END: &str = "<!-- End of the generated text. -->\n";

/// Writing into a string cannot fail.
macro_rules! put {
    ($($arg:tt)*) => { let _ = writeln!($($arg)*); };
}

/// Replaces the generated part of the page, or appends one. Plots and rounds go into a folder with the page's name.
pub fn write(reports: &[Report], page: &Path) -> Outcome<()> {
    let environment = environment(reports)?;
    let old = match std::fs::read_to_string(page) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => "# Benchmarks\n\n".to_owned(),
        read => read.doing(|| format!("reading {}", page.display()))?,
    };
    let (before, rest) = old.split_once(BEGIN).unwrap_or((old.as_str(), END));
    let (_, after) = rest.split_once(END).ok_or_else(|| Failure::Usage(format!("{} lacks the line {END}", page.display())))?;
    let folder = page.with_extension("");
    std::fs::create_dir_all(&folder).doing(|| format!("making {}", folder.display()))?;
    let rounds = folder.join("rounds.json");
    let json = serde_json::to_vec(reports).map_err(std::io::Error::from);
    json.and_then(|json| std::fs::write(&rounds, json)).doing(|| format!("writing {}", rounds.display()))?;
    let scenarios: Vec<_> = reports.iter().flat_map(|report| &report.scenarios).collect();
    let mut text = format!("{before}{BEGIN}{environment}");
    text.extend(SECTIONS.iter().map(|section| results::section(section, &scenarios)));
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
    std::fs::write(page, format!("{text}\n{END}{after}")).doing(|| format!("writing {}", page.display()))
}

/// Fails unless all runs used one version on one machine.
fn environment(reports: &[Report]) -> Outcome<String> {
    let machine = |Report { machine, .. }: &Report| {
        let Machine { cores, processor, memory, kernel, file_system, hqueue } = machine;
        let kib = memory.trim_end_matches(" kB").parse::<f64>();
        let memory = kib.map_or_else(|_| memory.clone(), |kib| format!("{:.0} GiB", kib / 1024.0 / 1024.0));
        format!("`{hqueue}` on {cores} cores of {processor}, with {memory} of memory, Linux {kernel} and {file_system}")
    };
    let machines = distinct(reports.iter().map(machine));
    let [machine] = machines.as_slice() else {
        return Err(Failure::Usage(format!("the page needs results of one version on one machine, and these have {machines:?}")));
    };
    let mut text = format!("\n## Environment\n\nThe figures from here to the plots are from {machine}.\n");
    let peers = reports.iter().flat_map(|report| &report.peers);
    let peers = distinct(peers.map(|peer| format!("| {} | {} | {} |", wording::side(&peer.name), peer.version, peer.client)));
    if !peers.is_empty() {
        put!(text, "\n| System | Version | Client |\n|---|---|---|\n{}", peers.join("\n"));
    }
    Ok(text)
}

fn distinct(texts: impl Iterator<Item = String>) -> Vec<String> {
    texts.collect::<BTreeSet<_>>().into_iter().collect()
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
    let interval = scenario.settings.get("seconds").and_then(serde_json::Value::as_f64).unwrap_or_default();
    let seconds = interval * scenario.rounds.len() as f64;
    put!(
        text,
        "\n## Sustained load\n\nOne broker takes batches of 100 messages of 1 KiB at full speed for {seconds:.0} s (`soak`)."
    );
    put!(text, "Messages expire after 15 s. These figures are the medians of each quarter of the run.\n");
    put!(text, "| | First | Second | Third | Fourth |\n|---|---|---|---|---|");
    for (figure, label) in pictures::SOAK_FIGURES {
        let quarters = scenario.rounds.chunks(scenario.rounds.len().div_ceil(4).max(1));
        let medians = quarters
            .filter_map(|rounds| Summary::of(rounds.iter().filter_map(|round| round.get("hqueue-sdk", figure)).collect()));
        put!(text, "| {label} | {} |", medians.map(|summary| wording::rounded(summary.median)).collect::<Vec<_>>().join(" | "));
    }
}
