//! Reads messages that are not cached.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::engine::{Gone, Place};
use hqueue_storage::store::{Cursor, Missing, MissingReason, ReadBatch, StoreError};

use super::page::{Bodies, Pages};

pub(super) async fn read(pages: Pages<'_>, from: MessageId, max_bytes: usize) -> Result<ReadBatch, StoreError> {
    let (view, summary) = (pages.view, &pages.view.summary);
    let mut read = ReadBatch { blocks: Vec::new(), next: Cursor::at(from), at_end: true, missing: Vec::new() };
    let Some(last) = summary.last.filter(|last| *last >= from) else { return Ok(read) };
    // A block has at least one message.
    let rows = (max_bytes as u64 / summary.mean_bytes().max(1)).saturating_add(1);
    let mut place = view.known.at(from);
    for (block, _) in pages.next(from, Bodies::All, rows, max_bytes).await? {
        note_gap(&mut read.missing, &summary.gone, place, block.number);
        place = Some(Place { number: block.number + u64::from(block.count), before_ms: block.arrival_ms });
        read.blocks.push(Arc::new(block));
    }
    let reached = read.blocks.last().map_or(last, |block| block.last);
    if read.blocks.is_empty() {
        note_gap(&mut read.missing, &summary.gone, place, summary.next_number);
        place = Some(Place { number: summary.next_number, before_ms: summary.latest_arrival_ms });
    }
    (read.next, read.at_end) = (Cursor::at(reached.successor()), reached == last);
    place.inspect(|place| view.known.note(read.next.from, *place));
    Ok(read)
}

/// Reports the messages between a reader's place and the running number `to`.
fn note_gap(missing: &mut Vec<Missing>, gone: &Gone, place: Option<Place>, to: u64) {
    let Some(Place { number: mut from, .. }) = place else { return };
    let truncated = gone.truncated.map(|truncated| (truncated.number, MissingReason::Truncated));
    let evicted = gone.evicted.map(|evicted| (evicted.number, evicted.why));
    for (end, why) in [truncated, evicted, Some((to, MissingReason::Expired))].into_iter().flatten() {
        let messages = end.min(to).saturating_sub(from);
        missing.extend((messages > 0).then_some(Missing { why, messages }));
        from += messages;
    }
}
