//! Lists the unfinished messages that have been read, without loading their lanes.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::delayed::Row;

use super::codec::{decode_lane, decode_piece};
use super::head::Damaged;
use super::keys::{Cursor, Index, Token, piece_key};
use super::loading::Query;
use super::sieve::Sieve;
use super::state::Record;
use crate::ids::{Ordinal, Run, Span, id_of, ordinal};
use crate::lanes::{Lane, LaneId, Lanes, Timeline};
use crate::tasks::Topic;

/// The list takes 4 MiB at this length.
const MAX_RANGES: usize = 250_000;
/// A page of either kind takes a few hundred kilobytes.
const LANES_PER_SCAN: usize = 2048;
const PIECES_PER_SCAN: usize = 16;

/// The record must not be written between its creation and its last scan. A census with a sieve allows that, and may then miss or
/// repeat messages of the lanes that have changed.
#[derive(Debug)]
pub struct Census {
    token: Option<Token>,
    timeline: Timeline,
    in_memory: Vec<Span>,
    /// What the scans have added.
    stored: Vec<Span>,
    /// The lanes whose rows are passed over, because memory had them.
    known: BTreeSet<LaneId>,
    /// The parts of backlogs that are only in pieces.
    gaps: Vec<(LaneId, Range<Ordinal>)>,
    next_lane: Option<Cursor>,
    /// The rows of ready lanes below this place are [leftovers](super::leftovers).
    leftovers_below: Ordinal,
    /// Messages with lower ids are finished, even if a row still names them.
    start: Ordinal,
    /// Messages from this id on are not listed.
    stop: Ordinal,
    sieve: Option<Box<Sieve>>,
}

impl Census {
    pub(crate) fn new(
        lanes: &Lanes,
        record: Option<&Record>,
        checkpoint: MessageId,
        stop: MessageId,
        sieve: Option<Sieve>,
    ) -> Self {
        let mut census = Self {
            token: record.map(Record::token),
            timeline: lanes.rules().timeline,
            in_memory: Vec::new(),
            stored: Vec::new(),
            known: lanes.iter().filter(|(_, lane)| lane.is_resolved).map(|(id, _)| id).collect(),
            gaps: Vec::new(),
            next_lane: record.and_then(|record| record.absent.oldest),
            leftovers_below: record.map_or(0, |record| record.leftovers.limit()),
            start: ordinal(checkpoint).saturating_add(1),
            stop: ordinal(stop),
            sieve: sieve.map(Box::new),
        };
        for (id, lane) in lanes.by_place(0) {
            census.add_lane(id, lane);
        }
        census.in_memory = std::mem::take(&mut census.stored);
        if let Some(sieve) = &mut census.sieve {
            sieve.exclude(lanes.iter().flat_map(|(_, lane)| lane.backlog.loaded()));
        }
        census
    }

    /// Takes over the scans of an earlier census, since which the record has been neither written nor loaded.
    pub(crate) fn complete_from(&mut self, earlier: &Self) {
        if self.token == earlier.token {
            self.stored = earlier.stored.iter().map(|span| span.within(self.start, self.stop)).collect();
            self.gaps.clone_from(&earlier.gaps);
            self.next_lane = earlier.next_lane;
        }
    }

    /// The listed messages in ascending order.
    pub(crate) fn spans(&self) -> Vec<Span> {
        let mut spans = [&self.in_memory[..], &self.stored].concat();
        spans.sort_unstable();
        spans
    }

    /// Leaves out the stored lanes whose place is before this id. It suits the listings that have only the first job of a lane.
    pub fn skip_to(&mut self, id: MessageId) {
        self.next_lane = self.next_lane.map(|next| next.max((ordinal(id), 0)));
    }

    /// The place up to which the stored lanes have been scanned, unless that is complete.
    pub fn scanned_to(&self) -> Option<MessageId> {
        self.next_lane.map(|(place, _)| id_of(place))
    }

    /// The number of ranges in the list.
    pub const fn ranges(&self) -> usize {
        self.in_memory.len() + self.stored.len()
    }

    /// Empties the list, so that the scans can go on. Returns its messages in ascending order.
    pub fn take_listed(&mut self) -> Vec<RangeInclusive<MessageId>> {
        let listed = self.spans().into_iter().map(|span| id_of(span.first)..=id_of(span.end() - 1)).collect();
        self.in_memory = Vec::new();
        self.stored = Vec::new();
        listed
    }

    /// The messages that [`Listing::Uncounted`](super::Listing::Uncounted) has left out, by task.
    pub fn take_counts(&mut self) -> Vec<(Arc<Topic>, u64)> {
        self.sieve.as_mut().map(|sieve| sieve.take_counts()).unwrap_or_default()
    }

    /// The scan whose rows [`add`](Self::add) expects, unless the list is complete or full.
    pub fn next_scan(&self) -> Option<Query> {
        let token = self.token?;
        if self.ranges() >= MAX_RANGES {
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
        let count = |from, to| self.in_memory.iter().chain(&self.stored).map(|span| u64::from(span.within(from, to).count)).sum();
        (count(0, limit), count(limit, Ordinal::MAX))
    }

    /// Prepares the list for [`next_from`](Self::next_from).
    pub fn sort(&mut self) {
        self.in_memory.sort_unstable();
        self.stored.sort_unstable();
        self.known.clear();
    }

    /// The first listed message from this id on.
    pub fn next_from(&self, id: MessageId) -> Option<MessageId> {
        let next_in = |spans: &Vec<Span>| spans.get(spans.partition_point(|span| span.end() <= ordinal(id))).copied();
        let span = [&self.in_memory, &self.stored].into_iter().filter_map(next_in).min()?;
        Some(id_of(span.first).max(id))
    }

    fn add_lanes(&mut self, rows: &[Row]) -> Option<()> {
        for (key, value) in rows {
            let (place, id) = Index::Age.cursor_of(key)?;
            self.next_lane = Some((place, id.saturating_add(1)));
            if !self.known.contains(&id) {
                let (lane, _) = decode_lane(value, self.timeline)?;
                if !lane.stored?.is_ready_below(self.leftovers_below) {
                    self.add_lane(id, &lane);
                }
            }
        }
        if rows.len() < LANES_PER_SCAN || self.next_lane.is_some_and(|(place, _)| place >= self.stop) {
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
        if gap.start < gap.end.min(self.stop) {
            self.gaps.push((id, gap));
        }
        (!rows.is_empty()).then_some(())
    }

    fn add_lane(&mut self, id: LaneId, lane: &Lane) {
        let sifted = self.sieve.as_mut().map_or(Some(0..Ordinal::MAX), |sieve| sieve.sift(lane, self.start..self.stop));
        let Some(ids) = sifted else { return };
        for run in lane.backlog.loaded().take_while(|run| run.first < ids.end) {
            self.add_run(run.below(ids.end).from(ids.start));
        }
        if ids.end < Ordinal::MAX {
            // Only its first message is wanted, which is known without its piece.
            if lane.backlog.front().is_empty() && ids.contains(&lane.first()) {
                self.add_run(Run { count: 1, ..lane.backlog.head() });
            }
            return;
        }
        let Some(gap) = lane.backlog.gap() else { return };
        for run in gap.patched().flatten() {
            self.add_run(run.from(gap.gap_start.first.max(ids.start)));
        }
        let parts = gap.readable().map(|part| part.start.max(ids.start)..part.end);
        self.gaps.extend(parts.filter(|part| !part.is_empty() && part.start < self.stop).map(|part| (id, part)));
    }

    fn add_run(&mut self, run: Run) {
        let span = Span::of(run).within(self.start, self.stop);
        match self.stored.last_mut() {
            _ if span.count == 0 || self.sieve.as_ref().is_some_and(|sieve| sieve.has_seen(span.first)) => {}
            Some(last) if last.end() == span.first && span.follows(*last) => last.count += span.count,
            _ => self.stored.push(span),
        }
    }
}
