//! Cancels one job by its id.
//!
//! 1. The id is stored with the checkpoint. From then on the job is not sent, also after a restart.
//! 2. After a takeover, the command waits until the workers have said whether they are running the job or have finished it.
//! 3. If the job is in a call, also in one from before a seek, it is interrupted. The command waits until its worker has confirmed that or
//!    is lost. A success that arrives first wins.
//!
//! `cancelled_ids` takes the job out of its lane afterwards, so the command does not have to read a backlog up to it.

use std::time::Duration;

use hqueue_delivery::{Event, Rows, Target};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use tokio::time::{Instant, sleep, timeout_at};

use super::Commands;
use crate::subscription::worker::progress::{self, keeper::Keeper};
use crate::subscription::worker::state::WorkerState;

/// This many add about 20 KB to a checkpoint.
const MAX_IDS: usize = 2048;
/// Workers report within seconds, and a client waits for 30 s.
const PATIENCE: Duration = Duration::from_secs(20);
/// The wait for workers that do not return ends without an event.
const REPORTS_CHECK: Duration = Duration::from_millis(100);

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

/// Why the command has to be repeated, or cannot work. After the first three, nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uncancelled {
    IsPulled,
    NotYet,
    TooMany,
    AwaitsLetter,
    NotStored,
    MayBeRunning,
}

impl Commands<'_> {
    pub async fn cancel_job(&self, message: &StoredMessage<'_>) -> Result<Cancelled, Uncancelled> {
        let worker = self.0;
        let deadline = Instant::now() + PATIENCE;
        let added = self.add_cancelled_id(message).await?;
        #[cfg(test)]
        if CANCELS_WITHOUT_STORING.get() && added == Cancelled::Certainly {
            return Ok(added);
        }
        // A repeated command also stores what an earlier one could not.
        if !progress::store_checkpoint(worker).await {
            return Err(Uncancelled::NotStored);
        } else if added == Cancelled::Certainly {
            return Ok(added);
        }
        let is_cancelled = |state: &WorkerState| state.delivery.details().is_cancelled(message.id, Some(message));
        if is_cancelled(&worker.lock()) {
            self.await_reports_of(message.id, deadline).await?;
            // A seek has replayed the job meanwhile. Interrupting it now would make a dead letter.
            let is_replayed = |state: &WorkerState| !is_cancelled(state) && is_running(state, message.id);
            if is_replayed(&worker.lock()) {
                return Err(Uncancelled::NotYet);
            }
            self.stop_handler(message, deadline).await?;
        }
        worker.update(|state| {
            let cancellation = state.commands.cancellations.begin(state.delivery.details().running_since_seek(message.id));
            cancellation.lock().is_durable = true;
        });
        self.await_end_of_call(message.id, deadline).await?;
        Ok(added)
    }

    /// Keeps a job from getting a new dead letter, before its pending one is removed.
    ///
    /// A crash can put a dead job back into its lane, where its worker's report of the last failure would make it dead again.
    pub async fn prevent_letter(&self, message: &StoredMessage<'_>) -> Result<(), Uncancelled> {
        self.add_cancelled_id(message).await?;
        // A letter that is being written is dropped as a duplicate only while the pending one exists.
        if self.await_letters(&[message.id]).await { Ok(()) } else { Err(Uncancelled::AwaitsLetter) }
    }

    async fn add_cancelled_id(&self, message: &StoredMessage<'_>) -> Result<Cancelled, Uncancelled> {
        let worker = self.0;
        if let Some(added) = worker.update(|state| is_unread(state, message.id).then(|| add(state, message))) {
            return added;
        }
        let mut keeper = Keeper::new(worker).await;
        keeper.load(Rows::Of { ids: &[message.id], message: Some(message) }).await.ok_or(Uncancelled::NotYet)?;
        worker.update(|state| add(state, message))
    }

    /// Keeps a retry from starting for a while, and cancels its handler. Returns whether it has succeeded first.
    ///
    /// Otherwise the caller removes the letter, and then calls [`withdraw_retries`](Self::withdraw_retries).
    pub async fn interrupt_retry(&self, id: MessageId) -> Result<bool, Uncancelled> {
        let worker = self.0;
        let deadline = Instant::now() + PATIENCE;
        self.stop_retries(&[id]);
        // A retry has no place in the partition, so any wait for reports concerns it.
        self.await_reports_of(MessageId::MIN, deadline).await?;
        worker.update(|state| {
            state.handle(Event::RetriesWithdrawn { ids: &[id], interrupts: true });
            let mut running = state.delivery.running(Target::Message(id));
            running.extend(state.delivery.details().running_since_seek(id));
            let cancellation = state.commands.cancellations.begin(running);
            cancellation.lock().is_durable = true;
        });
        self.await_end_of_call(id, deadline).await?;
        Ok(worker.lock().delivery.details().redriven(id) == Some(Ok(())))
    }

    async fn await_reports_of(&self, id: MessageId, deadline: Instant) -> Result<(), Uncancelled> {
        while is_in_doubt(&self.0.lock(), id) {
            timeout_at(deadline, sleep(REPORTS_CHECK)).await.map_err(|_| Uncancelled::MayBeRunning)?;
        }
        Ok(())
    }

    async fn stop_handler(&self, message: &StoredMessage<'_>, deadline: Instant) -> Result<(), Uncancelled> {
        if !self.0.lock().delivery.running(Target::Message(message.id)).is_empty() {
            let condemned = timeout_at(deadline, self.condemn(message, false)).await;
            let Ok(Ok(cancellation)) = condemned else { return Err(Uncancelled::MayBeRunning) };
            if let Some(cancellation) = cancellation {
                self.recall(&cancellation);
            }
        }
        Ok(())
    }

    async fn await_end_of_call(&self, id: MessageId, deadline: Instant) -> Result<(), Uncancelled> {
        let ended = timeout_at(deadline, self.0.until(|state| state.is_closed() || !is_running(state, id))).await;
        // A handover ends the calls of workers, whose jobs go on.
        if ended.is_err() || self.0.is_closed() { Err(Uncancelled::MayBeRunning) } else { Ok(()) }
    }
}

/// Unless it is unread, the job's lanes have to be in memory.
fn add(state: &mut WorkerState, message: &StoredMessage<'_>) -> Result<Cancelled, Uncancelled> {
    let id = message.id;
    let details = state.delivery.details();
    if state.is_closed() || !state.delivery.report().phase.uses_record() {
        return Err(Uncancelled::NotYet);
    } else if state.progress.is_pulled() {
        return Err(Uncancelled::IsPulled);
    } else if details.message(id, Some(message), true, Instant::now()).is_finished || details.is_condemned(message) {
        return Ok(Cancelled::UnlessFinished);
    } else if details.cancelled_ids().len() >= MAX_IDS && !details.cancelled_ids().contains(&id) {
        state.commands.cancelled_ids.request_sweep();
        return Err(Uncancelled::TooMany);
    }
    let is_certain = !is_running(state, id) && !is_in_doubt(state, id) && !details.is_cancelled(id, Some(message));
    state.handle(Event::Cancel(id));
    state.checkpoint.touch();
    state.commands.cancelled_ids.request_sweep();
    Ok(if is_certain { Cancelled::Certainly } else { Cancelled::UnlessFinished })
}

fn is_unread(state: &WorkerState, id: MessageId) -> bool {
    let report = state.delivery.report();
    report.phase.uses_record() && id > report.read_position.id
}

fn is_running(state: &WorkerState, id: MessageId) -> bool {
    !state.delivery.running(Target::Message(id)).is_empty() || !state.delivery.details().running_since_seek(id).is_empty()
}

fn is_in_doubt(state: &WorkerState, id: MessageId) -> bool {
    state.takeover.doubt_about(id, state.delivery.hold()).is_some()
}
