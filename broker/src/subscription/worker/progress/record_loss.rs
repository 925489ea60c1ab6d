//! What a worker does when its record is gone or damaged. Either way, the operator learns that finished messages come again.

use std::sync::Arc;

use hqueue_delivery::Event;
use hqueue_protocol::id::MessageId;

use super::RecordDamage;
use crate::partition::count_between;
use crate::subscription::report::{LOSS_SHOWN_MS, Reporter};
use crate::subscription::worker::context::WorkerContext;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;
use crate::time::Moment;

/// With a filter, a longer backlog gets an upper bound. This many take about a hundredth of a second.
const MAX_INSPECTED: u64 = 100_000;

pub fn log_restart(context: &WorkerContext, partition: i16, reason: &str) {
    let Reporter { queue, name: subscriber, .. } = &*context.reporter;
    tracing::error!(
        queue,
        subscriber,
        partition,
        event = "record_lost",
        "the record of waiting messages is unusable, so delivery repeats everything after the checkpoint: {reason}"
    );
}

/// Also makes `status` say so.
pub(super) fn report_restart(context: &WorkerContext, partition: i16, reason: &str) {
    log_restart(context, partition, reason);
    let now = Moment::now();
    let text = format!(
        "partition {partition} lost its record of waiting messages at {now}, and repeats everything after its checkpoint: {reason}"
    );
    context.reporter.record_notice.set(Some((text, Moment(now.0 + LOSS_SHOWN_MS))));
}

/// Stops the partition until a seek.
pub async fn stop(worker: &Arc<SubscriptionWorker>, reason: String) {
    let context = &worker.context;
    let partition = worker.partition();
    let first = worker.update(|state| {
        state.reading.restart();
        state.handle(Event::RecordDamaged);
        let first = state.delivery.report().checkpoint.id.successor();
        state.progress.damage = Some(Box::new(RecordDamage { reason: reason.clone(), first, messages: None }));
        state.is_stopped().then_some(first)
    });
    let Some(first) = first else { return };
    let Reporter { queue, name: subscriber, .. } = &*context.reporter;
    tracing::error!(
        queue,
        subscriber,
        partition,
        event = "record_damaged",
        "the record of waiting messages is damaged, so delivery waits for a seek: {reason}"
    );
    let count = count_between(&*context.store, partition, &context.filter(), first..MessageId::MAX, MAX_INSPECTED).await;
    if let Some(damage) = &mut worker.lock().progress.damage {
        damage.messages = count.ok().map(|count| count.messages);
    }
}
