//! Something that has happened to messages of one partition.

use hqueue_delivery::{IdRanges, Stale};
use hqueue_protocol::id::MessageId;

use super::attempt::Attempt;
use super::call::Call;
use crate::partition::TopicFilter;
use crate::time::Moment;

/// More than a broker can note in a millisecond, so that the order does not run ahead of the clock.
pub(super) const ORDERS_PER_MS: i64 = 1024;

#[derive(Clone, Debug)]
pub struct LogEntry {
    pub at: Moment,
    /// Follows the time, but rises with each entry of a broker even if its clock steps back.
    pub order: i64,
    pub what: What,
}

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly every entry is a call, which a box would cost an allocation")]
pub enum What {
    /// A call has ended.
    Call(Call),
    /// Every message in these ranges that the subscriber wanted was unfinished, and has been skipped.
    Skipped { by: Mover, ids: IdRanges },
    /// The checkpoint was moved. Some of the messages that it has passed may have been finished before.
    Moved { by: Mover, from: MessageId, to: MessageId },
    /// A message became a dead letter.
    Buried { id: MessageId, attempts: u32, error: Box<str> },
    /// The messages in `from..to` were removed from the store before they were finished.
    Missed { from: MessageId, to: MessageId },
    /// This filter has been replaced. Later filters apply only after `to`, and to the messages that were unfinished.
    Topics { before: TopicFilter, to: MessageId },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mover {
    /// A command.
    Seek,
    /// A consumer that pulls.
    Commit,
    /// An edit of the checkpoint's node.
    Hand,
    /// A seek or an edit, while the messages were in a call.
    Interruption,
    /// A new filter.
    Filter,
    /// A task's policy, or the success of an equal job.
    Task(Stale),
    /// A cancellation.
    Cancel,
}

impl LogEntry {
    /// Returns `None` unless this is a call that `attempts` lists.
    pub(super) fn to_attempt(&self, partition: i16) -> Option<Attempt> {
        let What::Call(call) = &self.what else { return None };
        call.to_attempt(partition, self.at)
    }

    /// Returns `None` if it has no error.
    pub(super) fn error_source(&self, partition: i16) -> Option<ErrorSource> {
        let (last, has_letter) = match &self.what {
            What::Call(call) if call.result.error().is_some() => (call.last, call.is_redelivery),
            What::Buried { id, .. } => (*id, true),
            _ => return None,
        };
        Some(ErrorSource { partition, last, has_letter, at: self.at })
    }
}

/// What decides how long an error stays in memory.
#[derive(Clone, Copy, Debug)]
pub struct ErrorSource {
    pub partition: i16,
    /// The last of the messages that it may quote.
    pub last: MessageId,
    /// That message has a dead letter, which outlasts it.
    pub has_letter: bool,
    pub at: Moment,
}

impl From<&Attempt> for ErrorSource {
    fn from(attempt: &Attempt) -> Self {
        let at = Moment(attempt.ended_ms);
        Self { partition: attempt.partition, last: attempt.last.into(), has_letter: attempt.is_redelivery, at }
    }
}

impl What {
    /// Whether it may concern the message with this id.
    pub(super) fn touches(&self, id: MessageId) -> bool {
        match self {
            Self::Call(call) => (call.first..=call.last).contains(&id) && !call.gaps.iter().any(|gap| gap.contains(&id)),
            Self::Skipped { ids, .. } => ids.iter().any(|range| range.contains(&id)),
            Self::Moved { from, to, .. } => *from.min(to) < id && id <= *from.max(to),
            Self::Buried { id: buried, .. } => *buried == id,
            Self::Missed { from, to } => (*from..*to).contains(&id),
            Self::Topics { .. } => true,
        }
    }

    /// Whether it is certain about messages that are still stored, and so belongs in their history.
    pub(super) const fn is_evidence(&self) -> bool {
        match self {
            Self::Moved { by, .. } => matches!(by, Mover::Commit),
            Self::Missed { .. } => false,
            Self::Call(_) | Self::Skipped { .. } | Self::Buried { .. } | Self::Topics { .. } => true,
        }
    }

    /// The ranges of ids that it holds, apart from one that takes no allocation.
    pub(super) fn ranges(&self) -> usize {
        match self {
            Self::Call(call) => call.gaps.len() + call.ids.len().saturating_sub(1),
            Self::Skipped { ids, .. } => ids.len().saturating_sub(1),
            _ => 0,
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let text = match self {
            Self::Call(call) => call.result.error().map_or(0, str::len) + call.trace.as_ref().map_or(0, String::len),
            Self::Buried { error, .. } => error.len(),
            _ => 0,
        };
        text + self.ranges() * size_of::<std::ops::RangeInclusive<MessageId>>()
    }
}
