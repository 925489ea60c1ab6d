//! The JSON form of a [`SubscriberRecord`].
//!
//! A subscriber that has prefixes or headers, or fixed endpoints that must be public, keeps its addresses and topics in `filter`. If that
//! field exists, the outer ones are ignored.

use hqueue_protocol::filter::Filter;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};

use crate::record::{Record, from_json};
use crate::topics::JsonBytes;
use crate::{OptionError, SubscriberRecord, SubscriptionConfig, TopicsRecord};

/// A stored record may have this text as its outer `addresses`, alone or in a list. It is not an address.
const PLACEHOLDER: &str = "its filter requires HQueue 0.1.2 or later";

impl Record for SubscriberRecord {
    fn from_payload(payload: &[u8]) -> Result<Self, String> {
        let mut record: Self = from_json(payload)?;
        record.addresses.iter_mut().for_each(|address| *address = address.trim().to_owned());
        record.partitions.sort_unstable();
        record.partitions.dedup();
        Ok(record)
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    #[serde(skip_serializing_if = "Option::is_none")]
    addresses: Option<Value>,
    topics: TopicsRecord,
    #[serde(with = "crate::topics", skip_serializing_if = "Vec::is_empty")]
    paused_topics: Vec<Vec<u8>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<StoredFilter>,
    /// Its other fields, as the record's own functions write and read them.
    #[serde(flatten, with = "SubscriberRecord")]
    record: SubscriberRecord,
}

/// An unknown field may be a condition of a later release, which must not be ignored.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct StoredFilter {
    addresses: Vec<String>,
    topics: TopicsRecord,
    topic_prefixes: TopicsRecord,
    headers: Vec<(String, JsonBytes)>,
    /// A stored filter may repeat the option `destinations` here.
    #[serde(rename = "public_destinations", skip_serializing)]
    _public_destinations: bool,
}

impl Serialize for SubscriberRecord {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let addresses = self.addresses.clone();
        let topics = TopicsRecord(self.topics.clone());
        let filter = self.options.filter.clone();
        let paused_topics = self.options.paused_topics().map(<[u8]>::to_vec).collect();
        let mut stored = Stored { paused_topics, record: self.clone(), ..Stored::default() };
        stored.record.first_topics.take_if(|_| !self.has_first_topics());
        let has_public_addresses = self.options.is_public_only() && !addresses.is_empty();
        if filter.is_empty() && !has_public_addresses {
            stored.addresses = Some(addresses.into());
            stored.topics = topics;
        } else {
            let topic_prefixes = TopicsRecord(Vec::from_iter(filter.topic_prefixes));
            let headers = filter.headers.into_iter().map(|(name, value)| (name, value.into())).collect();
            stored.filter = Some(StoredFilter { addresses, topics, topic_prefixes, headers, ..StoredFilter::default() });
            stored.record.retained_topics = None;
        }
        stored.serialize(to)
    }
}

impl<'de> Deserialize<'de> for SubscriberRecord {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Stored { addresses, topics, paused_topics, filter, mut record } = Stored::deserialize(from)?;
        let listed = addresses.filter(|addresses| *addresses != PLACEHOLDER).map(Vec::<String>::deserialize).transpose();
        record.addresses = listed.map_err(|error| Error::custom(format!("addresses: {error}")))?.unwrap_or_default();
        record.addresses.retain(|address| address != PLACEHOLDER);
        record.topics = topics.0;
        record.options.paused_topics = paused_topics.into_iter().collect();
        if let Some(filter) = filter {
            record.addresses = filter.addresses;
            record.topics = filter.topics.0;
            record.options.filter = filter.topic_prefixes.0.into_iter().fold(Filter::default(), Filter::topic_prefix);
            for (name, value) in filter.headers {
                record.options.filter.require_header(&name, &value.into_bytes()).map_err(Error::custom)?;
            }
        }
        Ok(record)
    }
}

/// String values go through the parsers of the command line, so a hand-written node can say `"30s"` or `"1 MiB"`.
pub(crate) fn options<'de, D: Deserializer<'de>>(from: D) -> Result<SubscriptionConfig, D::Error> {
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
    use crate::record::patch;

    #[test]
    fn a_filter_has_the_addresses_and_topics() {
        let mut record =
            SubscriberRecord { addresses: vec!["host:1".to_owned()], topics: vec![b"refund".to_vec()], ..Default::default() };
        record.options.filter = Filter::default().topic_prefix("order.").header("region", *b"\xff");
        let stored: Value = from_json(&record.to_payload()).unwrap();
        assert_eq!((&stored["addresses"], &stored["topics"]), (&Value::Null, &json!([])));
        assert_eq!((&stored["filter"]["addresses"], &stored["filter"]["topics"]), (&json!(["host:1"]), &json!(["refund"])));
        assert_eq!(SubscriberRecord::from_payload(&record.to_payload()), Ok(record));
    }

    /// An update writes only the fields that differ, so it has to find them where they are stored.
    #[test]
    fn every_change_of_a_record_with_a_placeholder_is_stored() {
        let public = json!({
            "addresses": PLACEHOLDER,
            "options": {"destinations": "public"},
            "filter": {"addresses": ["host:1"], "topics": ["t"], "public_destinations": true},
        });
        let filtered = json!({"addresses": [PLACEHOLDER], "filter": {"topics": ["t"], "topic_prefixes": ["order."]}});
        let changes: [fn(&mut SubscriberRecord); 5] = [
            |record| record.addresses = vec!["host:2".to_owned()],
            |record| record.addresses.clear(),
            |record| record.topics.clear(),
            |record| record.options.set("destinations", "any").unwrap(),
            |record| record.set_filter(Filter::default()),
        ];
        let read = |stored: &Value| SubscriberRecord::from_payload(stored.to_string().as_bytes()).unwrap();
        assert_eq!(read(&public).addresses, ["host:1"]);
        assert!(read(&filtered).addresses.is_empty());
        for original in [public, filtered] {
            assert_eq!(read(&original).topics, [b"t"]);
            for change in changes {
                let mut record = read(&original);
                let old = json!(record);
                change(&mut record);
                let mut stored = original.clone();
                patch(&mut stored, &old, json!(record));
                assert_eq!(read(&stored), record, "{stored}");
            }
        }
    }

    #[test]
    fn the_queue_to_notify_keeps_its_case_and_can_be_removed() {
        let mut record = SubscriberRecord::from_payload(br#"{"options": {"Notify": "Ops", "notify_after": "2M"}}"#).unwrap();
        assert_eq!(record.options.notify_queue(), Some("Ops"));
        assert_eq!(record.options.notify_after().as_secs(), 120);
        assert_eq!(SubscriberRecord::from_payload(&record.to_payload()).as_ref(), Ok(&record));
        assert!(["ops.dlq", "a/b"].iter().all(|name| record.options.set("notify", name).is_err()));
        record.options.set("notify", "").unwrap();
        assert_eq!(record.options.notify_queue(), None);
    }

    #[test]
    fn an_unknown_condition_is_not_ignored() {
        SubscriberRecord::from_payload(br#"{"filter": {"topic_suffixes": ["a"]}}"#).unwrap_err();
    }
}
