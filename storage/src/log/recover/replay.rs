//! Reads a segment block by block at startup, to find where its blocks end.
//!
//! Bytes that are not a valid block are either the end or damage. If a valid block follows, they are damage: a *hole*, which is skipped
//! and left in place. A *group* is the blocks of one commit. Each attempt to commit has a higher group number, so the leftovers of a
//! failed attempt are recognised by their lower number and ignored.
//!
//! A stop, a backup or the next segment's header may have recorded an end. Whatever is wrong before that end is damage too.

use std::io;

use crate::log::cache::source::{Source, WINDOW};
use crate::log::format::block::{BlockHeader, Place};
use crate::log::layout::ending::Ending;
use crate::log::layout::scan::{block_at, body_of, next_block, torn_len};

/// How far past invalid bytes to search for the next block. It exceeds the largest block, so one damaged block cannot hide the rest.
const SEARCHED: u64 = 32 << 20;

/// The end and the damage that [`replay`] found.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Replay {
    /// Blocks end here.
    pub(crate) end: u64,
    /// Where the blocks would end if no end was recorded.
    pub(crate) found_end: u64,
    /// The length of the incomplete write after `end`.
    pub(crate) torn_bytes: u64,
    /// Intact blocks after `end` were discarded because of a power cut. Any other start would have kept them.
    pub(crate) has_cut_blocks: bool,
    /// The offset and length of each hole.
    pub(crate) holes: Vec<(u64, u64)>,
    /// The offset and length of each intact block of the last group.
    pub(crate) last_group: Vec<(u64, u64)>,
}

/// Calls `visit` for every block from `start` on. Bytes below `used_len` may be left from an earlier use of the file. The blocks
/// are known to reach `known_end`, which may be 0.
pub(crate) fn replay(
    source: &mut Source<'_>,
    place: &Place,
    start: u64,
    used_len: u64,
    ending: Ending,
    known_end: u64,
    mut visit: impl FnMut(u64, &BlockHeader),
) -> io::Result<Replay> {
    let mut state = State { at: start, known_end, last: LastGroup { start, ..LastGroup::default() }, holes: Vec::new() };
    let trailing = loop {
        let here = state.block_here(source, place, ending)?;
        if let Some(header) = here {
            state.take(header, &mut visit);
            continue;
        }
        let mut damaged = Vec::new();
        let Some(behind) = state.block_behind(source, place, ending, &mut damaged)? else { break damaged };
        state.pass_hole(damaged, behind, &mut visit);
    };
    let found_end = state.end_of_last_group(source, ending)?;
    let end = found_end.max(known_end);
    // After a power cut every body was checked, so the damage before `at` is known already.
    let unchecked = if ending == Ending::PowerCut { state.at } else { found_end };
    if unchecked < known_end {
        state.holes.retain(|(offset, _)| *offset < unchecked);
        state.holes.push((unchecked, known_end - unchecked));
        state.last.blocks.extend(trailing);
    }
    state.last.blocks.retain(|(offset, _)| *offset < end);
    state.holes.retain(|(offset, _)| *offset < end);
    let mut last_group = Vec::with_capacity(state.last.blocks.len());
    for (offset, header) in &state.last.blocks {
        visit(*offset, header);
        if body_of(source, *offset, header)?.is_some() {
            last_group.push((*offset, header.total_len()));
        }
    }
    let torn_bytes = torn_bytes(source, place, end, used_len)?;
    let has_cut_blocks = ending == Ending::PowerCut && end < state.at;
    Ok(Replay { end, found_end, torn_bytes, has_cut_blocks, holes: state.holes, last_group })
}

/// The progress of a replay.
struct State {
    at: u64,
    known_end: u64,
    last: LastGroup,
    holes: Vec<(u64, u64)>,
}

/// The latest group. Its blocks are visited only once the next group or the end is found, because they may yet be discarded.
#[derive(Default)]
struct LastGroup {
    number: u64,
    start: u64,
    blocks: Vec<(u64, BlockHeader)>,
    first_hole: Option<u64>,
}

/// The first intact block after a hole.
struct Behind {
    offset: u64,
    group: u64,
}

impl State {
    fn block_here(&self, source: &mut Source<'_>, place: &Place, ending: Ending) -> io::Result<Option<BlockHeader>> {
        let header = block_at(source, place, self.at)?.filter(|header| header.group >= self.last.number);
        self.whole(source, self.at, header, ending)
    }

    /// Returns the header if its block is intact. The body is checked only after a power cut, which can tear any recent block.
    fn whole(
        &self,
        source: &mut Source<'_>,
        offset: u64,
        header: Option<BlockHeader>,
        ending: Ending,
    ) -> io::Result<Option<BlockHeader>> {
        let Some(header) = header else { return Ok(None) };
        let is_whole = ending != Ending::PowerCut || body_of(source, offset, &header)?.is_some();
        Ok(is_whole.then_some(header))
    }

    /// Finds the next intact block. Blocks with a damaged body go to `damaged`, since their headers still say which ids are taken.
    fn block_behind(
        &self,
        source: &mut Source<'_>,
        place: &Place,
        ending: Ending,
        damaged: &mut Vec<(u64, BlockHeader)>,
    ) -> io::Result<Option<Behind>> {
        let until = self.at.saturating_add(SEARCHED).max(self.known_end);
        let mut from = self.at;
        while let Some((offset, header)) = next_block(source, place, from, until)? {
            from = offset + 1;
            if header.group < self.last.number {
                continue;
            }
            if self.whole(source, offset, Some(header.clone()), ending)?.is_some() {
                return Ok(Some(Behind { offset, group: header.group }));
            }
            damaged.push((offset, header));
        }
        Ok(None)
    }

    fn take(&mut self, header: BlockHeader, visit: &mut impl FnMut(u64, &BlockHeader)) {
        self.enter_group(&header, self.at, visit);
        let offset = self.at;
        self.at += header.total_len();
        self.last.blocks.push((offset, header));
    }

    fn enter_group(&mut self, header: &BlockHeader, offset: u64, visit: &mut impl FnMut(u64, &BlockHeader)) {
        if header.group == self.last.number {
            return;
        }
        self.last.blocks.drain(..).for_each(|(offset, header)| visit(offset, &header));
        self.last.number = header.group;
        self.last.start = offset.saturating_sub(u64::from(header.in_group));
        let inside = self.holes.last().map(|(hole, _)| *hole).filter(|hole| *hole >= self.last.start);
        self.last.first_hole = inside;
    }

    /// Records a hole, and continues at the block after it.
    fn pass_hole(&mut self, damaged: Vec<(u64, BlockHeader)>, behind: Behind, visit: &mut impl FnMut(u64, &BlockHeader)) {
        for (offset, header) in damaged {
            let hole = if header.group == self.last.number { self.at } else { offset };
            self.enter_group(&header, offset, visit);
            self.last.first_hole.get_or_insert(hole);
            self.last.blocks.push((offset, header));
        }
        if behind.group == self.last.number {
            self.last.first_hole.get_or_insert(self.at);
        }
        self.holes.push((self.at, behind.offset - self.at));
        self.at = behind.offset;
    }

    /// Where the blocks end, given that none follows `at`.
    ///
    /// The last group may not have been synced, so torn blocks at its end are discarded. After a power cut, so is everything from its
    /// first hole on, because a disk writes in any order. Without a power cut, a hole before an intact block is damage.
    fn end_of_last_group(&self, source: &mut Source<'_>, ending: Ending) -> io::Result<u64> {
        if ending == Ending::PowerCut {
            return Ok(self.last.first_hole.unwrap_or(self.at));
        }
        for (offset, header) in self.last.blocks.iter().rev() {
            if body_of(source, *offset, header)?.is_some() {
                return Ok(offset + header.total_len());
            }
        }
        Ok(if self.last.blocks.is_empty() { self.at } else { self.last.start })
    }
}

/// Estimates the length of the incomplete write after `end`.
fn torn_bytes(source: &mut Source<'_>, place: &Place, end: u64, used_len: u64) -> io::Result<u64> {
    if end < used_len {
        return torn_len(source, place, end);
    }
    // A commit pads its blocks with zeros, which are not lost data.
    let mut torn = 0;
    let mut at = end;
    while at < source.end() {
        let bytes = source.fetch(at, usize::try_from(WINDOW - at % WINDOW).unwrap_or(0))?;
        if let Some(last) = bytes.iter().rposition(|byte| *byte != 0) {
            torn = at + last as u64 + 1 - end;
        }
        if bytes.is_empty() {
            break;
        }
        at += bytes.len() as u64;
    }
    Ok(torn)
}
