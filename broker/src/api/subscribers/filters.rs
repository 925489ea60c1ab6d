//! Validates filters, and keeps consumers from reading a subscriber with a filter other than its own.

use std::collections::BTreeSet;

use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::{TErrorCode, TFilter};
use hqueue_protocol::limits::MAX_TOPIC_BYTES;

use crate::refusal::Refusal;

const MAX_PREFIXES: usize = 100;
const MAX_HEADERS: usize = 16;
const MAX_BYTES: usize = 4096;

/// Validates the filter of a scan or a fetch.
pub fn of_read(filter: Option<TFilter>) -> Result<Filter, Refusal> {
    let filter = Filter::from_wire(filter);
    if !filter.is_empty() {
        check(&filter)?;
    }
    Ok(filter)
}

pub fn of_subscriber(filter: Option<TFilter>) -> Result<Filter, Refusal> {
    let filter = Filter::from_wire(filter);
    if filter.contains.is_some() {
        return Err(Refusal::invalid("a subscriber can filter by topic, topic prefix and header, but not by text"));
    }
    check(&filter).map(|()| filter)
}

/// Applies the changes of `updateSubscriber`. New topics also replace the prefixes, as a client that knows no prefixes expects.
pub fn changed(old: &Filter, changes: Option<TFilter>, has_new_topics: bool) -> Result<Filter, Refusal> {
    let mut next = changes.unwrap_or_else(|| TFilter::new(None, None, None));
    if !has_new_topics {
        next.topic_prefixes.get_or_insert_with(|| old.topic_prefixes.iter().cloned().collect());
    }
    next.headers.get_or_insert_with(|| old.headers.clone());
    of_subscriber(Some(next))
}

/// Where a filter is involved, a consumer must name nothing or agree with its subscriber. It would otherwise receive messages that it has
/// excluded, or skip those that other consumers want.
pub fn check_consumer(
    subscriber: &str,
    (stored_topics, stored): (&[Vec<u8>], &Filter),
    (named_topics, named): (&[Vec<u8>], &Filter),
) -> Result<(), Refusal> {
    let has_same_topics = || BTreeSet::from_iter(stored_topics) == BTreeSet::from_iter(named_topics);
    let agrees = if named.is_empty() {
        stored.is_empty() || named_topics.is_empty() || (stored.topic_prefixes.is_empty() && has_same_topics())
    } else {
        named == stored && has_same_topics()
    };
    if agrees {
        return Ok(());
    }
    let advice = "name none to use the subscriber's, or change them with set_subscriber";
    let message = format!("the consumer's topics, prefixes or headers differ from those of subscriber {subscriber}: {advice}");
    Err(Refusal::new(TErrorCode::WRONG_STATE, message))
}

/// Each prefix, header name, header value and text of a filter.
pub fn parts(filter: &Filter) -> impl Iterator<Item = &[u8]> {
    let headers = filter.headers.iter().flat_map(|(name, value)| [name.as_bytes(), value.as_slice()]);
    filter.topic_prefixes.iter().map(Vec::as_slice).chain(headers).chain(filter.contains.as_deref().map(str::as_bytes))
}

fn check(filter: &Filter) -> Result<(), Refusal> {
    if let Some(size) = filter.topic_prefixes.iter().map(Vec::len).find(|size| !(1..=MAX_TOPIC_BYTES).contains(size)) {
        return Err(Refusal::invalid(format!("a topic prefix has {size} bytes: expected 1 to {MAX_TOPIC_BYTES}")));
    }
    if filter.headers.contains_key("") {
        return Err(Refusal::invalid("a header in the filter has no name"));
    }
    let sizes = [
        (filter.topic_prefixes.len(), MAX_PREFIXES, "topic prefixes"),
        (filter.headers.len(), MAX_HEADERS, "headers"),
        (parts(filter).map(<[u8]>::len).sum(), MAX_BYTES, "bytes of prefixes, headers and text"),
    ];
    sizes.into_iter().find(|(size, limit, _)| size > limit).map_or(Ok(()), |(size, limit, what)| {
        Err(Refusal::new(TErrorCode::TOO_LARGE, format!("the filter has {size} {what}: the limit is {limit}")))
    })
}
