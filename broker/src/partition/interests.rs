//! Finds the filters that want a block, without trying each of them.
//!
//! A filter is indexed under terms of which every message that it wants has one: either its topics and prefixes, or one of its headers.
//! Terms are hashes, so the filter itself confirms each candidate.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_protocol::key::key_hash;
use hqueue_protocol::stored::{StoredMessage, TopicTable};
use hqueue_storage::store::Block;

use super::filter::TopicFilter;

/// A filter with more topics and prefixes is indexed under the empty prefix, which bounds the memory per reader.
const MAX_TERMS: usize = 16;
/// Waking a reader costs about as much as this many lookups.
const LOOKUPS_PER_READER: usize = 16;
/// With this many readers, examining a message once for all is far cheaper than each doing so, however large its block is.
pub(super) const MANY_READERS: usize = 16;
/// A message may then take this many lookups, which covers its headers and several readers that want it.
const LOOKUPS_PER_MESSAGE: usize = 32;
/// A term with this many readers counts as crowded as any other.
const CROWDED: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Term {
    Topic(u64),
    /// The length and the hash.
    Prefix(usize, u64),
    Header(u64),
}

impl Term {
    fn prefix(prefix: &[u8]) -> Self {
        Self::Prefix(prefix.len(), key_hash(prefix))
    }

    fn header(name: &str, value: &[u8]) -> Self {
        Self::Header(key_hash(name.as_bytes()).rotate_left(1) ^ key_hash(value))
    }
}

/// A filter, and the terms under which it is indexed.
type Indexed = (TopicFilter, Box<[Term]>);

/// The filters of one partition's readers, by reader id.
#[derive(Debug, Default)]
pub(super) struct Interests {
    filters: BTreeMap<u64, Box<Indexed>>,
    index: BTreeSet<(Term, u64)>,
    /// The number of filters that have conditions on headers.
    header_filters: usize,
}

impl Interests {
    pub(super) fn insert(&mut self, id: u64, filter: TopicFilter) {
        let topics = filter.exact_topics().iter().map(|topic| Term::Topic(key_hash(topic)));
        let prefixes = filter.conditions().topic_prefixes.iter().map(|prefix| Term::prefix(prefix));
        let by_topic: Vec<Term> = topics.chain(prefixes).take(MAX_TERMS + 1).collect();
        let by_header = filter.conditions().headers.iter().map(|(name, value)| vec![Term::header(name, value)]);
        // The least shared terms are those that tell readers apart, such as a customer's id as opposed to its region.
        let terms = by_header
            .chain(Some(by_topic).filter(|terms| (1..=MAX_TERMS).contains(&terms.len())))
            .min_by_key(|terms| terms.iter().flat_map(|term| self.readers(*term)).take(CROWDED).count())
            .unwrap_or_else(|| vec![Term::prefix(b"")]);
        self.index.extend(terms.iter().map(|term| (*term, id)));
        self.header_filters += usize::from(!filter.conditions().headers.is_empty());
        self.filters.insert(id, Box::new((filter, terms.into())));
    }

    pub(super) fn remove(&mut self, id: u64) {
        let Some((filter, terms)) = self.filters.remove(&id).map(|entry| *entry) else { return };
        self.header_filters -= usize::from(!filter.conditions().headers.is_empty());
        for term in terms {
            self.index.remove(&(term, id));
        }
    }

    /// How many messages of the block each reader may want. This runs on the committing thread, so it gives up and returns `None` where
    /// waking all readers would be cheaper.
    pub(super) fn of(&self, block: &Block) -> Option<BTreeMap<u64, u32>> {
        let mut counts = BTreeMap::new();
        let mut found = Vec::new();
        if let (TopicTable::Few(topics), 0) = (&block.topics, self.header_filters) {
            for (topic, count) in topics {
                self.find(self.terms_of(topic), |filter| filter.wants_topic(topic), &mut found);
                found.iter().for_each(|id| *counts.entry(*id).or_default() += *count);
            }
            return Some(counts);
        }
        let messages = block.count as usize;
        let for_messages = if self.filters.len() >= MANY_READERS { LOOKUPS_PER_MESSAGE * messages } else { 0 };
        let mut budget = (LOOKUPS_PER_READER * self.filters.len() + for_messages).checked_sub(messages)?;
        for message in block.parts.iter().flat_map(|part| part.messages()) {
            budget = budget.checked_sub(self.of_message(&message.ok()?, &mut found))?;
            found.iter().for_each(|id| *counts.entry(*id).or_default() += 1);
        }
        Some(counts)
    }

    /// Replaces `found` with the readers that may want the message. Returns the number of lookups that it took.
    pub(super) fn of_message(&self, message: &StoredMessage<'_>, found: &mut Vec<u64>) -> usize {
        let headers = if self.header_filters > 0 { message.headers() } else { Vec::new() };
        let terms = self.terms_of(message.topic).chain(headers.iter().map(|(name, value)| Term::header(name, value)));
        // A search for text is left to its reader.
        headers.len() + self.find(terms, |filter| filter.conditions().contains.is_some() || filter.selects(message), found)
    }

    /// Replaces `found` with the readers under these terms whose filters pass. Returns the number of candidates.
    fn find(&self, terms: impl Iterator<Item = Term>, passes: impl Fn(&TopicFilter) -> bool, found: &mut Vec<u64>) -> usize {
        found.clear();
        found.extend(terms.flat_map(|term| self.readers(term)));
        let candidates = found.len();
        found.sort_unstable();
        found.dedup();
        found.retain(|id| self.filter(*id).is_some_and(&passes));
        candidates
    }

    pub(super) fn filter(&self, id: u64) -> Option<&TopicFilter> {
        self.filters.get(&id).map(|entry| &entry.0)
    }

    fn readers(&self, term: Term) -> impl Iterator<Item = u64> {
        self.index.range((term, 0)..=(term, u64::MAX)).map(|(_, id)| *id)
    }

    /// The topic itself, and its prefix of each length that is indexed.
    fn terms_of(&self, topic: &[u8]) -> impl Iterator<Item = Term> {
        let length_from = move |least| match self.index.range((Term::Prefix(least, 0), 0)..).next() {
            Some((Term::Prefix(length, _), _)) => Some(*length),
            _ => None,
        };
        let lengths = std::iter::successors(length_from(0), move |length| length_from(length + 1));
        lengths.map_while(move |length| topic.get(..length)).map(Term::prefix).chain([Term::Topic(key_hash(topic))])
    }
}
