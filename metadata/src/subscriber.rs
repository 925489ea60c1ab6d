//! Who chose a subscriber's topics and partitions: the operator, or a process that registered.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut, Not};

use hqueue_protocol::filter::Filter;
use hqueue_protocol::key::key_hash;
use serde::{Deserialize, Serialize};

use crate::notifications::Notifications;
use crate::passed::{FormerTopics, PassedMessages};
use crate::record::{Record, from_json};
use crate::subscription::SubscriptionRecord;
use crate::topics::TopicsRecord;

/// The whole payload of a subscriber's node, including the fields that [`SubscriptionRecord`] predates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SubscriberRecord {
    #[serde(flatten)]
    pub subscription: SubscriptionRecord,
    /// Set if the operator has chosen topics. It is a hash of `topics`, so it becomes void if an older broker changes them.
    #[serde(skip_serializing_if = "Option::is_none")]
    operator_topics: Option<String>,
    #[serde(skip_serializing_if = "Not::not")]
    operator_partitions: bool,
    /// The operator's topics, while `topics` holds those of a process.
    #[serde(skip_serializing_if = "Option::is_none")]
    overridden_topics: Option<TopicsRecord>,
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<Warning>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_topics: Option<FormerTopics>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub passed: Option<PassedMessages>,
    /// When the subscriber was added, in milliseconds since 1970, or 0 if that is unknown. It tells the subscriber from earlier ones
    /// of its name. Clocks differ, so it is compared for equality wherever that is enough.
    #[serde(skip_serializing_if = "is_zero")]
    pub created: i64,
    /// Set while it has the conditions on headers with which it was added. It is their hash, so it becomes void if an older broker
    /// changes them.
    #[serde(skip_serializing_if = "Option::is_none")]
    first_match: Option<String>,
    /// The time of the latest `resume`, in milliseconds since 1970. Each one raises it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_resume: Option<i64>,
    #[serde(skip_serializing_if = "Notifications::is_empty")]
    pub notifications: Notifications,
    /// The options that the consumer which registered last has in its code. They are not in effect, and are only compared.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub consumer_options: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Warning {
    text: String,
    until: i64,
}

const fn is_zero(number: &i64) -> bool {
    *number == 0
}

impl SubscriberRecord {
    /// A record whose topics and partitions the next registration replaces.
    pub fn from_consumer(subscription: SubscriptionRecord) -> Self {
        Self { subscription, ..Self::default() }
    }

    /// A record whose topics and partitions apply to every process that names none.
    pub fn from_operator(subscription: SubscriptionRecord) -> Self {
        let (operator_topics, operator_partitions) = (seal(&subscription.topics), !subscription.partitions.is_empty());
        Self { subscription, operator_topics, operator_partitions, ..Self::default() }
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

impl Deref for SubscriberRecord {
    type Target = SubscriptionRecord;

    fn deref(&self) -> &SubscriptionRecord {
        &self.subscription
    }
}

impl DerefMut for SubscriberRecord {
    fn deref_mut(&mut self) -> &mut SubscriptionRecord {
        &mut self.subscription
    }
}

impl Record for SubscriberRecord {
    fn from_payload(payload: &[u8]) -> Result<Self, String> {
        Ok(Self { subscription: SubscriptionRecord::from_payload(payload)?, ..from_json(payload)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a topic. Returns what each process receives in turn.
    fn received(stored: &str, processes: [&str; 4]) -> [String; 4] {
        let mut payload = stored.as_bytes().to_vec();
        processes.map(|named| {
            let mut record = SubscriberRecord::from_payload(&payload).unwrap();
            record.set_consumer_topics(&named.bytes().map(|topic| vec![topic]).collect::<Vec<_>>());
            payload = record.to_payload();
            String::from_utf8(SubscriptionRecord::from_payload(&payload).unwrap().topics.concat()).unwrap()
        })
    }

    #[test]
    fn any_change_of_the_headers_ends_the_first_match() {
        let of = |customer: &str| Filter::default().header("hq-key", customer);
        let mut record = SubscriberRecord::default();
        record.set_filter(of("acme"));
        record.set_created(1);
        record.set_filter(of("acme").topic_prefix("invoice."));
        assert!(SubscriberRecord::from_payload(&record.to_payload()).unwrap().has_first_match());
        let mut changed_by_older_broker = record.clone();
        changed_by_older_broker.options.filter = of("globex");
        assert!(!changed_by_older_broker.has_first_match());
        record.set_filter(Filter::default());
        record.set_filter(of("acme"));
        assert!(!record.has_first_match());
    }

    #[test]
    fn only_the_topics_of_the_operator_outlast_a_registration() {
        let of_operator = r#"{"topics": ["a"], "operator_topics": "af63dc4c8601ec8c"}"#;
        assert_eq!(received(of_operator, ["", "b", "c", ""]), ["a", "b", "c", "a"]);
        let changed_by_older_broker = of_operator.replace(r#"["a"]"#, r#"["d"]"#);
        assert_eq!(received(&changed_by_older_broker, ["", "b", "c", ""]), ["", "b", "c", ""]);
        assert_eq!(received(r#"{"topics": ["a"]}"#, ["", "b", "c", ""]), ["", "b", "c", ""]);
    }
}
