//! Users' workloads, each of which gets worse without one of the rules in `flow`.
//!
//! The clock is simulated, so the figures do not depend on the machine. They leave out the cost in CPU, for which the number of
//! requests stands in. `HQUEUE_SEED` varies the handlers' times.

mod bursts;
mod receiver;
mod tests;
mod workload;

use std::collections::BTreeMap;

use hqueue_metadata::WebhookFormat;

use self::receiver::Receiver;
use self::workload::{Figures, Message, Workload};
use super::*;

fn run(workload: Workload) -> Figures {
    on_own_clock(async {
        let budget = DeliveryBudget::new(workload.memory);
        let mut neighbours = Vec::new();
        for _ in 0..workload.stalled_neighbours {
            neighbours.push(start(Workload { is_backlog_hanging: true, ..workload }, &budget).await);
        }
        let (simulation, receiver) = start(workload, &budget).await;
        let mut expected = if workload.is_backlog_hanging { 0 } else { workload.backlog };
        let mut live = 1..=workload.live;
        while !live.is_empty() || receiver.figures.lock().accepted < expected {
            let summary = || simulation.broker().subscription.worker(0).unwrap().summary(false);
            assert!(Duration::from_millis(receiver.now_ms()) < PATIENCE, "it does not end: {:?}", summary());
            sleep(Duration::from_millis(workload.interval_ms)).await;
            let mut burst = Vec::new();
            for number in live.by_ref().take(workload.burst as usize) {
                let message = match (number.is_multiple_of(workload.odd_every), workload.odd_ms) {
                    (false, _) => Message::Live { put_ms: receiver.now_ms() },
                    (true, 0) => Message::Hanging,
                    (true, _) => Message::Slow,
                };
                expected += u64::from(message != Message::Hanging);
                let key = if workload.has_quiet_partition { workload.partitions as u64 } else { workload.keys + number };
                burst.push((key, message));
            }
            put(&simulation, burst);
        }
        std::mem::take(&mut *receiver.figures.lock())
    })
}

/// Starts a subscriber, and puts its backlog.
async fn start(workload: Workload, budget: &Arc<DeliveryBudget>) -> (Simulation, Receiver) {
    let ordering = if workload.keys == 0 { MessageOrder::Partition } else { MessageOrder::Key };
    let seed = std::env::var("HQUEUE_SEED").map_or(1, |seed| seed.parse().unwrap());
    start_with(workload, ordering, seed, budget).await
}

async fn start_with(
    workload: Workload,
    ordering: MessageOrder,
    seed: u64,
    budget: &Arc<DeliveryBudget>,
) -> (Simulation, Receiver) {
    let options = SubscriptionConfig {
        ordering,
        call_timeout: Duration::from_millis(workload.timeout_ms),
        window_bytes: workload.window_bytes,
        batch_bytes: workload.window_bytes / 32,
        max_span: 1_000_000,
        max_attempts: 1000,
        ..SubscriptionConfig::default()
    };
    let receiver = Receiver::new(workload);
    let mut simulation = Simulation {
        partitions: workload.partitions + i16::from(workload.has_quiet_partition),
        instances: if workload.has_stuck_instance { 2 } else { 1 },
        connections: Some(workload.connections.map_or(Connections::Auto, Connections::Fixed)),
        budget: Arc::clone(budget),
        transports: Some(Arc::new(receiver.clone())),
        ..Simulation::new(seed, options, true)
    };
    simulation.restart().await;
    let mut options = simulation.record().options;
    options.set("calls", "unlimited").unwrap();
    options.webhook_format = Some(if workload.is_raw { WebhookFormat::Raw } else { WebhookFormat::Json });
    simulation.broker().subscription.set_options(&options);
    let message = if workload.is_backlog_hanging { Message::Hanging } else { Message::Backlog };
    let keys = workload.keys.max(workload.partitions.try_into().unwrap());
    let backlog: Vec<_> = (0..workload.backlog).map(|number| (number % keys, message)).collect();
    for messages in backlog.chunks(4000) {
        put(&simulation, messages.to_vec());
    }
    (simulation, receiver)
}

/// Each message comes with its key, which also chooses the partition.
fn put(simulation: &Simulation, messages: Vec<(u64, Message)>) {
    let mut batches = BTreeMap::<i16, PutBatch>::new();
    for (key, message) in messages {
        let partition = (key % u64::try_from(simulation.partitions).unwrap()).try_into().unwrap();
        batches.entry(partition).or_default().push(b"t", message.encode().as_bytes(), &[("hq-key", key.to_string().as_bytes())]);
    }
    for (partition, batch) in batches {
        drop(simulation.broker().store.append(partition, batch).unwrap());
        simulation.broker().waiters.committed(partition);
    }
}
