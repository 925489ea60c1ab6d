//! Moves the checkpoint for a seek, a pull consumer's commit or an edit of its node.

use std::sync::Arc;

use hqueue_delivery::{Census, Event, How};
use hqueue_metadata::Checkpoint;
use hqueue_protocol::id::MessageId;

use super::record_loss;
use crate::partition::count_between;
use crate::subscription::report::{Mover, What};
use crate::subscription::worker::account::Circumstances;
use crate::subscription::worker::expiry::give_up;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// With a filter, a longer backlog gets an upper bound. This many take about a tenth of a second.
const MAX_INSPECTED: u64 = 1_000_000;

/// Why a partition cannot keep its waiting messages in a replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreplayable {
    /// Its record has not been read yet.
    NotYet,
    Damaged,
}

impl SubscriptionWorker {
    /// Moves the checkpoint forward or back, by command. Skipping messages takes a `SeekPlan`, which counts all of them.
    pub fn seek(self: &Arc<Self>, to: Checkpoint) {
        self.update(|state| {
            move_to(self, state, to, Mover::Seek, None);
        });
        self.context.group().on_moved();
    }

    /// Delivers everything after this position again, and leaves the earlier messages as they are.
    pub fn replay(self: &Arc<Self>, to: Checkpoint) -> Result<(), Unreplayable> {
        self.update(|state| {
            if to.id <= state.checkpoint.current().id {
                move_to(self, state, to, Mover::Seek, None);
            } else if state.is_stopped() {
                return Err(Unreplayable::Damaged);
            } else if !state.delivery.report().phase.uses_record() {
                return Err(Unreplayable::NotYet);
            } else {
                give_up::note_replay(&self.context, state, to.id);
                state.handle(Event::Replay(to));
            }
            Ok(())
        })?;
        self.context.group().on_moved();
        Ok(())
    }

    /// Whether the record has followed the latest replay. The checkpoint has to be stored as well.
    pub fn is_replay_stored(&self) -> bool {
        self.lock().delivery.details().is_replay_stored()
    }
}

/// `census` lists the unfinished messages, so that those which are skipped can be counted.
pub fn move_to(worker: &SubscriptionWorker, state: &mut WorkerState, to: Checkpoint, by: Mover, census: Option<&Census>) {
    if by == Mover::Seek {
        worker.context.lowers(worker.partition(), to.id);
    }
    let from = state.checkpoint.current().id;
    if from != to.id {
        worker.context.note(worker.partition(), What::Moved { by, from, to: to.id });
    }
    if by == Mover::Commit && state.delivery.commit(to.id) {
        state.reading.restart();
        state.checkpoint.move_to(to, false);
        return;
    }
    let report = state.delivery.report();
    if by != Mover::Seek && report.stored_token.is_some() && report.finished > 0 && to.id < report.read_position.id {
        let reason = if by == Mover::Hand { "the checkpoint was edited" } else { "a pull consumer has committed" };
        record_loss::log_restart(&worker.context, worker.partition(), reason);
    }
    state.checkpoint.move_to(to, by == Mover::Hand);
    if by != Mover::Commit {
        if let Some(pulls) = &mut state.progress.pulls {
            pulls.clear();
        }
        if to.id < state.delivery.details().passed() || state.is_stopped() {
            give_up::note_replay(&worker.context, state, to.id);
        }
    }
    state.handle_with(Event::Seek(to, census), Circumstances::Move(by));
    if by != Mover::Commit {
        state.note_interrupted(to.id);
    }
}

/// Call this before the worker moves to a checkpoint that was written by hand.
pub(super) fn count_passed(worker: &Arc<SubscriptionWorker>, state: &WorkerState, to: MessageId) {
    let read_to = state.delivery.details().replays_after().unwrap_or(state.delivery.report().read_position.id);
    if to <= read_to {
        return;
    }
    let unread = read_to.successor()..to.successor();
    let moved = Arc::clone(worker);
    worker.context.scope.spawn_until_stop(async move {
        let unread = count_between(&*moved.context.store, moved.partition(), &moved.filter(), unread, MAX_INSPECTED).await;
        moved.handle(Event::Bypassed(How::Passed, unread.map_or(0, |count| count.messages)));
    });
}
