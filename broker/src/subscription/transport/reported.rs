//! The recent results that a worker has brought from its earlier streams.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{End, Epoch, Finished, IdRun, Proof, Reply, TaskList};
use hqueue_protocol::generated::{TFinishedJobs, TPushFailure};
use tokio::time::Instant;

use super::frames::one_line;
use super::worker::Worker;
use crate::subscription::outcome::Outcome;

/// How long results are kept, in case this broker takes over their partition.
pub(super) const KEEP_RESULTS: Duration = Duration::from_secs(120);
/// The full lists of four streams. Further results are ignored, so those jobs may run again.
const MAX_MESSAGES: u64 = 400_000;
/// A timestamp, a sequence number and a count.
const RUN_BYTES: usize = 12;
/// What the table and the allocator add to a result.
const ENTRY_BYTES: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Reported {
    /// In the order of their arrival.
    partitions: BTreeMap<i16, Vec<(Instant, Arc<Finished>)>>,
    messages: u64,
    bytes: usize,
}

impl Reported {
    /// Ignores results that are invalid, or for which `charge` has no memory. It gets the size of the whole table.
    pub(super) fn add(&mut self, jobs: &TFinishedJobs, worker: Option<&Worker>, charge: impl FnOnce(usize) -> bool) {
        let tasks = worker.and_then(|worker| worker.tasks.as_ref());
        let Some((partition, mut finished)) = jobs.partition_i_d.zip(parse(jobs, tasks)) else { return };
        finished.worker = worker.and_then(|worker| worker.address.clone());
        finished.worker_id = worker.map(|worker| worker.id);
        finished.has_succeeded = jobs.succeeded == Some(true);
        let messages = self.messages + finished.messages();
        let bytes = self.bytes + finished.bytes() + ENTRY_BYTES;
        if messages <= MAX_MESSAGES && charge(bytes) {
            self.messages = messages;
            self.bytes = bytes;
            self.partitions.entry(partition).or_default().push((Instant::now(), Arc::new(finished)));
        }
    }

    pub(super) fn of(&self, partition: i16) -> Vec<Arc<Finished>> {
        self.partitions.get(&partition).into_iter().flatten().map(|(_, finished)| Arc::clone(finished)).collect()
    }

    /// The partitions that it has results of, each with the time of the latest report.
    pub(super) fn partitions(&self) -> BTreeMap<i16, Instant> {
        self.partitions.iter().filter_map(|(partition, results)| Some((*partition, results.last()?.0))).collect()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn expire(&mut self) {
        self.partitions.retain(|_, results| {
            let expired = results.partition_point(|(at, _)| at.elapsed() >= KEEP_RESULTS);
            for (_, finished) in results.drain(..expired) {
                self.messages -= finished.messages();
                self.bytes -= finished.bytes() + ENTRY_BYTES;
            }
            !results.is_empty()
        });
    }
}

fn parse(jobs: &TFinishedJobs, tasks: Option<&Arc<TaskList>>) -> Option<Finished> {
    let proof = Proof::Epoch(Epoch::from_bits(jobs.epoch?.cast_unsigned()));
    let (runs @ [_, ..], []) = jobs.runs.as_ref()?.as_chunks::<RUN_BYTES>() else { return None };
    let runs = runs.iter().take(usize::try_from(MAX_MESSAGES).ok()?).map(parse_run).collect::<Option<_>>()?;
    let reason = jobs.reason.as_ref().map(|reason| one_line(reason.as_bytes())).filter(|reason| !reason.is_empty());
    let (end, outcome) = match jobs.failure.filter(|failure| *failure != 0).map(TPushFailure) {
        None => return Some(Finished::new(proof, runs, End::Reply(Reply::All), 0, "")),
        Some(TPushFailure::FAILED) => (End::Failed(tasks.cloned()), Outcome::failed(reason)),
        Some(TPushFailure::REJECTED) => (End::Reply(Reply::Rejected), Outcome::rejected(reason.as_deref())),
        Some(_) => return None,
    };
    let attempt = u32::try_from(jobs.attempt?).ok().filter(|attempt| *attempt > 0)?;
    Some(Finished::new(proof, runs, end, attempt, outcome.error()?)).filter(|finished| finished.messages() == 1)
}

fn parse_run(bytes: &[u8; RUN_BYTES]) -> Option<IdRun> {
    let (timestamp, rest) = bytes.split_first_chunk()?;
    IdRun::new(i64::from_be_bytes(*timestamp), i16::from_be_bytes(*rest.first_chunk()?), u16::from_be_bytes(*rest.last_chunk()?))
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::id::MessageId;

    use super::*;

    fn run(timestamp: i64, sequence: i16, count: u16) -> Vec<u8> {
        [&timestamp.to_be_bytes()[..], &sequence.to_be_bytes(), &count.to_be_bytes()].concat()
    }

    fn consumed(runs: Vec<u8>) -> TFinishedJobs {
        TFinishedJobs::new(3, 7, runs, None, None, None, None)
    }

    #[test]
    fn runs_may_overlap_and_come_in_any_order() {
        let finished = parse(&consumed([run(9, 4, 2), run(9, 0, 2), run(9, 1, 2)].concat()), None).unwrap();
        let listed: Vec<i16> = (0..8).filter(|sequence| finished.contains(MessageId::new(9, *sequence))).collect();
        assert_eq!((listed, finished.messages()), (vec![0, 1, 2, 4, 5], 5));
    }

    #[test]
    fn a_malformed_result_finishes_nothing() {
        for runs in [vec![], vec![0; 13], run(-1, 0, 1), run(9, -1, 2), run(9, 0, 0), run(9, i16::MAX, 2), run(i64::MAX, 0, 1)] {
            assert_eq!(parse(&consumed(runs.clone()), None), None, "{runs:?}");
        }
        let failed =
            |failure, attempt, count| parse(&TFinishedJobs::new(3, 7, run(9, 0, count), failure, attempt, None, None), None);
        assert_eq!([failed(2, 1, 1), failed(99, 1, 1), failed(1, 0, 1), failed(3, 1, 2)], [None, None, None, None]);
        assert_eq!(failed(3, 1, 1).unwrap().end, End::Reply(Reply::Rejected));
    }

    #[tokio::test(start_paused = true)]
    async fn results_are_bounded_charged_and_expire() {
        let mut reported = Reported::default();
        reported.add(&consumed(run(1, 0, 1)), None, |_| false);
        for timestamp in 0..100 {
            reported.add(&consumed(run(timestamp, 0, 10_000)), None, |_| true);
        }
        assert_eq!(reported.of(3).iter().map(|finished| finished.messages()).sum::<u64>(), MAX_MESSAGES);
        tokio::time::advance(KEEP_RESULTS).await;
        reported.expire();
        assert_eq!((reported.partitions().len(), reported.bytes(), reported.messages), (0, 0, 0));
    }
}
