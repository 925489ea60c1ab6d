//! Stores how far a subscriber has got, so that a restart or the next owner continues there.
//!
//! Progress has two parts. The *checkpoint* is a node in the metadata store, and lies before the oldest unfinished message. The *record*
//! is a table in the message store, and says which later messages are still waiting, with their attempts and due times. Neither may show
//! a message as finished before it is. The checkpoint never depends on the record, so losing the record repeats messages and skips none.
//!
//! For example, job 1 fails and waits an hour for its retry, while jobs 2 to 9 succeed. The checkpoint stays before job 1, and the
//! `CheckpointUpdater` stores it through `checkpointed`. Within a second, `keeper` writes a record that ends after job 9 and lists only
//! job 1. After a crash, `keeper` loads that record, so only job 1 runs again, at its due time.
//!
//! `seek` moves the checkpoint by command, and `pull_cursor` by a pull consumer's commits. `record_loss` handles a missing or damaged record.

mod checkpointed;
pub mod keeper;
pub mod pull_cursor;
mod pulls;
pub mod record_loss;
pub mod seek;

use std::sync::Arc;

use hqueue_delivery::Delivery;
use hqueue_protocol::id::MessageId;
use tokio::sync::oneshot;
use tokio::sync::{Mutex, Notify};
use tokio::time::Instant;

use self::pulls::Pulls;
use super::state::WorkerState;
use super::subscription_worker::SubscriptionWorker;
use crate::subscription::checkpoint::Urgency;
use crate::subscription::records::RecordHandle;

#[derive(Debug)]
pub struct ProgressState {
    /// Of the change that is being made. It is reset when the change is recorded.
    urgency: Urgency,
    /// The revision of the hold for which a write of the checkpoint was last asked for.
    hold_revision: u64,
    /// The dead letters in a row have changed since the record was last written.
    has_new_streak: bool,
    /// The latest change asks for no write, and is stored with the next one.
    is_deferred: bool,
    /// The task in `keeper` is running.
    is_running: bool,
    is_sleeping: bool,
    /// When the record's changes so far are written.
    write_at: Option<Instant>,
    scan_failure: Option<Box<RecordFault>>,
    write_failure: Option<Box<RecordFault>>,
    /// Valid while the partition is stopped.
    damage: Option<Box<RecordDamage>>,
    pulls: Option<Box<Pulls>>,
}

/// These are held across I/O, so they are outside the lock of the state.
#[derive(Debug, Default)]
pub struct ProgressLocks {
    /// Locked while the checkpoint is written.
    checkpoint: Mutex<()>,
    /// Locked while the record is read or written.
    record: Mutex<Option<Box<RecordHandle>>>,
    /// Wakes the task in `keeper`.
    has_upkeep: Notify,
}

#[derive(Clone, Debug)]
pub struct RecordDamage {
    pub reason: String,
    /// The position of the seek that skips nothing.
    pub first: MessageId,
    /// How many messages there were from there on, if the store could count them.
    pub messages: Option<u64>,
}

#[derive(Debug)]
struct RecordFault {
    retry_at: Instant,
    reason: String,
}

impl ProgressState {
    pub const fn new() -> Self {
        Self {
            urgency: Urgency::Prompt,
            hold_revision: 0,
            has_new_streak: false,
            is_deferred: false,
            is_running: false,
            is_sleeping: false,
            write_at: None,
            scan_failure: None,
            write_failure: None,
            damage: None,
            pulls: None,
        }
    }

    pub fn can_rest(&self, delivery: &Delivery) -> bool {
        !self.is_running && !self.is_deferred && self.pulls.is_none() && delivery.hold().revision() == self.hold_revision
    }

    /// Says how soon the checkpoint has to be written after the current change.
    pub const fn set_urgency(&mut self, urgency: Urgency) {
        self.urgency = urgency;
    }

    /// Why the record cannot be read or written.
    pub fn failure(&self) -> Option<&str> {
        self.scan_failure.as_ref().or(self.write_failure.as_ref()).map(|failure| failure.reason.as_str())
    }

    pub fn damage(&self) -> Option<&RecordDamage> {
        self.damage.as_deref()
    }

    /// Whether a pull consumer has fetched or committed recently.
    pub fn is_pulled(&self) -> bool {
        self.pulls.as_ref().is_some_and(|pulls| pulls.is_active())
    }
}

/// Moves the checkpoint to where `Delivery` has got. Returns an urgency if the caller has to queue the worker for a write.
pub fn advance_checkpoint(state: &mut WorkerState) -> Option<Urgency> {
    let report = state.delivery.report();
    let revision = state.delivery.hold().revision();
    if std::mem::replace(&mut state.progress.hold_revision, revision) != revision {
        state.checkpoint.touch();
    }
    state.progress.is_deferred = false;
    let urgency = std::mem::replace(&mut state.progress.urgency, Urgency::Prompt);
    state.checkpoint.advance(report.checkpoint, report.stored_token, urgency)
}

/// The same for a change that is stored only with the next one.
pub fn advance_unstored(state: &mut WorkerState) {
    let report = state.delivery.report();
    state.progress.is_deferred = true;
    state.checkpoint.follow(report.checkpoint, report.stored_token, Urgency::Prompt);
}

/// Asks for the writes that a status has put off.
pub fn store_deferred(worker: &Arc<SubscriptionWorker>) {
    if worker.state.lock_if_awake().is_ok_and(|state| state.progress.is_deferred) {
        return worker.update(|_| ());
    }
    let urgency = worker.state.checkpoint().request_write();
    if let Some(urgency) = urgency {
        worker.context.checkpoints.enqueue(Arc::clone(worker) as _, urgency);
    }
}

/// Asks for a write of the checkpoint, because the partition's dead letters in a row have changed.
pub const fn note_streak_change(state: &mut WorkerState) {
    state.checkpoint.touch();
    state.progress.has_new_streak = true;
}

/// Writes the checkpoint with everything that has changed so far, and returns whether it is stored. Concurrent callers share a write.
pub async fn store_checkpoint(worker: &Arc<SubscriptionWorker>) -> bool {
    let (done, result) = oneshot::channel();
    let writer = Arc::clone(worker);
    // A write of the checkpoint is not cancel safe.
    worker.context.scope.spawn(async move {
        // A write that is under way lacks the latest change, so only the next one counts.
        let commit = {
            let _writing = writer.progress_locks.checkpoint.lock().await;
            let mut state = writer.lock();
            state.checkpoint.touch();
            state.checkpoint.commit(state.checkpoint.current().id)
        };
        writer.context.checkpoints.store(Arc::clone(&writer) as _).await;
        // The caller may have stopped waiting.
        let _ = done.send(writer.state.checkpoint().is_stored(commit));
    });
    result.await.unwrap_or(false)
}
