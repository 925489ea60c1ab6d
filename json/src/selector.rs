//! The selection of jobs by topic and key, which the command line and the broker share.

use std::fmt;

use hqueue_protocol::generated::TJobSelector;
use hqueue_protocol::key::{KEY_HEADER, is_invented};
use hqueue_protocol::stored::StoredMessage;
use serde::{Deserialize, Serialize};

use crate::text::escaped;

/// Selects the jobs that match every field that is set. Its JSON is sent between brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSelector {
    pub topic: Option<Vec<u8>>,
    /// An empty key selects the jobs that have none, or an invented one.
    pub key: Option<Vec<u8>>,
}

impl JobSelector {
    #[must_use]
    pub const fn new(topic: Option<Vec<u8>>, key: Option<Vec<u8>>) -> Self {
        Self { topic, key }
    }

    #[must_use]
    pub const fn selects_all(&self) -> bool {
        self.topic.is_none() && self.key.is_none()
    }

    /// The key, if there is no topic.
    #[must_use]
    pub fn only_key(&self) -> Option<&[u8]> {
        self.key.as_deref().filter(|_| self.topic.is_none())
    }

    #[must_use]
    pub fn matches_topic(&self, topic: &[u8]) -> bool {
        self.topic.as_deref().is_none_or(|wanted| wanted == topic)
    }

    #[must_use]
    pub fn matches(&self, topic: &[u8], key: Option<&[u8]>) -> bool {
        let key = key.unwrap_or_default();
        self.matches_topic(topic)
            && self.key.as_deref().is_none_or(|wanted| wanted == key || (wanted.is_empty() && is_invented(key)))
    }

    #[must_use]
    pub fn matches_message(&self, message: &StoredMessage<'_>) -> bool {
        self.matches(message.topic, message.header(KEY_HEADER))
    }
}

/// Completes a phrase such as "3 messages".
impl fmt::Display for JobSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.topic.as_deref().map(escaped), self.key.as_deref()) {
            (None, None) => f.write_str("of any topic"),
            (None, Some([])) => f.write_str("without a key"),
            (None, Some(key)) => write!(f, "of key {}", escaped(key)),
            (Some(topic), None) => write!(f, "of topic {topic}"),
            (Some(topic), Some([])) => write!(f, "of topic {topic} without a key"),
            (Some(topic), Some(key)) => write!(f, "of topic {topic} and key {}", escaped(key)),
        }
    }
}

impl From<TJobSelector> for JobSelector {
    fn from(selector: TJobSelector) -> Self {
        Self::new(selector.topic, selector.key)
    }
}

impl From<&JobSelector> for TJobSelector {
    fn from(selector: &JobSelector) -> Self {
        Self::new(selector.topic.clone(), selector.key.clone(), None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_key_selects_jobs_with_no_key_or_an_invented_one() {
        let selector = JobSelector::new(Some("mail".into()), Some(Vec::new()));
        assert!(selector.matches(b"mail", None));
        assert!(selector.matches(b"mail", Some(b"hq-any-1")));
        assert!(!selector.matches(b"mail", Some(b"acme")));
        assert!(!selector.matches(b"sms", None));
    }
}
