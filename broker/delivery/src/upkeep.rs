//! Chooses the scans and writes of the record, and evicts the lanes that a write has stored.

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;

use crate::choose::{Policy, Room};
use crate::endpoints::KnownEndpoints;
use crate::fail::single;
use crate::ids::ordinal;
use crate::lanes::{Classes, Lanes};
use crate::phase::Phase;
use crate::read::Cursor;
use crate::record::{self, Extent, HeadContext, Occasion, Query, RecordWrite, Recorder, Token};

/// Which rows of the record to load.
#[derive(Clone, Copy, Debug)]
pub enum Rows<'a> {
    /// Those that delivery needs, with the lookups first.
    Needed,
    /// The lanes that begin with these ids, and the one that this message has joined.
    Of { ids: &'a [MessageId], message: Option<&'a StoredMessage<'a>> },
    /// The lanes that begin among these ascending messages. That takes one scan, and usually finds most of theirs.
    Among(&'a [StoredMessage<'a>]),
    /// The lanes that have these messages.
    Holding(&'a [StoredMessage<'a>]),
    /// The lanes of this many messages that are due next for another attempt, unless memory is full.
    Due(usize),
}

/// The parts of the state machine that a write uses.
#[derive(Debug)]
pub struct Upkeep<'a> {
    pub recorder: &'a mut Recorder,
    pub lanes: &'a mut Lanes,
    pub policy: &'a Policy,
    pub cursor: &'a Cursor,
    pub endpoints: &'a KnownEndpoints,
    pub extent: Extent,
    pub last_resume: i64,
    pub allowance: usize,
}

/// The scans that load these rows, or the head if the record is not open yet.
pub fn queries(phase: Phase, room: Room<'_>, rows: Rows<'_>) -> Vec<Query> {
    if let Phase::Opening { token, .. } = phase {
        return vec![Query::head(token)];
    }
    let Some(record) = room.record.filter(|_| phase.uses_record()) else { return Vec::new() };
    let has_room = !room.is_cramped();
    let may_be_absent = |message: &&StoredMessage<'_>| single::holder(room.lanes, message).is_none();
    match rows {
        Rows::Among(messages) => {
            let places: Vec<_> = messages.iter().filter(may_be_absent).map(|message| ordinal(message.id)).collect();
            Query::among(record, &places).into_iter().collect()
        }
        Rows::Holding(messages) => {
            let of_message = |message: &StoredMessage<'_>| {
                record::queries_for(record, room.lanes, &[message.id], room.lanes.rules().lane_of(Some(message)))
            };
            let mut queries: Vec<_> = messages.iter().filter(may_be_absent).flat_map(of_message).collect();
            queries.sort_by_key(|query| (!query.is_lookup(), query.keys.start.clone()));
            queries.dedup_by(|a, b| a.keys == b.keys);
            queries
        }
        Rows::Needed => record::queries(record, room.lanes, room.allowance, has_room),
        Rows::Of { ids, message } => record::queries_for(record, room.lanes, ids, room.lanes.rules().lane_of(message)),
        Rows::Due(count) if has_room => record::queries_for_first(record, room.lanes, Classes::SET_BACK, count),
        Rows::Due(_) => Vec::new(),
    }
}

impl Upkeep<'_> {
    pub fn begin_write(&mut self, occasion: Occasion, subscriber: &str, wall_ms: i64) -> Option<RecordWrite> {
        if occasion == Occasion::Memory {
            record::park(self.lanes, self.allowance);
        }
        let context = HeadContext {
            subscriber,
            wall_ms,
            checkpoint_offset: self.extent.checkpoint.offset,
            filter: self.cursor.filter().fingerprint,
            filter_offset: self.cursor.filter().since,
            endpoints: self.endpoints,
            last_resume: self.last_resume,
            replay: self.cursor.replay(),
        };
        let number_at = |end| self.cursor.position_at(end).number;
        let write = self.recorder.begin_write(occasion, self.lanes, self.extent, context, number_at);
        if write.is_none() && occasion == Occasion::Memory {
            self.evict(true);
        }
        write
    }

    pub fn end_write(&mut self, token: Token, occasion: Occasion, is_stored: bool) {
        let is_current = self.recorder.end_write(token, is_stored, self.lanes);
        if is_current && occasion == Occasion::Memory {
            self.evict(false);
        }
    }

    fn evict(&mut self, is_complete: bool) {
        let Self { policy, cursor, allowance, .. } = *self;
        let span = cursor.offset().saturating_sub(self.extent.checkpoint.offset);
        let evicts_quiet =
            Room { policy, lanes: self.lanes, record: self.recorder.record(), cursor, allowance, span }.evicts_quiet();
        if let Some(record) = self.recorder.record_mut() {
            record::evict(record, self.lanes, evicts_quiet, allowance, is_complete);
        }
    }
}
