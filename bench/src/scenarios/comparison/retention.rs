//! Measures a flow in the steady state, in which the log reuses the files of expired segments.

use std::time::Duration;

use crate::driver::{Admin, Producers, queue_name};
use crate::failure::Outcome;
use crate::report::Figures;
use crate::scenarios::Bench;
use crate::scenarios::flow::{self, Flow};
use crate::sides::{Live, Side};

/// A short TTL reaches the steady state soon. A message that expires before it is consumed voids the measurement.
const TTL_SECONDS: i64 = 2;
/// A smoke test may run on a busy machine, where the consumer can fall further behind.
const SMOKE_TEST_TTL_SECONDS: i64 = 120;
/// Longer than the TTL, because the queue has emptied while the other sides ran.
const WARM_UP: Duration = Duration::from_secs(3);

/// The side must have been started for this case, so that its only queue is the first.
pub(super) async fn measure(
    side: Side,
    live: &mut Live,
    producers: &mut Producers,
    bench: &Bench,
    flow: &Flow,
) -> Outcome<Figures> {
    // The floor always overwrites its file.
    if side != Side::Floor {
        let ttl = if bench.puts.is_some() { SMOKE_TEST_TTL_SECONDS } else { TTL_SECONDS };
        Admin::connect(live.running.address).await?.set_ttl(&queue_name(0), ttl).await?;
    }
    flow::measure_running(live, producers, &Bench { warm_up: WARM_UP, ..bench.clone() }, flow).await
}
