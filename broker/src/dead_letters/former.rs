//! Finds the dead letters that a message once had.
//!
//! A removed letter and its tombstone stay in the dead-letter queue until they expire, which is after the message does. So they tell
//! how a message ended, after any restart or failover and without a store of their own.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_protocol::id::MessageId;

use super::store::{index_of, read_at};
use crate::catalog::Queue;
use crate::catalog::letter_format::{self, Removal};
use crate::peer::calls::FormerLetter;
use crate::refusal::Refusal;

/// The wait for the index of a large queue after a start has to end well within a peer's timeout.
const INDEXING_TIME: Duration = Duration::from_secs(4);

/// Returns each subscriber's latest removed letter for one message, from a dead-letter queue that this broker owns.
pub async fn find_former_local(
    queue: &Queue,
    letters: &Queue,
    partition: i16,
    id: MessageId,
) -> Result<Vec<FormerLetter>, Refusal> {
    let index = index_of(letters)?;
    if !index.index_drained(&*letters.store, INDEXING_TIME).await? {
        return Err(Refusal::busy("its removed dead letters are still being indexed"));
    }
    let mut latest = BTreeMap::new();
    for removed in index.removed_of_message(partition, id) {
        let Some(Ok(letter)) = read_at(letters, removed.letter, letter_format::decode).await? else { continue };
        if queue.leaves_out(removed.letter, &letter) {
            continue;
        }
        let (attempts, error) = letter_format::attempts_and_error(&letter);
        let former = FormerLetter {
            subscriber: letter.topic.unwrap_or_default(),
            stored_ms: removed.letter.timestamp,
            removed_ms: removed.tombstone.timestamp,
            removal: read_at(letters, removed.tombstone, Removal::of).await?.flatten(),
            attempts,
            error,
        };
        latest.insert(former.subscriber.clone(), former);
    }
    Ok(latest.into_values().collect())
}
