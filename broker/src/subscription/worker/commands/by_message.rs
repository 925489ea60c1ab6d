//! An operator's commands about single messages of one partition.

use std::time::Duration;

use hqueue_delivery::{Event, Rows};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::Commands;
use crate::subscription::report::Standing;
use crate::subscription::worker::progress::keeper::Keeper;

pub(super) const SKIP_WAIT: Duration = Duration::from_secs(8);

/// Why a message was not dead-lettered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unskippable {
    NothingBlocks,
    /// This message blocks the partition, and not the expected one.
    Other(MessageId),
    /// The subscriber reads a dead-letter queue.
    NoDeadLetterQueue,
    NotStored(String),
}

impl Commands<'_> {
    /// The delivery status of a message, for which its lane is loaded.
    pub async fn standing(&self, id: MessageId, message: Option<&StoredMessage<'_>>) -> Standing {
        let mut keeper = Keeper::new(self.0).await;
        let is_loaded = Box::pin(keeper.load(Rows::Of { ids: &[id], message })).await.is_some();
        self.0.lock().standing(id, message, is_loaded, Instant::now())
    }

    /// Dead-letters the oldest message that has failed or was deferred. An `expected` message must be that one, or be blocked.
    pub async fn skip(&self, expected: Option<MessageId>) -> Result<MessageId, Unskippable> {
        let worker = self.0;
        let (requester, reply) = oneshot::channel();
        let mut keeper = Keeper::new(worker).await;
        keeper.load(Rows::Of { ids: expected.as_slice(), message: None }).await;
        let id = worker.update(|state| {
            let id = state.delivery.details().skippable(expected).ok_or(Unskippable::NothingBlocks)?;
            if state.is_closed() {
                return Err(Unskippable::NothingBlocks);
            } else if !worker.context.can_dead_letter() {
                return Err(Unskippable::NoDeadLetterQueue);
            } else if expected.is_some_and(|expected| expected != id) {
                return Err(Unskippable::Other(id));
            }
            state.handle(Event::Skip(id));
            state.letters.watch_skip(id, requester);
            Ok(id)
        })?;
        drop(keeper);
        let reason = match timeout(SKIP_WAIT, reply).await {
            Ok(Ok(result)) => return result.map(|()| id).map_err(Unskippable::NotStored),
            Ok(Err(_)) if self.standing(id, None).await.is_finished => return Err(Unskippable::NothingBlocks),
            Ok(Err(_)) => "another command or a handover came in between",
            Err(_) if !worker.lock().calls().is_empty() => "it is in a call, and is dead-lettered unless that call consumes it",
            Err(_) => "the dead-letter queue is slow; the broker keeps trying",
        };
        Err(Unskippable::NotStored(reason.to_owned()))
    }

    /// Ends a message's wait, and returns whether it had one. Returns `None` if its lane cannot be found yet.
    pub async fn resume_message(&self, message: &StoredMessage<'_>) -> Option<bool> {
        let mut keeper = Keeper::new(self.0).await;
        keeper.load(Rows::Of { ids: &[message.id], message: Some(message) }).await?;
        self.0.update(|state| {
            let is_waiting = state.delivery.details().is_waiting(message.id);
            if state.is_closed() || !(is_waiting || state.delivery.report().phase.reads()) {
                return None;
            }
            state.handle(Event::ResumeMessage(message.id));
            Some(is_waiting)
        })
    }

    /// The id up to which a new filter would not apply, because those messages are finished, excluded or being delivered.
    pub fn passed(&self) -> MessageId {
        self.0.lock().delivery.filter_boundary()
    }
}
