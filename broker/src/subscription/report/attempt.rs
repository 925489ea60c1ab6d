//! A call as `hqueue attempts` lists it. Its JSON is sent between brokers, and is the stored form in `reconcile/former_failures.rs`.

use std::cmp::Reverse;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hqueue_protocol::id::MessageId;
use serde::{Deserialize, Serialize};

use crate::subscription::outcome::Outcome;

/// Topics can be far longer than anything that fits a list.
const MAX_TOPIC_BYTES: usize = 256;

/// A topic as attempts keep it.
pub fn listed_topic(topic: &[u8]) -> String {
    String::from_utf8_lossy(topic.get(..MAX_TOPIC_BYTES).unwrap_or(topic)).into_owned()
}

/// A message id as its timestamp and sequence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IdPair(i64, i16);

impl From<MessageId> for IdPair {
    fn from(id: MessageId) -> Self {
        Self(id.timestamp, id.sequence)
    }
}

impl From<IdPair> for MessageId {
    fn from(id: IdPair) -> Self {
        Self::new(id.0, id.1)
    }
}

/// The stored history depends on the order of the variants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AttemptOutcome {
    Delivered,
    #[default]
    Failed,
    Rejected,
    Busy,
}

impl AttemptOutcome {
    /// Each outcome that a list can show: the variant, and whether the call was cut off.
    pub const LISTED: [(Self, bool); 5] =
        [(Self::Delivered, false), (Self::Failed, false), (Self::Rejected, false), (Self::Busy, false), (Self::Busy, true)];

    /// Returns `None` if the handler has not started the messages, or is still running.
    pub const fn of(outcome: &Outcome) -> Option<Self> {
        Some(match outcome {
            Outcome::GivenBack | Outcome::Moved => return None,
            Outcome::Consumed(_) => Self::Delivered,
            Outcome::Rejected(_) => Self::Rejected,
            Outcome::Busy { .. } | Outcome::Deferred { .. } => Self::Busy,
            Outcome::Failed(_)
            | Outcome::Overrun(_)
            | Outcome::Gone(_)
            | Outcome::TooLarge(_)
            | Outcome::Lost(_)
            | Outcome::Doubtful { .. }
            | Outcome::Unsent(_) => Self::Failed,
        })
    }

    pub const fn listed_name(self, is_cut_off: bool) -> &'static str {
        match self {
            Self::Busy if is_cut_off => "cut_off",
            Self::Delivered => "delivered",
            Self::Failed => "failed",
            Self::Rejected => "rejected",
            Self::Busy => "busy",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    pub ended_ms: i64,
    pub duration_ms: u32,
    pub partition: i16,
    pub first: IdPair,
    pub last: IdPair,
    /// Inclusive ranges between `first` and `last` that belonged to other calls.
    pub gaps: Vec<(IdPair, IdPair)>,
    pub messages: u32,
    pub number: u32,
    pub endpoint: String,
    pub outcome: AttemptOutcome,
    pub status: Option<u16>,
    pub error: Option<String>,
    pub batch_id: Option<String>,
    pub is_redelivery: bool,
    /// Of the first message. That of a success is not stored, but read from the log for each list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The message that a search has found in a success. The topic and the job id are then its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<IdPair>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
    /// See `Call::is_cut_off`. The outcome is then `Busy`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cut_off: bool,
    /// This is no call. It marks the point from which a broker has not searched its history, and so ends a page.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ends_search: bool,
}

/// An attempt's place in the list of all attempts, which is the same on every broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AttemptCursor {
    pub(super) ended_ms: i64,
    first: IdPair,
    number: u32,
    partition: i16,
    outcome: AttemptOutcome,
}

impl AttemptCursor {
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix('c')?).ok()?;
        let (cursor, rest) = postcard::take_from_bytes(&bytes).ok()?;
        rest.is_empty().then_some(cursor)
    }
}

impl fmt::Display for AttemptCursor {
    /// The prefix keeps a command line from taking the text for a flag.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = postcard::to_vec(self).map_err(|_| fmt::Error)?;
        write!(f, "c{}", URL_SAFE_NO_PAD.encode(bytes))
    }
}

/// Sorts attempts, newest first, and keeps `limit` of them. Of an attempt that several places know, it keeps the fullest copy.
pub fn keep_newest(attempts: &mut Vec<Attempt>, limit: usize) {
    let place = |attempt: &Attempt| (attempt.cursor(), !attempt.ends_search);
    let fullness =
        |attempt: &Attempt| (attempt.trace.is_some(), attempt.error.as_ref().map(String::len), attempt.topic.is_some());
    attempts.sort_by_key(|attempt| Reverse((place(attempt), fullness(attempt))));
    attempts.dedup_by_key(|attempt| place(attempt));
    attempts.truncate(limit);
}

impl Attempt {
    /// Follows every attempt that ended at this time or later.
    pub(super) fn end_of_search(ended_ms: i64) -> Self {
        Self { ended_ms, ends_search: true, ..Self::default() }
    }

    /// Follows the attempt at this cursor.
    pub fn end_after(cursor: AttemptCursor) -> Self {
        let AttemptCursor { ended_ms, first, number, partition, outcome } = cursor;
        Self { first, number, partition, outcome, ..Self::end_of_search(ended_ms) }
    }

    pub const fn cursor(&self) -> AttemptCursor {
        let Self { ended_ms, first, number, partition, outcome, .. } = *self;
        AttemptCursor { ended_ms, first, number, partition, outcome }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let texts = [&self.error, &self.batch_id, &self.topic].into_iter().flatten().chain([&self.endpoint]);
        texts.map(String::len).sum::<usize>() + size_of_val(&*self.gaps)
    }

    /// Whether the id is in its range and in none of its gaps. The history does not keep the gaps.
    pub fn spans(&self, id: IdPair) -> bool {
        (self.first..=self.last).contains(&id) && !self.gaps.iter().any(|(from, to)| (*from..=*to).contains(&id))
    }
}

/// The default matches every attempt.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct AttemptFilter {
    pub outcomes: Vec<AttemptOutcome>,
    pub partition: Option<i16>,
    pub id: Option<IdPair>,
    pub batch_id: Option<String>,
    pub topic: Option<String>,
    /// Always false, and never read. It is sent because a peer of 0.1.6 would otherwise leave out the failures from a shared store.
    #[serde(skip_deserializing)]
    pub omits_copies: bool,
    /// Only attempts that are listed after this one.
    pub before: Option<AttemptCursor>,
    /// Also searches the stored history.
    pub reads_history: bool,
    /// Of the busy calls, only those that were cut off, or only the others.
    pub is_cut_off: Option<bool>,
}

impl AttemptFilter {
    pub fn matches(&self, attempt: &Attempt) -> bool {
        (self.outcomes.is_empty() || self.outcomes.contains(&attempt.outcome))
            && self.partition.is_none_or(|partition| partition == attempt.partition)
            && self.before.is_none_or(|before| attempt.cursor() < before)
            && self.id.is_none_or(|id| attempt.spans(id))
            && (self.batch_id.is_none() || self.batch_id == attempt.batch_id)
            && (attempt.outcome != AttemptOutcome::Busy || self.is_cut_off.is_none_or(|wanted| wanted == attempt.is_cut_off))
            && (self.topic.is_none() || self.topic == attempt.topic)
            && (attempt.outcome != AttemptOutcome::Delivered || self.topic.is_none() || self.topic_of_successes().is_some())
    }

    /// The topic whose successes it asks for. Without that outcome, a topic selects only the other calls.
    pub fn topic_of_successes(&self) -> Option<&str> {
        self.topic.as_deref().filter(|_| self.outcomes.contains(&AttemptOutcome::Delivered))
    }
}
