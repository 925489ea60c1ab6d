//! Searches a range of a partition for a message, within a time limit.

use std::ops::{ControlFlow, Range};
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use hqueue_storage::store::{Cursor, QueueStore, StoreError};
use tokio::time::Instant;

/// Large enough that a remote store's round trips do not dominate.
const READ_BYTES: usize = 1 << 20;
/// Many walks end within their first messages, so reads start with this size and double.
const FIRST_READ_BYTES: usize = 16 << 10;

/// How a [`walk`] has ended.
#[derive(Debug, PartialEq, Eq)]
pub enum Walked<T> {
    Stopped(T),
    /// `has_gaps`: some messages of the range are no longer stored.
    Finished {
        has_gaps: bool,
    },
    TimedOut,
}

/// Passes each stored message of `ids` to `visit` in order, until that stops. It includes removed dead letters and their tombstones.
pub async fn walk<T>(
    store: &dyn QueueStore,
    partition: i16,
    ids: Range<MessageId>,
    limit: Duration,
    mut visit: impl FnMut(&StoredMessage<'_>) -> ControlFlow<T>,
) -> Result<Walked<T>, StoreError> {
    let deadline = Instant::now() + limit;
    // Later puts must not keep the walk from ending.
    let end = store.committed(partition)?.last.map_or(MessageId::MIN, MessageId::successor).min(ids.end);
    let mut cursor = Cursor::at(ids.start);
    let mut has_gaps = false;
    let mut read_bytes = FIRST_READ_BYTES;
    while cursor.from < end {
        if Instant::now() >= deadline {
            return Ok(Walked::TimedOut);
        }
        let batch = store.read(partition, cursor, read_bytes).await?;
        read_bytes = READ_BYTES.min(2 * read_bytes);
        has_gaps |= !batch.missing.is_empty();
        let messages = batch.blocks.iter().flat_map(|block| &block.parts).flat_map(|part| part.messages().flatten());
        if let ControlFlow::Break(found) =
            messages.filter(|message| ids.contains(&message.id)).try_for_each(|message| visit(&message))
        {
            return Ok(Walked::Stopped(found));
        }
        if batch.at_end {
            break;
        }
        cursor = batch.next;
        tokio::task::yield_now().await;
    }
    Ok(Walked::Finished { has_gaps })
}
