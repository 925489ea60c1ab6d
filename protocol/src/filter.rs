//! Selects messages by topic prefix, header and content.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound::{Included, Unbounded};

use crate::generated::TFilter;
use crate::stored::StoredMessage;
use crate::untrusted::escaped;

/// Conditions that go with a reader's list of topics.
///
/// A message must have one of the topics or prefixes, if any are given, and meet every other condition. Comparisons are byte for byte.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Filter {
    pub topic_prefixes: BTreeSet<Vec<u8>>,
    /// Headers that must have exactly these values.
    pub headers: BTreeMap<String, Vec<u8>>,
    /// Text in the value, or in the name or value of a header. A subscriber cannot have this condition.
    pub contains: Option<String>,
}

/// The parts of a message that a [`Filter`] examines.
pub trait Filterable {
    fn topic(&self) -> &[u8];
    fn value(&self) -> &[u8];
    /// If the name is repeated, the last value counts.
    fn header(&self, name: &str) -> Option<&[u8]>;
    fn headers(&self) -> Vec<(&str, &[u8])>;
}

impl Filter {
    /// Also selects the topics that start with `prefix`.
    #[must_use]
    pub fn topic_prefix(mut self, prefix: impl Into<Vec<u8>>) -> Self {
        self.topic_prefixes.insert(prefix.into());
        self
    }

    /// Requires a header to have this value, in place of any value that was required before.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }

    /// Requires this text in the value or in a header.
    #[must_use]
    pub fn containing(mut self, text: impl Into<String>) -> Self {
        self.contains = Some(text.into());
        self
    }

    /// Whether it has no conditions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.topic_prefixes.is_empty() && !self.examines_content()
    }
}

/// For HQueue's own crates. They are hidden because `hqueue` re-exports this type.
#[doc(hidden)]
impl Filter {
    /// Adds a condition that a user has written as `NAME=VALUE`.
    pub fn parse_header(&mut self, text: &[u8]) -> Result<(), String> {
        let (name, value) =
            crate::values::header(text).ok_or_else(|| format!("expected NAME=VALUE, found \"{}\"", escaped(text)))?;
        self.require_header(name, value)
    }

    /// Fails if another value is already required.
    pub fn require_header(&mut self, name: &str, value: &[u8]) -> Result<(), String> {
        if self.headers.entry(name.to_owned()).or_insert_with(|| value.to_vec()).as_slice() == value {
            return Ok(());
        }
        Err(format!("header {name:?} is given two values, but a message must match every condition"))
    }

    /// Whether the topic alone does not decide.
    #[must_use]
    pub fn examines_content(&self) -> bool {
        !self.headers.is_empty() || self.contains.is_some()
    }

    /// `topics` is the reader's sorted list.
    #[must_use]
    pub fn matches(&self, topics: &[impl AsRef<[u8]>], message: &impl Filterable) -> bool {
        self.matches_topic(topics, message.topic())
            && self.headers.iter().all(|(name, value)| message.header(name) == Some(value.as_slice()))
            && self.contains.as_deref().is_none_or(|text| contains(message, text))
    }

    #[must_use]
    pub fn matches_topic(&self, topics: &[impl AsRef<[u8]>], topic: &[u8]) -> bool {
        (topics.is_empty() && self.topic_prefixes.is_empty())
            || topics.binary_search_by(|other| other.as_ref().cmp(topic)).is_ok()
            || self.has_prefix_of(topic)
    }

    /// A prefix of `topic` is also a prefix of everything that sorts between the two, so each lookup shortens the search.
    fn has_prefix_of(&self, mut topic: &[u8]) -> bool {
        while let Some(nearest) = self.topic_prefixes.range::<[u8], _>((Unbounded, Included(topic))).next_back() {
            let shared = nearest.iter().zip(topic).take_while(|(a, b)| a == b).count();
            if shared == nearest.len() {
                return true;
            }
            topic = topic.get(..shared).unwrap_or_default();
        }
        false
    }

    #[must_use]
    pub fn from_wire(filter: Option<TFilter>) -> Self {
        filter.map_or_else(Self::default, |filter| Self {
            topic_prefixes: filter.topic_prefixes.into_iter().flatten().collect(),
            headers: filter.headers.unwrap_or_default(),
            contains: filter.contains.filter(|text| !text.is_empty()),
        })
    }

    /// Returns `None` for an empty filter.
    #[must_use]
    pub fn to_wire(&self) -> Option<TFilter> {
        let Self { topic_prefixes, headers, contains } = self.clone();
        (!self.is_empty()).then(|| TFilter::new(Vec::from_iter(topic_prefixes), headers, contains))
    }
}

impl fmt::Display for Filter {
    /// Formats the conditions as `prefix:order. region=eu`, with unprintable bytes escaped.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefixes = self.topic_prefixes.iter().map(|prefix| format!("prefix:{}", escaped(prefix)));
        let headers = self.headers.iter().map(|(name, value)| format!("{}={}", escaped(name.as_bytes()), escaped(value)));
        let text = self.contains.iter().map(|text| format!("contains:{}", escaped(text.as_bytes())));
        f.write_str(&prefixes.chain(headers).chain(text).collect::<Vec<_>>().join(" "))
    }
}

fn contains(message: &impl Filterable, text: &str) -> bool {
    let is_in = |bytes: &[u8]| match std::str::from_utf8(bytes) {
        Ok(all) => all.contains(text),
        Err(_) => bytes.utf8_chunks().any(|chunk| chunk.valid().contains(text)),
    };
    is_in(message.value()) || message.headers().into_iter().any(|(name, value)| name.contains(text) || is_in(value))
}

impl Filterable for StoredMessage<'_> {
    fn topic(&self) -> &[u8] {
        self.topic
    }

    fn value(&self) -> &[u8] {
        self.value
    }

    fn header(&self, name: &str) -> Option<&[u8]> {
        StoredMessage::header(self, name)
    }

    fn headers(&self) -> Vec<(&str, &[u8])> {
        StoredMessage::headers(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_search_agrees_with_trying_each_prefix() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut word = || (0..random.usize(1..5)).map(|_| random.u8(..3)).collect::<Vec<_>>();
        for _ in 0..5000 {
            let (filter, topic) = ((0..5).fold(Filter::default(), |filter, _| filter.topic_prefix(word())), word());
            let expected = filter.topic_prefixes.iter().any(|prefix| topic.starts_with(prefix));
            assert_eq!(filter.has_prefix_of(&topic), expected, "{filter:?} {topic:?}");
        }
    }

    #[test]
    fn a_header_has_a_name_and_one_value() {
        let mut filter = Filter::default();
        let accepted = ["a=b=c", "a=b=c", "empty=", "a=d", "a", "=b"].map(|text| filter.parse_header(text.as_bytes()).is_ok());
        assert_eq!(accepted, [true, true, true, false, false, false]);
        assert_eq!(filter, Filter::default().header("a", "b=c").header("empty", ""));
    }
}
