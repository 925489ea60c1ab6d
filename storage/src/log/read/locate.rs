//! Finding the place in the log from which a reader of a partition has to go.

use std::io;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;

use crate::log::format::header::LogPosition;
use crate::log::format::table::PartitionMark;
use crate::log::layout::scan::lone_block_at;
use crate::log::layout::segment::{IndexEntry, Segment};
use crate::log::state::LogState;
use crate::store::PlaceHint;

/// A place from which on everything of the partition at or above an id is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Start {
    pub(super) at: LogPosition,
    /// The running number of the partition's next message after that position.
    pub(super) number: u64,
    /// Messages at or above the id were in segments that are gone.
    pub(super) is_below_oldest: bool,
}

/// Where an entry comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// An entry in memory: it was right when it was made.
    Memory,
    /// An entry of the index, which may be wrong.
    Index,
}

impl Start {
    const fn at(at: LogPosition, number: u64) -> Self {
        Self { at, number, is_below_oldest: false }
    }
}

/// Finds positions by a cursor's hint, by the index, or by the segment headers.
#[derive(Debug)]
pub(super) struct Locator<'a> {
    log: &'a LogState,
}

impl<'a> Locator<'a> {
    pub(super) fn new(log: &'a LogState) -> Self {
        Self { log }
    }

    /// Where to begin for the first message of the partition at or above `from`. `None` if there is no segment.
    pub(super) fn locate(&self, partition: i16, from: MessageId, hint: Option<PlaceHint>) -> io::Result<Option<Start>> {
        if let Some(start) = self.by_hint(partition, from, hint)? {
            return Ok(Some(start));
        }
        if let Some((entry, origin)) = self.floor_entry(partition, from)
            && self.names_block(partition, entry, origin)?
        {
            return Ok(Some(Start::at(entry.at, entry.number)));
        }
        self.by_headers(partition, from)
    }

    /// Is the block that an entry names there? If it is another one, or none, the index is wrong.
    fn names_block(&self, partition: i16, entry: IndexEntry, origin: Origin) -> io::Result<bool> {
        let Some(segment) = self.log.segments.get(entry.at.epoch) else { return Ok(false) };
        let block = lone_block_at(&mut self.log.source(&segment)?, &segment.place, entry.at.offset)?;
        let is_it =
            block.is_some_and(|block| (block.partition, block.number, block.first) == (partition, entry.number, entry.first));
        if !is_it && origin == Origin::Index {
            self.log.shared.data.index.drop_wrong("an index entry points to a missing block");
        }
        Ok(is_it)
    }

    /// A hint is the place of the block that was passed last: if the block there is of the partition and ends right before `from`, the
    /// reader goes on behind it. Only its header is looked at: it was read before, and may fill its window.
    fn by_hint(&self, partition: i16, from: MessageId, hint: Option<PlaceHint>) -> io::Result<Option<Start>> {
        let Some(hint) = hint else { return Ok(None) };
        let Some(segment) =
            self.log.segments.get(hint.epoch).filter(|segment| (segment.data_start..segment.end()).contains(&hint.offset))
        else {
            return Ok(None);
        };
        let block = lone_block_at(&mut self.log.source(&segment)?, &segment.place, hint.offset)?;
        Ok(block.filter(|block| block.partition == partition && block.last.successor() == from).map(|block| {
            let at = LogPosition { epoch: hint.epoch, offset: hint.offset + block.total_len() };
            Start::at(at, block.end_number())
        }))
    }

    /// The last entry at or below `from`, of the segments that have theirs in memory or of the index.
    fn floor_entry(&self, partition: i16, from: MessageId) -> Option<(IndexEntry, Origin)> {
        let of_segments = self.log.segments.floor(partition, from);
        let of_index =
            || self.log.shared.data.index.floor(self.log.spec.uid, partition, from).map(|entry| (entry, Origin::Index));
        of_segments.map(|entry| (entry, Origin::Memory)).or_else(of_index)
    }

    /// The place of the block that begins at or above `id`, if it is the one of that running number and an entry names it.
    pub(super) fn entry_of(&self, partition: i16, id: MessageId, number: u64) -> io::Result<Option<IndexEntry>> {
        let of_index = self.log.shared.data.index.next(self.log.spec.uid, partition, id).map(|entry| (entry, Origin::Index));
        let of_segments = || self.log.segments.next(partition, id).map(|entry| (entry, Origin::Memory));
        let Some((entry, origin)) = of_index.or_else(of_segments).filter(|(entry, _)| entry.number == number) else {
            return Ok(None);
        };
        Ok(self.names_block(partition, entry, origin)?.then_some(entry))
    }

    /// By the headers of the segments, which say how far the partition had come: the last segment that began before `from` was given.
    pub(super) fn by_headers(&self, partition: i16, from: MessageId) -> io::Result<Option<Start>> {
        let segments = self.log.segments.all();
        let Some(oldest) = segments.first() else { return Ok(None) };
        let found =
            self.last_segment(&segments, partition, &|mark: &PartitionMark| mark.committed.last.is_none_or(|last| last < from))?;
        if let Some((segment, mark)) = found {
            let at = LogPosition { epoch: segment.epoch, offset: segment.data_start };
            return Ok(Some(Start::at(at, mark.committed.next_number)));
        }
        let mark = Segment::mark_of(&mut self.log.source(oldest)?, partition)?;
        let at = LogPosition { epoch: oldest.epoch, offset: oldest.data_start };
        let number = mark.map_or(0, |mark| mark.committed.next_number);
        Ok(Some(Start { is_below_oldest: mark.is_some(), ..Start::at(at, number) }))
    }

    /// The last of the segments whose mark of the partition `began` holds for; it holds for all before it too. A segment with a damaged
    /// header is passed over.
    pub(super) fn last_segment(
        &self,
        segments: &[Arc<Segment>],
        partition: i16,
        began: &dyn Fn(&PartitionMark) -> bool,
    ) -> io::Result<Option<(Arc<Segment>, PartitionMark)>> {
        let mut found = None;
        let mut rest = segments;
        while !rest.is_empty() {
            let (front, back) = rest.split_at(rest.len() / 2);
            let Some((middle, behind)) = back.split_first() else { break };
            match Segment::mark_of(&mut self.log.source(middle)?, partition)? {
                Some(mark) if began(&mark) => {
                    found = Some((Arc::clone(middle), mark));
                    rest = behind;
                }
                Some(_) => rest = front,
                None => {
                    self.log.report_damage(middle, 0, "the header of a segment is damaged");
                    // Either half may have it: the later one counts.
                    let later = self.last_segment(behind, partition, began)?;
                    if later.is_some() {
                        return Ok(later);
                    }
                    rest = front;
                }
            }
        }
        Ok(found)
    }
}
