//! The task that ends a partition's hold: it collects what the workers report, and stores each new epoch.

use std::pin::pin;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use hqueue_delivery::{Action, Demand, Epoch, Event, Hold, HoldEvent, Jobs, Need, Proof, Recovery, Unadopted};
use hqueue_metadata::paths;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::claims::{await_regrouping, claim_results};
use crate::subscription::endpoint::{Source, WorkerReports};
use crate::subscription::outcome::Outcome;
use crate::subscription::report::{Call, What};
use crate::subscription::transport::NamedJob;
use crate::subscription::worker::account::{reported_exchange, reported_flight};
use crate::subscription::worker::progress::keeper;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// A slow metadata store delays the first push of an epoch by no more than this, provided that it answers reads.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);
/// A move waits for an ordinary grace period, but not for an absent worker, because the partition's other subscribers wait too.
const MOVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Regrouping may need calls to go on, so results wait for it only this often.
const REGROUPING_WAITS: [Duration; 3] = [Duration::from_millis(250); 3];

impl SubscriptionWorker {
    /// Returns true if a move has to wait for the reports of a leaving worker to be applied, and then wakes `on_done` when it can go on.
    pub fn collect_last_reports(self: &Arc<Self>, on_done: Waker) -> bool {
        let is_waiting = |hold: &Hold| hold.is_due() || hold.is_collecting();
        if self.is_resting() || !is_waiting(self.lock().delivery.hold()) {
            return false;
        }
        let (results, jobs) = WorkerReports::of_leaving_workers(&self.context.dispatcher, self.partition());
        self.update(|state| {
            // Most of what a worker has left behind was applied by an earlier owner.
            let hold = state.delivery.hold();
            let checkpoint = state.delivery.report().checkpoint.id;
            let is_open = |job: &NamedJob| {
                let is_valid = |id| job.epoch.is_none_or(|epoch| hold.accepts(Proof::Epoch(epoch), id));
                !job.has_ended() || job.ids.iter().any(|id| *id > checkpoint && (is_valid(*id) || hold.lists(*id)))
            };
            if !jobs.iter().any(is_open) && results.iter().all(|result| hold.valid_runs(result, checkpoint).is_empty()) {
                return false;
            }
            // Results that are older than this owner may not have begun its grace period yet.
            state.handle(Event::Hold(HoldEvent::Reachable));
            if !state.delivery.hold().is_collecting() || state.is_closed() {
                return false;
            }
            if let Some(deadline) = state.takeover.move_deadline {
                return Instant::now() < deadline;
            }
            let deadline = *state.takeover.move_deadline.insert(Instant::now() + MOVE_TIMEOUT);
            let worker = Arc::clone(self);
            self.context.scope.spawn_until_stop(async move {
                let _ = timeout_at(deadline, worker.until(|state| state.takeover.move_deadline.is_none())).await;
                on_done.wake();
            });
            true
        })
    }
}

/// Starts the task if the state calls for it.
pub fn schedule(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState) {
    if state.delivery.hold().is_due() && worker.context.is_reachable(worker.partition()) {
        state.handle(Event::Hold(HoldEvent::Reachable));
    }
    if state.delivery.needs(Need::Recovery) && !state.takeover.is_recovering && !state.is_closed() {
        state.takeover.is_recovering = true;
        worker.context.scope.spawn_until_stop(run(Arc::clone(worker)));
    }
}

async fn run(worker: Arc<SubscriptionWorker>) {
    let mut since = Instant::now();
    loop {
        let action = worker.update(|state| {
            let action = if state.is_closed() { None } else { state.poll(Demand::Recovery) };
            state.takeover.is_recovering = action.is_some();
            state.takeover.move_deadline.take_if(|_| action.is_none());
            action
        });
        match action {
            Some(Action::Recover(Recovery::WaitUntil(until))) => sleep_until(until).await,
            Some(Action::Recover(Recovery::Collect(listed))) => {
                Box::pin(collect(&worker, &listed, since)).await;
                let is_leaving = worker.context.gate.is_leaving(worker.partition());
                worker.update(|state| {
                    state.handle(Event::Hold(HoldEvent::Collected { is_leaving }));
                    state.expiry.review_give_up();
                });
                since = Instant::now();
            }
            Some(Action::Recover(Recovery::Store(epoch))) => Box::pin(store(&worker, epoch)).await,
            _ => return,
        }
    }
}

/// The workers of the `listed` jobs have had since this time to report.
async fn collect(worker: &Arc<SubscriptionWorker>, listed: &Jobs, since: Instant) {
    let source: Arc<dyn Source> = Arc::clone(worker) as _;
    let reports = WorkerReports { dispatcher: &worker.context.dispatcher, source: &source, listed, since };
    reports.await_unlisted().await;
    if worker.context.gate.is_leaving(worker.partition()) || apply_results(worker, &reports).await == Some(Unadopted::Later) {
        return;
    }
    note_successes(worker, &reports);
    reports.drop_superseded();
    worker.update(|state| state.handle(Event::Hold(HoldEvent::ResultsApplied)));
    reports.adopt_jobs().await;
    // The next checkpoint makes these results void, so the record has to have them by then.
    keeper::flush(worker).await;
}

/// A success is not applied while an earlier job of its key is unfinished. The job has run all the same, which the history has to show
/// if its repeat is skipped.
fn note_successes(worker: &SubscriptionWorker, reports: &WorkerReports<'_>) {
    for result in reports.results().iter().filter(|result| result.is_consumed()) {
        let state = worker.lock();
        let ids = state.delivery.hold().valid_runs(result, state.delivery.report().checkpoint.id);
        let Some(first) = ids.first().map(|run| *run.start()) else { continue };
        let call = Call::ended(reported_flight(first, &ids, result), &Outcome::Consumed(1), true, &[], reported_exchange(result));
        worker.context.note(worker.partition(), What::Call(Call { ids, is_reported: true, details: None, ..call }));
    }
}

async fn apply_results(worker: &Arc<SubscriptionWorker>, reports: &WorkerReports<'_>) -> Option<Unadopted> {
    let reporter = &worker.context.reporter;
    let mut waits = REGROUPING_WAITS.into_iter();
    loop {
        let (finished, refusal) = claim_results(worker, &reports.results(), &reports.running()).await;
        if finished > 0 {
            let partition = worker.partition();
            tracing::info!(
                queue = reporter.queue,
                subscriber = reporter.name,
                partition,
                finished,
                "workers reported finished jobs"
            );
        }
        match waits.next() {
            Some(wait) if refusal == Some(Unadopted::NotYet) => await_regrouping(worker, wait).await,
            _ => return refusal,
        }
    }
}

async fn store(worker: &Arc<SubscriptionWorker>, epoch: Epoch) {
    let mut write = pin!(worker.context.checkpoints.write_now(worker));
    // A broker that gets no answer at all is about to lose the partition. The next owner would repeat every job of this epoch.
    let is_only_slow = async {
        sleep(STORE_TIMEOUT).await;
        drop(worker.context.dispatcher.context.metadata.coordinator().get(paths::QUEUES).await);
    };
    let is_written = tokio::select! {
        biased;
        _ = &mut write => true,
        () = is_only_slow => false,
    };
    worker.update(|state| state.handle(Event::Hold(HoldEvent::Stored(epoch))));
    if !is_written {
        write.await;
    }
}
