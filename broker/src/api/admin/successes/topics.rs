//! Reads the topics of messages from the log.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::store::StoreError;

use crate::catalog::Queue;
use crate::partition::{MessageScanner, TopicFilter};
use crate::subscription::listed_topic;

/// Small enough that scattered messages do not cost much more than themselves.
const READ_BYTES: usize = 64 << 10;

/// A partition and an id.
type Message = (i16, MessageId);

#[derive(Debug, Default)]
pub(super) struct Topics(BTreeMap<Message, String>);

impl Topics {
    /// Adds the messages that are still stored. Neighbours share a read. If this is cancelled, what it has read stays.
    pub(super) async fn read(&mut self, queue: &Queue, mut wanted: BTreeSet<Message>) -> Result<(), StoreError> {
        while let Some(&(partition, first)) = wanted.first() {
            let last = wanted.range(..=(partition, MessageId::MAX)).next_back().map_or(first, |(_, id)| *id);
            let (slices, read_to) = read_some(queue, partition, first..=last).await?;
            let messages = slices.iter().flat_map(StoredSlice::messages).flatten();
            let found = messages.filter(|message| wanted.contains(&(partition, message.id)));
            self.0.extend(found.map(|message| ((partition, message.id), listed_topic(message.topic))));
            wanted = wanted.split_off(&(partition, read_to.successor()));
        }
        Ok(())
    }

    pub(super) fn of(&self, message: Message) -> Option<&str> {
        self.0.get(&message).map(String::as_str)
    }
}

/// Reads the first messages among these ids. Also returns the id up to which there are no others.
pub(super) async fn read_some(
    queue: &Queue,
    partition: i16,
    ids: RangeInclusive<MessageId>,
) -> Result<(Vec<StoredSlice>, MessageId), StoreError> {
    // A read from memory would never give a timeout its turn.
    tokio::task::yield_now().await;
    let (first, last) = ids.into_inner();
    let mut scanner = MessageScanner::new(Arc::clone(&queue.store), partition, TopicFilter::default(), first, last.successor());
    scanner.fill_cold(u32::MAX, READ_BYTES).await?;
    let slices = scanner.take(u32::MAX, usize::MAX)?;
    let read_to = slices.last().map_or(last, |slice| slice.last);
    Ok((slices, read_to))
}
