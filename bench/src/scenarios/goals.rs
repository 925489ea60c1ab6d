//! What is wanted of HQueue against each peer.

use super::Bench;
use crate::peers::Peer;
use crate::report::{Bound, Goal};
use crate::sides::Side;

const SDK: &str = Side::Sdk.name();

/// What one side spends on a message, over what another does.
pub(super) const fn cpu_over(side: &'static str, other: &'static str) -> Goal {
    Goal { side, figure: "CPU us/msg", over: Some((other, "CPU us/msg")), bound: Bound::None }
}

/// HQueue's figures over those of each peer that takes part; its own client library's as well, where that takes part.
pub(super) fn over_peers(bench: &Bench, figures: &[(&'static str, Bound)]) -> Vec<Goal> {
    let own: &[&str] = if bench.places.sdk { &["hqueue", "hqueue-sdk"] } else { &["hqueue"] };
    own.iter().flat_map(|side| of_side_over_peers(bench, side, figures)).collect()
}

/// One side's figures over those of each peer that takes part.
pub(super) fn of_side_over_peers(bench: &Bench, side: &'static str, figures: &[(&'static str, Bound)]) -> Vec<Goal> {
    let over = |peer: &Peer| {
        let peer = peer.name();
        figures.iter().map(move |(figure, bound)| Goal { side, figure, over: Some((peer, figure)), bound: *bound })
    };
    bench.places.peers.iter().flat_map(over).collect()
}

/// The SDK's figures over those of each peer and of the other build, without bounds.
pub(super) fn of_sdk(bench: &Bench, figures: &[&'static str]) -> Vec<Goal> {
    let unbounded: Vec<_> = figures.iter().map(|figure| (*figure, Bound::None)).collect();
    let mut goals = of_side_over_peers(bench, SDK, &unbounded);
    goals.extend(figures.iter().copied().map(|figure| Goal { side: SDK, ..Goal::over_other(figure) }));
    goals.push(cpu_over(SDK, Side::Other.name()));
    goals
}

/// Sets the bound of a figure's ratio to one peer, if that peer takes part.
pub(super) fn bound(goals: &mut [Goal], peer: Peer, figure: &'static str, bound: Bound) {
    for goal in goals.iter_mut().filter(|goal| goal.over == Some((peer.name(), figure))) {
        goal.bound = bound;
    }
}

/// Adds the goals for the SDK's median in the synced `e2e-fixed` at `rate`.
pub(super) fn bound_median_latency(goals: &mut Vec<Goal>, rate: u32) {
    if rate >= 5_000 {
        goals.push(Goal { side: SDK, ..Goal::over_floor("age p50 us", Bound::AtMost(1.3)) });
    }
    if rate == 20_000 {
        bound(goals, Peer::Redis, "age p50 us", Bound::AtMost(0.9));
    }
}
