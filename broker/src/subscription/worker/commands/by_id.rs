//! Stops one job by its id. A skip differs from a cancel in that it leaves a dead letter.
//!
//! 1. The id is stored with the checkpoint. From then on the job is not sent, also after a restart.
//! 2. After a takeover, the command waits until the workers have said whether they are running the job or have finished it.
//! 3. If the job is in a call, also in one from before a seek, it is interrupted. The command waits until its worker has confirmed that or
//!    is lost. A success that arrives first wins.
//!
//! `stopped_ids` takes the job out of its lane afterwards, so the command does not have to read a backlog up to it.

use std::time::Duration;

use hqueue_delivery::{Event, Occasion, Rows, Stop, Whereabouts};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use tokio::time::{Instant, sleep, timeout_at};

use super::Commands;
use super::by_message::SKIP_WAIT;
use super::by_task::SkippedJobs;
use crate::subscription::worker::progress::{self, keeper::Keeper};
use crate::subscription::worker::read::ahead;
use crate::subscription::worker::state::WorkerState;

/// This many add about 20 KB to a checkpoint.
const MAX_IDS: usize = 2048;
/// Workers report within seconds, and a client waits for 30 s.
const PATIENCE: Duration = Duration::from_secs(20);
/// The wait for workers that do not return ends without an event.
const REPORTS_CHECK: Duration = Duration::from_millis(100);
/// A dead letter takes about one sync.
const LETTER_CHECK: Duration = Duration::from_millis(20);

#[cfg(test)]
thread_local! {
    /// A planted fault for the simulation: the command answers before the checkpoint is stored.
    pub static CANCELS_WITHOUT_STORING: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cancelled {
    /// It was waiting, and is never sent.
    Certainly,
    /// It is never sent again, but only its history can tell whether it has ended in another way first.
    UnlessFinished,
}

/// Why the command has to be repeated, or cannot work. After the first four, nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unstopped {
    IsPulled,
    NoDeadLetterQueue,
    NotYet,
    TooMany,
    AwaitsLetter,
    NotStored,
    MayBeRunning,
}

impl Commands<'_> {
    pub async fn cancel_job(&self, message: &StoredMessage<'_>) -> Result<Cancelled, Unstopped> {
        let worker = self.0;
        let deadline = Instant::now() + PATIENCE;
        let added = self.add_id(message, Stop::Cancel).await?;
        #[cfg(test)]
        if CANCELS_WITHOUT_STORING.get() && added == Cancelled::Certainly {
            return Ok(added);
        }
        // A repeated command also stores what an earlier one could not.
        if !progress::store_checkpoint(worker).await {
            return Err(Unstopped::NotStored);
        } else if added == Cancelled::Certainly {
            return Ok(added);
        }
        let is_cancelled = |state: &WorkerState| state.delivery.details().is_cancelled(message.id, Some(message));
        if is_cancelled(&worker.lock()) {
            self.await_reports_of(message.id, deadline).await?;
            // A seek has replayed the job meanwhile. Interrupting it now would make a dead letter.
            let is_replayed = |state: &WorkerState| !is_cancelled(state) && is_running(state, message.id);
            if is_replayed(&worker.lock()) {
                return Err(Unstopped::NotYet);
            }
            self.stop_handler(message, deadline).await?;
        }
        worker.update(|state| state.commands.cancellations.add(state.delivery.details().running_since_seek(message.id)));
        self.await_end_of_call(message.id, deadline).await?;
        Ok(added)
    }

    /// Makes a dead letter of an unfinished job, and interrupts it. One that is being redriven keeps its letter.
    pub async fn skip_job(&self, message: &StoredMessage<'_>, is_dry_run: bool) -> Result<SkippedJobs, Unstopped> {
        let worker = self.0;
        let id = message.id;
        let context = &worker.context;
        if !context.can_dead_letter() {
            return Err(Unstopped::NoDeadLetterQueue);
        }
        let count_running = || u64::from(!worker.lock().delivery.running(id).is_empty());
        let skipped = |running, remaining| SkippedJobs { messages: 1, is_exact: true, running, remaining };
        let nothing = SkippedJobs { is_exact: true, ..SkippedJobs::default() };
        if !(self.is_unfinished(message).await || self.has_redrive_of(id)) {
            return Ok(nothing);
        } else if is_dry_run {
            return Ok(skipped(count_running(), 1));
        }
        self.add_id(message, Stop::Skip).await?;
        if !progress::store_checkpoint(worker).await {
            return Err(Unstopped::NotStored);
        }
        self.await_reports_of(id, Instant::now() + SKIP_WAIT).await?;
        let running = count_running();
        // This reaches a redriven job too, and spares most others the wait for the sweep.
        worker.handle(Event::Interrupt(message));
        let deadline = Instant::now() + SKIP_WAIT;
        self.stop_handler(message, deadline).await?;
        while self.is_unfinished(message).await {
            if timeout_at(deadline, sleep(LETTER_CHECK)).await.is_err() {
                return Ok(skipped(running, 1));
            }
        }
        context.checkpoints.write_now(worker).await;
        Ok(match self.has_letter(id).await {
            Some(true) => skipped(running, 0),
            Some(false) => nothing,
            None => skipped(running, 1),
        })
    }

    pub(super) async fn is_unfinished(&self, message: &StoredMessage<'_>) -> bool {
        !self.standing(message.id, Some(message)).await.is_finished || !self.0.lock().delivery.running(message.id).is_empty()
    }

    /// Returns `None` if the dead letters cannot be read.
    pub(super) async fn has_letter(&self, id: MessageId) -> Option<bool> {
        let context = &self.0.context;
        context.letters.has(&context.reporter.queue, &context.reporter.name, self.0.partition(), id).await.ok()
    }

    /// Keeps a job from getting a new dead letter, before its pending one is removed.
    ///
    /// A crash can put a dead job back into its lane, where its worker's report of the last failure would make it dead again.
    pub async fn prevent_letter(&self, message: &StoredMessage<'_>) -> Result<(), Unstopped> {
        self.add_id(message, Stop::Cancel).await?;
        // A letter that is being written is dropped as a duplicate only while the pending one exists.
        if self.await_letters(&[message.id]).await { Ok(()) } else { Err(Unstopped::AwaitsLetter) }
    }

    async fn add_id(&self, message: &StoredMessage<'_>, stop: Stop) -> Result<Cancelled, Unstopped> {
        let worker = self.0;
        if let Some(added) = worker.update(|state| is_unread(state, message.id).then(|| add(state, message, stop))) {
            return added;
        }
        let mut keeper = Keeper::new(worker).await;
        keeper.load(Rows::Of { ids: &[message.id], message: Some(message) }).await.ok_or(Unstopped::NotYet)?;
        worker.update(|state| add(state, message, stop))
    }

    /// Keeps a retry from starting for a while, and cancels its handler. Returns whether it has succeeded first.
    ///
    /// Otherwise the caller removes the letter, and then calls [`withdraw_retries`](Self::withdraw_retries).
    pub async fn interrupt_retry(&self, id: MessageId) -> Result<bool, Unstopped> {
        let worker = self.0;
        let deadline = Instant::now() + PATIENCE;
        self.stop_retries(&[id]);
        // A retry has no place in the partition, so any wait for reports concerns it.
        self.await_reports_of(MessageId::MIN, deadline).await?;
        worker.update(|state| {
            state.handle(Event::RetriesWithdrawn { ids: &[id], interrupts: true });
            let mut running = state.delivery.running(id);
            running.extend(state.delivery.details().running_since_seek(id));
            state.commands.cancellations.add(running);
        });
        self.await_end_of_call(id, deadline).await?;
        Ok(worker.lock().delivery.details().redriven(id) == Some(Ok(())))
    }

    pub(super) async fn await_reports_of(&self, id: MessageId, deadline: Instant) -> Result<(), Unstopped> {
        while is_in_doubt(&self.0.lock(), id) {
            timeout_at(deadline, sleep(REPORTS_CHECK)).await.map_err(|_| Unstopped::MayBeRunning)?;
        }
        Ok(())
    }

    /// Cancels the call that has this job, and gives back its other jobs without an attempt. The job's stop has to be stored.
    pub(super) async fn stop_handler(&self, message: &StoredMessage<'_>, deadline: Instant) -> Result<(), Unstopped> {
        let condemn = async {
            while !self.0.lock().delivery.running(message.id).is_empty() && !self.try_to_condemn(message, deadline).await? {
                tokio::task::yield_now().await;
            }
            Some(())
        };
        timeout_at(deadline, condemn).await.ok().flatten().ok_or(Unstopped::MayBeRunning)
    }

    /// Returns false if it has only come closer to the job, and `None` if the record or the log is unavailable.
    async fn try_to_condemn(&self, message: &StoredMessage<'_>, deadline: Instant) -> Option<bool> {
        let worker = self.0;
        let mut keeper = Keeper::new(worker).await;
        keeper.load(Rows::Of { ids: &[message.id], message: Some(message) }).await?;
        // The keeper is held, so nothing that is loaded is evicted again.
        loop {
            match worker.update(|state| condemn(state, message))? {
                Whereabouts::InLane | Whereabouts::Finished => return Some(true),
                Whereabouts::InRecord => keeper.load(Rows::Needed).await?,
                Whereabouts::AwaitsWrite => return keeper.write(Occasion::Final).await.map(|_| false),
                Whereabouts::Unsorted => break,
            }
            tokio::task::yield_now().await;
        }
        drop(keeper);
        ahead::collect(worker, message.id, deadline).await.ok()?;
        worker.until(|state| state.delivery.details().whereabouts(message) != Whereabouts::Unsorted).await;
        Some(false)
    }

    async fn await_end_of_call(&self, id: MessageId, deadline: Instant) -> Result<(), Unstopped> {
        let ended = timeout_at(deadline, self.0.until(|state| state.is_closed() || !is_running(state, id))).await;
        // A handover ends the calls of workers, whose jobs go on.
        if ended.is_err() || self.0.is_closed() { Err(Unstopped::MayBeRunning) } else { Ok(()) }
    }
}

/// Unless it is unread, the job's lanes have to be in memory.
fn add(state: &mut WorkerState, message: &StoredMessage<'_>, stop: Stop) -> Result<Cancelled, Unstopped> {
    let id = message.id;
    let details = state.delivery.details();
    if state.is_closed() || !state.delivery.report().phase.uses_record() {
        return Err(Unstopped::NotYet);
    } else if stop == Stop::Cancel && state.progress.is_pulled() {
        return Err(Unstopped::IsPulled);
    } else if details.message(id, Some(message), true, Instant::now()).is_finished || details.is_condemned(message) {
        return Ok(Cancelled::UnlessFinished);
    } else if details.stopped_ids().len() >= MAX_IDS && !details.stopped_ids().contains_key(&id) {
        state.commands.stopped_ids.request_sweep();
        return Err(Unstopped::TooMany);
    }
    let is_certain = !is_running(state, id) && !is_in_doubt(state, id) && !details.is_cancelled(id, Some(message));
    state.handle(Event::Stop(id, stop));
    state.checkpoint.touch();
    state.commands.stopped_ids.request_sweep();
    Ok(if is_certain { Cancelled::Certainly } else { Cancelled::UnlessFinished })
}

/// Returns `None` if the partition is not ready.
fn condemn(state: &mut WorkerState, message: &StoredMessage<'_>) -> Option<Whereabouts> {
    if state.is_closed() || !state.delivery.report().phase.uses_record() {
        return None;
    }
    let found = state.delivery.details().whereabouts(message);
    state.handle(Event::Interrupt(message));
    state.commands.cancellations.add(state.delivery.running(message.id));
    Some(found)
}

fn is_unread(state: &WorkerState, id: MessageId) -> bool {
    let report = state.delivery.report();
    report.phase.uses_record() && id > report.read_position.id
}

fn is_running(state: &WorkerState, id: MessageId) -> bool {
    !state.delivery.running(id).is_empty() || !state.delivery.details().running_since_seek(id).is_empty()
}

fn is_in_doubt(state: &WorkerState, id: MessageId) -> bool {
    state.takeover.doubt_about(id, state.delivery.hold()).is_some()
}
