//! Compares new named puts with unnamed ones, each on a broker that holds puts of their kind. A new name has to be looked for in
//! every run, so it costs more than a replacement.

use std::time::{Duration, Instant};

use hqueue::PublishOptions;

use super::{IN_FLIGHT, Rig};
use crate::failure::Outcome;
use crate::report::Figures;
use crate::scenarios::Bench;

pub(super) const RATIOS: [&str; 3] = ["named/unnamed, alone", "named/unnamed, loaded", "named/unnamed, CPU"];

const ALONE_PUTS: u64 = 1000;
/// Enough for several flushes and merges, which are part of the cost.
const LOADED_PUTS: u64 = 50_000;
const HOUR_MS: u64 = 3_600_000;

pub(super) async fn measure(bench: &Bench, pending: u64) -> Outcome<Figures> {
    let unnamed = costs(bench, pending, &PublishOptions::new()).await?;
    let named = costs(bench, pending, &PublishOptions::new().name("reminder")).await?;
    let mut figures = Figures::default();
    for ((ratio, named), unnamed) in RATIOS.into_iter().zip(named).zip(unnamed) {
        figures = figures.with(ratio, named / unnamed);
    }
    for (kind, [alone, loaded, cpu]) in [("named", named), ("unnamed", unnamed)] {
        figures = figures
            .with(&format!("{kind} alone us"), alone)
            .with(&format!("{kind} loaded us"), loaded)
            .with(&format!("{kind} CPU us"), cpu);
    }
    Ok(figures)
}

/// Microseconds per put: one at a time, with many in flight, and of the broker's CPU with many in flight.
async fn costs(bench: &Bench, pending: u64, options: &PublishOptions) -> Outcome<[f64; 3]> {
    let delayed =
        |customer| options.clone().delay(Duration::from_millis(fastrand::Rng::with_seed(customer).u64(HOUR_MS..720 * HOUR_MS)));
    let [alone_puts, loaded_puts] = [ALONE_PUTS, LOADED_PUTS].map(|puts| bench.puts.map_or(puts, |limit| limit.min(puts)));
    let per_put = |time: Duration, puts: u64| time.as_secs_f64() * 1e6 / puts as f64;
    let mut rig = Rig::start(bench).await?;
    rig.put_all(0..pending, IN_FLIGHT, delayed).await?;

    let began = Instant::now();
    let next = pending + alone_puts;
    rig.put_all(pending..next, 1, delayed).await?;
    let alone = per_put(began.elapsed(), alone_puts);

    let cpu_before = rig.running.usage()?.cpu;
    let began = Instant::now();
    rig.put_all(next..next + loaded_puts, IN_FLIGHT, delayed).await?;
    let loaded = per_put(began.elapsed(), loaded_puts);
    Ok([alone, loaded, per_put(rig.running.usage()?.cpu - cpu_before, loaded_puts)])
}
