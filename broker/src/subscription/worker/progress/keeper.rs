//! The task that loads and writes a worker's record. It runs only while the state machine has something for it to do.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Action, Census, Demand, Event, Need, Occasion, Phase, Query, Rows, Token};
use hqueue_protocol::stored::StoredMessage;
use hqueue_storage::delayed::Row;
use hqueue_storage::store::{Committed, StoreError};
use parking_lot::Mutex;
use tokio::sync::{MutexGuard, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use super::{ProgressState, RecordFault, record_loss, store_deferred};
use crate::subscription::records::{RecordError, RecordHandle};
use crate::subscription::report::Reporter;
use crate::subscription::worker::read::filter_change;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A shutdown or handover has 8 s in all, and the checkpoint still has to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(4);
/// Lookups wait for a write of the record, so a slow metadata store may delay that only briefly.
const STREAK_TIMEOUT: Duration = Duration::from_millis(250);
/// Opening a record takes a few rounds of scans. Whatever is left is loaded in the background.
const OPENING_ROUNDS: usize = 4;
/// A write with this many changes may have been cut short, so a flush continues with another.
const LARGE_WRITE: usize = 1000;
/// The lanes of this many jobs may exceed the memory, by about half a megabyte.
pub const PAGE_JOBS: usize = 512;

/// What the task does next.
enum Step {
    Work { scans: bool, write: Option<Occasion> },
    Sleep(Instant),
    End,
}

/// Exclusive access to the record. No lane is evicted while it exists.
#[derive(Debug)]
pub struct Keeper<'a> {
    worker: &'a Arc<SubscriptionWorker>,
    handle: MutexGuard<'a, Option<Box<RecordHandle>>>,
}

/// Starts or wakes the task if the state calls for it.
pub fn schedule(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState, now: Instant) {
    if state.progress.is_deferred || (state.progress.is_running && !state.progress.is_sleeping) {
        return;
    }
    match next_step(worker, state, now) {
        Step::End => {}
        Step::Sleep(_) if state.progress.is_running => {}
        _ if worker.context.scope.stop.is_cancelled() => {}
        _ if !std::mem::replace(&mut state.progress.is_running, true) => worker.context.scope.spawn(run(Arc::clone(worker))),
        _ => {
            state.progress.is_sleeping = false;
            worker.progress_locks.has_upkeep.notify_one();
        }
    }
}

fn next_step(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState, now: Instant) -> Step {
    let is_closed = state.is_closed();
    let progress = &mut state.progress;
    let needs_scan = state.delivery.needs(Need::Scan);
    let needs_eviction = state.delivery.needs(Need::Eviction);
    let has_changes = state.delivery.needs(Need::Write);
    if !needs_scan {
        progress.scan_failure = None;
    }
    if !needs_eviction && !has_changes {
        progress.write_failure = None;
    }
    if is_closed || !(needs_scan || needs_eviction || has_changes) {
        return Step::End;
    }
    let retry_at = |failure: &Option<Box<RecordFault>>| failure.as_ref().map_or(now, |failure| failure.retry_at);
    let scan_at = needs_scan.then(|| retry_at(&progress.scan_failure));
    // Lookups come first, because the record cannot pass a message that waits for one.
    let evicts = needs_eviction && !state.delivery.needs(Need::Lookup);
    let interval = has_changes.then(|| *progress.write_at.get_or_insert_with(|| worker.context.records.next_write(now)));
    let write_at = if evicts { Some(now) } else { interval }.map(|at| at.max(retry_at(&progress.write_failure)));
    let occasion = if evicts { Occasion::Memory } else { Occasion::Interval };
    let scans = scan_at.is_some_and(|at| at <= now);
    let write = write_at.filter(|at| *at <= now).map(|_| occasion);
    if scans || write.is_some() {
        return Step::Work { scans, write };
    }
    scan_at.into_iter().chain(write_at).min().map_or(Step::End, Step::Sleep)
}

async fn run(worker: Arc<SubscriptionWorker>) {
    let stop = &worker.context.scope.stop;
    while !stop.is_cancelled() {
        let step = {
            let mut state = worker.lock();
            let step = next_step(&worker, &mut state, Instant::now());
            state.progress.is_running = !matches!(step, Step::End);
            state.progress.is_sleeping = matches!(step, Step::Sleep(_));
            if !state.progress.is_running {
                state.progress.write_at = None;
            }
            step
        };
        match step {
            Step::End => return,
            Step::Sleep(until) => {
                _ = stop.run_until_cancelled(timeout_at(until, worker.progress_locks.has_upkeep.notified())).await
            }
            Step::Work { scans, write } => {
                let work = async {
                    let mut keeper = Keeper::new(&worker).await;
                    if scans {
                        keeper.load(Rows::Needed).await;
                    }
                    if let Some(occasion) = write {
                        keeper.write(occasion).await;
                    }
                };
                worker.context.scope.abort.run_until_cancelled(Box::pin(work)).await;
                tokio::task::yield_now().await;
            }
        }
    }
}

/// Reads the head of the record that the checkpoint names, and its first lanes.
pub async fn open(worker: &Arc<SubscriptionWorker>) {
    let load = async {
        let mut keeper = Keeper::new(worker).await;
        for _ in 0..OPENING_ROUNDS {
            keeper.load(Rows::Needed).await?;
        }
        Some(())
    };
    // The task continues after a failure.
    let _ = timeout(FLUSH_TIMEOUT, Box::pin(load)).await;
}

/// Like [`flush`], and also waits for a write that is under way, which may yet fail.
pub async fn confirm(worker: &Arc<SubscriptionWorker>) -> bool {
    let is_idle = timeout(FLUSH_TIMEOUT, Keeper::new(worker)).await.is_ok();
    is_idle && flush(worker).await
}

/// Writes whatever a restart would lose, and returns whether that has succeeded.
pub async fn flush(worker: &Arc<SubscriptionWorker>) -> bool {
    store_deferred(worker);
    let has_changes = || {
        let state = worker.lock();
        !state.checkpoint.is_detached() && state.delivery.needs(Need::Write)
    };
    worker.lock().handle(Event::Review { wall_ms: worker.context.store.now().latest_ms });
    if !has_changes() {
        return true;
    }
    let write = async {
        let mut keeper = Keeper::new(worker).await;
        // The first write may only repeat one that has failed.
        let mut is_first = true;
        while has_changes() {
            while worker.lock().delivery.needs(Need::Lookup) {
                keeper.load(Rows::Needed).await?;
            }
            if keeper.write(Occasion::Final).await? < LARGE_WRITE && !std::mem::take(&mut is_first) {
                break;
            }
        }
        Some(())
    };
    // Without the write, a restart repeats what a crash would.
    timeout(FLUSH_TIMEOUT, Box::pin(write)).await == Ok(Some(()))
}

/// The methods return `None` after a failure, which they have dealt with.
impl<'a> Keeper<'a> {
    pub async fn new(worker: &'a Arc<SubscriptionWorker>) -> Self {
        Self { worker, handle: worker.progress_locks.record.lock().await }
    }

    /// Runs one round of scans for these rows, after opening the record if that has not happened yet.
    pub async fn load(&mut self, rows: Rows<'_>) -> Option<()> {
        let is_opening = matches!(self.worker.lock().delivery.report().phase, Phase::Opening { .. });
        for _ in 0..=u8::from(is_opening) {
            let action = self.worker.lock().poll(Demand::Scan(rows));
            let Some(Action::Scan(queries)) = action else { break };
            // Each `scan` ends with an update, which sends the messages that were waiting for the lookups.
            let (lookups, others) = queries.split_at(queries.partition_point(Query::is_lookup));
            self.scan(lookups).await?;
            self.scan(others).await?;
        }
        Some(())
    }

    pub async fn scan(&mut self, queries: &[Query]) -> Option<()> {
        if queries.is_empty() {
            return Some(());
        }
        let worker = self.worker;
        let context = &worker.context;
        let apply = |query: &Query, rows: &[_]| {
            // Only the head needs the time.
            let wall_ms = if query.is_head() { context.store.now().earliest_ms } else { 0 };
            let mut state = worker.lock();
            let losses = state.handle(Event::Scanned { query, rows, wall_ms });
            if query.is_head() {
                state.reading.restart();
                reconcile_with_log(worker, &mut state);
            }
            if losses.is_record_missing {
                record_loss::report_restart(context, worker.partition(), "it was deleted, or has an unknown format");
            }
            losses.damage.map_or(Ok(()), Err)
        };
        let result = self.handle.get_or_insert_default().scan(&context.records, worker.partition(), queries, apply).await;
        self.conclude(result, "read", |progress| &mut progress.scan_failure).await
    }

    /// Adds what only the record has. A failure leaves the census incomplete, and is dealt with when delivery meets it.
    pub async fn complete(&mut self, census: &mut Census) {
        while let Some(query) = census.next_scan() {
            if self.peek(query).await.is_none_or(|rows| census.add(&rows).is_err()) {
                return;
            }
        }
    }

    /// Reads rows without loading them. A failure is dealt with when delivery meets it.
    pub async fn peek(&mut self, query: Query) -> Option<Vec<Row>> {
        let found = Mutex::new(Vec::new());
        let keep = |_: &Query, rows: &[Row]| {
            found.lock().extend_from_slice(rows);
            Ok(())
        };
        self.handle
            .get_or_insert_default()
            .scan(&self.worker.context.records, self.worker.partition(), &[query], keep)
            .await
            .ok()?;
        Some(found.into_inner())
    }

    /// Loads the lanes of up to [`PAGE_JOBS`] ascending messages, after making room for them.
    pub async fn load_holders(&mut self, messages: &[StoredMessage<'_>]) -> Option<()> {
        if self.worker.lock().delivery.needs(Need::Eviction) {
            self.write(Occasion::Memory).await?;
        }
        self.load(Rows::Among(messages)).await?;
        self.load(Rows::Holding(messages)).await
    }

    /// Runs a scan for the workload. A failure is dealt with when delivery meets it.
    pub async fn count(&mut self, query: Query) -> Option<()> {
        let worker = self.worker;
        let add = |query: &Query, rows: &[_]| worker.lock().delivery.cache_workload(query, rows);
        self.handle.get_or_insert_default().scan(&worker.context.records, worker.partition(), &[query], add).await.ok()
    }

    /// Whether the stored record is the one that this worker has loaded or written last. A record that cannot be read counts as changed.
    pub async fn is_unchanged(&mut self, token: Token) -> bool {
        let Some(handle) = &mut *self.handle else { return true };
        handle.verify_during_claim(&self.worker.context.records, self.worker.partition(), token).await.is_ok()
    }

    /// Returns the number of changes.
    pub async fn write(&mut self, occasion: Occasion) -> Option<usize> {
        let worker = self.worker;
        let context = &worker.context;
        let action = {
            let mut state = worker.lock();
            state.progress.write_at = None;
            state.poll(Demand::Write { occasion, subscriber: &context.reporter.name, wall_ms: context.store.now().latest_ms })
        };
        let mut result = Ok(());
        let mut changes = 0;
        if let Some(Action::Write(write)) = action {
            changes = write.changes.len();
            context.reporter.calls.store().await;
            store_streak(worker).await;
            result = self.handle.get_or_insert_default().write(&context.records, worker.partition(), &write).await;
            worker.lock().handle(Event::Written { token: write.token, occasion, is_stored: result.is_ok() });
        }
        self.conclude(result, "written", |progress| &mut progress.write_failure).await?;
        Some(changes)
    }

    async fn conclude(
        &self,
        result: Result<(), RecordError>,
        verb: &str,
        slot: fn(&mut ProgressState) -> &mut Option<Box<RecordFault>>,
    ) -> Option<()> {
        let worker = self.worker;
        let Reporter { queue, name: subscriber, .. } = &*worker.context.reporter;
        let partition = worker.partition();
        let error = match result {
            Ok(()) => {
                worker.update(|state| *slot(&mut state.progress) = None);
                return Some(());
            }
            // A worker that has everything in memory goes on, and writes its record again once the table has been replaced.
            Err(RecordError::Damaged(reason)) if worker.lock().depends_on_table() => {
                Box::pin(record_loss::stop(worker, reason)).await;
                return None;
            }
            Err(error) => error,
        };
        worker.update(|state| {
            let earlier = slot(&mut state.progress).take();
            if matches!(error, RecordError::Lost) {
                state.reading.restart();
                if state.depends_on_table() {
                    record_loss::report_restart(&worker.context, partition, &error.to_string());
                } else {
                    reconcile_with_log(worker, state);
                }
                state.handle(Event::RecordLost);
                return;
            }
            // `NotHeld` is a normal part of a handover.
            if earlier.is_none() && !matches!(error, RecordError::Unavailable(StoreError::NotHeld { .. } | StoreError::Closed)) {
                tracing::warn!(
                    queue,
                    subscriber,
                    partition,
                    event = "record_unavailable",
                    "the record of waiting messages cannot be {verb}: {error}"
                );
            }
            let mut reason = format!("cannot be {verb}: {error}");
            if matches!(error, RecordError::Damaged(_)) {
                reason.push_str(
                    "; do not restart before every stopped partition of the queue has had its seek, which replaces the table",
                );
            }
            *slot(&mut state.progress) = Some(Box::new(RecordFault { retry_at: Instant::now() + RETRY_DELAY, reason }));
        });
        None
    }
}

/// Stores the dead letters in a row before the record finishes their jobs. After a crash, either the count or the jobs' reports then
/// show them, so the next owner keeps to the limit of an outage.
async fn store_streak(worker: &Arc<SubscriptionWorker>) {
    if !std::mem::take(&mut worker.lock().progress.has_new_streak) {
        return;
    }
    let (done, stored) = oneshot::channel::<()>();
    let writer = Arc::clone(worker);
    // A write of the checkpoint is not cancel safe.
    worker.context.scope.spawn(async move {
        writer.context.checkpoints.store(Arc::clone(&writer) as _).await;
        drop(done);
    });
    let _ = timeout(STREAK_TIMEOUT, stored).await;
}

/// The log can be older than the record, after a restore or a power failure with `--durability async`.
fn reconcile_with_log(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState) {
    let store = &worker.context.store;
    let end = state.delivery.report().read_position;
    // Errors mean that the partition is no longer ours.
    let is_older = |log: Committed| log.last < Some(end.id) || end.number.is_some_and(|number| number > log.next_number);
    if state.delivery.report().token.is_some() && store.committed(worker.partition()).is_ok_and(is_older) {
        state.handle(Event::Renumbered(None));
        filter_change::rescan(state, worker.context.filter(), true);
    }
    let _ = store.raise_ids(worker.partition(), end.id);
}
