//! The task that loads and writes a worker's record. It runs only while the state machine has something for it to do.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::StoreError;
use tokio::sync::MutexGuard;
use tokio::time::{Instant, timeout, timeout_at};

use super::state::{Update, WorkerState};
use super::subscription_worker::SubscriptionWorker;
use crate::subscription::records::{RecordError, RecordHandle};
use crate::subscription::report::Reporter;
use hqueue_delivery::{Occasion, Query};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A record that cannot be written for this long is given up if it keeps delivery from going on. That repeats messages, so a failure
/// gets time to pass first.
const PATIENCE: Duration = Duration::from_secs(30);
/// A shutdown or handover has 8 s in all, and the checkpoint still has to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(4);
/// Opening a record takes a few rounds of scans. Whatever is left is loaded in the background.
const OPENING_ROUNDS: usize = 4;
/// A write with this many changes may have been cut short, so a flush continues with another.
const LARGE_WRITE: usize = 1000;

/// The part of a worker's state that concerns this task.
#[derive(Debug, Default)]
pub(super) struct Keeping {
    is_running: bool,
    is_sleeping: bool,
    /// When the changes so far are written.
    write_at: Option<Instant>,
    scan_failure: Option<Box<RecordFault>>,
    write_failure: Option<Box<RecordFault>>,
}

#[derive(Debug)]
struct RecordFault {
    since: Instant,
    retry_at: Instant,
    reason: String,
}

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

impl Keeping {
    pub(super) const fn is_idle(&self) -> bool {
        !self.is_running
    }

    /// Why the record cannot be read or written.
    pub(super) fn failure(&self) -> Option<&str> {
        self.scan_failure.as_ref().or(self.write_failure.as_ref()).map(|failure| failure.reason.as_str())
    }
}

/// Starts or wakes the task if the state calls for it.
pub(super) fn schedule(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState, now: Instant) {
    if state.keeping.is_running && !state.keeping.is_sleeping {
        return;
    }
    match next_step(worker, state, now) {
        Step::End => {}
        _ if worker.context.scope.stop.is_cancelled() => {}
        _ if !std::mem::replace(&mut state.keeping.is_running, true) => worker.context.scope.spawn(run(Arc::clone(worker))),
        Step::Sleep(_) => {}
        Step::Work { .. } => {
            state.keeping.is_sleeping = false;
            worker.has_upkeep.notify_one();
        }
    }
}

fn next_step(worker: &SubscriptionWorker, state: &mut WorkerState, now: Instant) -> Step {
    let upkeep = state.delivery.upkeep();
    let keeping = &mut state.keeping;
    let query = upkeep.next_query();
    let needs_eviction = upkeep.needs_eviction();
    let has_changes = upkeep.has_changes();
    keeping.scan_failure.take_if(|_| query.is_none());
    keeping.write_failure.take_if(|_| !needs_eviction && !has_changes);
    if state.is_closed || (query.is_none() && !needs_eviction && !has_changes) {
        return Step::End;
    }
    let retry_at = |failure: &Option<Box<RecordFault>>| failure.as_ref().map_or(now, |failure| failure.retry_at);
    let scan_at = query.as_ref().map(|_| retry_at(&keeping.scan_failure));
    // Lookups come first, because the record cannot pass a message that waits for one.
    let evicts = needs_eviction && !query.as_ref().is_some_and(Query::is_lookup);
    let interval = has_changes.then(|| *keeping.write_at.get_or_insert_with(|| worker.context.records.next_write(now)));
    let write_at = if evicts { Some(now) } else { interval }.map(|at| at.max(retry_at(&keeping.write_failure)));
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
            let mut state = worker.state.lock();
            let step = next_step(&worker, &mut state, Instant::now());
            state.keeping.is_running = !matches!(step, Step::End);
            state.keeping.is_sleeping = matches!(step, Step::Sleep(_));
            state.keeping.write_at.take_if(|_| matches!(step, Step::End));
            step
        };
        match step {
            Step::End => return,
            Step::Sleep(until) => _ = stop.run_until_cancelled(timeout_at(until, worker.has_upkeep.notified())).await,
            Step::Work { scans, write } => {
                let work = async {
                    let mut keeper = Keeper::new(&worker).await;
                    if scans {
                        keeper.load_needed().await;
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
pub(super) async fn open(worker: &Arc<SubscriptionWorker>) {
    if worker.token().is_none() {
        return;
    }
    let load = async {
        let mut keeper = Keeper::new(worker).await;
        for _ in 0..OPENING_ROUNDS {
            keeper.load_needed().await?;
        }
        Some(())
    };
    // The task continues after a failure.
    let _ = timeout(FLUSH_TIMEOUT, Box::pin(load)).await;
}

/// Writes whatever a restart would lose.
pub(super) async fn flush(worker: &Arc<SubscriptionWorker>) {
    let has_changes = || {
        let mut state = worker.state.lock();
        !state.checkpoint.is_detached() && state.delivery.upkeep().has_changes()
    };
    worker.refresh_record();
    if worker.is_resting() || !has_changes() {
        return;
    }
    let write = async {
        let mut keeper = Keeper::new(worker).await;
        // The first write may only repeat one that has failed.
        let mut is_first = true;
        while has_changes() {
            keeper.resolve().await?;
            if keeper.write(Occasion::Final).await? < LARGE_WRITE && !std::mem::take(&mut is_first) {
                break;
            }
        }
        Some(())
    };
    // Without the write, a restart repeats what a crash would.
    let _ = timeout(FLUSH_TIMEOUT, Box::pin(write)).await;
}

/// The methods return `None` after a failure, which they have dealt with.
impl<'a> Keeper<'a> {
    pub(super) async fn new(worker: &'a Arc<SubscriptionWorker>) -> Self {
        Self { worker, handle: worker.record.lock().await }
    }

    /// Loads the lanes of these messages and of this key.
    pub(super) async fn load(&mut self, ids: &[MessageId], key: Option<&[u8]>) -> Option<()> {
        if self.worker.state.lock().delivery.upkeep().is_opening() {
            self.load_needed().await?;
        }
        let queries = self.worker.state.lock().delivery.upkeep().queries_for(ids, key);
        self.scan(&queries).await
    }

    /// Loads the lanes that are due next for another attempt.
    pub(super) async fn load_due(&mut self, count: usize) -> Option<()> {
        let queries = self.worker.state.lock().delivery.upkeep().queries_for_due(count);
        self.scan(&queries).await
    }

    /// Runs one round of the scans that the state machine asks for.
    pub(super) async fn load_needed(&mut self) -> Option<()> {
        let queries: Vec<Query> = self.worker.state.lock().delivery.upkeep().queries().collect();
        // New messages may be waiting for the lookups, which must not wait for larger scans.
        let (lookups, others) = queries.split_at(queries.partition_point(Query::is_lookup));
        self.scan(lookups).await?;
        self.scan(others).await
    }

    async fn resolve(&mut self) -> Option<()> {
        loop {
            let lookups: Vec<Query> = self.worker.state.lock().delivery.upkeep().queries().take_while(Query::is_lookup).collect();
            if lookups.is_empty() {
                return Some(());
            }
            self.scan(&lookups).await?;
        }
    }

    async fn scan(&mut self, queries: &[Query]) -> Option<()> {
        if queries.is_empty() {
            return Some(());
        }
        let worker = self.worker;
        let context = &self.worker.context;
        let apply = |query: &Query, rows: &[_]| {
            let mut state = worker.state.lock();
            if !query.is_head() {
                return state.delivery.upkeep().load(query, rows, 0);
            }
            state.delivery.advance(Instant::now());
            state.delivery.upkeep().load(query, rows, context.store.now().earliest_ms)?;
            state.reading.restart();
            worker.reconcile_with_log(&mut state);
            Ok(())
        };
        let result = self.handle.get_or_insert_default().scan(&context.records, worker.partition(), queries, apply).await;
        self.conclude(result, "read", |keeping| &mut keeping.scan_failure)
    }

    /// Returns the number of changes.
    async fn write(&mut self, occasion: Occasion) -> Option<usize> {
        let worker = self.worker;
        let context = &self.worker.context;
        let write = {
            let mut state = worker.state.lock();
            state.keeping.write_at = None;
            state.delivery.advance(Instant::now());
            state.delivery.upkeep().begin_write(occasion, &context.reporter.name, context.store.now().latest_ms)
        };
        let mut result = Ok(());
        if let Some(write) = &write {
            result = self.handle.get_or_insert_default().write(&context.records, worker.partition(), write).await;
        }
        {
            let state = &mut *worker.state.lock();
            let is_hopeless = state.keeping.write_failure.as_ref().is_some_and(|failure| failure.since.elapsed() >= PATIENCE);
            let mut upkeep = state.delivery.upkeep();
            write.iter().filter(|_| result.is_ok()).for_each(|write| upkeep.confirm(write.token));
            if occasion == Occasion::Memory {
                upkeep.evict(write.is_none());
            }
            if result.is_err() {
                upkeep.on_write_failed();
            }
            if is_hopeless && upkeep.is_stuck() {
                result =
                    result.map_err(|error| RecordError::Lost(format!("delivery cannot go on while it is not writable: {error}")));
            }
        }
        self.conclude(result, "written", |keeping| &mut keeping.write_failure)?;
        Some(write.map_or(0, |write| write.changes.len()))
    }

    fn conclude(
        &self,
        result: Result<(), RecordError>,
        verb: &str,
        slot: fn(&mut Keeping) -> &mut Option<Box<RecordFault>>,
    ) -> Option<()> {
        let Reporter { queue, name: subscriber, .. } = &*self.worker.context.reporter;
        let partition = self.worker.partition();
        self.worker.update(|state| {
            let earlier = slot(&mut state.keeping).take();
            match result {
                Ok(()) => return Some(()),
                Err(RecordError::Unavailable(error)) => {
                    // `NotHeld` is a normal part of a handover.
                    if earlier.is_none() && !matches!(error, StoreError::NotHeld { .. } | StoreError::Closed) {
                        tracing::warn!(
                            queue, subscriber, partition, event = "record_unavailable",
                            "the record of waiting messages cannot be {verb}: {error}"
                        );
                    }
                    let since = earlier.map_or_else(Instant::now, |failure| failure.since);
                    let reason = format!("cannot be {verb}: {error}");
                    *slot(&mut state.keeping) = Some(Box::new(RecordFault { since, retry_at: Instant::now() + RETRY_DELAY, reason }));
                }
                Err(RecordError::Lost(reason)) => {
                    tracing::error!(
                        queue, subscriber, partition, event = "record_lost",
                        "the record of waiting messages is unusable, so delivery repeats everything after the checkpoint: {reason}"
                    );
                    state.reading.restart();
                    state.delivery.upkeep().abandon();
                }
            }
            None
        })
    }
}
