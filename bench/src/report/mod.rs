//! What comes out: figures of each side, ratios inside each round, a table and JSON.

mod figures;
mod machine;
mod markdown;
mod pictures;
mod plot;
mod ratio;
mod results;
mod sections;
mod summary;
mod table;
mod wording;

use std::path::Path;

use serde::{Deserialize, Serialize};

pub use self::figures::Figures;
pub(crate) use self::figures::{HIGHEST_RATE, OVERLOADED};
pub use self::machine::Machine;
pub use self::markdown::write as write_page;
pub use self::ratio::{Bound, Goal, Ratio};
pub use self::summary::Summary;
pub use self::table::print;
use crate::failure::{Doing, Outcome};
pub use crate::peers::PeerReport;

/// Everything of one run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    pub machine: Machine,
    /// Empty in reports of HQueue alone.
    #[serde(default)]
    pub peers: Vec<PeerReport>,
    pub scenarios: Vec<ScenarioReport>,
    /// In reports of before it was noted: empty.
    #[serde(default)]
    pub took: Vec<Took>,
}

/// How long a scenario took, all its rounds, with starts and warming up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Took {
    /// As on the command line.
    pub scenario: String,
    pub minutes: f64,
}

impl Report {
    /// Reads what was written as JSON: one report, or a list of them.
    pub fn read_all(path: &Path) -> Outcome<Vec<Self>> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written {
            One(Box<Report>),
            Several(Vec<Report>),
        }
        let text = std::fs::read(path).doing(|| format!("reading {}", path.display()))?;
        let written =
            serde_json::from_slice(&text).map_err(std::io::Error::from).doing(|| format!("reading {}", path.display()))?;
        Ok(match written {
            Written::One(report) => vec![*report],
            Written::Several(reports) => reports,
        })
    }

    /// Forgets what a later run has measured again.
    pub fn forget(&mut self, later: &Self) {
        self.scenarios.retain(|old| later.scenarios.iter().all(|new| new.name != old.name));
        self.took.retain(|old| later.took.iter().all(|new| new.scenario != old.scenario));
    }

    /// Adds the scenarios of another run, if it was made on this machine, beside the same peers or beside none.
    pub fn join(&mut self, other: Self) -> Option<Self> {
        if self.machine != other.machine || !(other.peers.is_empty() || self.peers == other.peers) {
            return Some(other);
        }
        self.scenarios.extend(other.scenarios);
        self.took.extend(other.took);
        None
    }
}

/// One scenario, all its rounds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScenarioReport {
    pub name: String,
    pub settings: serde_json::Value,
    pub rounds: Vec<Round>,
    pub ratios: Vec<Ratio>,
    /// Rounds without a figure, and why.
    pub failures: Vec<String>,
}

/// What each side did in one round, in the order in which they ran.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Round {
    pub sides: Vec<(String, Figures)>,
}

impl Round {
    pub fn add(&mut self, side: &str, figures: Figures) {
        self.sides.push((side.to_owned(), figures));
    }

    /// One figure of one side.
    #[must_use]
    pub fn get(&self, side: &str, figure: &str) -> Option<f64> {
        self.sides.iter().find(|(name, _)| name == side).and_then(|(_, figures)| figures.get(figure))
    }
}

impl ScenarioReport {
    /// Divides inside each round.
    #[must_use]
    pub fn new(name: &str, settings: serde_json::Value, rounds: Vec<Round>, failures: Vec<String>, goals: &[Goal]) -> Self {
        let ratios = goals.iter().map(|goal| Ratio::of(goal, &rounds)).filter(|ratio| ratio.is_asked()).collect();
        Self { name: name.to_owned(), settings, rounds, ratios, failures }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(scenarios: &[&str]) -> Report {
        let scenario =
            |name: &&str| serde_json::json!({"name": name, "settings": {}, "rounds": [], "ratios": [], "failures": []});
        let took = |name: &&str| serde_json::json!({"scenario": name, "minutes": 1.0});
        let machine =
            serde_json::json!({"cores": 2, "processor": "", "memory": "", "kernel": "", "file_system": "", "hqueue": ""});
        let json = serde_json::json!({
            "machine": machine,
            "scenarios": scenarios.iter().map(scenario).collect::<Vec<_>>(),
            "took": scenarios.iter().map(took).collect::<Vec<_>>(),
        });
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn what_was_measured_again_counts_once() {
        let mut first = report(&["a", "b"]);
        first.forget(&report(&["b", "c"]));
        assert_eq!((first.scenarios.len(), first.took.len()), (1, 1));
        assert_eq!(first.scenarios[0].name, "a");
    }
}
