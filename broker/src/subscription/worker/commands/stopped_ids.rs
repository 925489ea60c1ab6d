//! The task that takes the jobs that were skipped or cancelled by id out of their lanes, and then frees their room in the checkpoint.
//!
//! An id is dropped only when the record shows that its job has ended. A write of the record stores the history first.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_delivery::{Delivery, Event};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use tokio::time::{Instant, sleep};

use super::inventory::messages_of;
use super::sweeper::{BACKOFF, await_reports, sweep};
use crate::partition::{Found, look_up};
use crate::subscription::worker::progress::keeper;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// Commands that arrive within this time share the writes of the record.
const GATHER_TIME: Duration = Duration::from_millis(100);
/// Further commands wait for the record while a page is swept, so it is short.
const PAGE_IDS: usize = 8;

#[derive(Debug)]
pub struct StoppedIds {
    /// There are ids for which the task has not started.
    is_due: bool,
    is_running: bool,
    /// Those whose jobs have ended, until the record shows that.
    ended: Vec<MessageId>,
}

impl StoppedIds {
    pub fn new(delivery: &Delivery) -> Self {
        Self { is_due: !delivery.details().stopped_ids().is_empty(), is_running: false, ended: Vec::new() }
    }

    pub const fn can_rest(&self) -> bool {
        !self.is_running
    }

    pub const fn request_sweep(&mut self) {
        self.is_due = true;
    }

    #[inline]
    pub fn observe(&mut self, event: &Event<'_>) {
        match event {
            // These can make a job unfinished again.
            Event::Seek(..) | Event::Replay(_) | Event::RecordLost => self.ended.clear(),
            Event::LetterCancelled(..) | Event::DeadLettered(_) => self.is_due = true,
            _ => {}
        }
    }
}

/// Starts the task if the state calls for it.
pub fn schedule(worker: &Arc<SubscriptionWorker>, state: &mut WorkerState) {
    let own = &mut state.commands.stopped_ids;
    own.is_due = own.is_due && !state.delivery.details().stopped_ids().is_empty();
    if own.is_due && !own.is_running {
        own.is_running = true;
        worker.context.scope.spawn_until_stop(Box::pin(run(Arc::clone(worker))));
    }
}

async fn run(worker: Arc<SubscriptionWorker>) {
    await_reports(&worker).await;
    let mut wait = GATHER_TIME;
    loop {
        sleep(wait).await;
        if pass(&worker).await.is_some() || worker.is_closed() {
            break;
        }
        wait = (2 * wait).min(BACKOFF.1);
    }
    worker.update(|state| state.commands.stopped_ids.is_running = false);
}

/// Returns `None` if it has to be repeated.
async fn pass(worker: &Arc<SubscriptionWorker>) -> Option<()> {
    let ids: Vec<MessageId> = {
        let mut state = worker.lock();
        state.commands.stopped_ids.is_due = false;
        state.commands.stopped_ids.ended.clear();
        state.delivery.details().stopped_ids().keys().copied().collect()
    };
    let swept = sweep_all(worker, &ids).await;
    if !worker.lock().commands.stopped_ids.ended.is_empty() {
        keeper::confirm(worker).await.then_some(())?;
        worker.update(|state| {
            let ended = std::mem::take(&mut state.commands.stopped_ids.ended);
            state.handle(Event::StopsRecorded(&ended));
            state.checkpoint.touch();
        });
    }
    swept
}

async fn sweep_all(worker: &Arc<SubscriptionWorker>, ids: &[MessageId]) -> Option<()> {
    for page in ids.chunks(PAGE_IDS) {
        let mut slices = Vec::new();
        for found in join_all(page.iter().map(|id| look_up(&*worker.context.store, worker.partition(), *id))).await {
            // The checkpoint is about to pass a job that has expired.
            if let Found::Stored(slice) = found.ok()? {
                slices.push(slice);
            }
        }
        let jobs: Vec<_> = messages_of(&slices).collect();
        if !jobs.is_empty() {
            sweep(worker, &jobs, note_if_ended).await?;
        }
    }
    Some(())
}

fn note_if_ended(state: &mut WorkerState, job: &StoredMessage<'_>) {
    if state.delivery.details().message(job.id, Some(job), true, Instant::now()).is_finished {
        state.commands.stopped_ids.ended.push(job.id);
    }
}
