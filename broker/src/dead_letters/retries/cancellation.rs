//! Cancels the retries that a selection covers. An attempt that is running may finish.
//!
//! Without a history, only a letter's tombstone says how its job has ended. So the letter of a running attempt is not removed, but is
//! replaced by one that is [never due](RetryMark::NEVER). A success removes that as usual, and the driver does so after any other end.

use std::collections::HashSet;

use hqueue_protocol::generated::TMessage;
use hqueue_protocol::id::MessageId;

use super::owners::Owners;
use crate::catalog::letter_format::{self, Key, Removal};
use crate::catalog::{Queue, RetryMark};
use crate::dead_letters::store;
use crate::refusal::Refusal;

/// Cancels these pending letters, each of which comes with its id. Returns how many were still there.
pub(super) async fn cancel(
    owners: &Owners<'_>,
    queue: &Queue,
    letters: &Queue,
    mut pending: Vec<(MessageId, TMessage)>,
) -> Result<usize, Refusal> {
    let keys = pending.iter().filter_map(|(_, letter)| letter_format::key(letter)).collect();
    let (removed, running) = remove_unless_running(owners, queue, letters, keys).await?;
    pending.retain(|(_, letter)| letter_format::key(letter).is_some_and(|key| running.contains(&key)));
    for (_, letter) in &mut pending {
        if let Some(mark) = RetryMark::take(letter) {
            RetryMark { due_ms: RetryMark::NEVER, ..mark }.put_on(letter);
        }
    }
    Ok(removed + store::replace(letters, pending).await?)
}

/// Returns how many letters it has removed, and the keys of those whose attempts may succeed.
pub(super) async fn remove_unless_running(
    owners: &Owners<'_>,
    queue: &Queue,
    letters: &Queue,
    mut keys: Vec<Key>,
) -> Result<(usize, HashSet<Key>), Refusal> {
    let running = owners.stop(queue, keys.clone()).await?;
    keys.retain(|key| !running.contains(key));
    let removed = store::remove(letters, &keys, Removal::Cancelled).await?;
    let count = removed.len();
    owners.withdraw(queue, removed).await?;
    Ok((count, running))
}
