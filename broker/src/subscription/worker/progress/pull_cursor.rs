//! A pull consumer's position in one partition. It shares the checkpoint with the partition's pushes.
//!
//! A fetch leaves out the messages that earlier pushes have finished, except while the record of waiting messages is unreadable. A commit
//! finishes the messages up to its position. The later ones keep their attempts and due times, or stay finished.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_delivery::{Event, LogStart, Phase, UnreadLoss};
use hqueue_metadata::Checkpoint;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_protocol::wire::WireError;

use super::{keeper, seek};
use crate::partition::MissingCounts;
use crate::subscription::checkpoint::{Checkpointed, Commit};
use crate::subscription::report::Mover;
use crate::subscription::worker::commands::unfinished::Unfinished;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

#[derive(Debug)]
pub struct PullCursor<'a>(pub &'a Arc<SubscriptionWorker>);

impl PullCursor<'_> {
    /// Advances the checkpoint. It never moves back.
    pub fn commit(&self, id: MessageId) -> Commit {
        let worker = self.0;
        let (commit, is_moved) = worker.update(|state| {
            let is_moved = id > state.checkpoint.current().id;
            if is_moved {
                let delivered = state.progress.pulls.get_or_insert_default().committed(id);
                worker.context.reporter.counters.delivered.fetch_add(delivered, Relaxed);
                worker.context.reporter.trouble.on_accepted();
                seek::move_to(worker, state, Checkpoint::at(id), Mover::Commit, None);
            }
            (state.checkpoint.commit(id), is_moved)
        });
        if is_moved {
            worker.context.group().on_moved();
        }
        commit
    }

    pub fn is_stored(&self, commit: Commit) -> bool {
        self.0.checkpoint_state().is_stored(commit)
    }

    /// Supplies the running number of the message after a commit.
    pub fn note_number(&self, commit: Commit, number: Option<u64>) {
        self.renumber(Checkpoint::at(commit.id), number, 0);
    }

    /// An upper bound on the messages from this id on that pushes have finished.
    pub async fn finished_from(&self, from: MessageId) -> u64 {
        if matches!(self.0.report().phase, Phase::Opening { .. }) {
            Box::pin(keeper::open(self.0)).await;
        }
        let state = self.0.lock();
        if from <= state.delivery.details().passed() { state.delivery.report().finished } else { 0 }
    }

    /// The first `count` of these messages that are unfinished, and the id of the next such one.
    pub async fn unfinished(
        &self,
        slices: Vec<StoredSlice>,
        count: u32,
    ) -> Result<(Vec<StoredSlice>, Option<MessageId>), WireError> {
        let mut taken = Vec::new();
        let mut left = count;
        for slice in Box::pin(Unfinished::select(self.0, slices)).await? {
            if left == 0 {
                return Ok((taken, Some(slice.first)));
            }
            let (front, rest) = slice.split_front(left, usize::MAX)?;
            left -= front.count;
            taken.push(front);
            if let Some(rest) = rest {
                return Ok((taken, Some(rest.first)));
            }
        }
        Ok((taken, None))
    }

    /// Notes the result of a fetch, whose messages count as delivered once they are committed.
    pub fn note_fetch(&self, slices: &[StoredSlice]) {
        let state = &mut *self.0.lock();
        state.progress.pulls.get_or_insert_default().fetched(state.checkpoint.current().id, slices);
    }

    /// Counts the expired messages that a fetch found after `from`, once however often the fetch is repeated.
    pub fn count_unread(&self, from: Checkpoint, missing: MissingCounts) {
        let numbers = from.number.zip(missing.expired_to).map(|(first, end)| first..end);
        let wanted = numbers.map(|numbers| self.0.guide().count(&self.0.filter(), from.id.successor(), numbers));
        self.renumber(from, missing.expired_to, missing.expired.min(wanted.unwrap_or(u64::MAX)));
    }

    fn renumber(&self, expected: Checkpoint, number: Option<u64>, expired: u64) {
        let worker = self.0;
        worker.update(|state| {
            let current = state.checkpoint.current();
            let after = state.delivery.report().read_position;
            if number.is_some() && after.id == current.id && (current.id, current.number) == (expected.id, expected.number) {
                let unread = UnreadLoss { after, messages: expired, next_number: number };
                state.handle(Event::Removed(LogStart::expired_unread(unread)));
            }
        });
    }
}
