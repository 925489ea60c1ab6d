//! Removes messages from the pieces of a stored backlog, without loading the rest of it.
//!
//! A search reads forward to the piece that has the message. That piece and its next neighbours are then edited in memory, and replace
//! their rows in the lane's next write. Until that is confirmed, nobody may read those rows.

use std::ops::Range;

use crate::ids::{Ordinal, Run};

/// A piece is read whole even if only a few of its runs fit in memory, so it is kept to a few kilobytes.
pub const PIECE_RUNS: usize = 512;

/// A piece's row: the id after its last message, which is its key, and its number of runs.
pub type PieceRow = (Ordinal, usize);

#[derive(Clone, Debug, Default)]
pub struct Patch {
    /// The end of the piece before these, or an id before which all messages are finished. The next search continues here.
    from: Ordinal,
    stage: Stage,
    replaced: Vec<PieceRow>,
    /// None of them is empty.
    pieces: Vec<Vec<Run>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    Searching(Ordinal),
    Open,
    InWrite,
}

pub fn end_of(piece: &[Run]) -> Ordinal {
    piece.last().map_or(0, |run| run.end())
}

impl Patch {
    /// The ids whose rows are outdated. This is empty if it has no pieces.
    pub fn ids(&self) -> Range<Ordinal> {
        self.replaced.last().map_or(0..0, |(end, _)| self.from..*end)
    }

    pub fn pieces(&self) -> &[Vec<Run>] {
        &self.pieces
    }

    pub fn runs(&self) -> usize {
        self.pieces.iter().map(Vec::len).sum()
    }

    /// Whether the backlog is known not to have this message.
    pub fn lacks(&self, id: Ordinal) -> bool {
        self.ids().contains(&id) && self.find(id).is_none()
    }

    pub fn can_remove(&self, id: Ordinal) -> bool {
        self.stage == Stage::Open && self.ids().contains(&id)
    }

    /// Begins the search for a message of a backlog that starts at `first`. It must have no pieces.
    pub fn search(&mut self, id: Ordinal, first: Ordinal) {
        self.from = if self.from <= id { self.from.max(first) } else { first };
        self.stage = Stage::Searching(id);
    }

    /// The search needs the pieces that end after this id.
    pub fn searches_from(&self) -> Option<Ordinal> {
        matches!(self.stage, Stage::Searching(_)).then_some(self.from)
    }

    /// Continues the search with the next pieces. It takes about as many runs as a full piece has.
    pub fn load(&mut self, pieces: Vec<Vec<Run>>) {
        let Stage::Searching(id) = self.stage else { return };
        for piece in pieces {
            if end_of(&piece) <= id {
                self.from = end_of(&piece);
            } else if self.runs() < PIECE_RUNS {
                self.replaced.push((end_of(&piece), piece.len()));
                self.pieces.push(piece);
                self.stage = Stage::Open;
            }
        }
    }

    /// Removes a message, and returns it as a run.
    pub(super) fn remove(&mut self, id: Ordinal) -> Option<Run> {
        let (piece, index, run) = self.find(id).filter(|_| self.can_remove(id))?;
        self.pieces.get_mut(piece)?.splice(index..=index, run.without(id));
        self.pieces.retain(|piece| !piece.is_empty());
        Some(run.from(id).below(id + 1))
    }

    /// The last end of a piece up to this id.
    pub(super) fn end_before(&self, id: Ordinal) -> Ordinal {
        self.pieces.iter().map(|piece| end_of(piece)).rfind(|end| *end <= id).unwrap_or(self.from)
    }

    /// Splits the pieces that have grown too long, and drops those before `first`. Returns the rows that they replace.
    pub(super) fn begin_write(&mut self, first: Ordinal) -> Vec<PieceRow> {
        if self.stage == Stage::Open {
            self.stage = Stage::InWrite;
            let pieces = self.pieces.iter().flat_map(|piece| piece.chunks(PIECE_RUNS));
            self.pieces = pieces.filter(|piece| end_of(piece) > first).map(<[Run]>::to_vec).collect();
        }
        self.replaced.clone()
    }

    pub fn confirm(&mut self) {
        if self.stage == Stage::InWrite {
            *self = Self { from: self.from, ..Self::default() };
        }
    }

    /// The run that has a message, after the index of its piece and its index there.
    fn find(&self, id: Ordinal) -> Option<(usize, usize, Run)> {
        let piece = self.pieces.partition_point(|piece| end_of(piece) <= id);
        let runs = self.pieces.get(piece)?;
        let index = runs.partition_point(|run| run.end() <= id);
        runs.get(index).filter(|run| run.first <= id).map(|run| (piece, index, *run))
    }
}
