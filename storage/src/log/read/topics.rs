//! Matches blocks and messages against a topic filter. An empty filter matches everything.

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredSlice, TopicTable};

/// How many of a block's `count` messages match, if its topic table tells.
pub(super) fn matching(table: &TopicTable, count: u32, topics: &[Vec<u8>]) -> Option<u64> {
    match table {
        _ if topics.is_empty() => Some(count.into()),
        TopicTable::Few(known) => {
            Some(known.iter().filter(|(topic, _)| matches(topic, topics)).map(|(_, n)| u64::from(*n)).sum())
        }
        TopicTable::Many => None,
    }
}

/// Counts the matching messages at or above `from` one by one.
pub(super) fn count_matching(parts: &[StoredSlice], from: MessageId, topics: &[Vec<u8>]) -> u64 {
    let count = |part: &StoredSlice| {
        if topics.is_empty() && from <= part.first {
            return u64::from(part.count);
        }
        part.messages().filter_map(Result::ok).filter(|message| message.id >= from && matches(message.topic, topics)).count()
            as u64
    };
    parts.iter().map(count).sum()
}

fn matches(topic: &[u8], topics: &[Vec<u8>]) -> bool {
    topics.is_empty() || topics.iter().any(|wanted| wanted == topic)
}
