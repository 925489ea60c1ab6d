//! The ready, running and waiting messages of a subscription, over several brokers.

use std::time::Duration;

use hqueue_protocol::generated::{TSubscriptionStatus, TWorkload};

use crate::subscription::TaskWorkload;
use crate::time::Moment;
use crate::wire::to_i64;

pub fn of_task(task: &TaskWorkload) -> TWorkload {
    TWorkload {
        ready: Some(to_i64(task.ready)),
        running: Some(to_i64(task.running)),
        waiting: Some(to_i64(task.waiting)),
        ready_seconds: Some(task.due.map_or(0.0, seconds_since).into()),
    }
}

pub fn seconds_since(moment: Moment) -> f64 {
    let milliseconds = Moment::now().0.saturating_sub(moment.0).max(0);
    Duration::from_millis(milliseconds.unsigned_abs()).as_secs_f64()
}

pub fn merge(a: &TSubscriptionStatus, b: &TSubscriptionStatus) -> TWorkload {
    add(&of_broker(a), &of_broker(b))
}

pub fn add(a: &TWorkload, b: &TWorkload) -> TWorkload {
    let sum = |a: Option<i64>, b: Option<i64>| a.into_iter().chain(b).reduce(i64::saturating_add);
    TWorkload {
        ready: sum(a.ready, b.ready),
        running: sum(a.running, b.running),
        waiting: sum(a.waiting, b.waiting),
        ready_seconds: a.ready_seconds.max(b.ready_seconds),
    }
}

/// A broker before 0.1.4 does not say what waits, so its messages count as ready unless it sends none.
fn of_broker(status: &TSubscriptionStatus) -> TWorkload {
    status.workload.clone().unwrap_or_else(|| {
        let lag = status.lag_messages.unwrap_or_default();
        let running = status.in_flight.unwrap_or_default().min(lag);
        let rest = lag.saturating_sub(running);
        let ready = if matches!(status.state.as_deref(), Some("paused" | "held")) { 0 } else { rest };
        TWorkload {
            ready: Some(ready),
            running: Some(running),
            waiting: Some(rest - ready),
            ready_seconds: if ready > 0 { status.lag_seconds } else { Some(0.0.into()) },
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sum_includes_the_lag_of_an_older_broker() {
        let workload = TWorkload { ready: Some(1), running: Some(2), waiting: Some(3), ready_seconds: Some(9.0.into()) };
        let new = TSubscriptionStatus { workload: Some(workload.clone()), ..Default::default() };
        let old = TSubscriptionStatus { workload: None, lag_messages: Some(30), in_flight: Some(10), ..Default::default() };
        assert_eq!(merge(&new, &old), TWorkload { ready: Some(21), running: Some(12), ..workload });
    }
}
