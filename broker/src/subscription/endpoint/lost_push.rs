//! Finds out from a worker's new stream what has become of a push on its broken one.
//!
//! The push may never have arrived, and the worker may be naming an earlier run of one of its messages. So a message counts as consumed
//! only if the worker reports that very message, and a run that has ended counts only if it fits the push.

use std::time::Duration;

use hqueue_delivery::{End, Finished, Proof};

use super::batch::Batch;
use super::flight::Flight;
use crate::subscription::outcome::Outcome;
use crate::subscription::transport::{Link, NamedJob};

/// A worker's clock may be this much ahead through rounding, in addition to 1% of the time that it has measured.
const CLOCK_SLACK: Duration = Duration::from_millis(20);

/// A planted fault for the simulation: any named run proves that the earlier messages of a first push were consumed.
#[cfg(test)]
pub static TRUSTS_NAMES: std::sync::OnceLock<()> = std::sync::OnceLock::new();

#[derive(Debug)]
pub(super) enum Trace {
    /// The worker holds this job, which begins at this position of the push. If `is_proven`, it has reported the messages before it.
    Running { job: NamedJob, position: u32, is_proven: bool },
    /// The push has ended with this outcome. If that is a failure, so many messages were consumed before it.
    Ended(Outcome, u32),
    /// This many messages were consumed, which may be none, and nothing is known of the others.
    Consumed(u32),
}

pub(super) fn trace(link: &Link, flight: &mut Flight<'_>) -> Trace {
    let partition = flight.source.partition();
    let batch = &mut *flight.batch;
    let mut results = link.finished(partition);
    results.retain(|result| is_of_push(result, batch));
    let (successes, mut failures): (Vec<_>, Vec<_>) = results.into_iter().partition(|result| result.is_consumed());
    let has_succeeded = |id| successes.iter().any(|result| result.has_succeeded && result.contains(id));
    batch.exchange.succeeded_to = batch.free_bodies().iter().copied().take_while(|id| has_succeeded(*id)).last();
    let Batch { attempts, messages, .. } = *batch;
    let ids = batch.free_bodies().to_vec();
    let open = ids.iter().zip(0..).find(|(id, _)| !successes.iter().any(|result| result.contains(**id)));
    let consumed = open.map_or(messages, |(_, position)| position);

    for position in 0..messages {
        for job in link.named_prefixes(partition, ids.get(position as usize..).unwrap_or_default()) {
            #[cfg(test)]
            if TRUSTS_NAMES.get().is_some() && !flight.batch.may_have_run && job.attempt == 1 {
                return Trace::Running { job, position, is_proven: true };
            }
            if !(job.has_ended() && is_earlier_run(&job, flight)) {
                return Trace::Running { job, position, is_proven: position <= consumed };
            }
        }
    }

    let Some((id, _)) = open else { return Trace::Ended(Outcome::Consumed(messages), 0) };
    let attempt = if consumed == 0 { attempts.saturating_add(1) } else { 1 };
    let may_be_earlier = consumed == 0 && has_uncounted_failures(flight.batch);
    failures.retain(|result| !(may_be_earlier && matches!(result.end, End::Failed(_))));
    match failures.iter().find(|result| result.attempt == attempt && result.contains(*id)) {
        Some(result) if matches!(result.end, End::Failed(_)) => Trace::Ended(Outcome::Failed(result.error.to_string()), consumed),
        Some(result) => Trace::Ended(Outcome::Rejected(result.error.to_string()), consumed),
        None => Trace::Consumed(consumed),
    }
}

fn is_earlier_run(job: &NamedJob, flight: &Flight<'_>) -> bool {
    let batch = &*flight.batch;
    let is_counted = job.ids.first() == Some(&batch.first) && (1..=batch.attempts).contains(&job.attempt);
    if batch.is_adopted {
        // The time of its push is unknown.
        let is_other_run = job.epoch.zip(batch.adopted_epoch).is_some_and(|(named, began)| named != began);
        return is_counted || (is_other_run && job.epoch != batch.epoch) || flight.source.is_outdated(job);
    }
    let has_other_epoch = (job.epoch.is_some() || job.was_over) && job.epoch != batch.epoch;
    // If it was a success, a worker that says `was_over` also has it among its results.
    let may_be_uncounted = job.was_over && job.epoch.is_some() && has_uncounted_failures(batch);
    // A deferral changes neither the attempt nor the epoch.
    let push_age = flight.active.trial.started.elapsed();
    is_counted || has_other_epoch || may_be_uncounted || job.present_age() > push_age + push_age / 100 + CLOCK_SLACK
}

/// A failure that has not counted, as in an outage, has the same attempt as the next push.
fn has_uncounted_failures(batch: &Batch) -> bool {
    batch.own_attempts().is_none() && batch.suspicion.failures > batch.attempts
}

fn is_of_push(result: &Finished, batch: &Batch) -> bool {
    match (result.proof, batch.epoch) {
        (Proof::Epoch(reported), Some(epoch)) => {
            reported == epoch || (batch.adopted_epoch == Some(reported) && reported.has_lineage_of(epoch))
        }
        _ => false,
    }
}
