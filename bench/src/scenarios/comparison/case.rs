//! One workload of a comparison.

use std::time::Duration;

use crate::report::Goal;
use crate::scenarios::flow::Flow;
use crate::sides::Side;

/// What a round measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::scenarios) enum Measure {
    /// Rate and latency at the flow's pace.
    Flow,
    /// The same while retention removes messages as fast as they are put.
    Retention,
    /// The highest rate that meets the latency limit.
    HighestRate,
    /// How fast a backlog drains if the consumer spends this long on each message.
    Backlog(Duration),
}

#[derive(Debug)]
pub(in crate::scenarios) struct Case {
    pub(in crate::scenarios) name: String,
    pub(in crate::scenarios) flow: Flow,
    pub(in crate::scenarios) is_keyed: bool,
    pub(in crate::scenarios) measure: Measure,
    pub(in crate::scenarios) goals: Vec<Goal>,
}

impl Case {
    pub(super) const fn handler(&self) -> Option<Duration> {
        if let Measure::Backlog(handler) = self.measure { Some(handler) } else { None }
    }

    /// The floor runs only where a goal refers to it, and the peers only without retention.
    pub(super) fn includes(&self, side: Side) -> bool {
        match side {
            Side::Floor => self.goals.iter().any(|goal| goal.over.is_some_and(|(over, _)| over == side.name())),
            Side::Peer(_) if self.measure == Measure::Retention => false,
            _ => side.has(self.flow.durability),
        }
    }

    /// Whether both cases can use the same queues and clients.
    pub(super) fn shares_queues_with(&self, other: &Self) -> bool {
        let setup = |case: &Self| {
            let plan = case.flow.plan();
            (plan.load, plan.durability, plan.ages, case.is_keyed, case.handler(), case.measure == Measure::Retention)
        };
        setup(self) == setup(other)
    }
}
