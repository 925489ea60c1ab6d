//! Where one reader's messages are in a partition, so that reading and counting them costs nothing for the messages of others.

use std::collections::VecDeque;

use hqueue_metadata::SelectedRun;
use hqueue_protocol::id::MessageId;

/// At this many spans, neighbors are merged. A reader then needs less than 4 KiB however far behind it is, and its count stays exact.
const MAX_SPANS: usize = 64;
/// Reading this many unwanted messages costs about as much as another read of the store.
const MIN_GAP: u64 = 64;

/// The last id of a partition, and the running number after it.
pub(super) type End = (MessageId, u64);

/// Consecutive messages, some of which a reader wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) first: MessageId,
    pub(super) last: MessageId,
    /// The running numbers of the first message, and of the one after the last.
    pub(super) number: u64,
    pub(super) next_number: u64,
    pub(super) wanted: u32,
    /// It may cover more than one block.
    pub(super) is_merged: bool,
}

/// What a reader finds at a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outlook {
    /// The messages before this id have to be read to find out.
    Unknown { until: MessageId },
    /// Nothing is wanted before this id, which has this running number.
    Unwanted { until: MessageId, number: u64 },
    /// The position is inside this span. If it `is_lone`, only its first block is worth reading.
    Wanted { span: Span, is_lone: bool },
}

impl Outlook {
    pub(super) const UNKNOWN: Self = Self::Unknown { until: MessageId::MAX };
}

/// Every message after `known_after` that the reader wants is inside a span.
#[derive(Debug)]
pub(super) struct WantedMap {
    known_after: MessageId,
    /// The same holds from this running number on. It serves a reader whose position is among expired messages.
    first_number: u64,
    spans: VecDeque<Span>,
}

impl WantedMap {
    pub(super) const fn after(known_after: MessageId) -> Self {
        Self { known_after, first_number: u64::MAX, spans: VecDeque::new() }
    }

    /// An empty map that begins at the end of a partition, if that is known.
    pub(super) fn at(end: Option<End>) -> Self {
        let (known_after, first_number) = end.unwrap_or((MessageId::MAX, u64::MAX));
        Self { known_after, first_number, spans: VecDeque::new() }
    }

    pub(super) const fn known_after(&self) -> MessageId {
        self.known_after
    }

    /// No later message is wanted.
    pub(super) fn last_wanted(&self) -> MessageId {
        self.spans.back().map_or(self.known_after, |span| span.last)
    }

    /// Adds a span that follows all others.
    pub(super) fn push(&mut self, span: Span) {
        if self.spans.len() >= MAX_SPANS {
            self.spans = self.spans.make_contiguous().chunks(2).filter_map(merge).collect();
        }
        // Most readers have a single span, for a moment.
        self.spans.reserve_exact(usize::from(self.spans.is_empty()));
        self.spans.push_back(span);
    }

    /// Extends the map into the past. `earlier` has to end where this one begins.
    pub(super) fn prepend(&mut self, earlier: Self) {
        let later = std::mem::replace(self, earlier);
        self.first_number = self.first_number.min(later.first_number);
        later.spans.into_iter().for_each(|span| self.push(span));
    }

    /// Moves the start of a map that has no span before `known_after`.
    pub(super) fn starting_after(self, known_after: MessageId, first_number: Option<u64>) -> Self {
        Self { known_after, first_number: first_number.unwrap_or(u64::MAX), ..self }
    }

    /// Drops the spans that end at or before `id`.
    pub(super) fn forget_to(&mut self, id: MessageId) {
        while let Some(span) = self.spans.front().filter(|span| span.last <= id) {
            self.known_after = span.last;
            self.first_number = span.next_number;
            self.spans.pop_front();
        }
        if self.spans.is_empty() {
            self.spans = VecDeque::new();
        }
    }

    pub(super) fn has_spans(&self) -> bool {
        !self.spans.is_empty()
    }

    /// The running number from which the map covers the messages at or after `from`.
    pub(super) fn first_number(&self, from: MessageId) -> u64 {
        if from > self.known_after { 0 } else { self.first_number }
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = SelectedRun> {
        self.spans.iter().map(|span| (span.number, span.next_number, span.wanted.into()))
    }

    /// The wanted messages of the spans that reach `from` or follow it, if the map covers them.
    pub(super) fn at_most(&self, from: MessageId) -> Option<u64> {
        (from > self.known_after)
            .then(|| self.spans.iter().filter(|span| span.last >= from).map(|span| u64::from(span.wanted)).sum())
    }

    pub(super) fn outlook(&self, from: MessageId, (last, next_number): End) -> Outlook {
        if from > last {
            return Outlook::UNKNOWN;
        } else if from <= self.known_after {
            return Outlook::Unknown { until: self.known_after.successor() };
        }
        let index = self.spans.partition_point(|span| span.last < from);
        match self.spans.get(index) {
            None => Outlook::Unwanted { until: last.successor(), number: next_number },
            Some(span) if from < span.first => Outlook::Unwanted { until: span.first, number: span.number },
            Some(span) => {
                let is_next_far = self.spans.get(index + 1).is_none_or(|next| next.number > span.number + MIN_GAP);
                Outlook::Wanted { span: *span, is_lone: is_next_far && !span.is_merged }
            }
        }
    }
}

fn merge(spans: &[Span]) -> Option<Span> {
    spans.iter().copied().reduce(|earlier, later| Span {
        last: later.last,
        next_number: later.next_number,
        wanted: earlier.wanted.saturating_add(later.wanted),
        is_merged: true,
        ..earlier
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> MessageId {
        MessageId::new(number.cast_signed() + 1, 0)
    }

    fn single(number: u64) -> Span {
        Span { first: id(number), last: id(number), number, next_number: number + 1, wanted: 1, is_merged: false }
    }

    #[test]
    fn a_map_stays_small_and_loses_no_message() {
        let mut map = WantedMap::after(id(500_000));
        let mut earlier = WantedMap::after(MessageId::MIN);
        (1..500).for_each(|n| earlier.push(single(n * 1000)));
        (501..1000).for_each(|n| map.push(single(n * 1000)));
        map.prepend(earlier);
        assert!(map.spans.len() <= MAX_SPANS);
        assert_eq!(map.spans.iter().map(|span| span.wanted).sum::<u32>(), 998);
        assert_eq!(map.at_most(id(0)), Some(998));
        for number in (1..1000).filter(|n| *n != 500).map(|n| n * 1000) {
            assert!(matches!(map.outlook(id(number), (id(1_000_000), 1_000_001)), Outlook::Wanted { .. }), "{number}");
        }
    }

    #[test]
    fn what_was_forgotten_is_unknown_and_not_unwanted() {
        let end = (id(999), 1000);
        let mut map = WantedMap::after(MessageId::MIN);
        map.push(single(100));
        map.push(single(500));
        map.forget_to(id(200));
        assert_eq!(map.outlook(id(50), end), Outlook::Unknown { until: id(100).successor() });
        assert_eq!(map.outlook(id(101), end), Outlook::Unwanted { until: id(500), number: 500 });
        assert_eq!(map.outlook(id(500), end), Outlook::Wanted { span: single(500), is_lone: true });
        assert_eq!(map.outlook(id(501), end), Outlook::Unwanted { until: id(999).successor(), number: 1000 });
        assert_eq!(map.outlook(id(1000), end), Outlook::UNKNOWN);
    }
}
