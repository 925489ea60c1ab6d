//! Intents: how a tagged append becomes atomic, although HBase writes a batch row by row and may apply a write late.
//!
//! No row of a tagged append is sent before its intent, and all earlier intents of the partition, are stored. A new owner therefore
//! knows every row that can still arrive. An append whose rows are all there counts as stored. Any other is deleted, along with the
//! later ones of its producer or chain, and the tombstones also hide rows that arrive late. Either decision is first stored as a
//! [verdict](super::verdict), which binds every other owner.
//!
//! An intent is a cell in the row of the first message: `index:k` for an idempotency key, `index:p` for a producer. Its value is the
//! [`Receipt`], followed by the row keys of the start and end of [`Intent::resolved`]. A put in a chain adds the number of that chain, in
//! 4 bytes.

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::ops::Range;

use hqueue_protocol::id::MessageId;
use hqueue_storage::dedup::{Identity, Receipt};
use hqueue_storage::engine::Pending;
use hqueue_storage::expiry::GuardedTime;

use crate::gateway::{Cell, PutCall, Row};
use crate::schema::{INDEX, KEY_LEN, parse_row_key, row_key};

pub(super) const KEY_INTENT: &[u8] = b"k";
pub(super) const PRODUCER_INTENT: &[u8] = b"p";

#[derive(Clone, Debug)]
pub(super) struct Intent {
    pub(super) receipt: Receipt,
    /// The timestamp of all its cells.
    pub(super) arrival_ms: i64,
    /// The appends in this range were complete or deleted when this one began. It starts at this owner's first intent.
    pub(super) resolved: Range<MessageId>,
}

impl Intent {
    pub(super) const fn qualifier(&self) -> &'static [u8] {
        if matches!(self.receipt.identity, Identity::Key { .. }) { KEY_INTENT } else { PRODUCER_INTENT }
    }

    pub(super) fn write(&self, call: &mut PutCall) {
        let Receipt { partition, first, .. } = self.receipt;
        let mut value = Vec::new();
        self.receipt.encode(&mut value);
        value.extend([self.resolved.start, self.resolved.end].map(|id| row_key(partition, id)).as_flattened());
        if let Some(chain) = self.receipt.chain() {
            value.extend(chain.get().to_be_bytes());
        }
        let qualifier = self.qualifier();
        call.row(&row_key(partition, first), self.arrival_ms, std::iter::once(Cell { family: INDEX, qualifier, value: &value }));
    }

    pub(super) fn read(row: &Row) -> Option<Self> {
        let cell = row.cells.first()?;
        let receipt = Receipt::decode(&cell.value).filter(|r| parse_row_key(&row.key) == Some((r.partition, r.first)))?;
        let (keys, rest) = cell.value.get(Receipt::LEN..)?.split_at_checked(2 * KEY_LEN)?;
        let receipt = receipt.with_chain(rest.first_chunk().and_then(|chain| NonZeroU32::new(u32::from_be_bytes(*chain))));
        let mut ids = keys.chunks(KEY_LEN).map_while(parse_row_key).map(|(_, id)| id);
        Some(Self { receipt, arrival_ms: cell.timestamp, resolved: ids.next()?..ids.next()? })
    }
}

/// The unresolved tagged appends of a partition.
#[derive(Debug, Default)]
pub(super) struct Intents {
    first: Option<MessageId>,
    open: VecDeque<Open>,
    /// Failed appends whose rows have to be deleted before the next write, in id order.
    aborted: Vec<Intent>,
    /// See `Record::key_window_ms`.
    key_window_ms: Option<i64>,
    recorded_window_ms: Option<i64>,
    /// After the window was shortened: when the keys of the longer one have expired.
    shrink_at_ms: Option<i64>,
}

#[derive(Debug)]
struct Open {
    intent: Intent,
    was_sent: bool,
    is_stored: bool,
}

impl Intents {
    pub(super) fn new(key_window_ms: Option<i64>) -> Self {
        Self { key_window_ms, recorded_window_ms: key_window_ms, ..Self::default() }
    }

    pub(super) fn begin(&mut self, pending: &Pending, now: GuardedTime) {
        let Some((tag, receipt)) = pending.tagged else { return };
        let oldest = self.open.front().map(|open| &open.intent).into_iter().chain(self.aborted.first());
        let end = oldest.map(|intent| intent.receipt.first).min().unwrap_or(receipt.first);
        let intent = Intent { receipt, arrival_ms: pending.arrival_ms, resolved: *self.first.get_or_insert(receipt.first)..end };
        self.key_window_ms = Some(match tag.identity {
            Identity::Key { .. } => self.covering_window(tag.window_ms, now),
            Identity::Producer { .. } => self.key_window_ms.unwrap_or(0),
        });
        self.open.push_back(Open { intent, was_sent: false, is_stored: false });
    }

    fn covering_window(&mut self, window_ms: i64, now: GuardedTime) -> i64 {
        if let Some(longer) = self.key_window_ms.filter(|known| *known > window_ms)
            && now.earliest_ms < *self.shrink_at_ms.get_or_insert(now.latest_ms.saturating_add(longer))
        {
            return longer;
        }
        self.shrink_at_ms = None;
        window_ms
    }

    fn index(&self, first: MessageId) -> Option<usize> {
        self.open.binary_search_by_key(&first, |open| open.intent.receipt.first).ok()
    }

    /// Whether an append's rows may be sent: it needs no intent, or its intent is stored.
    pub(super) fn covers(&self, append: &Pending) -> bool {
        append.tagged.is_none()
            || self.index(append.slice.first).and_then(|i| self.open.get(i)).is_some_and(|open| open.is_stored)
    }

    pub(super) fn stored(&mut self, first: MessageId) {
        if let Some(open) = self.index(first).and_then(|index| self.open.get_mut(index)) {
            open.is_stored = true;
        }
    }

    /// The intents that are not known to be stored. The caller is about to send them.
    pub(super) fn send(&mut self) -> Vec<Intent> {
        let unwritten = self.open.iter_mut().filter(|open| !open.is_stored);
        let mark = |open: &mut Open| {
            open.was_sent = true;
            open.intent.clone()
        };
        unwritten.map(mark).collect()
    }

    /// Ends the partition's oldest append. A failed one takes the later ones of its producer or chain with it.
    pub(super) fn settle(&mut self, first: MessageId, is_stored: bool) {
        let Some(receipt) = self.open.front().map(|open| open.intent.receipt).filter(|receipt| receipt.first == first) else {
            return;
        };
        if is_stored {
            self.open.pop_front();
            return;
        }
        let fails = |open: &Open| open.intent.receipt == receipt || open.intent.receipt.follows(&receipt);
        let (failed, open): (VecDeque<_>, VecDeque<_>) = self.open.drain(..).partition(fails);
        self.open = open;
        self.aborted.extend(failed.into_iter().filter(|open| open.was_sent).map(|open| open.intent));
        self.aborted.sort_by_key(|intent| intent.receipt.first);
    }

    pub(super) fn aborted(&self) -> &[Intent] {
        &self.aborted
    }

    pub(super) fn deleted(&mut self, intents: &[Intent]) {
        self.aborted
            .retain(|aborted| intents.binary_search_by_key(&aborted.receipt.first, |intent| intent.receipt.first).is_err());
    }

    /// The intents of pending appends have to be written again.
    pub(super) fn truncate(&mut self) {
        self.open.iter_mut().for_each(|open| open.is_stored = false);
    }

    pub(super) const fn key_window_ms(&self) -> Option<i64> {
        self.key_window_ms
    }

    /// The key window, if the partition's record does not have it yet.
    pub(super) fn unrecorded_window(&self) -> Option<i64> {
        self.key_window_ms.filter(|_| self.key_window_ms != self.recorded_window_ms)
    }

    pub(super) const fn window_recorded(&mut self, window_ms: i64) {
        self.recorded_window_ms = Some(window_ms);
    }
}
