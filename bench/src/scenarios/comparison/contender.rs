//! One side of a comparison, with the processes and clients that it keeps between rounds.

use std::time::Duration;

use super::case::{Case, Measure};
use super::warm_up::WarmUp;
use super::{backlog, highest_rate, retention};
use crate::driver::{Pace, Producers, Until};
use crate::failure::Outcome;
use crate::host::calm;
use crate::peers::Peer;
use crate::report::{Figures, HIGHEST_RATE, OVERLOADED};
use crate::scenarios::{Bench, flow};
use crate::sides::{Live, Side};

/// At a fixed rate, a side is overloaded once a put has waited this long. The producers then stop.
const MAX_WAIT: Duration = Duration::from_millis(500);
/// A side without a JIT compiler restarts on an empty directory when it has stored this much.
const MAX_STORED_BYTES: u64 = 6 << 30;

#[derive(Debug)]
pub(super) struct Contender {
    pub(super) side: Side,
    /// The best producer setting for the current case.
    pub(super) setting: Option<&'static str>,
    is_tuned: bool,
    /// Where the next search for the highest rate starts.
    rate: f64,
    producers: Option<Producers>,
    live: Option<Live>,
}

impl Contender {
    pub(super) fn new(side: Side, bench: &Bench) -> Self {
        Self { side, setting: None, is_tuned: false, rate: f64::from(bench.spread_rate), producers: None, live: None }
    }

    /// Releases what `next` cannot use. Only a server that takes long to warm up outlives its queues.
    pub(super) fn change_case(&mut self, previous: &Case, next: &Case) {
        (self.setting, self.is_tuned) = (None, false);
        if previous.shares_queues_with(next) {
            return;
        }
        if let Some(producers) = self.producers.take() {
            producers.close();
        }
        if !self.side.has_jit() || previous.flow.durability != next.flow.durability {
            self.live = None;
        }
        if let Some(live) = &mut self.live {
            live.stop_consumers();
        }
    }

    /// Starts, warms up and tunes the side, as far as that is still needed. A failure ends its processes.
    pub(super) async fn prepare(&mut self, bench: &Bench, case: &Case) -> Outcome<()> {
        let (live, producers) = self.take_prepared(bench, case).await?;
        (self.live, self.producers) = (Some(live), Some(producers));
        Ok(())
    }

    /// Measures one round. A failure ends the side's processes.
    pub(super) async fn measure(&mut self, bench: &Bench, case: &Case) -> Outcome<Figures> {
        let (mut live, mut producers) = self.take_prepared(bench, case).await?;
        calm::disk(&bench.places.data)?;
        calm::memory().await;
        let figures = match case.measure {
            Measure::Flow => {
                let figures = flow::measure_running(&mut live, &mut producers, bench, &case.flow).await?;
                let is_scheduled = matches!(case.flow.pace, Pace::Open(_));
                figures.maybe(OVERLOADED, is_scheduled.then_some(f64::from(producers.fell_behind())))
            }
            Measure::Retention => retention::measure(self.side, &mut live, &mut producers, bench, &case.flow).await?,
            Measure::HighestRate => {
                self.rate = highest_rate::find(&mut live, &mut producers, bench, &case.flow, self.rate).await?;
                Figures::default().with(HIGHEST_RATE, self.rate)
            }
            // The side ends here, so that the rest of its backlog does not disturb the next one.
            Measure::Backlog(handler) => return backlog::drain(bench, &case.flow.load, handler, &live, producers).await,
        };
        let stored = live.taken() * case.flow.load.shape.value_bytes as u64;
        // The floor overwrites one file.
        if stored < MAX_STORED_BYTES || self.side.has_jit() || self.side == Side::Floor {
            (self.live, self.producers) = (Some(live), Some(producers));
        }
        Ok(figures)
    }

    async fn take_prepared(&mut self, bench: &Bench, case: &Case) -> Outcome<(Live, Producers)> {
        let is_cold = self.live.is_none();
        let (mut live, mut producers) = match (self.live.take(), self.producers.take()) {
            (Some(live), Some(producers)) => (live, producers),
            (server, _) => self.connect(server, bench, case).await?,
        };
        if self.is_tuned || matches!(case.measure, Measure::Backlog(_) | Measure::Retention) {
            return Ok((live, producers));
        }
        producers.limit_wait(MAX_WAIT);
        let mut warm_up = WarmUp { live: &mut live, producers: &mut producers, bench, flow: &case.flow };
        if case.measure == Measure::Flow {
            warm_up.until_stable(self.side, is_cold).await?;
            self.setting = warm_up.tune().await?;
        } else {
            if is_cold {
                warm_up.until_stable(self.side, is_cold).await?;
            }
            self.setting = warm_up.tune_highest_rate(&mut self.rate).await?;
        }
        self.is_tuned = true;
        Ok((live, producers))
    }

    /// Creates the queues and clients of a case, on `server` if the side is still running.
    async fn connect(&mut self, server: Option<Live>, bench: &Bench, case: &Case) -> Outcome<(Live, Producers)> {
        self.is_tuned = false;
        let plan = case.flow.plan();
        let starts_with_queues =
            matches!((self.side, case.is_keyed), (Side::Floor | Side::Peer(Peer::Nats), _) | (Side::Peer(Peer::Redis), false));
        let mut live = match server {
            Some(live) => live,
            None if starts_with_queues => Live::start_with_handler(self.side, &bench.places, &plan, case.handler()).await?,
            None => Live::start_empty(self.side, &bench.places, plan.durability).await?,
        };
        if !starts_with_queues {
            live.add_queues(&plan, case.is_keyed, case.handler()).await?;
        }
        let mut producers = live.producers(&plan.load).await?;
        if case.handler().is_none() {
            // One put per partition, in turn: Kafka can reorder pipelined puts while a new partition has no leader.
            let first = producers.run(Until::Puts(plan.load.all_partitions().into())).await;
            let first = live.explained(first)?.messages;
            flow::wait_all_taken(&live, first).await?;
        }
        Ok((live, producers))
    }
}
