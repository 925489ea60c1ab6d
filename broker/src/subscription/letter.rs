//! The interface through which workers store and remove dead letters.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use hqueue_coordination::BoxFuture;
use hqueue_delivery::{Topic, TopicId};
use hqueue_metadata::SubscriberRecord;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use crate::time::Moment;

/// What decides whether a letter with a subscriber's name is its own, by the rule in `catalog/letter_owner.rs`. The default owns all.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Recipient {
    pub created: i64,
    pub first_own_letter: Option<MessageId>,
    pub topics: Vec<Vec<u8>>,
    pub filter: Filter,
    pub has_first_match: bool,
    pub has_first_topics: bool,
}

impl Recipient {
    pub fn new(record: &SubscriberRecord) -> Self {
        Self {
            created: record.created,
            first_own_letter: Some(record.first_own_letter()),
            topics: record.topics.clone(),
            filter: record.options.filter.clone(),
            has_first_match: record.has_first_match(),
            has_first_topics: record.has_first_topics(),
        }
    }

    pub fn is_selective(&self) -> bool {
        !self.topics.is_empty() || !self.filter.is_empty()
    }
}

/// A message that could not be consumed, with the reason.
#[derive(Clone, Debug)]
pub struct DeadLetter {
    pub queue: String,
    pub subscriber: String,
    pub partition: i16,
    /// The one message.
    pub message: StoredSlice,
    pub attempts: u32,
    /// Why it could not be consumed, for people.
    pub error: String,
    /// The stack trace of its last failure.
    pub trace: Option<String>,
}

/// What has become of a message whose letter is no longer needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    Accepted,
    Cancelled,
}

/// Keeps dead letters.
pub trait DeadLetterBox: Debug + Send + Sync + 'static {
    /// Whether this queue can have dead letters. A dead-letter queue itself cannot.
    fn takes(&self, queue: &str) -> bool;

    /// Durably stores letters of one subscriber and partition, in this order. Those that are stored already are left out.
    fn keep(&self, letters: Vec<DeadLetter>) -> BoxFuture<'_, Result<(), String>>;

    /// Whether the subscriber has a letter of this message.
    fn has<'a>(
        &'a self,
        queue: &'a str,
        subscriber: &'a str,
        partition: i16,
        id: MessageId,
    ) -> BoxFuture<'a, Result<bool, String>>;

    /// Returns false only if the subscriber is known to have no letter of any kind.
    fn may_have_any<'a>(&'a self, _queue: &'a str, _subscriber: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(true))
    }

    /// Durably removes the letters of these messages, and records why. Those that do not exist are left out.
    fn remove<'a>(
        &'a self,
        queue: &'a str,
        subscriber: &'a str,
        partition: i16,
        ids: &'a [MessageId],
        why: Resolution,
    ) -> BoxFuture<'a, Result<(), String>>;

    /// A subscriber's stored letters. Empty unless this broker owns the dead-letter queue.
    fn count_by_topic(&self, _queue: &str, _subscriber: &str) -> LetterCounts {
        LetterCounts::new()
    }

    /// A subscriber's dead jobs that are being retried. Empty unless this broker owns the dead-letter queue.
    fn retry_load(&self, _queue: &str, _subscriber: &str) -> Vec<RetryLoad> {
        Vec::new()
    }
}

pub type LetterCounts = BTreeMap<TopicId, LetterCount>;

/// The stored letters of one topic.
#[derive(Clone, Debug, Default)]
pub struct LetterCount {
    /// `None` if there were too many topics to keep its name.
    pub topic: Option<Arc<Topic>>,
    pub letters: u64,
}

/// The jobs of one task in one partition that are being retried.
#[derive(Clone, Debug)]
pub struct RetryLoad {
    pub partition: i16,
    pub topic_id: TopicId,
    /// `None` if there were too many topics to keep its name.
    pub topic: Option<Arc<Topic>>,
    pub due: u64,
    pub running: u64,
    pub waiting: u64,
    /// How many of the due and waiting ones have failed or were deferred since the command.
    pub retrying: u64,
    /// When the first of the `due` ones became due.
    pub due_since: Option<Moment>,
}

/// A shared box.
pub type SharedDeadLetterBox = Arc<dyn DeadLetterBox>;
