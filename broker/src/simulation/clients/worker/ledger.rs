//! The recent results that a worker reports as `finished`. No scenario reaches the protocol's limits on their size.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_protocol::generated::{TFinishedJobs, TMessageID};
use tokio::time::Instant;

/// How long an open stream keeps a result, as the protocol says.
const RECENT: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct Ledger {
    /// The results of each open stream, by broker.
    recent: BTreeMap<u8, Vec<(Instant, TFinishedJobs)>>,
    unconfirmed: Vec<TFinishedJobs>,
}

impl Ledger {
    pub(super) fn add(&mut self, broker: u8, result: TFinishedJobs) {
        self.recent.entry(broker).or_default().push((Instant::now(), result));
    }

    pub(super) fn add_unconfirmed(&mut self, result: TFinishedJobs) {
        self.unconfirmed.push(result);
    }

    /// Makes the recent results of a stream unconfirmed, and returns them.
    pub(super) fn end_stream(&mut self, broker: u8) -> Vec<TFinishedJobs> {
        let all = self.recent.remove(&broker).unwrap_or_default();
        let recent: Vec<_> = all.into_iter().filter(|(at, _)| at.elapsed() < RECENT).map(|(_, result)| result).collect();
        self.unconfirmed.extend_from_slice(&recent);
        merge(&recent)
    }

    /// A broker has pushed messages of this partition, so it has dealt with the results.
    pub(super) fn confirm(&mut self, broker: u8, partition: Option<i16>) {
        let confirmed = self.unconfirmed.extract_if(.., |result| result.partition_i_d == partition);
        self.recent.entry(broker).or_default().extend(confirmed.map(|result| (Instant::now(), result)));
    }

    pub(super) fn unconfirmed(&self) -> Vec<TFinishedJobs> {
        merge(&self.unconfirmed)
    }

    /// Plants a fault: the partition's earlier results pass for those of this epoch.
    pub(super) fn forge_epoch(&mut self, partition: Option<i16>, epoch: Option<i64>) {
        for (_, result) in self.recent.values_mut().flatten().filter(|(_, result)| result.partition_i_d == partition) {
            result.epoch = epoch;
        }
    }
}

/// Encodes a run of one id.
pub(super) fn run_of(id: &TMessageID) -> Vec<u8> {
    [&id.timestamp.unwrap().to_be_bytes()[..], &id.sequence_i_d.unwrap().to_be_bytes(), &1_u16.to_be_bytes()].concat()
}

/// Joins the consumed messages of each partition and epoch.
fn merge(results: &[TFinishedJobs]) -> Vec<TFinishedJobs> {
    let mut consumed: BTreeMap<_, Vec<u8>> = BTreeMap::new();
    let mut merged = Vec::new();
    for result in results {
        if result.failure.is_some() {
            merged.push(result.clone());
        } else {
            consumed.entry((result.partition_i_d, result.epoch)).or_default().extend(result.runs.iter().flatten());
        }
    }
    for ((partition, epoch), runs) in consumed {
        merged.push(TFinishedJobs::new(partition, epoch, runs, None, None, None, None));
    }
    merged
}
