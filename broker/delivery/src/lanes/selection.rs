//! Selects jobs by their task and their key.

use hqueue_metadata::PendingSkip;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::is_invented;
use hqueue_protocol::stored::{DUE_HEADER, StoredMessage};
use hqueue_storage::delayed::{HEADER, Handle};

use super::lane::Lane;
use super::sorting::key_of;
use crate::ids::{Ordinal, ordinal};
use crate::tasks::TopicId;

/// The jobs up to an id that have a topic, a key or both. It holds hashes, so that no key is stored in a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Selection(PendingSkip);

/// Selections, of which no two differ only in their last id.
#[derive(Clone, Debug, Default)]
pub struct Selections(Vec<Selection>);

impl Selection {
    pub fn new(topic: Option<&[u8]>, key: Option<&[u8]>, last: MessageId) -> Self {
        Self(PendingSkip::new(topic.map(hash), key.map(hash), last))
    }

    /// Keeps only the released jobs of delayed puts whose [`Handle::sequence`] is below this one. No occurrence of a schedule is among them.
    #[must_use]
    pub const fn only_released(self, below: u64) -> Self {
        Self(PendingSkip { released_below: Some(below), ..self.0 })
    }

    pub const fn last(self) -> MessageId {
        self.0.to
    }

    pub fn topic(self) -> Option<TopicId> {
        self.0.topic.map(TopicId)
    }

    pub fn matches(self, message: &StoredMessage<'_>) -> bool {
        message.id <= self.last()
            && self.0.topic.is_none_or(|topic| topic == hash(message.topic))
            && self.0.key.is_none_or(|key| key == hash_key(key_of(message)))
            && self.0.released_below.is_none_or(|below| released_sequence(message).is_some_and(|sequence| sequence < below))
    }

    /// Whether all or none of a lane's messages have the topic and the key. It is `None` if only their bodies can tell.
    pub(crate) fn matches_lane(self, lane: &Lane) -> Option<bool> {
        let by_topic = self.topic().map_or(Some(true), |topic| Some(lane.sole_topic()?.id == topic));
        let by_key = self.0.key.map_or(Some(true), |key| Some(hash_key(lane.whole_key()?) == key));
        if by_topic == Some(false) || by_key == Some(false) {
            Some(false)
        } else {
            by_topic.and(by_key).filter(|_| self.0.released_below.is_none())
        }
    }

    pub(crate) fn end(self) -> Ordinal {
        ordinal(self.last()).saturating_add(1)
    }
}

impl Selections {
    pub fn new(stored: &[PendingSkip]) -> Self {
        Self(stored.iter().copied().map(Selection).collect())
    }

    pub fn to_stored(&self) -> Vec<PendingSkip> {
        self.0.iter().map(|skip| skip.0).collect()
    }

    pub fn all(&self) -> &[Selection] {
        &self.0
    }

    #[inline]
    pub fn covers(&self, message: &StoredMessage<'_>) -> bool {
        self.0.iter().any(|skip| skip.matches(message))
    }

    /// The id below which all of a lane's messages are known to be covered, or 0.
    pub fn cover_of(&self, lane: &Lane) -> Ordinal {
        let matching = self.0.iter().filter(|skip| skip.matches_lane(lane) == Some(true));
        matching.map(|skip| skip.end().min(lane.backlog.end())).max().unwrap_or(0)
    }

    pub fn add(&mut self, new: Selection) {
        match self.0.iter_mut().find(|skip| PendingSkip { to: new.last(), ..skip.0 } == new.0) {
            Some(earlier) => earlier.0.to = earlier.last().max(new.last()),
            None => self.0.push(new),
        }
    }

    /// Spares the messages after this position, which an operator wants delivered again.
    pub fn end_at(&mut self, position: MessageId) {
        for skip in &mut self.0 {
            skip.0.to = skip.last().min(position);
        }
    }

    pub fn forget(&mut self, completed: &[Selection]) {
        self.0.retain(|skip| !completed.contains(skip));
    }

    #[inline]
    pub fn forget_passed(&mut self, checkpoint: MessageId) {
        self.0.retain(|skip| skip.last() > checkpoint);
    }
}

fn released_sequence(message: &StoredMessage<'_>) -> Option<u64> {
    let stamp = message.header(HEADER).filter(|_| message.header(DUE_HEADER).is_none())?;
    Some(Handle::from_stamp(stamp)?.sequence())
}

/// A job with an invented key is selected by the empty key, like any other that has none.
fn hash_key(key: &[u8]) -> u64 {
    hash(if is_invented(key) { &[] } else { key })
}

fn hash(text: &[u8]) -> u64 {
    TopicId::of(text).0
}
