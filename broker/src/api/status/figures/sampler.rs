//! The one task that fills the history.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::Instant;

use super::Figures;
use super::history::{INTERVAL_MS, Series};
use crate::api::status::digests::is_large;
use crate::api::status::probe::StoreProbe;
use crate::peer::calls::{Point, Sample};
use crate::refusal::Refusal;
use crate::subscription::{LagDetail, Subscription};
use crate::time::Moment;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Counted {
    Messages,
    Failures,
}

/// Turns counters into rates. It holds only those that are not zero.
struct Counters {
    before: HashMap<(Series, Counted), u64>,
    now: HashMap<(Series, Counted), u64>,
    seconds: f32,
}

impl Counters {
    fn rate(&mut self, series: (Series, Counted), count: u64) -> f32 {
        self.now.extend((count > 0).then_some((series, count)));
        // A counter starts again when its queue is reopened.
        count.checked_sub(self.before.get(&series).copied().unwrap_or_default()).unwrap_or(count) as f32 / self.seconds
    }
}

impl Figures {
    /// Samples this broker's partitions at the end of every interval.
    pub async fn record_history(&self) {
        let mut before = HashMap::new();
        let mut sampled = Instant::now();
        loop {
            let now = Moment::now().0;
            let time_ms = now - now.rem_euclid(INTERVAL_MS) + INTERVAL_MS;
            tokio::time::sleep(Duration::from_millis((time_ms - now).unsigned_abs())).await;
            let seconds = std::mem::replace(&mut sampled, Instant::now()).elapsed().as_secs_f32().max(1.0);
            let mut counters = Counters { before, now: HashMap::new(), seconds };
            let tasks = self.sample_tasks(&mut counters).await;
            let taken = self.task_history.lock().record(Sample { time_ms, point: Point::default() }, tasks, 0);
            if let Some((point, points)) = self.sample(&mut counters).await {
                self.history.lock().record(Sample { time_ms, point }, points, taken);
            }
            before = counters.now;
        }
    }

    async fn sample_tasks(&self, counters: &mut Counters) -> Vec<(Series, Point)> {
        let mut points = Vec::new();
        for queue in self.broker.registry.queues() {
            for subscription in queue.subscriptions() {
                let reporter = subscription.reporter();
                if !reporter.tasks.is_enabled() {
                    continue;
                }
                // A task for which there was no room may get its row now.
                subscription.declare_tasks();
                let subscriber = Series::of(queue.uid, Some(&reporter.name));
                for row in reporter.tasks.rows() {
                    let series = subscriber.task(row.name());
                    let delivered = counters.rate((series, Counted::Messages), row.counts.finished);
                    let failed = counters.rate((series, Counted::Failures), row.counts.failed);
                    points.push((series, Point { delivered, failed, ..Point::default() }));
                }
                tokio::task::coop::consume_budget().await;
            }
        }
        points
    }

    /// The total, and every queue and subscriber. `None` if the store did not answer.
    async fn sample(&self, counters: &mut Counters) -> Option<(Point, Vec<(Series, Point)>)> {
        let mut total = Point::default();
        let mut points = Vec::new();
        let probe = StoreProbe::new(&*self.broker.store);
        let mut is_known = true;
        for queue in self.broker.registry.queues() {
            let skips_idle = is_large(&queue);
            let series = Series::of(queue.uid, None);
            let mut sum = Point {
                published: counters.rate((series, Counted::Messages), queue.puts.messages.load(Relaxed)),
                ..Point::default()
            };
            for subscription in queue.subscriptions() {
                let reporter = subscription.reporter();
                let series = Series::of(queue.uid, Some(&reporter.name));
                let delivered = counters.rate((series, Counted::Messages), reporter.counters.delivered.load(Relaxed));
                let failed = counters.rate((series, Counted::Failures), reporter.counters.failed.load(Relaxed));
                let lag = if skips_idle && subscription.is_idle() { Some(0) } else { probe.read(total_lag(&subscription)).await };
                is_known &= lag.is_some();
                let point = Point { published: 0.0, delivered, failed, lag: lag.unwrap_or_default() };
                sum += point;
                points.push((series, point));
                tokio::task::coop::consume_budget().await;
            }
            points.push((series, sum));
            // As in the overview.
            if queue.letters.is_none() || !queue.subscriptions().is_empty() {
                total += sum;
            }
        }
        is_known.then_some((total, points))
    }
}

/// Reads as few messages as possible, so the lag of a subscriber with a filter may be an upper bound.
async fn total_lag(subscription: &Subscription) -> Result<u64, Refusal> {
    subscription.catch_up();
    let mut lag = subscription.retry_load().iter().map(|load| load.due + load.running + load.waiting).sum();
    for worker in subscription.workers() {
        lag += worker.measure_lag(LagDetail::Count, 0).await?.messages;
    }
    Ok(lag)
}
