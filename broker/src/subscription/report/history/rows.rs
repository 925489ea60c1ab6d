//! Divides a batch of entries into rows. An entry is repeated in each cell that it concerns, and a call also in its period.

use std::ops::RangeInclusive;

use hqueue_protocol::id::MessageId;
use hqueue_storage::HistoryRow;

use super::codec::Encoder;
use super::keys::{Place, SubscriberId, cell_of};
use crate::subscription::report::entry::{LogEntry, Mover, What};

/// A row has at most this many entries, which keeps it below the table's limit even if each has a long URL, error and stack trace.
const MAX_ENTRIES: usize = 128;
/// A row of this many ranges takes about 20 KB.
const MAX_RANGES: usize = 4096;

/// An entry that is not stored yet.
#[derive(Debug)]
pub struct Noted {
    pub partition: i16,
    pub subscriber: SubscriberId,
    pub entry: LogEntry,
}

/// One range of an entry, and where it goes.
struct Piece<'a> {
    noted: &'a Noted,
    place: Place,
    ids: RangeInclusive<MessageId>,
}

impl Piece<'_> {
    fn row(&self) -> (i16, SubscriberId, Place) {
        (self.noted.partition, self.noted.subscriber, self.place)
    }
}

/// The rows are numbered from `unique` on, which has to be random because other brokers may write the same places.
pub(super) fn rows_of(batch: &[Noted], unique: u64) -> Vec<HistoryRow> {
    let mut pieces = Vec::with_capacity(2 * batch.len());
    for noted in batch {
        divide(&noted.entry, &mut |place, ids| pieces.push(Piece { noted, place, ids }));
    }
    pieces.sort_by_key(Piece::row);
    // A filter can be large, so each has a row of its own.
    let groups = pieces.chunk_by(|one, next| one.row() == next.row() && one.place != Place::Filters);
    let mut rows = Vec::new();
    for group in groups.flat_map(|group| group.chunks(MAX_RANGES)) {
        let mut entries = group.chunk_by(|one, next| std::ptr::eq(one.noted, next.noted));
        while let Some(row) = encode(entries.by_ref().take(MAX_ENTRIES), unique.wrapping_add(rows.len() as u64)) {
            rows.push(row);
        }
    }
    rows
}

/// Returns `None` if there are no entries.
fn encode<'a>(entries: impl Iterator<Item = &'a [Piece<'a>]>, unique: u64) -> Option<HistoryRow> {
    let mut entries = entries.peekable();
    let first = entries.peek()?.first()?;
    let mut encoder = Encoder::default();
    let mut last = MessageId::MIN;
    for pieces in entries {
        encoder.add(&pieces.first()?.noted.entry, pieces.iter().map(|piece| piece.ids.clone()));
        last = pieces.iter().map(|piece| *piece.ids.end()).fold(last, MessageId::max);
    }
    let (place, message_ms) = match first.place {
        Place::Ranges(_) => (Place::Ranges(last), last.timestamp),
        // A change of the filter also concerns the messages that were stored and not yet read.
        Place::Filters => (Place::Filters, last.timestamp.max(first.noted.entry.at.0)),
        place => (place, last.timestamp),
    };
    Some(HistoryRow::new(first.noted.partition, place.key(first.noted.subscriber, unique), encoder.finish(), message_ms))
}

fn divide(entry: &LogEntry, add: &mut impl FnMut(Place, RangeInclusive<MessageId>)) {
    // The last id of such a row is known only once it is complete.
    let ranges = Place::Ranges(MessageId::MAX);
    match &entry.what {
        What::Call(call) => {
            for run in &call.ids {
                divide_into_cells(run, ranges, add);
            }
            if call.details.is_some() {
                add(Place::calls(call.is_delivered(), entry.at.0), call.first..=call.last);
            }
        }
        What::Buried { id, .. } => add(cell_of(*id).0, *id..=*id),
        // Policies skip jobs all the time, and a lookup would have to read all later ranges.
        What::Skipped { by: Mover::Task(_) | Mover::Cancel, ids } => {
            ids.iter().for_each(|run| divide_into_cells(run, ranges, add))
        }
        What::Skipped { ids, .. } => ids.iter().for_each(|range| add(ranges, range.clone())),
        What::Moved { from, to, .. } => add(ranges, from.successor()..=*to),
        What::Topics { to, .. } => add(Place::Filters, *to..=*to),
        What::Missed { .. } => {}
    }
}

/// Consecutive ids continue in the next millisecond only after its last sequence number. A longer range goes to `otherwise`.
fn divide_into_cells(run: &RangeInclusive<MessageId>, otherwise: Place, add: &mut impl FnMut(Place, RangeInclusive<MessageId>)) {
    let (mut first, last) = run.clone().into_inner();
    if last.timestamp.saturating_sub(first.timestamp) > 1 {
        return add(otherwise, first..=last);
    }
    loop {
        let (cell, end) = cell_of(first);
        add(cell, first..=end.min(last));
        if end >= last {
            return;
        }
        first = end.successor();
    }
}
