//! The ids of a lane's messages. Of a long backlog, memory holds only the two ends.
//!
//! ```text
//!   front, in memory     a gap, only in the record's pieces     tail, in memory
//! [ run run run ]      [ piece ][ piece ][ piece ]            [ run run ]
//! ```

use std::collections::VecDeque;
use std::ops::Range;

use super::patch::{Patch, PieceRow, end_of};
use crate::ids::{Mark, Ordinal, Run};

/// The memory of a run, with the average spare capacity of its list.
pub const RUN_BYTES: usize = size_of::<Run>() * 3 / 2;

#[derive(Clone, Debug, Default)]
pub struct Backlog {
    front: VecDeque<Run>,
    paged: Option<Box<Paged>>,
    count: u64,
    /// The id after the last message that was added.
    end: Ordinal,
}

/// The state of a backlog that has pieces in the record.
#[derive(Clone, Debug, Default)]
pub struct Paged {
    /// All lower ids are in pieces, and no others are.
    pub to: Ordinal,
    /// An empty run at or before the first message of the gap.
    pub gap_start: Run,
    pub gap_end: Ordinal,
    tail: Vec<Run>,
    /// The end and the number of runs of each piece outside the gap. It is deleted once its messages are finished.
    pieces: Vec<PieceRow>,
    patch: Option<Box<Patch>>,
}

impl Paged {
    const fn has_gap(&self) -> bool {
        self.gap_start.first < self.gap_end
    }

    /// The parts of the gap whose rows can be read, which are before and after the patch.
    pub fn readable(&self) -> impl Iterator<Item = Range<Ordinal>> + use<> {
        let patched = self.patch.as_deref().map_or(0..0, Patch::ids);
        let before = self.gap_start.first..self.gap_end.min(patched.start);
        let after = self.gap_start.first.max(patched.end)..self.gap_end;
        [before, after].into_iter().filter(|ids| !ids.is_empty())
    }

    /// The pieces of the gap that are in the patch.
    pub fn patched(&self) -> impl Iterator<Item = &Vec<Run>> {
        self.patch.iter().flat_map(|patch| patch.pieces()).filter(|piece| self.ends_in_gap(piece))
    }

    fn ends_in_gap(&self, piece: &[Run]) -> bool {
        self.gap_start.first < end_of(piece) && end_of(piece) <= self.gap_end
    }

    fn remove_from_patch(&mut self, id: Ordinal) -> Option<Run> {
        let patch = self.patch.as_mut()?;
        let removed = patch.remove(id)?;
        for end in [&mut self.to, &mut self.gap_end].into_iter().filter(|end| **end == id + 1) {
            *end = patch.end_before(id);
        }
        Some(removed)
    }
}

impl Backlog {
    /// A backlog from the record. The messages from `first` up to `paged_to` are in pieces, and `runs` follow them.
    pub fn stored(first: Run, paged_to: Ordinal, runs: Vec<Run>, count: u64) -> Self {
        let end = runs.last().map_or(paged_to, |run| run.end());
        if paged_to <= first.first {
            return Self { front: runs.into(), paged: None, count, end };
        }
        let gap_start = Run { count: 0, ..first };
        let paged = Paged { to: paged_to, gap_start, gap_end: paged_to, tail: runs, ..Paged::default() };
        Self { front: VecDeque::new(), paged: Some(Box::new(paged)), count, end }
    }

    pub const fn count(&self) -> u64 {
        self.count
    }

    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub const fn end(&self) -> Ordinal {
        self.end
    }

    /// The runs before the gap.
    pub const fn front(&self) -> &VecDeque<Run> {
        &self.front
    }

    pub fn gap(&self) -> Option<&Paged> {
        self.paged.as_deref().filter(|paged| paged.has_gap())
    }

    /// The first run. While the backlog begins with the gap, this is an empty run that is no later than the first message.
    pub fn head(&self) -> Run {
        self.front.front().copied().or_else(|| self.gap().map(|gap| gap.gap_start)).unwrap_or_default()
    }

    pub fn first(&self) -> Ordinal {
        self.head().first
    }

    /// The first message from `limit` on, or an id before it if it is in the gap.
    pub fn first_from(&self, limit: Ordinal) -> Option<Ordinal> {
        let loaded = self.front.get(self.front.partition_point(|run| run.end() <= limit)).map(|run| run.first.max(limit));
        loaded.or_else(|| self.gap().map(|gap| gap.gap_start.first))
    }

    pub fn paged_to(&self) -> Ordinal {
        self.paged.as_ref().map_or(0, |paged| paged.to)
    }

    /// Every run in memory, in id order.
    pub fn loaded(&self) -> impl DoubleEndedIterator<Item = Run> + '_ {
        self.front.iter().chain(self.paged.iter().flat_map(|paged| &paged.tail)).copied()
    }

    pub fn bytes(&self) -> usize {
        let paged = self.paged.as_ref().map_or(0, |paged| size_of::<Paged>() + paged.tail.len() * RUN_BYTES);
        let patch = self.patch().map_or(0, |patch| size_of::<Patch>() + patch.runs() * RUN_BYTES);
        paged + patch + self.front.len() * RUN_BYTES
    }

    /// The number of runs that are in no piece.
    pub fn unpaged_runs(&self) -> usize {
        let is_paged = |run: &Run| run.first < self.paged_to();
        let tail = self.paged.as_ref().map_or(0, |paged| paged.tail.len() - paged.tail.partition_point(is_paged));
        tail + self.front.len() - self.front.partition_point(is_paged)
    }

    /// Whether this message is in the backlog, or lies in the gap.
    pub fn may_hold(&self, id: Ordinal) -> bool {
        let is_in_gap = self.gap().is_some_and(|gap| (gap.gap_start.first..gap.gap_end).contains(&id));
        (is_in_gap && !self.patch().is_some_and(|patch| patch.lacks(id))) || self.is_known_to_hold(id)
    }

    /// Unlike [`may_hold`](Self::may_hold), this leaves out the ids inside the gap, which can belong to any lane.
    pub fn is_known_to_hold(&self, id: Ordinal) -> bool {
        self.run_of(id).is_some()
    }

    /// The run in memory that has this message.
    pub fn run_of(&self, id: Ordinal) -> Option<Run> {
        let is_earlier = |run: &Run| run.end() <= id;
        let in_tail = || self.paged.as_ref().and_then(|paged| paged.tail.get(paged.tail.partition_point(is_earlier)));
        self.front.get(self.front.partition_point(is_earlier)).or_else(in_tail).filter(|run| run.first <= id).copied()
    }

    /// The runs before the gap, as far as they are below `limit`.
    pub fn front_below(&self, limit: Ordinal) -> impl Iterator<Item = Run> + '_ {
        self.front.iter().take_while(move |run| run.first < limit).map(move |run| run.below(limit))
    }

    /// The point after the last message below `limit` that is in memory.
    pub fn mark_below(&self, limit: Ordinal) -> Option<Mark> {
        self.loaded().take_while(|run| run.first < limit).last().map(|run| run.from(limit).start)
    }

    /// The runs from `limit` on, newest first. `limit` must not lie before the end of the gap.
    pub fn newest_from(&self, limit: Ordinal) -> impl Iterator<Item = Run> + '_ {
        self.loaded().rev().take_while(move |run| run.end() > limit).map(move |run| run.from(limit))
    }

    /// How many messages have a lower id than `limit`, which must not lie before the end of the gap.
    pub fn count_below(&self, limit: Ordinal) -> u64 {
        self.count - self.newest_from(limit).map(|run| u64::from(run.count)).sum::<u64>()
    }

    pub fn push(&mut self, run: Run) {
        self.count += u64::from(run.count);
        self.end = run.end();
        match self.paged.as_mut().filter(|paged| paged.has_gap()) {
            Some(paged) => paged.tail.push(run),
            None => {
                if self.front.capacity() == 0 {
                    // Most lanes never get a second run.
                    self.front.reserve_exact(1);
                }
                self.front.push_back(run);
            }
        }
    }

    /// Like `push`, but lengthens the last run if this one continues it.
    pub fn extend(&mut self, run: Run) {
        let paged_to = self.paged_to();
        let last = match self.paged.as_mut().filter(|paged| paged.has_gap()) {
            Some(paged) => paged.tail.last_mut(),
            None => self.front.back_mut(),
        };
        match last {
            Some(last) if last.first >= paged_to && last.end() == run.first && last.count.checked_add(run.count).is_some() => {
                last.count += run.count;
                self.count += u64::from(run.count);
                self.end = run.end();
            }
            _ => self.push(run),
        }
    }

    /// Removes the messages below `limit` from the front. Returns how many, and the point after the last of them.
    pub fn pop_below(&mut self, limit: Ordinal) -> Option<(u64, Mark)> {
        let mut popped = None;
        while let Some(run) = self.front.front_mut().filter(|run| run.first < limit) {
            let count = u64::from(run.count_below(limit));
            *run = run.from(limit);
            popped = Some((popped.map_or(0, |(earlier, _)| earlier) + count, run.start));
            self.count = self.count.saturating_sub(count);
            if run.count == 0 {
                self.front.pop_front();
            }
        }
        if self.front.capacity() > 4 * self.front.len().max(1) {
            self.front.shrink_to(self.front.len());
        }
        popped
    }

    /// Removes the messages from `limit` on, which must not be in pieces.
    pub fn truncate(&mut self, limit: Ordinal) {
        self.count = self.count_below(limit);
        let keep = |run: &mut Run| {
            *run = run.below(limit);
            run.count > 0
        };
        self.front.retain_mut(keep);
        if let Some(paged) = &mut self.paged {
            paged.tail.retain_mut(keep);
        }
        let last = self.loaded().next_back();
        self.end = last.map_or(0, Run::end).max(self.paged_to());
    }

    /// Removes a message after the first, and returns it as a run. If it is in a piece, that must be in the patch.
    pub fn remove(&mut self, id: Ordinal) -> Option<Run> {
        let removed = match self.paged.as_mut().filter(|paged| id < paged.to) {
            Some(paged) => paged.remove_from_patch(id)?,
            None => self.run_of(id)?.from(id).below(id + 1),
        };
        if let Some(paged) = self.paged.as_mut().filter(|paged| !paged.has_gap()) {
            self.front.extend(std::mem::take(&mut paged.tail));
        }
        if let Some(run) = self.run_of(id) {
            let index = self.front.partition_point(|run| run.end() <= id);
            if self.front.remove(index).is_some() {
                for part in run.without(id).rev() {
                    self.front.insert(index, part);
                }
            } else if let Some(paged) = &mut self.paged {
                let index = paged.tail.partition_point(|run| run.end() <= id);
                paged.tail.splice(index..=index, run.without(id));
            }
        }
        self.count -= 1;
        let last = self.loaded().next_back();
        self.end = last.map_or(0, Run::end).max(self.paged_to());
        Some(removed)
    }

    pub fn patch(&self) -> Option<&Patch> {
        self.paged.as_ref()?.patch.as_deref()
    }

    pub fn patch_mut(&mut self) -> Option<&mut Patch> {
        self.paged.as_mut()?.patch.as_deref_mut()
    }

    /// Asks for the piece that has this message.
    pub fn search(&mut self, id: Ordinal) {
        let first = self.first();
        if let Some(paged) = &mut self.paged {
            paged.patch.get_or_insert_default().search(id, first);
        }
    }

    /// Notes that the record has a new piece.
    pub fn add_piece(&mut self, end: Ordinal, runs: usize) {
        let paged = self.paged.get_or_insert_default();
        paged.to = end;
        paged.pieces.push((end, runs));
    }

    pub const fn has_pieces(&self) -> bool {
        self.paged.is_some()
    }

    /// Returns the rows that are finished or replaced, and forgets them. The caller stores the pieces of the patch in the same write.
    pub fn take_outdated_pieces(&mut self) -> Vec<PieceRow> {
        let first = if self.is_empty() { Ordinal::MAX } else { self.first() };
        let Some(paged) = &mut self.paged else { return Vec::new() };
        let mut outdated = Vec::new();
        if let Some(mut patch) = paged.patch.take() {
            outdated = patch.begin_write(first);
            paged.pieces.retain(|(end, _)| !patch.ids().contains(&(end - 1)));
            for piece in patch.pieces() {
                if !paged.ends_in_gap(piece) {
                    paged.pieces.push((end_of(piece), piece.len()));
                }
            }
            paged.patch = Some(patch);
        }
        outdated.extend(paged.pieces.extract_if(.., |(end, _)| *end <= first));
        self.paged.take_if(|paged| paged.to <= first);
        outdated
    }

    /// Forgets the pieces of a record that is no longer used. All their messages must be finished.
    pub fn forget_pieces(&mut self) {
        self.paged = None;
    }

    /// Moves up to `room` runs of the gap's next piece to the front, and returns how many.
    pub fn fill(&mut self, piece: &[Run], room: usize) -> usize {
        let Some(paged) = self.paged.as_mut().filter(|paged| paged.has_gap()) else { return 0 };
        let start = paged.gap_start.first;
        let mut runs = piece.iter().map(|run| run.from(start)).filter(|run| run.count > 0);
        let before = self.front.len();
        self.front.extend(runs.by_ref().take(room));
        if let Some(next) = runs.next() {
            paged.gap_start = Run { count: 0, ..next };
        } else if let Some(last) = piece.last() {
            paged.gap_start = last.from(last.end());
            paged.pieces.push((last.end(), piece.len()));
        }
        let filled = self.front.len() - before;
        if !paged.has_gap() {
            self.front.extend(std::mem::take(&mut paged.tail));
        }
        filled
    }

    /// False if the last piece has been loaded, and messages are still missing.
    pub fn is_consistent(&self) -> bool {
        self.gap().is_some() || self.loaded().map(|run| u64::from(run.count)).sum::<u64>() == self.count
    }

    pub fn can_trim(&self, keep: usize) -> bool {
        let is_paged = |run: Option<&Run>| run.is_some_and(|run| run.first < self.paged_to());
        is_paged(self.front.get(keep)) || is_paged(self.gap().and_then(|gap| gap.tail.first()))
    }

    /// Drops the runs that are in pieces, except for those below `needed_to` and the next `keep`.
    pub fn trim(&mut self, keep: usize, needed_to: Ordinal) {
        let Some(paged) = &mut self.paged else { return };
        let keep = keep + self.front.partition_point(|run| run.first < needed_to);
        if let Some(next) = self.front.get(keep).filter(|run| run.first < paged.to) {
            paged.gap_start = Run { count: 0, ..*next };
            paged.tail.splice(..0, self.front.drain(keep..));
            self.front.shrink_to_fit();
        } else if !paged.has_gap() {
            return;
        }
        paged.gap_end = paged.to;
        paged.tail.retain(|run| run.first >= paged.to);
        paged.tail.shrink_to_fit();
        paged.pieces.retain(|(end, _)| *end <= paged.gap_start.first);
    }
}
