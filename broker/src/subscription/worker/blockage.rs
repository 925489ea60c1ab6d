//! Remembers why a partition's messages are blocked, which the subscription's last error does not.

use std::collections::BTreeMap;

use hqueue_protocol::id::MessageId;

use crate::subscription::delivery::{MessageState, Obstacle};

/// Unless a partition is ordered as a whole, any number of its messages can be blocked. The causes of the oldest are kept.
const MAX_CAUSES: usize = 16;
const FORGOTTEN: &str = "its error was not kept, because many messages are blocked";

/// The oldest blocked message of a partition.
#[derive(Debug)]
pub struct Blockage {
    pub id: MessageId,
    pub attempts: u32,
    pub cause: String,
    /// The number of blocked messages, including this one.
    pub messages: usize,
}

#[derive(Debug, Default)]
pub(super) struct Causes(BTreeMap<MessageId, Box<str>>);

impl Causes {
    pub(super) fn record(&mut self, id: MessageId, error: &str, is_pending: impl Fn(MessageId) -> bool) {
        self.0.retain(|id, _| is_pending(*id));
        self.0.insert(id, error.into());
        if self.0.len() > MAX_CAUSES {
            self.0.pop_last();
        }
    }

    pub(super) fn blockage(&self, obstacles: impl Iterator<Item = Obstacle>) -> Option<Blockage> {
        let mut messages = 0;
        let blocked = obstacles.filter(|obstacle| obstacle.state == MessageState::Blocked).inspect(|_| messages += 1);
        let Obstacle { id, attempts, .. } = blocked.min_by_key(|obstacle| obstacle.id)?;
        Some(Blockage { id, attempts, cause: self.0.get(&id).map_or(FORGOTTEN, |cause| cause).to_owned(), messages })
    }
}
