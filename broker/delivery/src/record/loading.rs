//! Decides which rows to read, and brings them into memory.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use hqueue_storage::delayed::Row;
use smallvec::SmallVec;

use super::absent::Part;
use super::codec::{decode_lane, decode_piece};
use super::head::Damaged;
use super::keys::{Cursor, Index, Token, head_key, only, piece_key};
use super::parked::{order_in_pool, order_of_group};

use super::state::Record;
use crate::ids::{Ordinal, Run, ordinal};
use crate::lanes::{
    Cause, ChangedPools, Class, Classes, Group, GroupEvent, Groups, LANE_BYTES, Lane, LaneId, Lanes, PIECE_RUNS, RUN_BYTES,
    Stock, TopicPool,
};
use crate::tasks::{TopicId, Unserved};

/// Only the keys of these rows are used, so they are read in larger pages than lanes are.
const KEY_PAGE: usize = 2048;
/// Counting these rows holds the state for about a millisecond.
const COUNT_PAGE: usize = 2048;
/// Lookups are for lanes that memory counts already, and share their requests to the table. More would only delay the first.
const MAX_LOOKUPS: usize = 1024;
/// More runs than this add nothing to a call, or to the reload before it.
const MAX_RUNS_PER_LANE: usize = 4096;
/// A step of the search for a patch reads up to 100 KB.
const SEARCHED_PIECES: usize = 16;

/// A scan of the table.
#[derive(Clone, Debug)]
pub struct Query {
    pub token: Token,
    pub keys: Range<Bytes>,
    pub limit: usize,
    purpose: Purpose,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Head,
    /// The next lanes of an index, from its cursor.
    Next(Index),
    Sweep(Class, Cursor),
    Leftovers,
    /// The oldest lanes of ready classes. Other rows are passed over.
    OldestReady,
    Lookup(LaneId),
    Pieces(LaneId),
    Patch(LaneId),
    Keys,
    /// The next lanes of a group, in an index that is sorted by group.
    Group(Index, Option<TopicId>, Group),
    /// The next lanes of a topic's pool.
    Pool(TopicId, Class),
    /// The lanes at one message.
    Inspect,
    /// The lanes of a class up to this position, which are counted and not loaded.
    Count(Class, Cursor),
}

/// How many lanes are read at once, and how few of a class may be left before that happens.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    page: usize,
    pub(super) low: usize,
}

impl Sizes {
    pub(super) fn of(allowance: usize) -> Self {
        // Pages of several classes arrive together, and must fit in what an eviction frees. A larger page gains little speed.
        let page = (allowance / LANE_BYTES / 32).clamp(2, 512);
        // Checking for `low` lanes takes a step for each.
        Self { page, low: (page / 2).min(64) }
    }

    /// The sizes for each of this many pools.
    fn shared(allowance: usize, pools: usize) -> Self {
        Self::of(allowance / pools.max(1))
    }
}

/// How many lanes are read at once.
pub fn page_size(allowance: usize) -> usize {
    Sizes::of(allowance).page
}

/// How many runs of a backlog stay in memory, if it is one of `lanes` lanes.
///
/// The backlogs share a quarter of the memory. The few that are sorted or dead-lettered in bulk get a sixteenth each.
pub(super) fn runs_to_keep(lane: &Lane, lanes: usize, allowance: usize) -> usize {
    let is_bulk = lane.is_unsorted() || lane.setback.as_ref().is_some_and(|setback| setback.dead_to > lane.first() + 1);
    let shares = if is_bulk { lanes.min(4) } else { lanes };
    (allowance / 4 / RUN_BYTES / shares.max(1)).clamp(4, MAX_RUNS_PER_LANE)
}

impl Query {
    pub fn head(token: Token) -> Self {
        Self { token, keys: only(head_key(token)), limit: 1, purpose: Purpose::Head }
    }

    pub fn is_head(&self) -> bool {
        self.purpose == Purpose::Head
    }

    /// Whether it asks only for the row at `keys.start`, which a new message may be waiting for.
    pub const fn is_lookup(&self) -> bool {
        matches!(self.purpose, Purpose::Lookup(_))
    }

    /// A scan whose rows are not meant to be loaded.
    pub(super) const fn inspect(token: Token, keys: Range<Bytes>, limit: usize) -> Self {
        Self { token, keys, limit, purpose: Purpose::Inspect }
    }

    /// The places at which no lane is absent once these rows of a scan by place have been loaded.
    pub(crate) fn inspected(&self, rows: &[Row]) -> Option<Range<Ordinal>> {
        let (from, _) = Index::Age.cursor_of(&self.keys.start).filter(|_| self.purpose == Purpose::Inspect)?;
        let to = if rows.len() < self.limit { Ordinal::MAX } else { Index::Age.cursor_of(&rows.last()?.0)?.0 };
        Some(from..to)
    }

    /// The next scan for the count of the absent lanes that are due at this time.
    pub(crate) fn count(record: &Record, time: u64) -> Option<Self> {
        let (class, from, to) = record.due.uncounted(&record.absent, time)?;
        let keys = Index::Class(class).keys_between(record.token, from, to);
        Some(Self { token: record.token, keys, limit: COUNT_PAGE, purpose: Purpose::Count(class, to) })
    }

    /// A scan from the first of these places to the last. It allows for as many other lanes between them.
    pub(crate) fn among(record: &Record, places: &[Ordinal]) -> Option<Self> {
        let last = *places.last().filter(|last| record.may_reach(**last))?;
        let keys = Index::Age.keys_between(record.token, (*places.first()?, 0), (last, LaneId::MAX));
        Some(Self::inspect(record.token, keys, 2 * places.len()))
    }

    /// A scan from this lane to the end of its group.
    pub(super) fn of_group(token: Token, index: Index, topic: Option<TopicId>, from: LaneId, limit: usize) -> Self {
        let group = Group::of(from);
        let order = order_of_group(group, topic);
        let keys = index.keys_between(token, (order, from), (order, group.member(u64::MAX)));
        Self { token, keys, limit, purpose: Purpose::Group(index, topic, group) }
    }

    fn scan(token: Token, index: Index, from: Cursor, limit: usize, purpose: Purpose) -> Self {
        Self { token, keys: index.keys_from(token, from), limit, purpose }
    }

    /// The next pieces for a lane's patch, or else for its front.
    fn pieces(token: Token, id: LaneId, lanes: &Lanes, allowance: usize) -> Option<Self> {
        let lane = lanes.get(id)?;
        let keys = |ids: Range<Ordinal>| piece_key(token, id, ids.start + 1)..piece_key(token, id, ids.end + 1);
        if let Some(from) = lane.searches_from() {
            return Some(Self {
                token,
                keys: keys(from..lane.backlog.paged_to()),
                limit: SEARCHED_PIECES,
                purpose: Purpose::Patch(id),
            });
        }
        // If the patch has the whole gap, this finds no row.
        let ids = lane.backlog.gap()?.readable().next().unwrap_or(0..1);
        let limit = (2 * runs_to_keep(lane, lanes.len(), allowance)).div_ceil(PIECE_RUNS);
        Some(Self { token, keys: keys(ids), limit, purpose: Purpose::Pieces(id) })
    }

    fn lookup(token: Token, id: LaneId) -> Self {
        Self { token, keys: only(Index::Key.key(token, (0, id))), limit: 1, purpose: Purpose::Lookup(id) }
    }
}

/// The scans that are needed now. Without `has_room`, those are only the ones that let lanes in memory make progress.
pub fn queries(record: &Record, lanes: &Lanes, allowance: usize, has_room: bool) -> Vec<Query> {
    let mut queries = Vec::new();
    let _ = visit_queries(record, lanes, allowance, has_room, &mut |query| {
        queries.push(query);
        ControlFlow::Continue(())
    });
    queries
}

/// Whether there are any [`queries`].
pub fn has_queries(record: &Record, lanes: &Lanes, allowance: usize, has_room: bool) -> bool {
    visit_queries(record, lanes, allowance, has_room, &mut |_| ControlFlow::Break(())).is_break()
}

/// This runs after every change and usually finds nothing. Building a chain of iterators would cost more than the search.
fn visit_queries(
    record: &Record,
    lanes: &Lanes,
    allowance: usize,
    has_room: bool,
    visit: &mut dyn FnMut(Query) -> ControlFlow<()>,
) -> ControlFlow<()> {
    let Record { token, absent, .. } = record;
    let index = lanes.index();
    let sizes = Sizes::of(allowance);
    let page = |index, from, purpose| Query::scan(*token, index, from, sizes.page, purpose);
    for id in index.needing_lookups().take(MAX_LOOKUPS) {
        visit(Query::lookup(*token, id))?;
    }
    for id in index.needing_pieces().take(sizes.page) {
        if let Some(query) = Query::pieces(*token, id, lanes, allowance) {
            visit(query)?;
        }
    }
    if let Some(from) = absent.oldest.filter(|_| has_room && needs_oldest(record, lanes, allowance)) {
        visit(page(Index::Age, from, Purpose::Next(Index::Age)))?;
    }
    // See `leftovers.rs`.
    let is_failing = record.drop_at.is_some();
    if is_failing && let Some(from) = absent.oldest_ready().filter(|from| needs_oldest_ready(record, lanes, *from, allowance)) {
        visit(page(Index::Age, from, Purpose::OldestReady))?;
    }
    if has_room {
        if let Some(groups) = index.groups() {
            parked_queries(*token, None, groups, sizes).try_for_each(&mut *visit)?;
        }
        for (&class, part) in &absent.parts {
            if is_running_low(class, part, lanes, sizes) && !(is_failing && class.is_clean()) {
                visit(page(Index::Class(class), part.cursor, Purpose::Next(Index::Class(class))))?;
            } else if let Some(from) = part.sweep {
                visit(page(Index::Class(class), from, Purpose::Sweep(class, from)))?;
            }
        }
        if index.topics().is_partly_stored() {
            let is_useful = |query: &Query| !(is_failing && matches!(query.purpose, Purpose::Pool(_, class) if class.is_clean()));
            pool_queries(*token, lanes, allowance).into_iter().filter(is_useful).try_for_each(&mut *visit)?;
        }
        if let Some(from) = record.leftovers.rows.oldest.filter(|_| !is_failing) {
            visit(page(Index::Age, from, Purpose::Leftovers))?;
        }
    }
    if let Some(from) = record.keys.cursor() {
        visit(Query::scan(*token, Index::Key, (0, from), KEY_PAGE, Purpose::Keys))?;
    }
    ControlFlow::Continue(())
}

/// Whether to load the oldest absent lanes, whatever their classes.
fn needs_oldest(record: &Record, lanes: &Lanes, allowance: usize) -> bool {
    let absent = &record.absent;
    let index = lanes.index();
    let has_given_up = lanes.rules().given_up_below.checked_sub(1).is_some_and(|last| record.may_reach(last));
    // Evicted lanes that wait for their letters must not come back before there is use for them.
    let needs_letters = has_given_up && index.count(Class::DEAD) == 0 && absent.count(Class::FORMER) == 0;
    // A small record is loaded whole, so that `status` can name every key. Parked lanes come back only when they are needed.
    let may_fit = index.tally().bytes < allowance / 4
        && absent.lanes > absent.count(Class::PARKED)
        && !record.has_overflowed(lanes, allowance);
    !record.knows_oldest(lanes) || needs_letters || may_fit
}

/// The topics' pools whose first lanes stay in memory. Together they keep as many as the common pool, so this also returns the
/// allowance by which each is sized.
pub(super) fn loaded_pools(lanes: &Lanes, allowance: usize) -> (impl Iterator<Item = &TopicPool>, usize) {
    let topics = lanes.index().topics();
    let listed = |why| topics.listed(lanes.roster(), why);
    let pools = topics.served(lanes.roster()).chain(listed(Unserved::NoWorker)).chain(listed(Unserved::Paused));
    (pools.clone(), allowance / pools.count().max(1))
}

/// Notes which pools need scans, so that [`queries`] has to examine only those and the ones that change from now on.
pub fn take_stock(record: &Record, lanes: &mut Lanes, allowance: usize) {
    let (pools, loaded) = pools_in_doubt(lanes, allowance);
    let sizes = Sizes::shared(allowance, loaded);
    let lacking = pools.into_iter().filter(|pool| queries_of_pool(record.token, pool, sizes).next().is_some());
    let in_doubt = ChangedPools::Only(lacking.map(|pool| pool.topic.id).collect());
    lanes.set_stock(Stock { in_doubt, low: sizes.low, unloaded: lanes.index().topics().len() - loaded });
}

/// Those of the [`loaded_pools`] that may need a scan, in the same order, and the number of all of them.
fn pools_in_doubt(lanes: &Lanes, allowance: usize) -> (SmallVec<[&TopicPool; 4]>, usize) {
    let topics = lanes.index().topics();
    if let Some(stock) = topics.stock()
        && let Some(in_doubt) = stock.in_doubt.topics()
        // When a pool that is not served opens or closes, another may take its place among the listed ones.
        && in_doubt.iter().all(|topic| lanes.roster().why_unserved(*topic).is_none())
        && let Some(loaded) = topics.len().checked_sub(stock.unloaded)
        && Sizes::shared(allowance, loaded).low <= stock.low
    {
        let mut pools: SmallVec<[&TopicPool; 4]> = in_doubt.iter().filter_map(|topic| topics.get(*topic)).collect();
        pools.sort_unstable_by_key(|pool| pool.topic.id);
        pools.dedup_by_key(|pool| pool.topic.id);
        return (pools, loaded);
    }
    let pools: SmallVec<_> = loaded_pools(lanes, allowance).0.collect();
    let loaded = pools.len();
    (pools, loaded)
}

fn pool_queries(token: Token, lanes: &Lanes, allowance: usize) -> Vec<Query> {
    let (pools, loaded) = pools_in_doubt(lanes, allowance);
    let sizes = Sizes::shared(allowance, loaded);
    pools.into_iter().flat_map(|pool| queries_of_pool(token, pool, sizes)).collect()
}

fn queries_of_pool(token: Token, waiting: &TopicPool, sizes: Sizes) -> impl Iterator<Item = Query> + '_ {
    let TopicPool { topic, pool, absent } = waiting;
    let classes = absent.iter().filter_map(move |(&class, &from)| {
        let order = |place| order_in_pool(topic.id, class, place);
        let is_low = pool.files().iter(class, 0).nth(sizes.low - 1).is_none_or(|(place, _)| order(place) > from.0);
        is_low.then(|| {
            let keys = Index::Class(Class::PARKED).keys_between(token, from, (order(Ordinal::MAX), LaneId::MAX));
            Query { token, keys, limit: sizes.page, purpose: Purpose::Pool(topic.id, class) }
        })
    });
    classes.chain(pool.groups().into_iter().flat_map(move |groups| parked_queries(token, Some(topic.id), groups, sizes)))
}

/// Checks that examining every pool leads to the same scans as the stock does.
#[cfg(any(test, feature = "checks"))]
pub fn check_stock(record: &Record, lanes: &Lanes, allowance: usize) -> Result<(), &'static str> {
    let (pools, share) = loaded_pools(lanes, allowance);
    let expected = pools.flat_map(|pool| queries_of_pool(record.token, pool, Sizes::of(share)));
    let parts = |query: Query| (query.keys, query.limit, query.purpose);
    let is_right = expected.map(parts).eq(pool_queries(record.token, lanes, allowance).into_iter().map(parts));
    if is_right { Ok(()) } else { Err("the stock of the pools is outdated") }
}

/// The groups that have run out of side lanes share a page, unless enough other groups have one ready.
fn parked_queries(token: Token, topic: Option<TopicId>, groups: &Groups, sizes: Sizes) -> impl Iterator<Item = Query> + '_ {
    let wanted = groups.parking().wanted().take(sizes.low.saturating_sub(groups.side_fronts()));
    let limit = sizes.page / (wanted.clone().count() + groups.side_fronts()).max(1);
    wanted.map(move |from| Query::of_group(token, Index::Class(Class::PARKED), topic, from, limit))
}

/// Whether to load the ready lanes at this position while writes fail.
fn needs_oldest_ready(record: &Record, lanes: &Lanes, limit: Cursor, allowance: usize) -> bool {
    // The lanes of the failed write cannot leave, and may fill the whole allowance. These ones are dropped as they finish.
    let has_room = lanes.index().tally().bytes < allowance / 2 * 3;
    if !has_room || !(record.has_absent_clean(lanes) || record.absent.sweeps().has(Class::PARKED)) {
        return false;
    }
    // With fewer, large batches would reach newer lanes. A restart repeats those, because the checkpoint cannot pass them.
    let count = 4 * page_size(allowance);
    let older = lanes.pools_for(None).flat_map(|(_, pool)| {
        let classes = pool.files().classes().and(Classes::CLEAN);
        classes.iter().flat_map(move |class| pool.files().iter(class, 0).take_while(move |lane| *lane < limit))
    });
    older.take(count).count() < count
}

fn is_running_low(class: Class, part: &Part, lanes: &Lanes, sizes: Sizes) -> bool {
    let index = lanes.index();
    if class == Class::PARKED {
        false
    } else if !class.is_timed() {
        index.filed(class, 0).nth(sizes.low - 1).is_none_or(|last| last > part.cursor)
    } else if part.cursor.0 <= lanes.rules().timeline.time_of(lanes.rules().now) {
        index.count(Class::RETRY) < sizes.page
    } else {
        index.count(class) == 0
    }
}

/// The scans after which memory has this lane, and those that begin with these messages.
pub fn queries_for(record: &Record, lanes: &Lanes, messages: &[MessageId], lane: Option<LaneId>) -> Vec<Query> {
    let is_absent = |id: &LaneId| lanes.get(*id).map_or(record.may_have(*id), |lane| !lane.is_resolved);
    let by_key = lane.filter(is_absent).map(|id| Query::lookup(record.token, id));
    let places = messages.iter().copied().map(ordinal).filter(|id| record.absent.lanes > 0 && lanes.at(*id).is_none());
    // The first row may be that of a lane whose place is only a lower bound.
    let by_place = places.map(|place| Query::scan(record.token, Index::Age, (place, 0), 2, Purpose::Inspect));
    by_key.into_iter().chain(by_place).collect()
}

/// The scans after which memory has the first `count` lanes of each of these classes.
pub fn queries_for_first(record: &Record, lanes: &Lanes, classes: Classes, count: usize) -> Vec<Query> {
    let parts = record.absent.parts.iter().filter(|(class, _)| classes.has(**class));
    let query = |(class, part): (&Class, &Part)| {
        let known = lanes.index().filed(*class, 0).take(count).take_while(|lane| *lane < part.cursor).count();
        let index = Index::Class(*class);
        (known < count).then(|| Query::scan(record.token, index, part.cursor, count - known, Purpose::Next(index)))
    };
    parts.filter_map(query).collect()
}

/// Adds the rows of a [count](Query::count) to the record's cache of it.
pub fn count_due(record: &mut Record, lanes: &Lanes, query: &Query, rows: &[Row]) -> Result<(), Damaged> {
    let Purpose::Count(class, to) = query.purpose else { return Ok(()) };
    for (key, value) in rows {
        let (order, id) = Index::Class(class).cursor_of(key).ok_or(Damaged("a row has an invalid key"))?;
        record.due.advance(class, (order, id.saturating_add(1)));
        if lanes.get(id).is_none_or(|lane| !lane.is_resolved) {
            let (lane, _) = decode_lane(value, lanes.rules().timeline).ok_or(Damaged("a lane cannot be decoded"))?;
            if !lane.stored.is_some_and(|stored| record.leftovers.covers(stored)) {
                record.due.add(id, &lane);
            }
        }
    }
    if rows.len() < query.limit {
        record.due.advance(class, to);
    }
    Ok(())
}

/// Applies the result of a scan.
pub struct Loader<'a, F> {
    pub record: &'a mut Record,
    pub lanes: &'a mut Lanes,
    pub allowance: usize,
    /// Applies an event that a lane has missed.
    pub catch_up: F,
}

impl<F: FnMut(&mut Lane, Cause)> Loader<'_, F> {
    pub fn apply(mut self, query: &Query, rows: &[Row]) -> Result<(), Damaged> {
        let index = match query.purpose {
            Purpose::Head | Purpose::Count(..) => return Ok(()),
            Purpose::Pieces(id) => return self.fill(id, decode_pieces(rows)?),
            Purpose::Patch(id) => return self.patch(id, decode_pieces(rows)?),
            Purpose::Next(index) | Purpose::Group(index, ..) => index,
            Purpose::Pool(..) => Index::Class(Class::PARKED),
            Purpose::Sweep(class, _) => Index::Class(class),
            Purpose::Lookup(_) | Purpose::Keys => Index::Key,
            Purpose::Inspect | Purpose::Leftovers | Purpose::OldestReady => Index::Age,
        };
        let cursors: Option<Vec<Cursor>> = rows.iter().map(|(key, _)| index.cursor_of(key)).collect();
        let cursors = cursors.ok_or(Damaged("a row has an invalid key"))?;
        let next = if rows.len() < query.limit { None } else { cursors.last().map(|(order, id)| (*order, id.saturating_add(1))) };
        if query.purpose == Purpose::Keys {
            self.record.keys.build(cursors.iter().map(|(_, id)| *id), next.map(|(_, id)| id));
            return Ok(());
        }
        for ((_, id), (_, value)) in cursors.iter().zip(rows) {
            self.admit(*id, value, query.purpose)?;
        }
        let absent = &mut self.record.absent;
        let cursor = match query.purpose {
            Purpose::Next(Index::Class(class)) => absent.parts.get_mut(&class).map(|part| &mut part.cursor),
            Purpose::Next(_) => absent.oldest.as_mut(),
            Purpose::Leftovers => self.record.leftovers.rows.oldest.as_mut(),
            Purpose::OldestReady => {
                absent.ready_from = next;
                if absent.parts.keys().all(|class| class.is_ready()) {
                    absent.oldest = absent.oldest.and(absent.oldest.max(next));
                }
                None
            }
            Purpose::Sweep(class, from) => {
                // Another event may have restarted the sweep.
                if let Some(part) = absent.parts.get_mut(&class)
                    && part.sweep == Some(from)
                {
                    part.sweep = next;
                }
                None
            }
            Purpose::Pool(topic, class) => {
                self.lanes.set_absent(topic, class, next);
                None
            }
            Purpose::Group(Index::Class(_), topic, group) => {
                self.lanes.note_in(topic, group, GroupEvent::Loaded(next.map(|(_, id)| id)));
                None
            }
            Purpose::Lookup(id) => {
                self.lanes.adjust(id, |lane| lane.is_resolved = true);
                None
            }
            _ => None,
        };
        if let Some(cursor) = cursor {
            *cursor = next.ok_or(Damaged("some of its lanes are missing"))?;
        }
        self.record.is_finding_former &= self.record.is_sweeping();
        self.record.review_keys(self.lanes, self.allowance);
        Ok(())
    }

    fn admit(&mut self, id: LaneId, value: &[u8], purpose: Purpose) -> Result<(), Damaged> {
        // What memory has is newer than any row.
        if self.lanes.get(id).is_some_and(|lane| lane.is_resolved) {
            return Ok(());
        }
        let (mut lane, epoch) = decode_lane(value, self.lanes.rules().timeline).ok_or(Damaged("a lane cannot be decoded"))?;
        if purpose == Purpose::OldestReady && !lane.class.is_ready() {
            return Ok(());
        }
        let is_leftover = lane.stored.is_some_and(|stored| self.record.leftovers.covers(stored));
        let counts = if is_leftover { &mut self.record.leftovers.rows } else { &mut self.record.absent };
        lane.stored.and_then(|stored| counts.remove(stored)).ok_or(Damaged("it has a lane that its head lacks"))?;
        if is_leftover {
            lane.finish_below(Ordinal::MAX);
            lane.setback = None;
        } else {
            self.record.due.remove(id, &lane);
        }
        for (cause, _) in Cause::ALL.into_iter().zip(self.record.causes).filter(|(_, last)| *last > epoch) {
            (self.catch_up)(&mut lane, cause);
            lane.is_changed = true;
        }
        if let Some(pool) = lane.topic_id().and_then(|topic| self.lanes.index().topics().get(topic)) {
            // The lanes of a pool share one copy of the name.
            lane.topic = Some(Arc::clone(&pool.topic));
        }
        if let Some(later) = self.lanes.remove(id) {
            if lane.topic == later.topic && lane.topic_to >= lane.backlog.end() {
                lane.topic_to = lane.topic_to.max(later.topic_to);
            }
            for run in later.backlog.loaded() {
                lane.backlog.push(run);
            }
            lane.last_task = later.last_task;
            lane.is_lent = later.is_lent;
            lane.is_linked = later.is_linked;
            lane.is_changed |= later.is_linked;
        }
        self.lanes.insert(id, lane);
        Ok(())
    }

    fn patch(&mut self, id: LaneId, pieces: Vec<Vec<Run>>) -> Result<(), Damaged> {
        if pieces.is_empty() {
            return Err(Damaged("a piece is missing"));
        }
        self.lanes.update(id, |lane| lane.backlog.patch_mut().map(|patch| patch.load(pieces)));
        Ok(())
    }

    fn fill(&mut self, id: LaneId, mut pieces: Vec<Vec<Run>>) -> Result<(), Damaged> {
        let mut room = self.lanes.get(id).map_or(0, |lane| runs_to_keep(lane, self.lanes.len(), self.allowance));
        let is_whole = self.lanes.update(id, |lane| {
            if let (Some(gap), Some(patch)) = (lane.backlog.gap(), lane.backlog.patch())
                && patch.ids().contains(&gap.gap_start.first)
            {
                pieces.splice(..0, gap.patched().cloned());
            }
            for piece in &pieces {
                room -= lane.backlog.fill(piece, room);
                if room == 0 {
                    break;
                }
            }
            !pieces.is_empty() && lane.backlog.is_consistent()
        });
        if is_whole == Some(false) { Err(Damaged("a piece is missing")) } else { Ok(()) }
    }
}

fn decode_pieces(rows: &[Row]) -> Result<Vec<Vec<Run>>, Damaged> {
    rows.iter().map(|(_, value)| decode_piece(value).ok_or(Damaged("a piece cannot be decoded"))).collect()
}
