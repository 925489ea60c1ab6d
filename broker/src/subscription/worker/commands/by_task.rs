//! An operator's commands about the jobs of one partition that have a task, a key or both.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use hqueue_delivery::{Event, Listing, Need, Rows, Selection};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use super::by_id::Unstopped;
use super::inventory::{Inventory, messages_of, read_from};
use super::jobs::waiting_job;
use super::{Commands, Completed};
use crate::subscription::report::Jobs;
use crate::subscription::worker::progress;
use crate::subscription::worker::progress::keeper::{self, Keeper, PAGE_JOBS};
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;
use crate::time::Moment;

// The waits of each command add up to less than a client's timeout of 30 s.
const SEARCH_WAIT: Duration = Duration::from_secs(10);
const LETTERS_WAIT: Duration = Duration::from_secs(5);
const RECOUNT_WAIT: Duration = Duration::from_secs(5);
const RESUME_WAIT: Duration = Duration::from_secs(20);
/// This many add up to 20 KB to a checkpoint.
const MAX_SKIPS: usize = 256;
/// A list shows the jobs that are due next among this many, each of which may need a read.
const MAX_COMPARED: usize = 10_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SelectedCount {
    pub messages: u64,
    /// Otherwise there may be more.
    pub is_exact: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SkippedJobs {
    pub messages: u64,
    pub is_exact: bool,
    /// How many of them were running, if they were to be interrupted.
    pub running: u64,
    /// How many of them are not stored as dead letters yet.
    pub remaining: u64,
}

/// The matching jobs that were stored when this was created.
#[derive(Debug)]
pub struct Selected<'a> {
    worker: &'a Arc<SubscriptionWorker>,
    /// `None` if the partition is no longer ours.
    selection: Option<Selection>,
    has_key: bool,
}

impl<'a> Selected<'a> {
    pub fn new(worker: &'a Arc<SubscriptionWorker>, topic: Option<&[u8]>, key: Option<&[u8]>) -> Self {
        let committed = worker.context.store.committed(worker.partition()).ok();
        let selection = committed.map(|committed| Selection::new(topic, key, committed.last.unwrap_or(MessageId::MIN)));
        Self { worker, selection, has_key: key.is_some() }
    }

    /// See [`Selection::only_released`].
    #[must_use]
    pub fn only_released(self, below: u64) -> Self {
        Self { selection: self.selection.map(|selection| selection.only_released(below)), ..self }
    }

    /// Counts the unfinished ones, whatever they wait for.
    pub async fn count(&self) -> SelectedCount {
        self.count_listed(Listing::Uncounted, SEARCH_WAIT).await
    }

    /// About the oldest of those that have neither a call nor a wait of their own, in ascending order.
    pub async fn queued(&self, limit: usize) -> Vec<MessageId> {
        self.find(Listing::Queued, limit).await.into_iter().take(limit).collect()
    }

    /// At least `limit` of those that wait for another attempt, if there are so many. They are not sorted.
    pub async fn waiting(&self, limit: usize) -> Jobs {
        let found = self.find(Listing::SetBack, MAX_COMPARED).await;
        let oldest: Vec<_> = found.iter().copied().take(limit).collect();
        let mut keeper = Keeper::new(self.worker).await;
        // `status` reports a record that cannot be read.
        Box::pin(keeper.load(Rows::Of { ids: &oldest, message: None })).await;
        let state = self.worker.lock();
        let details = state.delivery.details();
        // A task that is paused or unknown is shown by its oldest job.
        let topic = self.selection.and_then(Selection::topic).filter(|_| !self.has_key);
        let is_selected = |id| found.contains(&id) || topic.is_some_and(|topic| details.leads_topic(id, topic));
        let (obstacles, _) = details.due_next(usize::MAX, Instant::now());
        let selected = obstacles.into_iter().filter(|(obstacle, _)| is_selected(obstacle.id));
        let now = Moment::now();
        let waiting = selected.map(|(obstacle, messages)| waiting_job(self.worker.partition(), obstacle, messages, now));
        Jobs { waiting: waiting.collect(), has_more_waiting: found.len() > limit, ..Jobs::default() }
    }

    /// Keeps them from being sent, and waits a while for their dead letters. If it `interrupts`, that includes the jobs that are being redriven.
    pub async fn skip(&self, interrupts: bool, is_dry_run: bool) -> Result<SkippedJobs, Unstopped> {
        let worker = self.worker;
        if !worker.context.can_dead_letter() {
            return Err(Unstopped::NoDeadLetterQueue);
        }
        let selection = self.selection.ok_or(Unstopped::NotYet)?;
        let SelectedCount { mut messages, is_exact } = self.count().await;
        let is_needed = !is_dry_run && (messages > 0 || !is_exact);
        if is_needed {
            worker.update(|state| add_selection(state, Event::SkipSelected(selection)))?;
            self.store_checkpoint().await?;
        }
        let commands = Commands(worker);
        let deadline = Instant::now() + LETTERS_WAIT;
        if interrupts && is_needed {
            commands.await_reports_of(MessageId::MIN, deadline).await?;
        }
        let slices = if interrupts { self.under_way(selection).await.ok_or(Unstopped::MayBeRunning)? } else { Vec::new() };
        let jobs: Vec<_> = messages_of(&slices).collect();
        let is_running = |state: &WorkerState, id| !state.delivery.running(id).is_empty();
        let running: Vec<_> = jobs.iter().copied().filter(|job| is_running(&worker.lock(), job.id)).collect();
        messages += jobs.iter().filter(|job| commands.has_redrive_of(job.id)).count() as u64;
        if is_dry_run || (!is_needed && jobs.is_empty()) {
            return Ok(SkippedJobs { messages, is_exact, running: messages.min(running.len() as u64), remaining: messages });
        }
        // Otherwise a redriven job could start in the place of one that is interrupted.
        worker.update(|state| jobs.iter().for_each(|job| _ = state.handle(Event::Interrupt(job))));
        for job in &jobs {
            commands.stop_handler(job, deadline).await?;
        }
        let has_running = |state: &WorkerState| running.iter().any(|job| is_running(state, job.id));
        let is_sweeping = |state: &WorkerState| {
            state.commands.sweeping.is_running || state.delivery.needs(Need::Letters) || state.delivery.needs(Need::Scan)
        };
        // The command reports what remains at the deadline.
        let _ = timeout_at(deadline, worker.until(|state| !is_sweeping(state) && !has_running(state))).await;
        let (left, too_late) = tokio::join!(self.count_listed(Listing::Uncounted, RECOUNT_WAIT), self.count_consumed(&running));
        worker.context.checkpoints.write_now(worker).await;
        let messages = messages.saturating_sub(too_late);
        let remaining = if left.is_exact { left.messages.max(has_running(&worker.lock()).into()) } else { messages };
        Ok(SkippedJobs { messages, is_exact, running: running.len() as u64 - too_late, remaining: remaining.min(messages) })
    }

    /// How many of these interrupted jobs are known to have ended without a letter.
    async fn count_consumed(&self, jobs: &[StoredMessage<'_>]) -> u64 {
        let commands = Commands(self.worker);
        let mut consumed = 0;
        let count = async {
            for job in jobs {
                consumed += u64::from(!commands.is_unfinished(job).await && commands.has_letter(job.id).await == Some(false));
            }
        };
        let _ = timeout(RECOUNT_WAIT, count).await;
        consumed
    }

    /// Those that are in calls or are being redriven. Returns `None` if the log cannot be read.
    async fn under_way(&self, selection: Selection) -> Option<Vec<StoredSlice>> {
        let mut ids: BTreeSet<_> = {
            let state = self.worker.lock();
            let details = state.delivery.details();
            details.in_calls().chain(details.offered()).collect()
        };
        let mut jobs = Vec::new();
        while let Some((first, last)) = ids.first().zip(ids.last()) {
            let (slices, read_to) = read_from(self.worker, *first..=*last).await.ok()?;
            for slice in slices {
                jobs.extend(slice.runs(|job| ids.contains(&job.id) && selection.matches(job)).ok()?);
            }
            ids = ids.split_off(&read_to.successor());
        }
        Some(jobs)
    }

    /// Keeps them from being sent, also after a restart. They end without dead letters, in the background.
    pub async fn cancel(&self) -> Result<(), Unstopped> {
        let selection = self.selection.ok_or(Unstopped::NotYet)?;
        if self.worker.lock().progress.is_pulled() {
            return Err(Unstopped::IsPulled);
        }
        // Otherwise a crash would put the jobs that have just ended under the selection. A record that cannot be written must not keep an
        // operator from stopping jobs.
        keeper::confirm(self.worker).await;
        self.worker.update(|state| add_selection(state, Event::CancelSelected(selection)))?;
        self.store_checkpoint().await
    }

    /// Counts those that wait for another attempt, or for an operator.
    pub async fn count_waiting(&self) -> SelectedCount {
        self.count_listed(Listing::SetBack, SEARCH_WAIT).await
    }

    /// Ends their waits, and returns how many it has ended when the command has to answer. Returns `None` if they cannot be found yet.
    pub async fn resume(&self) -> Option<SelectedCount> {
        let selection = self.selection?;
        let worker = Arc::clone(self.worker);
        let waits = Arc::new(AtomicU64::new(0));
        let ended = Arc::clone(&waits);
        let (done, result) = oneshot::channel();
        self.worker.context.scope.spawn_until_stop(async move {
            // The command may have stopped waiting.
            let _ = done.send(Box::pin(end_waits(&worker, selection, &ended)).await);
        });
        let result = timeout(RESUME_WAIT, result).await;
        let is_exact = result.is_ok();
        if let Ok(result) = result {
            result.ok()??;
        }
        if let Some(task) = selection.topic().filter(|_| !self.has_key) {
            // This lifts the throttle of the task's outage.
            self.worker.handle(Event::Recovered(Some(task)));
        }
        Some(SelectedCount { messages: waits.load(Relaxed), is_exact })
    }

    fn inventory(&self, listing: Listing) -> Inventory<'a> {
        Inventory::new(self.worker, &self.worker.lock(), self.selection.into_iter().collect(), listing)
    }

    async fn count_listed(&self, listing: Listing, patience: Duration) -> SelectedCount {
        let mut inventory = self.inventory(listing);
        let mut messages = 0;
        let search = async {
            while let Some(jobs) = inventory.next().await {
                messages += jobs.iter().map(|slice| u64::from(slice.count)).sum::<u64>();
            }
        };
        let has_ended = timeout(patience, Box::pin(search)).await.is_ok();
        messages += inventory.take_counts().iter().map(|(_, jobs)| jobs).sum::<u64>();
        SelectedCount { messages, is_exact: has_ended && inventory.is_exact() && self.selection.is_some() }
    }

    /// Searches until it has at least `enough`, or its time is up.
    async fn find(&self, listing: Listing, enough: usize) -> BTreeSet<MessageId> {
        let mut inventory = self.inventory(listing);
        let mut found = BTreeSet::new();
        let search = async {
            while found.len() < enough
                && let Some(jobs) = inventory.next().await
            {
                found.extend(messages_of(&jobs).map(|job| job.id));
            }
        };
        let _ = timeout(SEARCH_WAIT, Box::pin(search)).await;
        found
    }

    async fn store_checkpoint(&self) -> Result<(), Unstopped> {
        if progress::store_checkpoint(self.worker).await { Ok(()) } else { Err(Unstopped::NotStored) }
    }
}

fn add_selection(state: &mut WorkerState, event: Event<'_>) -> Result<(), Unstopped> {
    if state.is_closed() || !state.delivery.report().phase.uses_record() {
        return Err(Unstopped::NotYet);
    }
    let is_full =
        |state: &WorkerState| state.delivery.details().skips().len() + state.delivery.details().cancels().len() >= MAX_SKIPS;
    // A job that waits for days keeps the checkpoint from passing the skips after it.
    if is_full(state) {
        let Completed { skips, cancels } = std::mem::take(&mut state.commands.sweeping.completed);
        state.handle(Event::SkipsCompleted { skips: &skips, cancels: &cancels });
    }
    state.commands.sweeping.is_due = true;
    if is_full(state) {
        return Err(Unstopped::TooMany);
    }
    state.handle(event);
    state.checkpoint.touch();
    Ok(())
}

async fn end_waits(worker: &Arc<SubscriptionWorker>, selection: Selection, waits: &AtomicU64) -> Option<()> {
    let mut inventory = Inventory::new(worker, &worker.lock(), vec![selection], Listing::SetBack);
    while let Some(slices) = inventory.next().await {
        let jobs: Vec<_> = messages_of(&slices).collect();
        for page in jobs.chunks(PAGE_JOBS) {
            let mut keeper = Keeper::new(worker).await;
            keeper.load_holders(page).await?;
            worker.update(|state| {
                for job in page {
                    waits.fetch_add(state.delivery.details().is_waiting(job.id).into(), Relaxed);
                    state.handle(Event::ResumeMessage(job.id));
                }
                (!state.is_closed()).then_some(())
            })?;
        }
    }
    inventory.is_exact().then_some(())
}
