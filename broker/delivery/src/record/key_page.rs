//! Lets a command visit all lanes of a key, of which a parallel key may have more than fit in memory.

use super::keys::Index;
use super::loading::{Query, queries_for};
use super::state::Record;
use crate::ids::Ordinal;
use crate::lanes::{Group, Kind, Lane, LaneId, Lanes};

/// A page may exceed the memory, by about 200 KB.
const PAGE_LANES: usize = 512;

/// Some lanes of a key. The first page has the one with its backlog, and each page names the next.
#[derive(Clone, Copy, Debug)]
pub struct KeyPage<'a> {
    key: &'a [u8],
    /// The first side lane, and the id from which detached messages were still in the backlog at the first page.
    rest: Option<(LaneId, Ordinal)>,
}

impl<'a> KeyPage<'a> {
    pub const fn first(key: &'a [u8]) -> Self {
        Self { key, rest: None }
    }

    pub(crate) fn main_lane(self, lanes: &Lanes) -> LaneId {
        lanes.rules().lane_of_key(self.key)
    }

    /// The scans after which memory has the page.
    pub(crate) fn queries(self, record: &Record, lanes: &Lanes) -> Vec<Query> {
        let main = self.main_lane(lanes);
        let mut queries = queries_for(record, lanes, &[], Some(main));
        if let Some(group) = Group::of_parallel(main)
            && !record.absent.is_empty()
        {
            let from = self.rest.map_or(group.member(0), |(from, _)| from);
            queries.push(Query::of_group(record.token, Index::Side, None, from, PAGE_LANES));
        }
        queries
    }

    /// The lanes of the page, and the next page. Later messages than `read_to` are left out of that.
    pub(crate) fn lanes(self, lanes: &Lanes, record: Option<&Record>, read_to: Ordinal) -> (Vec<LaneId>, Option<Self>) {
        let main = self.main_lane(lanes);
        let Some(group) = Group::of_parallel(main) else { return (vec![main], None) };
        let backlog = lanes.get(main).filter(|lane| !lane.backlog.is_empty());
        let (from, limit) = self.rest.unwrap_or((0, backlog.map_or(read_to.saturating_add(1), Lane::first)));
        let is_side = |(id, lane): &(LaneId, &Lane)| *id >= from && lane.is_side() && Group::of(*id) == group;
        let mut page: Vec<_> = lanes.iter().filter(is_side).collect();
        page.sort_unstable_by_key(|(id, _)| *id);
        let mut next = None;
        if record.is_some_and(|record| !record.absent.is_empty()) && page.len() >= PAGE_LANES {
            page.truncate(PAGE_LANES);
            next = page.last().map(|(last, _)| Self { rest: Some((last.saturating_add(1), limit)), ..self });
        }
        page.retain(|(_, lane)| lane.kind != Kind::Detached || lane.first() < limit);
        (self.rest.is_none().then_some(main).into_iter().chain(page.into_iter().map(|(id, _)| id)).collect(), next)
    }
}
