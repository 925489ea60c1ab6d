//! Measures a partition's lag. Every figure about a backlog comes from [`calculate`].

use std::sync::Arc;

use hqueue_storage::store::StoreError;
use tokio::time::Instant;

use super::snapshot::{Load, Snapshot};
use super::store_counts::StoreCounts;
use super::task_load::Basis;
use super::workload::{Workload, prepare_workload};
use crate::subscription::worker::expiry::losses;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;
use crate::time::Moment;

/// How much a measurement finds out. Each level includes those before it, and can take more reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LagDetail {
    Count,
    Age,
    /// Also counts the messages that have expired. What is not counted by `deadline` is ready for a later measurement.
    Workload {
        deadline: Instant,
    },
}

/// The default stands for an unknown lag.
#[derive(Debug, Default)]
pub struct MeasuredLag {
    pub messages: u64,
    pub is_exact: bool,
    /// The store has been asked, so `messages` is not too low.
    pub is_whole: bool,
    /// When the oldest unfinished message arrived, leaving out the jobs that are in their first attempt.
    pub oldest: Option<Moment>,
    pub workload: Workload,
}

impl SubscriptionWorker {
    /// Reads about `max_inspected` messages at most. Beyond that, the lag of a subscriber with a filter is an upper bound.
    pub async fn measure_lag(self: &Arc<Self>, detail: LagDetail, max_inspected: u64) -> Result<MeasuredLag, StoreError> {
        let committed = match self.context.store.committed(self.partition()) {
            Err(StoreError::NotHeld { .. }) => return Ok(MeasuredLag::default()),
            found => found?,
        };
        if committed.last <= Some(self.checkpoint().id) {
            return Ok(MeasuredLag { is_exact: true, is_whole: true, ..MeasuredLag::default() });
        }
        if let LagDetail::Workload { deadline } = detail {
            prepare_workload(self, deadline).await;
        }
        let mut snapshot = Snapshot::take(self, detail);
        // A survey is finding the same messages. Only a count by topics does not have to read them.
        if self.awaits_survey() && (detail != LagDetail::Count || !self.filter().conditions().is_empty()) {
            return Ok(calculate(snapshot, StoreCounts::default()));
        }
        let mut counts = Box::pin(StoreCounts::read(self, &snapshot, detail, max_inspected)).await?;
        let lacks_read = counts.read.is_some();
        if snapshot.load.is_some() && Box::pin(losses::notice_for_status(self, lacks_read)).await {
            snapshot = Snapshot::take(self, detail);
            counts = Box::pin(StoreCounts::read(self, &snapshot, detail, max_inspected)).await?;
        }
        Ok(MeasuredLag { is_whole: true, ..calculate(snapshot, counts) })
    }
}

fn calculate(snapshot: Snapshot, counts: StoreCounts) -> MeasuredLag {
    let read = counts.read.map_or(snapshot.unfinished, |stored| stored.min(snapshot.unfinished));
    let unread = counts.unread.saturating_sub(snapshot.finished_unread);
    let oldest_read =
        snapshot.oldest_not_running.filter(|_| read > 0).map(|id| counts.first_stored.map_or(id, |first| first.max(id)));
    let oldest = oldest_read.or(counts.first_unread.filter(|_| unread > 0));
    let messages = read + unread;
    let read_to = Moment(snapshot.read_to.timestamp);
    let workload = snapshot.load.filter(|_| messages > 0).map(|load| divide(load, read, unread, read_to, &counts));
    MeasuredLag {
        messages,
        is_exact: counts.is_exact,
        is_whole: false,
        oldest: oldest.map(|id| Moment(id.timestamp)),
        workload: workload.unwrap_or_default(),
    }
}

/// Divides the `read` and the `unread` part of a lag into ready, running and waiting messages, in all and for each task.
fn divide(load: Load, read: u64, unread: u64, read_to: Moment, counts: &StoreCounts) -> Workload {
    let Load { mut known, is_suspended, paused, totals } = load;
    let running = known.running.min(read);
    let retrying = known.retrying.min(read - running);
    let mut workload = Workload { running, retrying, lacks_tasks: totals.is_none(), ..Workload::default() };
    if !is_suspended {
        let ready_read = known.ready.min(read - running);
        let ready_unread = if known.holds_unread { 0 } else { unread.saturating_sub(counts.paused) };
        let read_due = known
            .due_ms
            .filter(|_| ready_read > 0)
            .map(|due_ms| counts.first_stored.map_or(due_ms, |id| due_ms.max(id.timestamp)));
        let first_ready = counts.first_unpaused.filter(|_| ready_unread > 0);
        let unread_due = first_ready.and_then(|id| known.unread_freed_ms.max(Some(id.timestamp)));
        workload.ready = ready_read + ready_unread;
        workload.due = read_due.into_iter().chain(unread_due).min().map(Moment);
    }
    if let Some(totals) = totals.filter(|totals| !totals.is_empty()) {
        for (task, jobs) in &counts.other_calls {
            known.tasks.entry(*task).or_default().running += jobs;
        }
        let lag = read + unread;
        let waiting = lag - workload.ready - running;
        let other_due = known.other_due_ms.map_or(read_to, |due_ms| read_to.min(Moment(due_ms)));
        let basis = Basis { lag, waiting, retrying, due: workload.due, other_due, known: known.tasks, paused };
        workload.add_tasks(basis.divide(totals));
    }
    workload
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::id::MessageId;

    use super::*;

    const fn id(timestamp: i64) -> MessageId {
        MessageId::new(timestamp, 0)
    }

    /// Of four unfinished messages, one is running and one has been ready since the time 20. Five more are unread.
    fn inputs() -> (Snapshot, StoreCounts) {
        let mut load = Load::default();
        load.known.running = 1;
        load.known.add_ready(1, Some(20));
        let snapshot =
            Snapshot { read_to: id(40), unfinished: 4, oldest_not_running: Some(id(15)), ..Snapshot::at(id(10), Some(load)) };
        let first = Some(id(50));
        (snapshot, StoreCounts { unread: 5, first_unread: first, first_unpaused: first, ..StoreCounts::default() })
    }

    fn figures(lag: &MeasuredLag) -> (u64, u64, u64, Option<i64>, Option<i64>) {
        let Workload { ready, running, due, .. } = lag.workload;
        (lag.messages, ready, running, lag.oldest.map(|at| at.0), due.map(|at| at.0))
    }

    #[test]
    fn read_and_unread_messages_add_up() {
        let (snapshot, counts) = inputs();
        assert_eq!(figures(&calculate(snapshot, counts)), (9, 6, 1, Some(15), Some(20)));
    }

    #[test]
    fn messages_that_the_store_has_lost_or_that_are_paused_are_left_out() {
        let (snapshot, counts) = inputs();
        let counts = StoreCounts { read: Some(0), paused: 2, first_unpaused: Some(id(60)), ..counts };
        assert_eq!(figures(&calculate(snapshot, counts)), (5, 3, 0, Some(50), Some(60)));
    }
}
