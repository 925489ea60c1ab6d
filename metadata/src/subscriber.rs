//! A subscriber's settings, and who chose its topics and partitions: the operator, or a process that registered.

use std::collections::BTreeMap;
use std::ops::Not;

use hqueue_protocol::dial::AllowList;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::key_hash;
use serde::{Deserialize, Serialize};

use crate::notifications::Notifications;
use crate::option_origins::OptionOrigins;
use crate::passed::{FormerTopics, PassedMessages};
use crate::{SubscriptionConfig, TopicsRecord, WebhookUrl, is_webhook};

/// The payload of a subscriber's node. `subscriber_json.rs` stores the fields that are skipped here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, remote = "Self")]
pub struct SubscriberRecord {
    /// Fixed endpoints: `[tls://]host:port`, or a webhook's URL without its credentials and query.
    /// Its path may have a token, so show only [`displayed_addresses`](Self::displayed_addresses).
    #[serde(skip)]
    pub addresses: Vec<String>,
    /// Names the [`SecretsRecord`](crate::SecretsRecord) of its webhooks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secrets: Option<uuid::Uuid>,
    #[serde(skip_serializing_if = "Not::not")]
    pub paused: bool,
    /// Set if a broker paused it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_reason: Option<String>,
    /// Empty means all. For a subscriber that registers, these are the last known topics.
    #[serde(skip)]
    pub topics: Vec<Vec<u8>>,
    /// Topics that keep being delivered while the members that asked for them are down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retained_topics: Option<TopicsRecord>,
    /// Sorted. Empty means all.
    pub partitions: Vec<i16>,
    #[serde(deserialize_with = "crate::subscriber_json::options")]
    pub options: SubscriptionConfig,
    /// Set if the operator has chosen topics. It is a hash of `topics`, so it becomes void if they are edited by hand.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator_topics: Option<String>,
    #[serde(skip_serializing_if = "Not::not")]
    pub operator_partitions: bool,
    /// The operator's topics, while `topics` holds those of a process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overridden_topics: Option<TopicsRecord>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<Warning>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_topics: Option<FormerTopics>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub passed: Option<PassedMessages>,
    /// When the subscriber was added, in milliseconds since 1970, or 0 if that is unknown. It tells the subscriber from earlier ones
    /// of its name. Clocks differ, so it is compared for equality wherever that is enough.
    #[serde(skip_serializing_if = "is_zero")]
    pub created: i64,
    /// Set while it has the conditions on headers with which it was added. It is their hash, so it becomes void if they are edited
    /// by hand.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_match: Option<String>,
    /// The same for the topics and prefixes of a subscriber with fixed endpoints. It is no longer stored once they have changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_topics: Option<String>,
    /// The id of the newest dead letter before this subscriber's first one, or `pending` until it has one. Unlike the clock, those ids
    /// never step back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_earlier_letter: Option<String>,
    /// The time of the latest `resume`, in milliseconds since 1970. Each one raises it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_resume: Option<i64>,
    #[serde(skip_serializing_if = "Notifications::is_empty")]
    pub notifications: Notifications,
    /// The options that the consumer which started last has in its code, whether or not they are in effect.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub consumer_options: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub option_origins: Option<OptionOrigins>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    text: String,
    until: i64,
}

const fn is_zero(number: &i64) -> bool {
    *number == 0
}

impl SubscriberRecord {
    /// Validates the record for a queue with this many partitions. Decoding does not, so that a command can correct an option.
    pub fn check(&self, partitions: i16) -> Result<(), String> {
        self.options.check().map_err(|error| error.to_string())?;
        for address in self.addresses.iter().filter(|address| is_webhook(address)) {
            let url = WebhookUrl::parse(address)?;
            if url.has_secrets() && url.stored() != *address {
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
        self.addresses.iter().try_for_each(|address| self.check_destination(address))
    }

    /// The same for any endpoint.
    pub fn check_destination(&self, address: &str) -> Result<(), String> {
        if !self.options.is_public_only() {
            return Ok(());
        }
        let dialed = if is_webhook(address) { WebhookUrl::parse(address)?.dial_address() } else { address.to_owned() };
        let checked = AllowList::default().require_public().check_name(&dialed);
        checked.map_err(|denied| format!("cannot push to {dialed} while the option destinations is public: {denied}"))
    }

    /// Compares what a command or a registration sets, and not the fields that brokers change on their own.
    pub fn has_settings_of(&self, other: &Self) -> bool {
        (&self.addresses, self.secrets, &self.topics, &self.partitions, &self.options)
            == (&other.addresses, other.secrets, &other.topics, &other.partitions, &other.options)
    }

    /// Whether the subscription includes the partition.
    pub fn reads(&self, partition: i16) -> bool {
        self.partitions.is_empty() || self.partitions.binary_search(&partition).is_ok()
    }

    /// Makes its topics and partitions apply to every process that names none. Otherwise the next registration replaces them.
    pub fn mark_chosen_by_operator(&mut self) {
        self.operator_topics = seal(&self.topics);
        self.operator_partitions = !self.partitions.is_empty();
    }

    /// Replaces the operator's topics, and forgets what processes have asked for.
    pub fn set_operator_topics(&mut self, topics: Vec<Vec<u8>>) {
        (self.operator_topics, self.overridden_topics, self.warning) = (seal(&topics), None, None);
        (self.topics, self.retained_topics) = (topics, None);
    }

    /// Makes `topics` what a process receives that has named these. If it has named none, it gets the operator's.
    /// The topics of a subscriber that has a filter do not change.
    pub fn set_consumer_topics(&mut self, named: &[Vec<u8>]) {
        if !self.options.filter.is_empty() {
            return;
        }
        let current = std::mem::take(&mut self.topics);
        let is_sealed = self.operator_topics.is_some() && self.operator_topics == seal(&current);
        let of_operator = is_sealed.then(|| self.overridden_topics.take().map_or(current, |topics| topics.0));
        self.topics = if named.is_empty() { of_operator.clone().unwrap_or_default() } else { named.to_vec() };
        self.operator_topics = seal(&self.topics).filter(|_| is_sealed);
        self.overridden_topics = of_operator.filter(|topics| *topics != self.topics).map(TopicsRecord);
    }

    /// The partitions of a process that has named these. An empty list means all.
    pub fn consumer_partitions(&self, named: &[i16]) -> Vec<i16> {
        if named.is_empty() && self.operator_partitions { self.partitions.clone() } else { named.to_vec() }
    }

    /// Marks the record as that of a subscriber that is added at this time.
    pub fn set_created(&mut self, now_ms: i64) {
        self.created = now_ms;
        self.first_match = seal_match(&self.options.filter);
        self.first_topics = self.seal_topics();
        self.last_earlier_letter = Some("pending".to_owned());
    }

    /// The lowest id that a dead letter of this subscriber can have. Lower ones are those of an earlier subscriber with its name.
    /// It is [`MessageId::MAX`] until the subscriber's first letter is about to be stored.
    pub fn first_own_letter(&self) -> MessageId {
        let Some(last_earlier) = &self.last_earlier_letter else { return MessageId::new(self.created, 0) };
        last_earlier.parse().map_or(MessageId::MAX, MessageId::successor)
    }

    /// Whether it has fixed endpoints and topics or prefixes, and is known never to have had other topics.
    pub fn has_first_topics(&self) -> bool {
        self.first_topics.is_some() && self.first_topics == self.seal_topics()
    }

    fn seal_topics(&self) -> Option<String> {
        let prefixes = self.options.filter.topic_prefixes.iter().map(|prefix| [prefix, &b"*"[..]].concat());
        seal(&Vec::from_iter(self.topics.iter().cloned().chain(prefixes))).filter(|_| !self.addresses.is_empty())
    }

    /// Whether it has conditions on headers, and is known never to have had others.
    pub fn has_first_match(&self) -> bool {
        self.first_match.is_some() && self.first_match == seal_match(&self.options.filter)
    }

    /// Replaces the filter. A later return to the first conditions does not restore [`has_first_match`](Self::has_first_match).
    pub fn set_filter(&mut self, filter: Filter) {
        self.options.filter = filter;
        if !self.has_first_match() {
            self.first_match = None;
        }
    }

    /// A sentence for `status`, and until when to show it, in milliseconds since the Unix epoch.
    pub fn warning(&self) -> Option<(&str, i64)> {
        self.warning.as_ref().map(|warning| (warning.text.as_str(), warning.until))
    }

    pub fn set_warning(&mut self, text: String, until: i64) {
        self.warning = Some(Warning { text, until });
    }
}

/// `None` for the empty list, which is no filter.
fn seal(topics: &[Vec<u8>]) -> Option<String> {
    topics.iter().map(|topic| key_hash(topic)).reduce(u64::wrapping_add).map(|hash| format!("{hash:x}"))
}

fn seal_match(filter: &Filter) -> Option<String> {
    seal(&filter.headers.iter().map(|(name, value)| [name.as_bytes(), b"=", value].concat()).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Record;

    /// Each letter is a topic. Returns what each process receives in turn.
    fn received(stored: &str, processes: [&str; 4]) -> [String; 4] {
        let mut payload = stored.as_bytes().to_vec();
        processes.map(|named| {
            let mut record = SubscriberRecord::from_payload(&payload).unwrap();
            record.set_consumer_topics(&named.bytes().map(|topic| vec![topic]).collect::<Vec<_>>());
            payload = record.to_payload();
            String::from_utf8(SubscriberRecord::from_payload(&payload).unwrap().topics.concat()).unwrap()
        })
    }

    #[test]
    fn the_last_earlier_letter_replaces_the_time_of_creation() {
        let payload = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/compat/fixtures/v9/subscriber.json")).unwrap();
        let mut record = SubscriberRecord::from_payload(&payload).unwrap();
        assert_eq!(record.first_own_letter(), MessageId::new(900, 4));
        record.last_earlier_letter = None;
        assert_eq!(record.first_own_letter(), MessageId::new(100, 0));
    }

    #[test]
    fn a_new_subscriber_owns_no_letter() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/compat/fixtures/v9/new-subscriber.json");
        let stored = SubscriberRecord::from_payload(&std::fs::read(path).unwrap()).unwrap();
        assert_eq!(stored.first_own_letter(), MessageId::MAX);
        let mut new = SubscriberRecord::default();
        new.set_created(100);
        assert_eq!(new, stored);
    }

    #[test]
    fn any_change_of_the_topics_ends_the_first_topics() {
        let stored = r#"{"addresses": ["host:1"], "topics": ["t"], "first_topics": "SEAL"}"#;
        let mut record = SubscriberRecord::from_payload(stored.as_bytes()).unwrap();
        assert!(!record.has_first_topics());
        record.set_created(1);
        assert_eq!(record.first_topics, Some(format!("{:x}", key_hash(b"t"))));
        for (topic, is_first) in [("t", true), ("u", false), ("t", false)] {
            record.set_operator_topics(vec![topic.into()]);
            record = SubscriberRecord::from_payload(&record.to_payload()).unwrap();
            assert_eq!(record.has_first_topics(), is_first, "{topic}");
        }
    }

    #[test]
    fn any_change_of_the_headers_ends_the_first_match() {
        let of = |customer: &str| Filter::default().header("hq-key", customer);
        let mut record = SubscriberRecord::default();
        record.set_filter(of("acme"));
        record.set_created(1);
        record.set_filter(of("acme").topic_prefix("invoice."));
        assert!(SubscriberRecord::from_payload(&record.to_payload()).unwrap().has_first_match());
        let mut edited = record.clone();
        edited.options.filter = of("globex");
        assert!(!edited.has_first_match());
        record.set_filter(Filter::default());
        record.set_filter(of("acme"));
        assert!(!record.has_first_match());
    }

    #[test]
    fn only_the_topics_of_the_operator_outlast_a_registration() {
        let of_operator = r#"{"topics": ["a"], "operator_topics": "af63dc4c8601ec8c"}"#;
        assert_eq!(received(of_operator, ["", "b", "c", ""]), ["a", "b", "c", "a"]);
        let edited = of_operator.replace(r#"["a"]"#, r#"["d"]"#);
        assert_eq!(received(&edited, ["", "b", "c", ""]), ["", "b", "c", ""]);
        assert_eq!(received(r#"{"topics": ["a"]}"#, ["", "b", "c", ""]), ["", "b", "c", ""]);
    }
}
