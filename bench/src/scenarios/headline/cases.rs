//! The loads and goals of the headline set.

use std::time::Duration;

use crate::driver::{Load, Pace};
use crate::messages::PutShape;
use crate::report::{Bound, Goal};
use crate::scenarios::flow::Flow;
use crate::scenarios::{Bench, goals};
use crate::setting::Durability;
use crate::sides::Side;

const SDK: &str = Side::Sdk.name();

#[derive(Debug)]
pub(super) struct Case {
    pub(super) name: String,
    pub(super) flow: Flow,
    /// How long the consumer spends on each message.
    pub(super) handler: Option<Duration>,
    pub(super) goals: Vec<Goal>,
}

/// The cases of one group run one after the other on the same processes.
pub(super) fn groups(bench: &Bench) -> Vec<Vec<Case>> {
    let load = |producers, in_flight, messages, value_bytes| Load {
        queues: 1,
        partitions: 8,
        producers,
        in_flight,
        shape: PutShape { messages, value_bytes },
    };
    let case = |name: &str, load, pace, figures: &[_]| Case {
        name: format!("{name}, sync"),
        flow: Flow { load, durability: Durability::Sync, pace, subscribers: 1, endpoints: 1 },
        handler: None,
        goals: goals::of_side_over_peers(bench, SDK, figures),
    };
    let small = case("tput-100b", load(4, 4, 500, 100), Pace::Closed, &[("msgs/s", Bound::None)]);
    let mut medium = case("tput-1k", load(4, 4, 100, 1024), Pace::Closed, &[("msgs/s", Bound::AtLeast(7.0))]);
    medium.goals.push(Goal { side: SDK, ..Goal::over_floor("msgs/s", Bound::AtLeast(0.85)) });
    let latency = [("put p50 us", Bound::AtMost(0.6)), ("put p99 us", Bound::None)];
    let puts = case("put-lat, 64 clients", load(64, 1, 1, 1024), Pace::Closed, &latency);
    let ages = [("age p50 us", Bound::None), ("age p99 us", Bound::AtMost(1.0))];
    let fixed = [1_000, 20_000].map(|rate| {
        let mut case = case(&format!("e2e-fixed, {rate}/s"), load(4, 1, 1, 1024), Pace::Open(rate), &ages);
        goals::bound_median_by_redis(&mut case.goals, rate);
        case
    });
    let backlog = Load { partitions: 32, ..load(4, 4, 500, 100) };
    let handlers = Case {
        handler: Some(Duration::from_millis(5)),
        ..case("handlers, 5 ms", backlog, Pace::Closed, &[("msgs/s", Bound::None)])
    };
    vec![vec![small], vec![medium], vec![puts], fixed.into(), vec![handlers]]
}
