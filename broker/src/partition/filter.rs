//! Which messages a reader wants.

use std::sync::Arc;

use hqueue_protocol::filter::Filter;
use hqueue_protocol::key::key_hash;
use hqueue_protocol::stored::{StoredMessage, TopicTable};

/// A predicate for stored messages that readers must not see, such as removed dead letters.
pub trait HiddenMessages: std::fmt::Debug + Send + Sync {
    fn hides(&self, message: &StoredMessage<'_>) -> bool;
}

/// A reader's topics and further conditions. The default wants every message.
#[derive(Clone, Debug, Default)]
pub struct TopicFilter {
    topics: Arc<[Vec<u8>]>,
    conditions: Arc<Filter>,
    /// The removed messages of a dead-letter queue.
    letters: Option<Arc<dyn HiddenMessages>>,
}

impl PartialEq for TopicFilter {
    fn eq(&self, other: &Self) -> bool {
        self.topics == other.topics && self.conditions == other.conditions
    }
}

impl Eq for TopicFilter {}

/// How much of some messages a reader wants, as far as their topics tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    All,
    None,
    /// Each message has to be looked at.
    Some,
}

impl TopicFilter {
    #[must_use]
    pub fn new(mut topics: Vec<Vec<u8>>, conditions: Filter) -> Self {
        topics.sort_unstable();
        topics.dedup();
        Self { topics: topics.into(), conditions: Arc::new(conditions), letters: None }
    }

    /// Also hides the removed messages of a dead-letter queue.
    #[must_use]
    pub fn among_letters(self, letters: Option<Arc<impl HiddenMessages + 'static>>) -> Self {
        Self { letters: letters.map(|letters| letters as _), ..self }
    }

    #[must_use]
    pub fn is_all(&self) -> bool {
        !self.is_selective() && self.letters.is_none()
    }

    /// Whether it has topics or conditions.
    #[must_use]
    pub fn is_selective(&self) -> bool {
        !self.topics.is_empty() || !self.conditions.is_empty()
    }

    #[must_use]
    pub const fn hides_messages(&self) -> bool {
        self.letters.is_some()
    }

    /// The topics to which a store may restrict a read. Stores know nothing of prefixes, so with any, this is empty and means all.
    #[must_use]
    pub fn store_topics(&self) -> Arc<[Vec<u8>]> {
        if self.conditions.topic_prefixes.is_empty() { Arc::clone(&self.topics) } else { Arc::default() }
    }

    /// The topics that were named in full, sorted.
    #[must_use]
    pub fn exact_topics(&self) -> &[Vec<u8>] {
        &self.topics
    }

    #[must_use]
    pub fn conditions(&self) -> &Filter {
        &self.conditions
    }

    /// Whether it certainly selects every message that `other` does.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        let own = &*self.conditions;
        let others = &*other.conditions;
        let has_any_topic = |topics: &[Vec<u8>], filter: &Filter| topics.is_empty() && filter.topic_prefixes.is_empty();
        let has_prefix = |prefix: &Vec<u8>| own.topic_prefixes.iter().any(|shorter| prefix.starts_with(shorter));
        let has_topics = has_any_topic(&self.topics, own)
            || (!has_any_topic(&other.topics, others)
                && other.topics.iter().all(|topic| self.wants_topic(topic))
                && others.topic_prefixes.iter().all(has_prefix));
        has_topics
            && own.headers.iter().all(|(name, value)| others.headers.get(name) == Some(value))
            && (own.contains.is_none() || own.contains == others.contains)
    }

    /// A hash of a subscriber's topics and conditions that is the same in every release.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        let Filter { topic_prefixes, headers, .. } = &*self.conditions;
        let topics = self.topics.iter().map(|topic| key_hash(topic));
        let prefixes = topic_prefixes.iter().map(|prefix| key_hash(prefix).swap_bytes());
        let headers = headers.iter().map(|(name, value)| key_hash(name.as_bytes()).rotate_left(1) ^ key_hash(value));
        topics.chain(prefixes).chain(headers).fold(0, |hash, part| hash.rotate_left(7) ^ part)
    }

    #[must_use]
    pub fn wants(&self, message: &StoredMessage<'_>) -> bool {
        self.selects(message) && self.letters.as_ref().is_none_or(|letters| !letters.hides(message))
    }

    /// Like [`wants`](Self::wants), but includes hidden messages, and so takes no lock.
    #[must_use]
    pub fn selects(&self, message: &StoredMessage<'_>) -> bool {
        self.conditions.matches(&self.topics, message)
    }

    pub(super) fn wants_topic(&self, topic: &[u8]) -> bool {
        self.conditions.matches_topic(&self.topics, topic)
    }

    /// Judges a block by its table of topics.
    #[must_use]
    pub fn of_table(&self, table: &TopicTable) -> Wanted {
        if self.is_all() {
            return Wanted::All;
        }
        let TopicTable::Few(noted) = table else { return Wanted::Some };
        match noted.iter().filter(|(topic, _)| self.wants_topic(topic)).count() {
            0 => Wanted::None,
            n if n == noted.len() && self.letters.is_none() && !self.conditions.examines_content() => Wanted::All,
            _ => Wanted::Some,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_taken_whole_or_not_at_all_when_its_topics_say_so() {
        let mut table = TopicTable::default();
        table.add(b"a", 2);
        table.add(b"b", 1);
        let filter =
            |topics: &[&str]| TopicFilter::new(topics.iter().map(|t| t.as_bytes().to_vec()).collect(), Filter::default());
        assert_eq!(filter(&[]).of_table(&table), Wanted::All);
        assert_eq!(filter(&["b", "a", "c"]).of_table(&table), Wanted::All);
        assert_eq!(filter(&["c"]).of_table(&table), Wanted::None);
        assert_eq!(filter(&["a"]).of_table(&table), Wanted::Some);
        assert_eq!(filter(&["a"]).of_table(&TopicTable::Many), Wanted::Some);
        let with = |conditions| TopicFilter::new(vec![b"a".to_vec()], conditions).of_table(&table);
        assert_eq!(with(Filter::default().topic_prefix("b")), Wanted::All);
        assert_eq!(with(Filter::default().topic_prefix("b").header("h", "v")), Wanted::Some);
    }
}
