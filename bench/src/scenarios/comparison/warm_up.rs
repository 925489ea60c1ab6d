//! Warms a side up until it stops getting faster, and finds its best producer setting.

use std::time::{Duration, Instant};

use super::highest_rate;
use crate::driver::{Pace, Producers};
use crate::failure::Outcome;
use crate::scenarios::Bench;
use crate::scenarios::flow::{Flow, wait_all_taken};
use crate::sides::{Live, Side};

const WINDOW: Duration = Duration::from_secs(1);
/// A JIT compiler improves in steps, and the pause between two steps looks stable.
const MIN_JIT_TIME: Duration = Duration::from_secs(18);
/// The same for a new load on a server that is already warm.
const MIN_JIT_TIME_WHEN_WARM: Duration = Duration::from_secs(3);
const MAX_TIME: Duration = Duration::from_secs(60);
/// A window that beats all earlier ones by this factor shows that the side is still warming up.
const IMPROVEMENT: f64 = 1.1;

/// A side under a load that is not measured yet.
#[derive(Debug)]
pub(in crate::scenarios) struct WarmUp<'a> {
    pub(in crate::scenarios) live: &'a mut Live,
    pub(in crate::scenarios) producers: &'a mut Producers,
    pub(in crate::scenarios) bench: &'a Bench,
    pub(in crate::scenarios) flow: &'a Flow,
}

impl WarmUp<'_> {
    pub(in crate::scenarios) async fn until_stable(&mut self, side: Side, is_cold: bool) -> Outcome<()> {
        let has_jit = side.has_jit() && self.bench.puts.is_none();
        let min_time = if is_cold { MIN_JIT_TIME } else { MIN_JIT_TIME_WHEN_WARM };
        let (began, mut best) = (Instant::now(), 0.0);
        loop {
            let score = self.score().await?;
            let is_young = has_jit && began.elapsed() < min_time;
            if (score <= best * IMPROVEMENT && !is_young) || began.elapsed() >= MAX_TIME {
                return Ok(());
            }
            best = score.max(best);
        }
    }

    /// Tries each producer setting, keeps the best and returns its name. `None` if the side has no choice.
    pub(super) async fn tune(&mut self) -> Outcome<Option<&'static str>> {
        let mut scores = Vec::new();
        for setting in self.live.settings(&self.flow.load)? {
            self.switch_to(setting).await?;
            scores.push((self.score().await?, *setting));
        }
        self.keep_best(scores).await
    }

    /// Like [`tune`](Self::tune), but compares highest rates. Each search starts at `rate` and updates it.
    pub(super) async fn tune_highest_rate(&mut self, rate: &mut f64) -> Outcome<Option<&'static str>> {
        let mut scores = Vec::new();
        for setting in self.live.settings(&self.flow.load)? {
            self.switch_to(setting).await?;
            *rate = highest_rate::find(self.live, self.producers, self.bench, self.flow, *rate).await?;
            scores.push((*rate, *setting));
        }
        self.keep_best(scores).await
    }

    async fn keep_best(&mut self, scores: Vec<(f64, &'static str)>) -> Outcome<Option<&'static str>> {
        let best = scores.into_iter().max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, setting)| setting);
        if let Some(setting) = best {
            self.switch_to(setting).await?;
        }
        Ok(best)
    }

    async fn switch_to(&mut self, setting: &'static str) -> Outcome<()> {
        self.producers.relink(self.live.links(&self.flow.load, Some(setting)).await?);
        // New clients fetch metadata on their first puts, which must not count against the setting.
        self.run(WINDOW / 10).await.map(drop)
    }

    /// Higher is better: the rate of a closed loop, or the inverse of the median latency at a fixed rate.
    async fn score(&mut self) -> Outcome<f64> {
        self.live.intakes.iter().for_each(|intake| drop(intake.ages()));
        let began = Instant::now();
        let messages = self.run(WINDOW).await?;
        let median = self.live.intakes.first().and_then(|intake| intake.ages().percentile_us(50.0));
        Ok(match self.flow.pace {
            Pace::Closed => messages as f64 / began.elapsed().as_secs_f64(),
            Pace::Open(_) => median.map_or(0.0, f64::recip),
        })
    }

    async fn run(&mut self, time: Duration) -> Outcome<u64> {
        let before = self.live.taken();
        let puts = self.producers.run_at(self.flow.pace, self.flow.until(self.bench, time)).await;
        let messages = self.live.explained(puts)?.messages;
        wait_all_taken(self.live, before + messages).await?;
        Ok(messages)
    }
}
