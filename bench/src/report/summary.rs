//! Figures over rounds: the middle, and how far they spread.

use super::ScenarioReport;
use super::figures::OVERLOADED;

/// Of one figure of one side.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Summary {
    pub median: f64,
    pub least: f64,
    pub most: f64,
}

impl Summary {
    /// `None` without values.
    #[must_use]
    pub fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        Some(Self { median: super::ratio::median(&values)?, least: *values.first()?, most: *values.last()? })
    }
}

impl ScenarioReport {
    /// Of all rounds.
    #[must_use]
    pub fn summary(&self, side: &str, figure: &str) -> Option<Summary> {
        Summary::of(self.rounds.iter().filter_map(|round| round.get(side, figure)).collect())
    }

    /// Whether the side fell behind a fixed rate in at least half of its rounds.
    pub(super) fn is_overloaded(&self, side: &str) -> bool {
        self.summary(side, OVERLOADED).is_some_and(|summary| summary.median > 0.0)
    }

    /// All sides, in the order of their first appearance.
    #[must_use]
    pub fn sides(&self) -> Vec<&str> {
        let mut sides = Vec::new();
        for (side, _) in self.rounds.iter().flat_map(|round| &round.sides) {
            if !sides.contains(&side.as_str()) {
                sides.push(side.as_str());
            }
        }
        sides
    }
}

/// All sides that have a figure in one of the scenarios.
pub(super) fn sides<'a>(scenarios: &[&'a ScenarioReport]) -> Vec<&'a str> {
    let mut sides = Vec::new();
    for side in scenarios.iter().flat_map(|scenario| scenario.sides()) {
        if !sides.contains(&side) {
            sides.push(side);
        }
    }
    sides
}
