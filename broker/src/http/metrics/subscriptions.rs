//! Metrics of each subscription.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::registry::{Registry, Unit};

use super::deadline::Deadline;
use super::problems::ProblemMetrics;
use super::series::{Count, Level, Seconds, SubscriptionLabels};
use super::workload::WorkloadMetrics;
use crate::api::{is_lag_pending, subscription_status};
use crate::catalog::Queue;
use crate::subscription::Subscription;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabels {
    queue: String,
    subscriber: String,
    state: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResultLabels {
    queue: String,
    subscriber: String,
    result: &'static str,
}

#[derive(Default)]
pub(super) struct SubscriptionMetrics {
    lag: Level<SubscriptionLabels>,
    lag_seconds: Seconds<SubscriptionLabels>,
    in_flight: Level<SubscriptionLabels>,
    workload: WorkloadMetrics,
    delivered: Count<SubscriptionLabels>,
    reread: Count<SubscriptionLabels>,
    expired: Count<SubscriptionLabels>,
    damaged: Count<SubscriptionLabels>,
    dead_lettered: Count<SubscriptionLabels>,
    states: Level<StateLabels>,
    calls: Count<ResultLabels>,
    call_time: Count<SubscriptionLabels>,
    last_error: Seconds<SubscriptionLabels>,
    problems: ProblemMetrics,
}

impl SubscriptionMetrics {
    pub(super) fn register(registry: &mut Registry, problems: ProblemMetrics) -> Self {
        let metrics = Self { problems, ..Self::default() };
        registry.register("lag_messages", "Matching messages not yet consumed", metrics.lag.clone());
        let help = "Age of the oldest unconsumed message, leaving out the jobs that workers are running for the first time";
        registry.register_with_unit("lag", help, Unit::Seconds, metrics.lag_seconds.clone());
        registry.register("in_flight_messages", "Messages sent and not yet acknowledged", metrics.in_flight.clone());
        metrics.workload.register(registry);
        let help = "Messages that the subscriber acknowledged or committed";
        registry.register("delivered_messages", help, metrics.delivered.clone());
        let help = "Messages that were read again, because they or their neighbours in the log had to wait";
        registry.register("reread_messages", help, metrics.reread.clone());
        let help = "Messages that expired before they were consumed. With a filter, it can include messages that do not match";
        registry.register("expired_unread_messages", help, metrics.expired.clone());
        let help = "Damaged messages that were skipped";
        registry.register("damaged_unread_messages", help, metrics.damaged.clone());
        registry.register("dead_lettered_messages", "Messages that became dead letters", metrics.dead_lettered.clone());
        let help = "1 for the subscription's current state";
        registry.register("subscription_state", help, metrics.states.clone());
        registry.register("calls", "Calls to the subscriber by result: `consumed`, `failed` or `busy`", metrics.calls.clone());
        registry.register("call_microseconds", "Total duration of answered calls", metrics.call_time.clone());
        let help = "Unix time of the last failed call, or 0 if none failed";
        registry.register("last_error_timestamp_seconds", help, metrics.last_error.clone());
        metrics
    }

    pub(super) async fn record(&self, queue: &Queue, subscriptions: Vec<Arc<Subscription>>, deadline: Deadline) {
        for subscription in subscriptions {
            let reporter = subscription.reporter();
            let labels = SubscriptionLabels::new(&reporter.queue, &reporter.name);
            let counters = &reporter.counters;
            // One unreadable queue must not fail the whole scrape.
            if let Some(Ok(status)) = deadline.run_in_turn(&counters.last_scrape, subscription_status(queue, &subscription)).await
            {
                // A series cannot be marked as partial, and an autoscaler would act on a false zero.
                if !is_lag_pending(&status) {
                    self.workload.record(&labels, &status);
                    self.lag.get_or_create(&labels).set(status.lag_messages.unwrap_or_default());
                    self.lag_seconds.get_or_create(&labels).set(status.lag_seconds.map_or(0.0, f64::from));
                }
                self.in_flight.get_or_create(&labels).set(status.in_flight.unwrap_or_default());
                self.problems.record(status.problems.unwrap_or_default());
            }
            self.delivered.get_or_create(&labels).inc_by(counters.delivered.load(Ordering::Relaxed));
            self.reread.get_or_create(&labels).inc_by(counters.reread.load(Ordering::Relaxed));
            self.expired.get_or_create(&labels).inc_by(counters.expired.load(Ordering::Relaxed));
            self.damaged.get_or_create(&labels).inc_by(counters.damaged.load(Ordering::Relaxed));
            self.dead_lettered.get_or_create(&labels).inc_by(counters.dead_lettered.load(Ordering::Relaxed));
            let state = subscription.status().state().name();
            let of_state = StateLabels { queue: reporter.queue.clone(), subscriber: reporter.name.clone(), state };
            self.states.get_or_create(&of_state).set(1);
            self.call_time.get_or_create(&labels).inc_by(counters.call_micros.load(Ordering::Relaxed));
            let failed = counters.failed.load(Ordering::Relaxed);
            let consumed = counters.consumed.load(Ordering::Relaxed);
            let busy = counters.busy.load(Ordering::Relaxed);
            for (result, value) in [("consumed", consumed), ("failed", failed), ("busy", busy)] {
                let labels = ResultLabels { queue: reporter.queue.clone(), subscriber: reporter.name.clone(), result };
                self.calls.get_or_create(&labels).inc_by(value);
            }
            let at = reporter.last_error().map_or(0.0, |e| std::time::Duration::from_millis(e.at.0.unsigned_abs()).as_secs_f64());
            self.last_error.get_or_create(&labels).set(at);
        }
    }
}
