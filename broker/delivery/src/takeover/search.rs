//! Finds claimed messages in the record and the log, one read at a time.

use std::ops::Range;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use super::finished::Applied;
use super::hold::Hold;
use super::skipped::Clearing;
use crate::call::{CallId, Request};
use crate::choose::adoption::{self, Adoption, Unadopted};
use crate::choose::{Policy, Room};
use crate::fail::Poison;
use crate::ids::{Mark, Ordinal, id_of, ordinal};
use crate::lanes::{Calls, Lane, Lanes};
use crate::phase::Phase;
use crate::read::Cursor;
use crate::record::{self, Query, Record};
use crate::tasks::TaskPolicy;
use crate::upkeep::{self, Rows};

/// How often a claim waits for an eviction without applying anything in between. If the record cannot be written, none comes.
pub(super) const MAX_EVICTION_WAITS: u32 = 64;

/// The parts of the state machine that a claim uses.
#[derive(Debug)]
pub struct Scope<'a> {
    pub hold: &'a mut Hold,
    pub lanes: &'a mut Lanes,
    pub calls: &'a mut Calls,
    pub policy: &'a Policy,
    pub record: Option<&'a Record>,
    pub cursor: &'a Cursor,
    pub phase: Phase,
    pub poison: Poison,
    pub has_task_outages: bool,
    pub checkpoint: Mark,
    pub allowance: usize,
    pub can_read: bool,
}

/// The outcome of one step of a claim.
#[derive(Debug)]
pub enum Found {
    NeedsRead(u32),
    NeedsScan(Vec<Query>),
    NeedsMessage(MessageId),
    NeedsLetter(MessageId),
    /// Other work gets a turn, and may evict lanes.
    NeedsPause,
    /// The call of a running job has begun.
    Job(Box<Request>),
    /// The running job is the redrive of this message.
    Redrive {
        slice: StoredSlice,
        /// The run is over or is no redelivery, so it may have begun before the job was retried.
        may_be_earlier: bool,
    },
    /// A call has begun, to which this result has to be applied.
    Result {
        call: CallId,
        task: TaskPolicy,
        result: Box<Applied>,
    },
    /// No result is left.
    End,
    Refused(Unadopted),
}

/// An error is the outcome of the whole step.
pub(super) type Step<T> = Result<T, Found>;

/// What the reads of a claim have shown so far.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The latest message that was fetched, or `None` with its id if the log does not have it.
    pub(super) fetched: Option<(MessageId, Option<StoredSlice>)>,
    /// Every lane that begins in this range is in memory.
    pub(super) inspected: Range<Ordinal>,
    /// The same for the lanes that begin with these messages.
    loaded_places: Vec<MessageId>,
    /// The same for the lane that this message has joined.
    loaded_lane: Option<MessageId>,
    pub(super) clearing: Clearing,
}

impl Scope<'_> {
    pub(super) fn room(&self) -> Room<'_> {
        let span = self.cursor.offset().saturating_sub(self.checkpoint.offset);
        Room { policy: self.policy, lanes: self.lanes, record: self.record, cursor: self.cursor, allowance: self.allowance, span }
    }

    /// The attempts that a message has used, if it leads a lane in memory.
    pub(super) fn attempts_of(&self, id: MessageId) -> u32 {
        self.lanes.at(ordinal(id)).and_then(|(_, lane)| lane.trouble()).map_or(0, |trouble| trouble.attempts)
    }

    /// Reads up to this message, or as far as that can help an adoption.
    pub(super) fn read_to(&self, id: MessageId) -> Step<()> {
        let is_unread = self.can_read && self.phase.reads() && ordinal(id) > self.cursor.mark().after;
        match adoption::next_read(self.room(), 0) {
            Some(messages) if is_unread => Err(Found::NeedsRead(messages)),
            _ => Ok(()),
        }
    }

    pub(super) fn pending_scans(&self) -> Vec<Query> {
        upkeep::queries(self.phase, self.room(), Rows::Needed)
    }
}

impl Search {
    /// Begins a call for these messages, if each is the next of its lane and `is_next` accepts the attempts that the first has used.
    pub(super) fn begin_call(
        &mut self,
        scope: &mut Scope<'_>,
        ids: &[MessageId],
        is_next: impl Fn(u32) -> bool,
    ) -> Step<Request> {
        let first = *ids.first().ok_or(Found::Refused(Unadopted::Never))?;
        self.load_places(scope, ids)?;
        self.load_backlog(scope, first)?;
        if ordinal(first) <= scope.cursor.mark().after && !is_next(scope.attempts_of(first)) {
            return Err(Found::Refused(Unadopted::Never));
        }
        let why = match adoption::adopt(scope.lanes, scope.calls, ids, scope.cursor.mark().after, false) {
            Ok(Adoption::Done(request)) => return Ok(request),
            Ok(Adoption::Load) => return Err(Found::NeedsScan(scope.pending_scans())),
            Ok(Adoption::Hidden(id)) => {
                let message = self.message_with_lane(scope, id_of(id))?;
                let max_bytes = scope.room().max_detached_bytes();
                match adoption::uncover(scope.lanes, &message, max_bytes) {
                    Ok(()) => return Err(Found::NeedsScan(scope.pending_scans())),
                    Err(why) => why,
                }
            }
            Ok(Adoption::Unread(found)) => match adoption::next_read(scope.room(), found) {
                Some(messages) if scope.can_read && scope.phase.reads() => return Err(Found::NeedsRead(messages)),
                _ => Unadopted::Never,
            },
            Err(why) => why,
        };
        // While lanes are regrouped, the messages may yet appear in one.
        Err(Found::Refused(if scope.phase.reads() { why } else { Unadopted::NotYet }))
    }

    pub(super) fn message(&self, id: MessageId) -> Step<StoredSlice> {
        match &self.fetched {
            Some((fetched, slice)) if *fetched == id => slice.clone().ok_or(Found::Refused(Unadopted::Never)),
            _ => Err(Found::NeedsMessage(id)),
        }
    }

    /// Returns a message once the lane that it has joined is in memory.
    pub(super) fn message_with_lane(&mut self, scope: &Scope<'_>, id: MessageId) -> Step<StoredSlice> {
        let slice = self.message(id)?;
        if let Some(record) = scope.record
            && self.loaded_lane.replace(id) != Some(id)
        {
            let lane = scope.lanes.rules().lane_of(slice.messages().flatten().next().as_ref());
            scan(record::queries_for(record, scope.lanes, &[], lane))?;
        }
        Ok(slice)
    }

    /// A lane whose next messages are only in the record cannot be found by its place, so the message has to say which lane it is in.
    fn load_backlog(&mut self, scope: &mut Scope<'_>, id: MessageId) -> Step<()> {
        let message = ordinal(id);
        if scope.record.is_none_or(|record| message > record.end().after) || scope.lanes.at(message).is_some() {
            return Ok(());
        }
        let slice = self.message_with_lane(scope, id)?;
        let Some(lane) = scope.lanes.rules().lane_of(slice.messages().flatten().next().as_ref()) else { return Ok(()) };
        let is_unloaded = |lane: &Lane| lane.backlog.front().is_empty() && lane.backlog.may_hold(message);
        if !scope.lanes.get(lane).is_some_and(is_unloaded) {
            return Ok(());
        }
        scope.lanes.adjust(lane, |lane| lane.needed_to = lane.needed_to.max(lane.first() + 1));
        scan(scope.pending_scans())
    }

    fn load_places(&mut self, scope: &Scope<'_>, ids: &[MessageId]) -> Step<()> {
        let is_loaded = self.loaded_places == ids || ids.iter().all(|id| self.inspected.contains(&ordinal(*id)));
        let Some(record) = scope.record.filter(|_| !is_loaded) else { return Ok(()) };
        ids.clone_into(&mut self.loaded_places);
        scan(record::queries_for(record, scope.lanes, ids, None))
    }
}

fn scan(queries: Vec<Query>) -> Step<()> {
    if queries.is_empty() { Ok(()) } else { Err(Found::NeedsScan(queries)) }
}
