//! The task that takes the jobs that were skipped or cancelled by task out of their lanes, without waiting for their turns.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Action, Demand, Listing, Need, Occasion, Rows, Selection, Swept};
use hqueue_protocol::stored::StoredMessage;
use tokio::time::{Instant, sleep};

use super::Completed;
use super::inventory::{Inventory, messages_of};
use crate::subscription::report::StandingDoubt;
use crate::subscription::worker::progress::keeper::{self, Keeper, PAGE_JOBS};
use crate::subscription::worker::read::ahead;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// A pass can miss jobs that move between lanes meanwhile, so another follows. Those that evade this many wait for their turns.
const MAX_PASSES: u32 = 8;
/// Delivery cannot use its record during the scans and writes for a page. A page needs a few dozen, and the next pass does the rest.
const MAX_ROUNDS: usize = 512;
/// The wait after a pass that has failed doubles between these.
pub(super) const BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// A page may have to wait until a crowd of keys before it has been sorted.
const COLLECT_WAIT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Found {
    Nothing,
    /// Only jobs that have to wait for their turns.
    Unreachable,
    Condemned,
}

/// Starts the task if the state calls for it.
pub fn schedule(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState) {
    let sweeping = &mut state.commands.sweeping;
    if sweeping.is_due && !sweeping.is_running {
        sweeping.is_due = false;
        sweeping.is_running = true;
        worker.context.scope.spawn_until_stop(Box::pin(run(Arc::clone(worker))));
    }
}

/// After a takeover, workers may yet report that some of the jobs are running or finished.
pub(super) async fn await_reports(worker: &SubscriptionWorker) {
    let patience = worker.context.options().worker_timeout().saturating_sub(worker.lock().takeover.age());
    let is_known = |state: &WorkerState| !(state.delivery.hold().awaits_jobs() || state.delivery.hold().awaits_results());
    let _ = tokio::time::timeout(patience, worker.until(is_known)).await;
}

async fn run(worker: Arc<SubscriptionWorker>) {
    await_reports(&worker).await;
    let mut backoff = BACKOFF.0;
    let mut passes = 0;
    let mut found = Found::Condemned;
    let mut completed = Completed::default();
    while (found == Found::Condemned || (found == Found::Unreachable && passes == 1))
        && passes < MAX_PASSES
        && !worker.lock().is_closed()
    {
        if let Some(result) = pass(&worker).await {
            (found, completed) = result;
            passes += 1;
        } else {
            sleep(backoff).await;
            backoff = BACKOFF.1.min(2 * backoff);
        }
    }
    // A selection may be forgotten once it is complete, after which only the record keeps its jobs from running.
    let is_reliable = found != Found::Condemned && (completed.cancels.is_empty() || keeper::confirm(&worker).await);
    worker.update(|state| {
        let sweeping = &mut state.commands.sweeping;
        sweeping.is_running = false;
        if is_reliable {
            sweeping.completed = completed;
        }
    });
}

/// Returns `None` if it has to be repeated.
async fn pass(worker: &Arc<SubscriptionWorker>) -> Option<(Found, Completed)> {
    // A condemned job is cancelled only for as long as its selection is kept.
    let (cancelled, cancels) = pass_over(worker, |state| state.delivery.details().cancels(), Listing::Unfinished).await?;
    let (skipped, skips) = pass_over(worker, |state| state.delivery.details().skips(), Listing::Uncondemned).await?;
    Some((cancelled.max(skipped), Completed { skips, cancels }))
}

/// Also returns the selections of which it has found no job.
async fn pass_over(
    worker: &Arc<SubscriptionWorker>,
    selections: fn(&WorkerState) -> &[Selection],
    listing: Listing,
) -> Option<(Found, Vec<Selection>)> {
    let mut completed = selections(&worker.lock()).to_vec();
    if completed.is_empty() {
        return Some((Found::Nothing, completed));
    }
    let mut inventory = Inventory::new(worker, &worker.lock(), completed.clone(), listing);
    let mut found = Found::Nothing;
    while let Some(slices) = inventory.next().await {
        let jobs: Vec<_> = messages_of(&slices).collect();
        completed.retain(|selection| !jobs.iter().any(|job| selection.matches(job)));
        for page in jobs.chunks(PAGE_JOBS) {
            found = found.max(sweep(worker, page, |_, _| ()).await?);
            if listing == Listing::Uncondemned {
                // Condemned jobs that pile up would be stored in the record first.
                worker.until(|state| state.is_closed() || !state.delivery.needs(Need::Letters)).await;
            }
        }
        if selections(&worker.lock()).is_empty() {
            return Some((Found::Nothing, Vec::new()));
        }
    }
    inventory.is_exact().then_some((found, completed))
}

/// `on_swept` gets each job that needs no further round, while its lane is still in memory.
pub(super) async fn sweep(
    worker: &Arc<SubscriptionWorker>,
    jobs: &[StoredMessage<'_>],
    on_swept: impl Fn(&mut WorkerState, &StoredMessage<'_>),
) -> Option<Found> {
    // Under `--max-span`, the first jobs of the page can make room for the others.
    let is_collected = ahead::collect(worker, jobs.last()?.id, Instant::now() + COLLECT_WAIT).await.is_ok();
    // A cancelled job is counted for its task, which no worker may have declared.
    for job in jobs.chunk_by(|one, next| one.topic == next.topic).flat_map(<[_]>::first) {
        worker.context.reporter.tasks.admit(job.topic);
    }
    let mut keeper = Keeper::new(worker).await;
    keeper.load_holders(jobs).await?;
    let mut found = Found::Unreachable;
    let mut left = jobs.to_vec();
    for _ in 0..MAX_ROUNDS {
        let swept = worker.update(|state| sweep_round(state, &left))?;
        if swept.has_condemned {
            found = Found::Condemned;
        }
        for job in left.extract_if(.., |job| swept.left.binary_search(&job.id).is_err()) {
            on_swept(&mut worker.lock(), &job);
        }
        if left.is_empty() {
            break;
        }
        if !swept.needs_scan {
            keeper.write(Occasion::Memory).await?;
            keeper.load_holders(&left).await?;
        }
        keeper.load(Rows::Needed).await?;
    }
    is_collected.then_some(found)
}

/// Returns `None` if it has to be tried later.
fn sweep_round(state: &mut WorkerState, jobs: &[StoredMessage<'_>]) -> Option<Swept> {
    // A job that was released from its call may still succeed.
    let is_awaited =
        |job: &StoredMessage<'_>| state.takeover.doubt_about(job.id, state.delivery.hold()) == Some(StandingDoubt::Running);
    if state.is_closed() || (state.delivery.hold().awaits_jobs() && jobs.iter().any(is_awaited)) {
        return None;
    }
    let Some(Action::Swept(swept)) = state.poll(Demand::Sweep(jobs)) else { return None };
    let running = swept.running.iter().flat_map(|id| state.delivery.running(*id));
    state.commands.sweeping.awaited_calls.extend(running.map(|job| job.call));
    Some(swept)
}
