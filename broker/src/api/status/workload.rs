//! The ready, running and waiting messages of a subscription, over several brokers.

use hqueue_protocol::generated::{TSubscriptionStatus, TWorkload};

pub fn merge(a: &TSubscriptionStatus, b: &TSubscriptionStatus) -> TWorkload {
    let a = of_broker(a);
    let b = of_broker(b);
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
