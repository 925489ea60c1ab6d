//! Counts a partition's backlog, without the messages that were finished out of order.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::{Backlog, Count, StoreError};

use super::subscription_worker::SubscriptionWorker;
use crate::partition::{Shortcut, Tally, count_between};
use hqueue_delivery::Split;

impl SubscriptionWorker {
    /// How many messages after the checkpoint are finished. Some of them may no longer be stored.
    pub fn finished_out_of_order(&self) -> u64 {
        self.state.lock().delivery.view().finished()
    }

    /// The unfinished messages that it has read, which are at least part of its backlog.
    pub fn known_backlog(&self) -> Backlog {
        let mut backlog = Backlog::new(Count { messages: 0, exact: false }, None);
        if !self.is_resting() {
            let state = self.state.lock();
            backlog.count.messages = state.delivery.view().unfinished();
            backlog.oldest = state.delivery.view().oldest();
        }
        backlog
    }

    /// How a position divides the unfinished messages that have been read.
    pub fn split_at(&self, position: MessageId) -> Split {
        self.state.lock().delivery.view().split_at(position)
    }

    /// Counts the backlog of a filter that the store cannot count. While the checkpoint rests, each call continues the previous one.
    ///
    /// `first_number` is the running number of the first stored message after the checkpoint, which changes when messages are removed.
    pub async fn tally_backlog(&self, first_number: Option<u64>, max_inspected: u64) -> Result<Backlog, StoreError> {
        let (from, filter) = (self.checkpoint().id.successor(), self.filter());
        let key = first_number.filter(|_| !filter.hides_messages()).map(|number| (from, number, filter.fingerprint()));
        let earlier = self.tally.lock().as_deref().copied().filter(|(earlier, _)| Some(*earlier) == key);
        let mut tally = earlier.map_or(Tally::starting_at(from), |(_, tally)| tally);
        // A map knows nothing of removed dead letters.
        let shortcut =
            (!filter.hides_messages()).then(|| Shortcut { guide: self.guide(), first_stored: first_number.unwrap_or(0) });
        let store = &*self.context.store;
        let mut backlog =
            tally.extend(store, self.partition(), &filter, shortcut.as_ref(), MessageId::MAX, max_inspected).await?;
        *self.tally.lock() = key.filter(|_| !self.is_resting()).map(|key| Box::new((key, tally)));
        // A key with a backlog keeps the checkpoint far behind, but delivery has already counted what it has read since.
        if !backlog.count.exact
            && let Some((read, end)) = self.read_since_checkpoint()
        {
            backlog.count.messages = backlog.count.messages.min(read + self.count_after(end).await?);
        }
        Ok(backlog)
    }

    /// How many messages delivery has read after the checkpoint, and up to which id. `None` while it is repeating earlier reads.
    fn read_since_checkpoint(&self) -> Option<(u64, MessageId)> {
        let state = self.state.lock();
        let view = state.delivery.view();
        let end = view.read_position().id;
        (view.unfinished() > 0 && view.end() == end).then_some((view.finished() + view.unfinished(), end))
    }

    /// The lag, given how many messages the store has after the checkpoint, and the oldest of them if it is known.
    pub async fn lag(&self, stored: u64, oldest: Option<MessageId>) -> Result<u64, StoreError> {
        let (unfinished, end, finished_unread) = {
            let state = self.state.lock();
            let view = state.delivery.view();
            // Finished messages may have expired, and a new filter may count others than delivery did.
            let is_intact = view.finished() == 0 || (oldest.is_some() && oldest <= view.oldest());
            if stored == 0 || (is_intact && !view.spans_filters()) {
                return Ok(stored.saturating_sub(view.finished()).max(stored.min(view.unfinished().max(1))));
            }
            (view.unfinished(), view.read_position().id, view.finished_unread())
        };
        let later = self.count_after(end).await?.saturating_sub(finished_unread);
        Ok((later + unfinished).clamp(1, stored))
    }

    async fn count_after(&self, id: MessageId) -> Result<u64, StoreError> {
        let (store, filter) = (&*self.context.store, self.filter());
        if !filter.conditions().is_empty() {
            return Ok(count_between(store, self.partition(), &filter, id.successor()..MessageId::MAX, 0).await?.messages);
        }
        let topics = filter.store_topics();
        Ok(match store.backlog(self.partition(), id.successor(), Arc::clone(&topics)).await? {
            Some(backlog) => backlog.count.messages,
            None => store.count_from(self.partition(), id.successor(), topics, 0).await?.messages,
        })
    }
}
