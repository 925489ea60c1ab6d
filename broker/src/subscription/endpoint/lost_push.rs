//! Finds out from a worker's new stream what has become of a push on its broken one.

use hqueue_delivery::{End, Finished, Proof};

use super::batch::Batch;
use crate::subscription::outcome::Outcome;
use crate::subscription::transport::{Link, NamedJob};

#[derive(Debug)]
pub(super) enum Trace {
    /// The worker holds this job, which begins at this position of the push. If `is_proven`, it has consumed the messages before it.
    Running { job: NamedJob, position: u32, is_proven: bool },
    /// The push has ended with this outcome. If that is a failure, so many messages were consumed before it.
    Ended(Outcome, u32),
    /// This many messages were consumed, which may be none, and nothing is known of the others.
    Consumed(u32),
}

pub(super) fn trace(link: &Link, partition: i16, batch: &mut Batch) -> Trace {
    let mut results = link.finished(partition);
    results.retain(|result| is_of_push(result, batch));
    let (successes, failures): (Vec<_>, Vec<_>) = results.into_iter().partition(|result| result.is_consumed());
    let has_succeeded = |id| successes.iter().any(|result| result.has_succeeded && result.contains(id));
    batch.exchange.succeeded_to = batch.free_bodies().iter().copied().take_while(|id| has_succeeded(*id)).last();
    let Batch { attempts, may_have_run, messages, .. } = *batch;
    let ids = batch.free_bodies();
    let open = ids.iter().zip(0..).find(|(id, _)| !successes.iter().any(|result| result.contains(**id)));
    let consumed = open.map_or(messages, |(_, position)| position);

    let named_at = |position: u32| Some((position, link.named_prefix(partition, ids.get(position as usize..)?)?));
    if let Some((position, job)) = (0..messages).find_map(named_at) {
        // Without results, the job is known to belong to this push only if none of the messages has had an earlier run.
        let is_proven = position <= consumed || (!may_have_run && job.attempt == 1);
        return Trace::Running { job, position, is_proven };
    }

    let Some((id, _)) = open else { return Trace::Ended(Outcome::Consumed(messages), 0) };
    let attempt = if consumed == 0 { attempts.saturating_add(1) } else { 1 };
    match failures.iter().find(|result| result.attempt == attempt && result.contains(*id)) {
        Some(result) if matches!(result.end, End::Failed(_)) => Trace::Ended(Outcome::Failed(result.error.to_string()), consumed),
        Some(result) => Trace::Ended(Outcome::Rejected(result.error.to_string()), consumed),
        None => Trace::Consumed(consumed),
    }
}

fn is_of_push(result: &Finished, batch: &Batch) -> bool {
    match (result.proof, batch.epoch) {
        (Proof::Epoch(reported), Some(epoch)) => reported == epoch || (batch.is_adopted && reported.has_lineage_of(epoch)),
        _ => false,
    }
}
