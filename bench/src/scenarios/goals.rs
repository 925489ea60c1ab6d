//! What is wanted of HQueue against each peer.

use super::Bench;
use crate::peers::Peer;
use crate::report::{Bound, Goal};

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

/// At 20,000 messages per second, the median age of `e2e-fixed` should not exceed Redis's.
pub(super) fn bound_median_by_redis(goals: &mut [Goal], rate: u32) {
    for goal in goals {
        if rate == 20_000 && goal.over == Some((Peer::Redis.name(), "age p50 us")) {
            goal.bound = Bound::AtMost(1.0);
        }
    }
}
