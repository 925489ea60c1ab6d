//! Putting sealed segments into the index.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::log::cache::source::Source;
use crate::log::format::block::Kind;
use crate::log::format::header::LogPosition;
use crate::log::layout::ending::Ending;
use crate::log::layout::segment::{IndexEntry, Segment, SegmentIndex};
use crate::log::recover::replay::replay;
use crate::log::state::LogState;

/// Has every sealed segment put into the index that is not in it.
pub(crate) fn index_sealed(log: &Arc<LogState>) {
    let indexed = log.shared.data.index.indexed_epoch(log.spec.uid);
    let newest = log.segments.newest().map_or(0, |newest| newest.epoch);
    let missing = log.segments.above(indexed).into_iter().filter(|segment| segment.epoch < newest);
    missing.for_each(|segment| index_later(log, segment.epoch));
}

/// Has a sealed segment put into the index.
pub(crate) fn index_later(log: &Arc<LogState>, epoch: u64) {
    let (upkeep, log) = (&log.shared.threads.upkeep, Arc::clone(log));
    upkeep.submit(move || {
        let segment = log.segments.get(epoch).filter(|_| !log.shared.threads.stopping.load(Relaxed));
        segment.inspect(|segment| index_segment(&log, segment));
    });
}

fn index_segment(log: &LogState, segment: &Segment) {
    // A look at the memory of this segment first: then its file need not be read.
    let known = segment.index().as_ref().map(|index| index.entries().collect::<Vec<_>>());
    let entries = match known.map_or_else(|| entries_of(log, segment), Ok) {
        Ok(entries) => entries,
        Err(error) => {
            // Readers find their way through it by its blocks.
            tracing::warn!(path = %segment.path.display(), %error, "a segment cannot be read and is not indexed");
            return;
        }
    };
    log.shared.data.index.save(log.spec.uid, segment.epoch, entries.into_iter());
    log.segments.saved(segment);
}

/// The entries of a segment, out of its blocks.
fn entries_of(log: &LogState, segment: &Segment) -> io::Result<Vec<(i16, IndexEntry)>> {
    let mut index = SegmentIndex::new(log.spec.partitions());
    let mut source = Source::plain(log.open_segment(segment)?, segment.end());
    let used_len = segment.end();
    replay(&mut source, &segment.place, segment.data_start, used_len, Ending::Clean, 0, |offset, header| {
        if header.kind == Kind::Messages {
            index.note(header, LogPosition { epoch: segment.epoch, offset });
        }
    })?;
    Ok(index.entries().collect())
}

/// Segments of a lower epoch are gone: so are their entries.
pub(crate) fn remove_entries_below(log: &LogState, epoch: u64) {
    if !log.shared.threads.stopping.load(Relaxed) {
        log.shared.data.index.remove_below(log.spec.uid, log.spec.partitions(), epoch);
    }
}
