//! Applies the end of a call to its endpoint and its source.

use std::sync::Arc;

use hqueue_delivery::TopicId;

use super::batch::Batch;
use super::context::SenderContext;
use super::inquiry::StreakClaim;
use super::scheduler::ActiveCall;
use super::server::Endpoint;
use super::source::Source;
use crate::subscription::health::strongest_cause;
use crate::subscription::outcome::Outcome;

/// A planted fault for the simulation: a failure is judged as if its task had one more attempt.
#[cfg(test)]
pub static ADDS_AN_ATTEMPT: std::sync::OnceLock<()> = std::sync::OnceLock::new();

/// `acknowledged` messages were consumed before a failure.
pub async fn conclude(
    context: &SenderContext,
    endpoint: &Arc<Endpoint>,
    source: &Arc<dyn Source>,
    mut batch: Batch,
    active: &ActiveCall,
    outcome: &Outcome,
    acknowledged: u32,
) {
    #[cfg(test)]
    if let Some(task) = batch.task.as_mut().filter(|_| ADDS_AN_ATTEMPT.get().is_some()) {
        task.attempts = task.attempts.map(|attempts| attempts + 1);
    }
    let group = &context.group;
    let partition = source.partition();
    let age = active.trial.started.elapsed();
    batch.tally.age = age;
    context.reporter.counters.record_call(outcome, age);
    if matches!(outcome, Outcome::Consumed(_)) || acknowledged > 0 {
        context.reporter.trouble.on_accepted();
    }
    let is_excused = match outcome {
        Outcome::Deferred { .. } => true,
        Outcome::Unsent(_) => endpoint.is_cut_off(),
        Outcome::Busy { .. } | Outcome::Rejected(_) => context.options().notifies_only_on_errors(),
        _ => false,
    };
    if is_excused {
        context.reporter.trouble.on_excused();
    } else if outcome.is_failure() {
        let repeated = (acknowledged == 0 && is_repeated_failure(context, &batch, outcome)).then_some(batch.first);
        context.reporter.trouble.on_call_failed(outcome.error().unwrap_or("the endpoint is busy"), repeated);
    }
    if let Outcome::Consumed(count) = outcome {
        group.on_consumed(endpoint, active, batch.tasks_of(*count));
    } else if acknowledged > 0 {
        group.on_consumed(endpoint, active, batch.tasks_of(acknowledged));
        Arc::clone(source).acknowledge(&mut batch, acknowledged);
    }
    // The address, a header or a secret has changed during the request, which would have ended the wait.
    batch.exchange.retry_after.take_if(|_| endpoint.closed.is_cancelled() && !context.scope.stop.is_cancelled());
    let task = if outcome.is_failure() { group.judged_task(&batch) } else { None };
    let _claim = inquire(context, endpoint, partition, task, &mut batch, outcome).await;
    group.end_call(endpoint, source, active, batch, task, outcome);
    if outcome.is_failure() {
        group.on_failed(endpoint, source, task);
        context.watch_owners();
    }
    group.review(endpoint);
}

/// Whether the call has reached the endpoint with only one message, which had failed before in a way that counts for `--notify`.
fn is_repeated_failure(context: &SenderContext, batch: &Batch, outcome: &Outcome) -> bool {
    // Busy answers set `since` too, but are not among the `failures`.
    let was_busy = batch.suspicion.since.is_some() && !context.options().notifies_only_on_errors();
    let has_failed = batch.suspicion.failures > 0 || was_busy || batch.is_redelivery || batch.is_retry;
    has_failed && batch.messages == 1 && !matches!(outcome, Outcome::Unsent(_))
}

/// Asks the other brokers about a failure, unless this one has evidence of its own.
async fn inquire<'a>(
    context: &'a SenderContext,
    endpoint: &Endpoint,
    partition: i16,
    task: Option<TopicId>,
    batch: &mut Batch,
    outcome: &Outcome,
) -> Option<StreakClaim<'a>> {
    let inquiry = context.inquiry.as_ref()?;
    let facts = batch.facts(strongest_cause(outcome, batch.suspicion)?, &context.options());
    if !facts.needs_grounds() || context.group.has_evidence(endpoint, task, batch.suspicion.since) {
        return None;
    }
    batch.free_bodies();
    Some(Box::pin(inquiry.about((partition, batch.first), task)).await)
}
