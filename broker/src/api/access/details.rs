//! What the audit log says about a change: each setting with its new value. Secrets are named, but never shown.

use std::collections::BTreeMap;

use hqueue_metadata::{OPTIONS, SubscriptionConfig};
use hqueue_protocol::generated::{TJobSelector, TMessageID, TQueueChanges, TQueueSpec, TSubscriberChanges, TSubscriberSpec};
use hqueue_protocol::text::is_keyword;

use crate::webhook::HEADERS_OPTION;

/// Longer than any valid name. Arguments are cut to this length, because they are reported before they are validated.
const MAX_SHOWN_BYTES: usize = 160;

pub(super) fn shown(text: impl AsRef<[u8]>) -> String {
    let bytes = text.as_ref();
    bytes.get(..MAX_SHOWN_BYTES).unwrap_or(bytes).escape_ascii().to_string()
}

fn list(items: impl Iterator<Item = impl AsRef<[u8]>>) -> String {
    items.take(64).map(shown).collect::<Vec<_>>().join(",")
}

/// The `host:port` of each address. The rest of a URL may hold credentials.
pub(super) fn hosts<'a>(addresses: impl IntoIterator<Item = &'a String>) -> String {
    let host = |address: &String| {
        let uri = address.trim().parse::<http::Uri>().ok()?;
        Some(format!("{}{}", uri.host()?, uri.port_u16().map(|port| format!(":{port}")).unwrap_or_default()))
    };
    list(addresses.into_iter().map(|address| host(address).unwrap_or_else(|| "?".to_owned())))
}

pub(super) fn new_queue(spec: &TQueueSpec) -> String {
    let TQueueSpec {
        name: _,
        purpose: _,
        ttl_is_default: _,
        partitions,
        ttl_seconds,
        configuration,
        max_bytes,
        when_full,
        keep_unread,
        compression,
        adopt,
        dedup_window_ms,
    } = spec.clone();
    join([
        Some(queue_changes(&TQueueChanges {
            partitions,
            ttl_seconds,
            max_bytes,
            when_full,
            keep_unread,
            compression,
            dedup_window_ms,
        })),
        configuration.filter(|all| !all.is_empty()).map(|all| format!("configuration=[{}]", list(all.keys()))),
        (adopt == Some(true)).then(|| "adopt".to_owned()),
    ])
}

pub(super) fn queue_changes(changes: &TQueueChanges) -> String {
    let TQueueChanges { partitions, ttl_seconds, max_bytes, when_full, keep_unread, compression, dedup_window_ms } = changes;
    join([
        partitions.map(|value| format!("partitions={value}")),
        ttl_seconds.map(|value| format!("ttl={value}s")),
        max_bytes.map(|value| format!("max-bytes={value}")),
        when_full.as_ref().map(|value| format!("when-full={}", shown(value))),
        keep_unread.map(|value| format!("keep-unread={value}")),
        compression.as_ref().map(|value| format!("compression={}", shown(value))),
        dedup_window_ms.map(|value| format!("dedup-window={value}ms")),
    ])
}

pub(super) fn new_subscriber(spec: &TSubscriberSpec) -> String {
    let TSubscriberSpec { name: _, from_consumer: _, addresses, topics, partitions, start_position, options, secrets, filter } =
        spec.clone();
    join([
        Some(subscriber_changes(&TSubscriberChanges { addresses, topics, options, secrets, filter, reset_options: None })),
        start_position.map(|from| format!("from={}", position(&from, &partitions.unwrap_or_default()))),
    ])
}

pub(super) fn subscriber_changes(changes: &TSubscriberChanges) -> String {
    let TSubscriberChanges { addresses, topics, options, secrets, filter, reset_options } = changes;
    join([
        addresses.as_ref().map(|addresses| if addresses.is_empty() { "addresses=none".to_owned() } else { hosts(addresses) }),
        topics.as_ref().map(|all| if all.is_empty() { "topics=all".to_owned() } else { topic_list(all) }),
        filter.as_ref().and_then(|filter| Some(format!("topic-prefixes=[{}]", list(filter.topic_prefixes.as_ref()?.iter())))),
        // The values of headers are part of the messages.
        filter.as_ref().and_then(|filter| Some(format!("match=[{}]", list(filter.headers.as_ref()?.keys())))),
        secrets.as_ref().map(|secrets| format!("secrets={}", hidden(secrets.is_empty()))),
        options.as_ref().map(option_values),
        reset_options.as_ref().filter(|names| !names.is_empty()).map(|names| format!("reset=[{}]", list(names.iter()))),
    ])
}

pub(super) fn selector(selector: &TJobSelector) -> String {
    join([
        selector.topic.as_ref().map(|topic| format!("topic {}", shown(topic))),
        selector.key.as_ref().map(|key| format!("key {}", shown(key))),
    ])
}

pub(super) fn topic_list(topics: &[Vec<u8>]) -> String {
    format!("topics=[{}]", list(topics.iter()))
}

/// Shows only valid values, because any other may be a secret under a mistyped name.
pub(super) fn option_values(options: &BTreeMap<String, String>) -> String {
    list(options.iter().map(|(name, value)| {
        let option = OPTIONS.iter().find(|option| is_keyword(name, option.name));
        match option.and_then(|option| (option.values.set)(&mut SubscriptionConfig::default(), value)) {
            Some(()) => format!("{name}={value}"),
            None if name == HEADERS_OPTION => format!("{name}={}", hidden(value.is_empty())),
            None => name.clone(),
        }
    }))
}

pub(super) fn position(position: &str, partitions: &[i16]) -> String {
    let only = (!partitions.is_empty()).then(|| format!("partitions=[{}]", list(partitions.iter().map(i16::to_string))));
    join([Some(shown(position)), only])
}

const fn hidden(is_empty: bool) -> &'static str {
    if is_empty { "none" } else { "***" }
}

fn join(parts: impl IntoIterator<Item = Option<String>>) -> String {
    parts.into_iter().flatten().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(",")
}

pub(super) fn message(partition: i16, id: &TMessageID) -> String {
    format!("partition {partition} id {}:{}", id.timestamp.unwrap_or(0), id.sequence_i_d.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    #[test]
    fn addresses_are_audited_without_credentials() {
        let addresses = ["a:1", "tls://[::1]:2", "https://user:secret@b/secret?secret", "secret text"].map(str::to_owned);
        assert_eq!(super::hosts(&addresses), "a:1,[::1]:2,b,?");
    }
}
