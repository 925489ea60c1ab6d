//! The persistent configuration of a subscription.

use hqueue_protocol::dial::AllowList;
use hqueue_protocol::filter::Filter;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

use crate::record::{Record, from_json};
use crate::topics::JsonBytes;
use crate::{OptionError, SubscriptionConfig, TopicsRecord, WebhookUrl, is_webhook};

/// What an older release finds in place of the addresses of a subscription that has a filter.
const FENCE: &str = "its filter requires HQueue 0.1.2 or later";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Stored", into = "Stored")]
pub struct SubscriptionRecord {
    /// Fixed endpoints: `[tls://]host:port`, or a webhook's redacted URL.
    pub addresses: Vec<String>,
    /// Names the [`SecretsRecord`](crate::SecretsRecord) of its webhooks.
    pub secrets: Option<uuid::Uuid>,
    pub paused: bool,
    /// Set if a broker paused it.
    pub pause_reason: Option<String>,
    /// Empty means all. For a subscriber that registers, these are the last known topics.
    pub topics: Vec<Vec<u8>>,
    /// Topics that keep being delivered while the members that asked for them are down.
    pub retained_topics: Option<TopicsRecord>,
    /// Sorted. Empty means all.
    pub partitions: Vec<i16>,
    pub options: SubscriptionConfig,
}

impl SubscriptionRecord {
    /// Validates the record for a queue with this many partitions. Decoding does not, so that a command can correct an option.
    pub fn check(&self, partitions: i16) -> Result<(), String> {
        self.options.check().map_err(|error| error.to_string())?;
        for address in self.addresses.iter().filter(|address| is_webhook(address)) {
            let url = WebhookUrl::parse(address)?;
            if url.has_secrets() && url.to_string() != *address {
                return Err(format!("{url} has credentials or a query, which only set_subscriber --address can store"));
            }
        }
        match self.partitions.iter().find(|p| !(0..partitions).contains(*p)) {
            Some(p) => Err(format!("there is no partition {p}: the queue has {partitions}")),
            None => Ok(()),
        }
    }

    /// Rejects a fixed endpoint whose IP address the `destinations` option excludes. A name is checked whenever it is dialed.
    pub fn check_destinations(&self) -> Result<(), String> {
        let public = AllowList::default().require_public();
        for address in self.addresses.iter().filter(|_| self.options.is_public_only()) {
            let dialed = if is_webhook(address) { WebhookUrl::parse(address)?.dial_address() } else { address.clone() };
            public
                .check_name(&dialed)
                .map_err(|denied| format!("cannot push to {dialed} with --destinations public: {denied}"))?;
        }
        Ok(())
    }

    /// Compares everything but the fields that brokers change on their own.
    pub fn has_settings_of(&self, other: &Self) -> bool {
        let settings = |record: &Self| Self { paused: false, pause_reason: None, retained_topics: None, ..record.clone() };
        settings(self) == settings(other)
    }

    /// Whether the subscription includes the partition.
    pub fn reads(&self, partition: i16) -> bool {
        self.partitions.is_empty() || self.partitions.binary_search(&partition).is_ok()
    }
}

impl Record for SubscriptionRecord {
    fn from_payload(payload: &[u8]) -> Result<Self, String> {
        let mut record: Self = from_json(payload)?;
        record.addresses.iter_mut().for_each(|address| *address = address.trim().to_owned());
        record.partitions.sort_unstable();
        record.partitions.dedup();
        Ok(record)
    }
}

/// The JSON form of a record.
///
/// Older releases ignore `filter`, so a record that has one keeps its addresses and topics in there, and has [`FENCE`] in `addresses`.
/// For a subscriber with fixed endpoints that is a bare string, with which they can neither use nor change the record. They do serve pulls
/// despite an unreadable record, so other subscribers get a list: with such a fixed endpoint, they reject pulls and registrations.
///
/// They would also ignore the `destinations` option, so fixed endpoints that must be public are kept in `filter` too.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    addresses: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    secrets: Option<uuid::Uuid>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    paused: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pause_reason: Option<String>,
    /// Older releases ignore this field, and keep it when they change the record.
    #[serde(with = "crate::topics", skip_serializing_if = "Vec::is_empty")]
    paused_topics: Vec<Vec<u8>>,
    topics: TopicsRecord,
    #[serde(skip_serializing_if = "Option::is_none")]
    retained_topics: Option<TopicsRecord>,
    partitions: Vec<i16>,
    #[serde(deserialize_with = "options")]
    options: SubscriptionConfig,
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<StoredFilter>,
}

/// An unknown field may be a condition of a later release, which must not be ignored.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct StoredFilter {
    addresses: Vec<String>,
    topics: TopicsRecord,
    topic_prefixes: TopicsRecord,
    headers: Vec<(String, JsonBytes)>,
    /// Repeats the option, as a field that 0.1.2 does not know.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    public_destinations: bool,
}

impl From<SubscriptionRecord> for Stored {
    fn from(record: SubscriptionRecord) -> Self {
        let SubscriptionRecord { addresses, secrets, paused, pause_reason, topics, retained_topics, partitions, options } =
            record;
        let (filter, topics) = (options.filter.clone(), TopicsRecord(topics));
        let public_destinations = options.is_public_only() && !addresses.is_empty();
        let paused_topics = options.paused_topics().map(<[u8]>::to_vec).collect();
        let common = Self { secrets, paused, pause_reason, paused_topics, partitions, options, ..Self::default() };
        if filter.is_empty() && !public_destinations {
            return Self { addresses: Some(addresses.into()), topics, retained_topics, ..common };
        }
        let fence = if addresses.is_empty() { vec![FENCE].into() } else { FENCE.into() };
        let topic_prefixes = TopicsRecord(Vec::from_iter(filter.topic_prefixes));
        let headers = filter.headers.into_iter().map(|(name, value)| (name, value.into())).collect();
        Self {
            addresses: Some(fence),
            filter: Some(StoredFilter { addresses, topics, topic_prefixes, headers, public_destinations }),
            ..common
        }
    }
}

impl TryFrom<Stored> for SubscriptionRecord {
    type Error = String;

    fn try_from(stored: Stored) -> Result<Self, String> {
        let Stored {
            addresses,
            secrets,
            paused,
            pause_reason,
            paused_topics,
            topics,
            retained_topics,
            partitions,
            options,
            filter,
        } = stored;
        let mut record = Self { secrets, paused, pause_reason, retained_topics, partitions, options, ..Self::default() };
        let listed = addresses.filter(|addresses| *addresses != FENCE).map(Vec::<String>::deserialize).transpose();
        record.addresses = listed.map_err(|error| format!("addresses: {error}"))?.unwrap_or_default();
        record.addresses.retain(|address| address != FENCE);
        record.topics = topics.0;
        record.options.paused_topics = paused_topics.into_iter().collect();
        if let Some(filter) = filter {
            record.addresses = filter.addresses;
            record.topics = filter.topics.0;
            record.options.filter = filter.topic_prefixes.0.into_iter().fold(Filter::default(), Filter::topic_prefix);
            for (name, value) in filter.headers {
                record.options.filter.require_header(&name, &value.into_bytes())?;
            }
        }
        Ok(record)
    }
}

/// String values go through the parsers of the command line, so a hand-written node can say `"30s"` or `"1 MiB"`.
fn options<'de, D: Deserializer<'de>>(from: D) -> Result<SubscriptionConfig, D::Error> {
    let entries = Map::deserialize(from)?.into_iter().map(|(name, value)| (name.to_ascii_lowercase().replace('_', "-"), value));
    let (strings, rest): (Map<_, _>, Map<_, _>) =
        entries.partition(|(name, value)| value.is_string() && name != "exact-rate-messages");
    let mut options = SubscriptionConfig::deserialize(Value::Object(rest)).map_err(Error::custom)?;
    for (name, value) in &strings {
        let text = value.as_str().unwrap_or_default();
        // The names of queues are case-sensitive.
        let text = if name == "notify" { text.to_owned() } else { text.to_ascii_lowercase() };
        match options.set(name, &text) {
            Ok(()) | Err(OptionError::Unknown(_)) => {}
            Err(error) => return Err(Error::custom(error)),
        }
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_filter_hides_the_addresses_and_topics_from_older_releases() {
        for (addresses, fence) in [(vec![], json!([FENCE])), (vec!["host:1".to_owned()], json!(FENCE))] {
            let mut record = SubscriptionRecord { addresses, topics: vec![b"refund".to_vec()], ..Default::default() };
            record.options.filter = Filter::default().topic_prefix("order.").header("region", *b"\xff");
            let stored: Value = from_json(&record.to_payload()).unwrap();
            assert_eq!((&stored["addresses"], &stored["topics"]), (&fence, &json!([])));
            assert_eq!(SubscriptionRecord::from_payload(&record.to_payload()), Ok(record));
        }
    }

    #[test]
    fn addresses_that_must_be_public_are_hidden_from_older_releases() {
        let mut record =
            SubscriptionRecord { addresses: vec!["host:1".to_owned()], topics: vec![b"t".to_vec()], ..Default::default() };
        for (destinations, addresses) in [("public", json!(FENCE)), ("any", json!(["host:1"]))] {
            record.options.set("destinations", destinations).unwrap();
            let stored: Value = from_json(&record.to_payload()).unwrap();
            assert_eq!(stored["addresses"], addresses);
            assert_eq!(stored["filter"]["public_destinations"] == true, destinations == "public");
            assert_eq!(SubscriptionRecord::from_payload(&record.to_payload()).as_ref(), Ok(&record));
        }
    }

    #[test]
    fn the_queue_to_notify_keeps_its_case_and_can_be_removed() {
        let mut record = SubscriptionRecord::from_payload(br#"{"options": {"Notify": "Ops", "notify_after": "2M"}}"#).unwrap();
        assert_eq!(record.options.notify_queue(), Some("Ops"));
        assert_eq!(record.options.notify_after().as_secs(), 120);
        assert_eq!(SubscriptionRecord::from_payload(&record.to_payload()).as_ref(), Ok(&record));
        assert!(["ops.dlq", "a/b"].iter().all(|name| record.options.set("notify", name).is_err()));
        record.options.set("notify", "").unwrap();
        assert_eq!(record.options.notify_queue(), None);
    }

    #[test]
    fn an_unknown_condition_is_not_ignored() {
        SubscriptionRecord::from_payload(br#"{"filter": {"topic_suffixes": ["a"]}}"#).unwrap_err();
    }
}
