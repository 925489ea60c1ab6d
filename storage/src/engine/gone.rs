//! Messages that stay hidden although they may still be stored: truncated and evicted ones, and those that expired before the
//! clock stepped back.

use hqueue_protocol::id::MessageId;

use crate::holds::Cutoff;
use crate::store::MissingReason;

/// Only a clock that steps back repeatedly leaves more than one step.
const MAX_STEPS: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gone {
    pub truncated: Option<Truncated>,
    pub evicted: Option<Evicted>,
    /// Ordered by rising id and falling time.
    pub expired: Vec<Expired>,
}

/// The messages up to and including `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Truncated {
    pub to: MessageId,
    /// The running number of the next message.
    pub number: u64,
}

/// The messages up to and including `to`, which the backend's own retention has given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evicted {
    pub to: MessageId,
    /// The running number of the next message.
    pub number: u64,
    /// The reason for the latest of them.
    pub why: MissingReason,
}

/// The messages up to and including `to` that arrived before `before_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expired {
    pub to: MessageId,
    pub before_ms: i64,
}

impl Gone {
    /// Records that a reader has seen these messages expired.
    pub(super) fn note_expired(&mut self, to: MessageId, before_ms: i64) {
        if self.expired.iter().any(|step| step.to >= to && step.before_ms >= before_ms) {
            return;
        }
        self.expired.retain(|step| step.to > to || step.before_ms > before_ms);
        let at = self.expired.partition_point(|step| step.to <= to);
        self.expired.insert(at, Expired { to, before_ms });
        if self.expired.len() > MAX_STEPS {
            self.expired.remove(0);
        }
    }

    /// Why a message is gone, if it is.
    pub(super) fn why(&self, id: MessageId, arrival_ms: i64, cutoff: Cutoff) -> Option<MissingReason> {
        if self.truncated.is_some_and(|truncated| id <= truncated.to) {
            return Some(MissingReason::Truncated);
        }
        if let Some(evicted) = self.evicted.filter(|evicted| id <= evicted.to) {
            return Some(evicted.why);
        }
        let is_expired =
            cutoff.covers(id, arrival_ms) || self.expired.iter().any(|step| id <= step.to && arrival_ms < step.before_ms);
        is_expired.then_some(MissingReason::Expired)
    }

    /// The first id at or after `from` that is neither truncated nor evicted.
    #[must_use]
    pub fn begin(&self, from: MessageId) -> MessageId {
        self.floor().map_or(from, |floor| from.max(floor.successor()))
    }

    /// The last id that is truncated or evicted.
    #[must_use]
    pub fn floor(&self) -> Option<MessageId> {
        self.truncated.map(|truncated| truncated.to).max(self.evicted.map(|evicted| evicted.to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(ms: i64) -> MessageId {
        MessageId::new(ms, 0)
    }

    #[test]
    fn later_notes_swallow_earlier_ones() {
        let mut gone = Gone::default();
        gone.note_expired(id(10), 5);
        gone.note_expired(id(20), 7);
        gone.note_expired(id(15), 6);
        assert_eq!(gone.expired, [Expired { to: id(20), before_ms: 7 }]);
    }

    #[test]
    fn a_clock_that_stepped_back_leaves_a_step() {
        let mut gone = Gone::default();
        gone.note_expired(id(10), 500);
        gone.note_expired(id(20), 50);
        assert_eq!(gone.why(id(10), 499, Cutoff::NONE), Some(MissingReason::Expired));
        assert_eq!(gone.why(id(11), 499, Cutoff::NONE), None);
        assert_eq!(gone.why(id(11), 49, Cutoff::NONE), Some(MissingReason::Expired));
        assert_eq!(gone.why(id(21), 49, Cutoff::NONE), None);
        assert_eq!(gone.why(id(21), 49, Cutoff { before_ms: 50, ..Cutoff::NONE }), Some(MissingReason::Expired));
    }

    #[test]
    fn steps_are_bounded() {
        let mut gone = Gone::default();
        (0..100).for_each(|n| gone.note_expired(id(n), 1000 - n));
        assert_eq!(gone.expired.len(), MAX_STEPS);
        assert_eq!(gone.why(id(99), 900, Cutoff::NONE), Some(MissingReason::Expired));
    }
}
