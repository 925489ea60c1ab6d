//! What the owner of a partition keeps in memory for HBase's sake.

use hqueue_protocol::id::MessageId;
use hqueue_storage::engine::{Chunk, Claim, Partition, PartitionState, Pending, Position};
use hqueue_storage::expiry::GuardedTime;

use super::intent::Intents;
use super::record::Record;
use super::rows::AnchorCell;
use crate::schema::Anchor;

/// The least distance between two anchors, in messages.
const ANCHOR_EVERY: u64 = 256;

/// How far an owner's first record raises the version. It must exceed those of the few records that a former owner has in flight.
const FIRST_STEP: i64 = 1000;

#[derive(Debug)]
pub(super) struct Owner {
    pub(super) intents: Intents,
    marking: Marking,
    /// The stored record is out of date.
    is_behind: bool,
    /// The rows of a failed or undecided append may still appear.
    pub(super) is_uncertain: bool,
    version: i64,
    /// The running number of the latest anchor.
    last_anchor: Option<u64>,
    /// The first row of the latest append that was published.
    last_published: Option<NumberedRow>,
}

#[derive(Clone, Copy, Debug)]
struct NumberedRow {
    id: MessageId,
    arrival_ms: i64,
    position: Position,
}

/// Whether this owner has stored a record that is not clean, which must precede its first row. A former owner's does not count,
/// because that owner's clean record may still be in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Marking {
    Missing,
    Sent,
    Stored,
}

impl Owner {
    /// `version` is that of `found`, and `reserved` the highest id that any broker has reserved.
    pub(super) fn new(found: &Record, version: i64, reserved: Option<MessageId>) -> Self {
        Self {
            intents: Intents::new(found.key_window_ms),
            marking: Marking::Missing,
            is_behind: !found.clean || found.floor.is_none(),
            is_uncertain: false,
            // A former owner's late record has a version near its floor, which may be as high as any reservation.
            version: version.max(reserved.map_or(0, |id| id.timestamp)),
            last_anchor: None,
            last_published: None,
        }
    }

    pub(super) fn is_marked(&self) -> bool {
        self.marking == Marking::Stored
    }

    /// The latest record is stored, and the session was still current afterwards. Any later owner will therefore read it.
    pub(super) fn recorded(&mut self) {
        if self.marking == Marking::Sent {
            self.marking = Marking::Stored;
        }
    }
}

impl PartitionState for Owner {
    fn accepted(&mut self, append: &Pending, now: GuardedTime) {
        self.intents.begin(append, now);
    }

    fn settled(&mut self, append: &Pending, stored_at: Option<Position>) {
        let (id, arrival_ms) = (append.slice.first, append.arrival_ms);
        self.intents.settle(id, stored_at.is_some());
        self.last_published = stored_at.map(|position| NumberedRow { id, arrival_ms, position });
        if stored_at.is_none() {
            // Its rows may appear, so the next row needs an anchor to keep its number.
            (self.is_uncertain, self.last_anchor) = (true, None);
        }
    }

    fn truncated(&mut self) {
        self.intents.truncate();
        (self.is_behind, self.last_anchor, self.last_published) = (true, None, None);
    }
}

/// The partition's next record, and its version. `is_final`: the owner accepts no more appends.
pub(super) fn next_record(held: &mut Partition<Owner>, is_final: bool) -> (Record, i64) {
    let is_done = is_final && !held.has_pending();
    let clean = is_done && !held.state.is_uncertain;
    // Retries of an unanswered first record may have raised the version above the next owner's, so this one could replace it.
    let floor = (clean || (is_done && held.state.is_marked())).then(|| held.floor().unwrap_or(MessageId::MIN));
    let record = Record { clean, floor, summary: held.summary().clone(), key_window_ms: held.state.intents.key_window_ms() };
    let (floor_ms, owner) = (held.floor().map_or(0, |floor| floor.timestamp), &mut held.state);
    let is_first = !is_final && !owner.is_marked();
    if is_first {
        owner.marking = Marking::Sent;
    }
    owner.version = owner.version.max(floor_ms).saturating_add(if is_first { FIRST_STEP } else { 1 });
    (record, owner.version)
}

/// The id above which a new owner starts. `handed_over` is the floor in the record.
pub(super) fn floor(handed_over: Option<MessageId>, claim: Claim) -> Option<MessageId> {
    handed_over.map_or(claim.reserved, |floor| claim.unconfirmed.max(Some(floor).filter(|floor| *floor > MessageId::MIN)))
}

/// Whether the next owner needs a new record.
pub(super) fn has_news(held: &Partition<Owner>) -> bool {
    held.state.marking != Marking::Missing || held.state.is_behind || !held.summary().gone.expired.is_empty()
}

/// The anchor to write with a chunk, if one is due. A chunk's number is unknown while earlier appends may still fail, so the anchor
/// then goes to a row that is already stored.
pub(super) fn anchor(held: &mut Partition<Owner>, chunk: &Chunk) -> Option<AnchorCell> {
    let own = NumberedRow { id: chunk.slice.first, arrival_ms: chunk.of.arrival_ms, position: held.position(chunk) };
    let is_own = held.is_oldest(&chunk.of);
    let NumberedRow { id, arrival_ms, position } = if is_own { own } else { held.state.last_published? };
    // A chunk that is sent again keeps its anchor.
    let is_due = |last| position.number >= last + ANCHOR_EVERY || (is_own && position.number == last);
    if !held.state.last_anchor.is_none_or(is_due) {
        return None;
    }
    held.state.last_anchor = Some(position.number);
    let anchor = Anchor { number: position.number, bytes: position.bytes, largest: held.summary().largest };
    Some(AnchorCell { id, arrival_ms, anchor })
}
