//! Messages that were consumed by a call whose reply the broker no longer waited for.
//!
//! When they arrive again, they are acknowledged without running the listeners. Forgetting one is always safe: it is then repeated.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::message::Message;

/// The retry may have gone to another process, and a later replay must not be taken for it.
const LIFETIME: Duration = Duration::from_secs(600);
const MAX_MESSAGES: usize = 200_000;

#[derive(Debug)]
struct Consumed {
    at: Instant,
    /// It counts only in this epoch. In another, an older job of its key may have run again on another worker.
    epoch: Option<i64>,
}

/// The messages by partition and id.
#[derive(Debug, Default)]
pub(super) struct Unacknowledged(Mutex<BTreeMap<(i16, MessageId), Consumed>>);

impl Unacknowledged {
    /// How many messages at the start of a push have been consumed already.
    pub(super) fn consumed(&self, messages: &[Message], epoch: Option<i64>) -> usize {
        let mut consumed = self.0.lock();
        let applies = |entry: &Consumed| entry.epoch == epoch && entry.at.elapsed() < LIFETIME;
        let count = messages.iter().take_while(|message| consumed.get(&key(message)).is_some_and(applies)).count();
        if let Some(message) = messages.get(count) {
            // This may be the start of a replay, which has to include the later messages.
            let later = (Excluded(key(message)), Included((message.partition, MessageId::MAX)));
            while let Some(found) = consumed.range(later).next().map(|(key, _)| *key) {
                consumed.remove(&found);
            }
        }
        count
    }

    pub(super) fn insert(&self, messages: &[Message], epoch: Option<i64>) {
        let (mut consumed, now) = (self.0.lock(), Instant::now());
        consumed.retain(|_, entry| now.duration_since(entry.at) < LIFETIME);
        let room = MAX_MESSAGES.saturating_sub(consumed.len());
        consumed.extend(messages.iter().take(room).map(|message| (key(message), Consumed { at: now, epoch })));
    }

    pub(super) fn remove(&self, messages: &[Message]) {
        let mut consumed = self.0.lock();
        if !consumed.is_empty() {
            messages.iter().for_each(|message| _ = consumed.remove(&key(message)));
        }
    }
}

const fn key(message: &Message) -> (i16, MessageId) {
    (message.partition, message.id)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn batch(partition: i16, ids: &[i64]) -> Vec<Message> {
        let message = |id: &i64| Message {
            partition,
            id: MessageId::new(*id, 0),
            topic: Bytes::new(),
            value: Bytes::new(),
            headers: Vec::new(),
        };
        ids.iter().map(message).collect()
    }

    #[test]
    fn a_message_is_skipped_until_it_is_acknowledged() {
        let consumed = Unacknowledged::default();
        consumed.insert(&batch(0, &[2, 3]), None);
        assert_eq!(consumed.consumed(&batch(1, &[1, 2]), None), 0);
        assert_eq!(consumed.consumed(&batch(0, &[2]), None), 1);
        consumed.remove(&batch(0, &[2]));
        assert_eq!(consumed.consumed(&batch(0, &[3, 4]), None), 1);
        consumed.remove(&batch(0, &[3, 4]));
        assert_eq!(consumed.consumed(&batch(0, &[3, 4]), None), 0);
    }

    #[test]
    fn a_message_is_skipped_only_in_its_epoch() {
        for (epoch, skipped) in [(Some(7), 1), (Some(8), 0), (None, 0)] {
            let consumed = Unacknowledged::default();
            consumed.insert(&batch(0, &[2]), Some(7));
            assert_eq!(consumed.consumed(&batch(0, &[2]), epoch), skipped);
        }
    }

    #[test]
    fn a_replay_skips_nothing() {
        let consumed = Unacknowledged::default();
        consumed.insert(&batch(0, &[2, 3]), None);
        assert_eq!(consumed.consumed(&batch(0, &[1, 2]), None), 0);
        assert_eq!(consumed.consumed(&batch(0, &[3]), None), 0);
    }
}
