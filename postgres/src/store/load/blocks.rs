//! Turns the blocks of another store into rows.

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredSlice, TopicTable};
use hqueue_protocol::wire::WireError;
use hqueue_storage::engine::{Position, Summary};
use hqueue_storage::store::Block;

use crate::store::insert::ROW_BYTES;

#[derive(Debug)]
pub(super) struct BlockRow {
    pub(super) partition: i16,
    pub(super) position: Position,
    pub(super) arrival_ms: i64,
    pub(super) messages: i32,
    pub(super) first: MessageId,
    pub(super) last: MessageId,
    pub(super) topics: TopicTable,
    pub(super) body: Vec<u8>,
}

/// Splits a partition's next block, and adds it to the summary. Counts rely on rows without a gap in their ids, which a block of the
/// local log can have.
pub(super) fn split(block: &Block, summary: &mut Summary) -> Result<Vec<BlockRow>, WireError> {
    if block.arrival_ms < summary.latest_arrival_ms {
        summary.disordered_to = Some(block.first);
    }
    summary.latest_arrival_ms = block.arrival_ms;
    let mut rows: Vec<BlockRow> = Vec::new();
    for (number, message) in (block.number..).zip(block.parts.iter().flat_map(StoredSlice::messages)) {
        let message = message?;
        let continues =
            |row: &mut BlockRow| row.last.successor() == message.id && row.body.len() + message.raw.len() <= ROW_BYTES;
        let mut row = rows.pop_if(continues).unwrap_or_else(|| BlockRow {
            partition: block.partition,
            position: Position { number, bytes: summary.bytes },
            arrival_ms: block.arrival_ms,
            messages: 0,
            first: message.id,
            last: message.id,
            topics: TopicTable::default(),
            body: Vec::new(),
        });
        row.messages += 1;
        row.last = message.id;
        row.topics.add(message.topic, 1);
        row.body.extend_from_slice(message.raw);
        rows.push(row);
        summary.bytes += message.raw.len() as u64;
    }
    Ok(rows)
}
