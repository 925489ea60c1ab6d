//! Which pictures are drawn of what.

use super::plot::{Plot, Series};
use super::summary::sides;
use super::{ScenarioReport, wording};

pub(super) const SOAK_FIGURES: [(&str, &str); 3] =
    [("msgs/s", "Messages per second"), ("RSS MiB", "Memory in MiB"), ("disk MiB", "Disk use in MiB")];

/// Name of the file, title, and the picture; those for which there are figures.
pub(super) fn all(scenarios: &[&ScenarioReport]) -> Vec<(String, String, String)> {
    let mut pictures = Vec::new();
    for class in ["sync", "async"] {
        pictures.extend(throughput(scenarios, class));
        for rate in ["1000", "5000", "20000"] {
            pictures.extend(latency(scenarios, class, rate));
        }
    }
    pictures.extend(soak(scenarios));
    pictures
}

fn soak(scenarios: &[&ScenarioReport]) -> Option<(String, String, String)> {
    let scenario = scenarios.iter().find(|scenario| scenario.name == "soak")?;
    let interval = scenario.settings.get("seconds")?.as_f64()?;
    let samples = || (1..).map(|number| f64::from(number) * interval).zip(&scenario.rounds);
    let series = SOAK_FIGURES.map(|(figure, label)| Series {
        name: label.to_owned(),
        points: samples().filter_map(|(at, round)| Some((at, round.get("hqueue-sdk", figure)?))).collect(),
    });
    let title = "Rate, memory and disk use under sustained load".to_owned();
    let marks = samples().map(|(at, _)| (at, format!("{at:.0}"))).collect();
    let plot = Plot { title: title.clone(), x: "seconds".to_owned(), y: String::new(), marks, series: series.into() };
    Some(("soak".to_owned(), title, plot.lines()))
}

/// A series a side, with a value for each scenario at which it has one.
fn series(scenarios: &[&ScenarioReport], at: &[f64], figure: &str) -> Vec<Series> {
    let points = |side: &str| {
        let values = scenarios.iter().zip(at).filter_map(|(scenario, x)| Some((*x, scenario.summary(side, figure)?.median)));
        values.collect::<Vec<_>>()
    };
    let all = sides(scenarios).into_iter().map(|side| Series { name: wording::side(side).to_owned(), points: points(side) });
    all.filter(|series| !series.points.is_empty()).collect()
}

fn throughput(scenarios: &[&ScenarioReport], class: &str) -> Option<(String, String, String)> {
    let sizes = [("tput-100b", "100 bytes"), ("tput-1k", "1 KiB")];
    let named = |size: &&str| scenarios.iter().find(|scenario| scenario.name == format!("{size}, {class}")).copied();
    let found: Vec<_> = sizes.iter().filter_map(|(size, label)| Some((*label, named(size)?))).collect();
    let at: Vec<_> = (0..found.len()).map(|number| number as f64).collect();
    let own: Vec<_> = found.iter().map(|(_, scenario)| *scenario).collect();
    let title = format!("Throughput end to end, {}", of_class(class));
    let plot = Plot {
        title: title.clone(),
        x: "size of a message".to_owned(),
        y: "messages per second".to_owned(),
        marks: at.iter().copied().zip(found.iter().map(|(label, _)| (*label).to_owned())).collect(),
        series: series(&own, &at, "msgs/s"),
    };
    (!plot.series.is_empty()).then(|| (format!("throughput-{class}"), title, plot.bars()))
}

fn latency(scenarios: &[&ScenarioReport], class: &str, rate: &str) -> Option<(String, String, String)> {
    let scenario = scenarios.iter().find(|scenario| scenario.name == format!("e2e-fixed, {rate}/s, {class}"))?;
    let figures = [("age p50 us", "p50"), ("age p99 us", "p99"), ("age p99.9 us", "p99.9")];
    let points = |side: &str| {
        let values = (0..)
            .zip(figures)
            .filter_map(|(x, (figure, _))| Some((f64::from(x), scenario.summary(side, figure)?.median / 1000.0)));
        values.collect::<Vec<_>>()
    };
    let title = format!("End-to-end latency at {rate} messages per second, {}", of_class(class));
    let plot = Plot {
        title: title.clone(),
        x: "percentile".to_owned(),
        y: "milliseconds".to_owned(),
        marks: (0..).map(f64::from).zip(figures.map(|(_, mark)| mark.to_owned())).collect(),
        series: scenario
            .sides()
            .into_iter()
            .filter(|side| !scenario.is_overloaded(side))
            .map(|side| Series { name: wording::side(side).to_owned(), points: points(side) })
            .collect(),
    };
    Some((format!("latency-{rate}-{class}"), title, plot.lines()))
}

fn of_class(class: &str) -> &'static str {
    if class == "sync" { "synced before the acknowledgement" } else { "acknowledged when written" }
}
