//! Finds the dead letters that a message once had.
//!
//! A removed letter and its tombstone stay in the dead-letter queue until they expire, which is after the message does. So they tell
//! how a message ended, after any restart or failover and without a store of their own.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::ControlFlow;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;

use crate::catalog::Queue;
use crate::catalog::letter_format::{self, Removal};
use crate::partition::{Walked, walk};
use crate::peer::calls::FormerLetter;
use crate::refusal::Refusal;

/// Only the letters that exist have an index, so the search reads the queue. It has to end well within a peer's timeout.
const SEARCH_TIME: Duration = Duration::from_secs(4);

/// Returns each subscriber's latest removed letter for one message, from a dead-letter queue that this broker owns.
pub async fn find_former_local(letters: &Queue, partition: i16, id: MessageId) -> Result<Vec<FormerLetter>, Refusal> {
    let mut stored = BTreeMap::new();
    let mut removed = BTreeMap::new();
    let visit = |message: &StoredMessage<'_>| {
        if let Some(letter_id) = letter_format::removed_by(message) {
            if let Some((attempts, error)) = stored.remove(&letter_id) {
                let letter = FormerLetter {
                    subscriber: message.topic.to_vec(),
                    stored_ms: letter_id.timestamp,
                    removed_ms: message.id.timestamp,
                    removal: Removal::of(message),
                    attempts,
                    error,
                };
                removed.insert(message.topic.to_vec(), letter);
            }
        } else if letter_format::origin(|name| message.header(name)) == Some((partition, id))
            && let Ok(letter) = letter_format::decode(message)
        {
            stored.insert(message.id, letter_format::attempts_and_error(&letter));
        }
        ControlFlow::<Infallible>::Continue(())
    };
    // From the start, because a letter has a lower id than its message if a clock was set back in between.
    match walk(&*letters.store, 0, MessageId::MIN..MessageId::MAX, SEARCH_TIME, visit).await? {
        Walked::Finished { .. } => Ok(removed.into_values().collect()),
        Walked::TimedOut => Err(Refusal::busy("it is too large to search for removed dead letters")),
    }
}
