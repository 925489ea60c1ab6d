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
        retrying: Some(to_i64(task.retrying)),
        ready_seconds: Some(task.due.map_or(0.0, seconds_since).into()),
    }
}

pub fn seconds_since(moment: Moment) -> f64 {
    let milliseconds = Moment::now().0.saturating_sub(moment.0).max(0);
    Duration::from_millis(milliseconds.unsigned_abs()).as_secs_f64()
}

pub fn merge(a: &TSubscriptionStatus, b: &TSubscriptionStatus) -> Option<TWorkload> {
    a.workload.iter().chain(&b.workload).cloned().reduce(|a, b| add(&a, &b))
}

pub fn add(a: &TWorkload, b: &TWorkload) -> TWorkload {
    let sum = |a: Option<i64>, b: Option<i64>| a.into_iter().chain(b).reduce(i64::saturating_add);
    TWorkload {
        ready: sum(a.ready, b.ready),
        running: sum(a.running, b.running),
        waiting: sum(a.waiting, b.waiting),
        retrying: sum(a.retrying, b.retrying),
        ready_seconds: a.ready_seconds.max(b.ready_seconds),
    }
}
