//! Collects the [endings](Ending) of messages until the caller takes them.

use hqueue_protocol::id::MessageId;
use smallvec::{SmallVec, smallvec};

use crate::call::{CallId, Reply};
use crate::choose::Room;
use crate::chunk::Missing;
use crate::ending::{Ending, How, IdRanges, Loss};
use crate::ids::{Ordinal, Span, id_of, ordinal};
use crate::lanes::{CallState, Calls, Lanes};
use crate::read::Cursor;
use crate::record::{self, Census};

#[derive(Debug, Default)]
pub struct EndingQueue {
    endings: SmallVec<[Ending; 1]>,
    /// The holes in the log below this id have been entered. A read that is repeated finds them again.
    holes_to: Ordinal,
}

impl EndingQueue {
    #[inline]
    pub fn take(&mut self, lanes: &mut Lanes) -> Option<Ending> {
        if lanes.has_discarded() {
            self.add_discarded(lanes);
        }
        (!self.endings.is_empty()).then(|| self.endings.remove(0))
    }

    pub fn add(&mut self, how: How, ids: IdRanges, messages: u64) {
        if messages > 0 || !ids.is_empty() {
            self.endings.push(Ending { how, ids, messages });
        }
    }

    /// Enters the messages that have left their lanes without a call.
    pub fn add_discarded(&mut self, lanes: &mut Lanes) {
        let mut discarded = lanes.take_discarded();
        discarded.sort_unstable();
        for alike in discarded.chunk_by(|a, b| a.0 == b.0) {
            let Some(&(how, _)) = alike.first() else { continue };
            let spans = alike.iter().map(|(_, span)| *span);
            let (ids, messages) = match how {
                // After a replay, the caller names each of these ids to remove its letter.
                How::Cancelled(_) => consecutive(spans.map(|span| (span.first, span.end()))),
                _ => joined(spans),
            };
            self.add(how, ids, messages);
        }
    }

    /// Enters a reply that is about to be applied.
    pub fn add_reply(&mut self, calls: &Calls, call: CallId, reply: Reply) {
        let Some(call) = calls.find(call) else { return };
        let is_repeat = call.is_redelivery || call.id <= calls.untracked_to();
        let how = match reply {
            Reply::All | Reply::First(_) if is_repeat => How::Repeated,
            Reply::All | Reply::First(_) => How::Consumed,
            _ => How::Declined,
        };
        let limit = if let Reply::First(count) = reply { call.id_after(count) } else { None };
        let limit = limit.unwrap_or(Ordinal::MAX);
        let (ids, messages) = match &call.state {
            CallState::Ahead { ids, .. } => consecutive(ids.iter().map(|id| (ordinal(*id), ordinal(*id) + 1))),
            _ => consecutive(call.parts.iter().map(|(first, end)| (*first, limit.min(*end)))),
        };
        self.add(how, ids, messages);
    }

    /// Enters what a read of new messages has found missing. Truncated messages are counted when the truncation is reported.
    #[inline]
    pub fn add_missing(&mut self, missing: &Missing, cursor: &Cursor) {
        match missing.holes.last() {
            None if missing.expired + missing.damaged == 0 => return,
            None => {}
            Some((_, end)) if ordinal(*end) <= self.holes_to => return,
            Some((_, end)) => self.holes_to = ordinal(*end),
        }
        let start = cursor.unfinished_from();
        let (holes, _) = consecutive(missing.holes.iter().map(|(from, to)| (ordinal(*from).max(start), ordinal(*to))));
        self.add(How::Gone(Loss::Expired), holes, missing.expired);
        self.add(How::Gone(Loss::Damaged), IdRanges::new(), missing.damaged);
    }

    /// Enters the unfinished messages that a seek is about to pass. `is_known` is false if the record cannot say which those are.
    pub fn add_seek(&mut self, room: Room<'_>, checkpoint: MessageId, to: MessageId, earlier: Option<&Census>, is_known: bool) {
        let Room { lanes, record, cursor, .. } = room;
        self.holes_to = 0;
        let mut census = Census::new(lanes, record, checkpoint, MessageId::MAX, None);
        if let Some(earlier) = earlier {
            census.complete_from(earlier);
        }
        let spans = census.spans();
        let within = |from, to| joined(spans.iter().map(|span| span.within(from, to)));
        let unfinished = record::unfinished(lanes, record);
        let unlisted = if census.is_complete() { 0 } else { unfinished.saturating_sub(census.split_at(MessageId::MIN).1) };

        // These were only waiting for a call to end, or for their lanes to be loaded.
        let stored_from = lanes.rules().expired_below;
        let truncated_below = lanes.truncated_below().min(stored_from);
        for (why, from, to) in [(Loss::Truncated, 0, truncated_below), (Loss::Expired, truncated_below, stored_from)] {
            let (ids, messages) = within(from, to);
            self.add(How::Gone(why), ids, messages);
        }
        if to <= checkpoint {
            return;
        }

        let read_to = cursor.replay().map_or(cursor.mark().after, |replay| replay.after);
        let (mut ids, listed) = within(stored_from, ordinal(to).min(read_to).saturating_add(1));
        let unread = id_of(cursor.unfinished_from())..=to;
        if !is_known {
            ids.clear();
        } else if room.span == unfinished && cursor.restored().is_none() && cursor.replay().is_none() {
            // Nothing has finished out of order.
            ids = smallvec![checkpoint.successor()..=to];
        } else if !unread.is_empty() {
            ids.push(unread);
        }
        self.add(How::Passed, ids, listed + unlisted);
    }
}

/// Joins ascending spans between which no other message was read. Also returns the number of their messages.
fn joined(spans: impl Iterator<Item = Span>) -> (IdRanges, u64) {
    let mut ids = IdRanges::new();
    let mut messages = 0;
    let mut previous = None;
    for span in spans.filter(|span| span.count > 0) {
        let is_joined = previous.replace(span).is_some_and(|previous| span.follows(previous));
        append(&mut ids, span.first, span.end(), is_joined);
        messages += u64::from(span.count);
    }
    (ids, messages)
}

/// Joins ascending ranges that have no id between them. Also returns the number of their ids.
fn consecutive(parts: impl Iterator<Item = (Ordinal, Ordinal)>) -> (IdRanges, u64) {
    let mut ids = IdRanges::new();
    let mut count = 0;
    let mut previous_end = None;
    for (first, end) in parts.filter(|(first, end)| first < end) {
        append(&mut ids, first, end, previous_end.replace(end) == Some(first));
        count += end - first;
    }
    (ids, count)
}

fn append(ids: &mut IdRanges, first: Ordinal, end: Ordinal, is_joined: bool) {
    match ids.last_mut() {
        Some(last) if is_joined => *last = *last.start()..=id_of(end - 1),
        _ => ids.push(id_of(first)..=id_of(end - 1)),
    }
}
