//! Lists the unfinished messages that have been read, without loading their lanes.

use std::collections::BTreeSet;
use std::ops::Range;

use hqueue_protocol::id::MessageId;
use hqueue_storage::delayed::Row;

use super::codec::{decode_lane, decode_piece};
use super::head::Damaged;
use super::keys::{Cursor, Index, Token, piece_key};
use super::loading::Query;
use super::state::Record;
use crate::ids::{Ordinal, Run, id_of, ordinal};
use crate::lanes::{Lane, LaneId, Lanes, Timeline};

/// The list takes 4 MiB at this length.
const MAX_RANGES: usize = 250_000;
/// A page of either kind takes a few hundred kilobytes.
const LANES_PER_SCAN: usize = 2048;
const PIECES_PER_SCAN: usize = 16;

/// The record must not be written between its creation and its last scan.
#[derive(Debug)]
pub struct Census {
    token: Option<Token>,
    timeline: Timeline,
    ranges: Vec<Range<Ordinal>>,
    /// The lanes whose rows are passed over, because memory had them.
    known: BTreeSet<LaneId>,
    /// The parts of backlogs that are only in pieces.
    gaps: Vec<(LaneId, Range<Ordinal>)>,
    next_lane: Option<Cursor>,
    /// Messages with lower ids are finished, even if a row still names them.
    start: Ordinal,
}

impl Census {
    pub(crate) fn new(lanes: &Lanes, record: Option<&Record>, checkpoint: MessageId) -> Self {
        let mut census = Self {
            token: record.map(Record::token),
            timeline: lanes.rules().timeline,
            ranges: Vec::new(),
            known: lanes.iter().filter(|(_, lane)| lane.is_resolved).map(|(id, _)| id).collect(),
            gaps: Vec::new(),
            next_lane: record.and_then(|record| record.absent.oldest),
            start: ordinal(checkpoint).saturating_add(1),
        };
        for (id, lane) in lanes.by_place(0) {
            census.add_lane(id, lane);
        }
        census
    }

    /// The scan whose rows [`add`](Self::add) expects, unless the list is complete or full.
    pub fn next_scan(&self) -> Option<Query> {
        let token = self.token?;
        if self.ranges.len() >= MAX_RANGES {
            return None;
        }
        Some(match self.gaps.last() {
            Some((id, gap)) => {
                Query::inspect(token, piece_key(token, *id, gap.start + 1)..piece_key(token, *id, gap.end + 1), PIECES_PER_SCAN)
            }
            None => Query::inspect(token, Index::Age.keys_from(token, self.next_lane?), LANES_PER_SCAN),
        })
    }

    pub fn add(&mut self, rows: &[Row]) -> Result<(), Damaged> {
        let added = match self.gaps.pop() {
            Some((id, gap)) => self.add_pieces(id, gap, rows),
            None => self.add_lanes(rows),
        };
        added.ok_or(Damaged("a row is missing or cannot be decoded"))
    }

    pub const fn is_complete(&self) -> bool {
        self.gaps.is_empty() && self.next_lane.is_none()
    }

    /// How many of the listed messages are up to this id, and how many are after it.
    pub fn split_at(&self, id: MessageId) -> (u64, u64) {
        let limit = ordinal(id).saturating_add(1);
        let before = self.ranges.iter().map(|range| range.end.min(limit).saturating_sub(range.start)).sum();
        let after = self.ranges.iter().map(|range| range.end.saturating_sub(range.start.max(limit))).sum();
        (before, after)
    }

    /// Prepares the list for [`next_from`](Self::next_from).
    pub fn sort(&mut self) {
        self.ranges.sort_unstable_by_key(|range| range.start);
        self.known.clear();
    }

    /// The first listed message from this id on.
    pub fn next_from(&self, id: MessageId) -> Option<MessageId> {
        let range = self.ranges.get(self.ranges.partition_point(|range| range.end <= ordinal(id)))?;
        Some(id_of(range.start).max(id))
    }

    fn add_lanes(&mut self, rows: &[Row]) -> Option<()> {
        for (key, value) in rows {
            let (place, id) = Index::Age.cursor_of(key)?;
            self.next_lane = Some((place, id.saturating_add(1)));
            if !self.known.contains(&id) {
                self.add_lane(id, &decode_lane(value, self.timeline)?.0);
            }
        }
        if rows.len() < LANES_PER_SCAN {
            self.next_lane = None;
        }
        Some(())
    }

    fn add_pieces(&mut self, id: LaneId, mut gap: Range<Ordinal>, rows: &[Row]) -> Option<()> {
        for (_, piece) in rows {
            for run in decode_piece(piece)? {
                self.add_run(run.from(gap.start));
                gap.start = gap.start.max(run.end());
            }
        }
        if !gap.is_empty() {
            self.gaps.push((id, gap));
        }
        (!rows.is_empty()).then_some(())
    }

    fn add_lane(&mut self, id: LaneId, lane: &Lane) {
        for run in lane.backlog.loaded() {
            self.add_run(run);
        }
        self.gaps.extend(lane.backlog.gap().map(|gap| (id, gap.gap_start.first..gap.gap_end)));
    }

    fn add_run(&mut self, run: Run) {
        let run = run.from(self.start);
        match self.ranges.last_mut() {
            _ if run.count == 0 => {}
            Some(last) if last.end == run.first => last.end = run.end(),
            _ => self.ranges.push(run.first..run.end()),
        }
    }
}
