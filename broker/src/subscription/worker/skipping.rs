//! Moves a worker past commits that it does not want, without reading them.

use std::sync::Arc;

use hqueue_metadata::Checkpoint;

use super::state::{Turn, Update};
use super::subscription_worker::SubscriptionWorker;
use crate::partition::Unwanted;
use crate::subscription::checkpoint::Urgency;
use hqueue_delivery::{Chunk, Event, Position};

impl SubscriptionWorker {
    /// Returns false if the worker has to read the messages after all, because it has not reached them or is busy.
    pub(super) fn skip_unwanted(self: &Arc<Self>, Unwanted { after, last, next_number }: Unwanted) -> bool {
        // A subscriber that is paused or has no endpoint keeps its position, since it may continue with other topics.
        if !self.context.may_call(self.partition()) {
            return self.state.resting().is_some_and(|resting| resting.checkpoint.current().id >= after);
        }
        // With `keep_unread`, a late checkpoint would make a full queue reject puts.
        let urgency = if self.context.unread.is_tracked() { Urgency::Prompt } else { Urgency::Lazy };
        if let Some(mut resting) = self.state.resting() {
            let position = resting.checkpoint.current().id;
            if (after..last).contains(&position)
                && !resting.is_closed
                && let Some(urgency) =
                    resting.checkpoint.advance(Checkpoint { number: Some(next_number), ..Checkpoint::at(last) }, None, urgency)
            {
                self.context.checkpoints.enqueue(Arc::clone(self) as _, urgency);
            }
            return position >= after;
        }
        self.update(|state| {
            let position = state.delivery.view().read_position().id;
            let is_idle = state.turn == Turn::Idle && !state.reading.has_unread && state.hold.adoptions == 0;
            if !is_idle || state.is_closed || state.delivery.view().is_changing() || !(after..last).contains(&position) {
                return position >= last;
            }
            state.reading.restart();
            (state.reading.has_unread, state.urgency) = (false, urgency);
            let end = Position { id: last, number: Some(next_number) };
            state.handle(Event::Read(Chunk { slices: Vec::new(), end, is_filtered: true, expired_to: None, at_end: true }));
            true
        })
    }
}
