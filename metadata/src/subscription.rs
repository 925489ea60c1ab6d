//! The persistent configuration of a subscription.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

use crate::record::{Record, from_json};
use crate::{OptionError, SubscriptionConfig, TopicsRecord, WebhookUrl, is_webhook};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SubscriptionRecord {
    /// Fixed endpoints: `[tls://]host:port`, or a webhook's redacted URL.
    pub addresses: Vec<String>,
    /// Names the [`SecretsRecord`](crate::SecretsRecord) of its webhooks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secrets: Option<uuid::Uuid>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Set if a broker paused it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_reason: Option<String>,
    /// Empty means all. For a subscriber that registers, these are the last known topics.
    #[serde(with = "crate::topics")]
    pub topics: Vec<Vec<u8>>,
    /// Topics that keep being delivered while the members that asked for them are down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retained_topics: Option<TopicsRecord>,
    /// Sorted. Empty means all.
    pub partitions: Vec<i16>,
    #[serde(deserialize_with = "options")]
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

/// String values go through the parsers of the command line, so a hand-written node can say `"30s"` or `"1 MiB"`.
fn options<'de, D: Deserializer<'de>>(from: D) -> Result<SubscriptionConfig, D::Error> {
    let entries = Map::deserialize(from)?.into_iter().map(|(name, value)| (name.to_ascii_lowercase().replace('_', "-"), value));
    let (strings, rest): (Map<_, _>, Map<_, _>) =
        entries.partition(|(name, value)| value.is_string() && name != "exact-rate-messages");
    let mut options = SubscriptionConfig::deserialize(Value::Object(rest)).map_err(Error::custom)?;
    for (name, value) in &strings {
        match options.set(name, &value.as_str().unwrap_or_default().to_ascii_lowercase()) {
            Ok(()) | Err(OptionError::Unknown(_)) => {}
            Err(error) => return Err(Error::custom(error)),
        }
    }
    Ok(options)
}
