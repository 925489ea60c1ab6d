//! The workers in a subscriber's status.
//!
//! Slots can be taken by jobs that hang after their timeout, or by those of another broker or subscriber. A broker learns that only when
//! the worker declines a job. Until then, `running` and `full_seconds` can be too low.

use std::collections::BTreeMap;

use hqueue_protocol::generated::TWorkerStatus;

use crate::subscription::Subscription;
use crate::wire::{to_i32, to_i64};

/// The names of tasks that all workers list together, which keeps a status near 1 MiB.
const MAX_NAMES: usize = 25_000;

pub fn of_subscription(subscription: &Subscription) -> Option<Vec<TWorkerStatus>> {
    let endpoints = subscription.attached_workers();
    let workers = endpoints.iter().filter_map(|endpoint| {
        let link = endpoint.worker.as_ref().filter(|link| !link.is_closed())?;
        let worker = link.worker()?;
        let slots = endpoint.slots()?;
        let (running, full_for) = link.occupancy(slots);
        let names = link.task_names().iter().take(MAX_NAMES / endpoints.len());
        Some(TWorkerStatus {
            name: Some(endpoint.spec.address.clone()),
            slots: Some(to_i32(slots)),
            running: Some(to_i32(running)),
            tasks: link.tasks().map(|_| names.map(|topic| topic.name.to_vec()).collect()),
            full_ms: full_for.map(|time| to_i64(time.as_millis())),
            process: Some(format!("{:016x}", worker.main_id)),
            own_slots: worker.has_own_slots().then_some(true),
        })
    });
    merge(Some(workers.collect()), None)
}

/// One entry for each worker, sorted by name.
pub fn merge(a: Option<Vec<TWorkerStatus>>, b: Option<Vec<TWorkerStatus>>) -> Option<Vec<TWorkerStatus>> {
    let mut by_name = BTreeMap::new();
    for mut worker in a.into_iter().chain(b).flatten() {
        if let Some(earlier) = by_name.remove(&worker.name) {
            worker = combine(earlier, worker);
        }
        by_name.insert(worker.name.clone(), worker);
    }
    (!by_name.is_empty()).then(|| by_name.into_values().collect())
}

/// The brokers share the slots. One that has found the worker full is told when any slot comes free, so the longest time holds.
fn combine(a: TWorkerStatus, b: TWorkerStatus) -> TWorkerStatus {
    let slots = a.slots.max(b.slots);
    let running = a.running.into_iter().chain(b.running).reduce(i32::saturating_add).min(slots);
    let full_ms = a.full_ms.max(b.full_ms).or((running == slots).then_some(0));
    TWorkerStatus {
        name: a.name,
        slots,
        running,
        tasks: a.tasks.or(b.tasks),
        full_ms,
        process: a.process.or(b.process),
        own_slots: a.own_slots.or(b.own_slots),
    }
}
