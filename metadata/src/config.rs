//! The complete set of subscription options.
//!
//! [`SubscriptionOptions`] can be built with a struct literal, so it cannot gain fields. Newer options are added here.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::str::FromStr;

use hqueue_protocol::text::{is_keyword, keyword, trim};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::options::MAX_SPAN;
use crate::{MAX_CONNECTIONS, OptionError, SubscriptionOptions};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SubscriptionConfig {
    #[serde(flatten)]
    pub base: SubscriptionOptions,
    /// Connections per endpoint. A record without it gets one connection, or `calls` for unordered delivery, or `auto` for key ordering.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<Connections>,
    #[serde(rename = "webhook-format", skip_serializing_if = "Option::is_none")]
    pub webhook_format: Option<WebhookFormat>,
}

/// The body of a webhook request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    /// The value of one message.
    #[default]
    Raw,
    /// A batch of messages.
    Json,
}

impl SubscriptionConfig {
    /// The defaults of a subscription that is being created. `default()` is what an empty stored record means.
    #[must_use]
    pub fn for_new_subscription() -> Self {
        let base = SubscriptionOptions { max_span: MAX_SPAN, ..SubscriptionOptions::default() };
        Self { base, connections: Some(Connections::Auto), ..Self::default() }
    }

    /// The options by name, in the form that [`set`](Self::set) takes.
    #[must_use]
    pub fn texts(&self) -> BTreeMap<String, String> {
        let Ok(Value::Object(stored)) = serde_json::to_value(self) else { return BTreeMap::new() };
        let stored =
            stored.into_iter().map(|(name, value)| (name, value.as_str().map_or_else(|| value.to_string(), str::to_owned)));
        let mut texts: BTreeMap<_, _> = stored.collect();
        // Durations are stored without a unit.
        texts.extend(self.limited().map(|(name, text)| (name.to_owned(), text)));
        texts
    }

    /// Sets one option from its text.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), OptionError> {
        if is_keyword(name, "connections") {
            self.connections = Some(value.parse()?);
        } else if is_keyword(name, "webhook-format") {
            let bad = || OptionError::BadValue { name: name.to_owned(), value: value.to_owned(), wanted: "raw or json" };
            self.webhook_format =
                Some(keyword(value, &[("raw", WebhookFormat::Raw), ("json", WebhookFormat::Json)]).ok_or_else(bad)?);
        } else {
            self.base.set(name, value)?;
        }
        Ok(())
    }
}

impl Deref for SubscriptionConfig {
    type Target = SubscriptionOptions;

    fn deref(&self) -> &SubscriptionOptions {
        &self.base
    }
}

impl DerefMut for SubscriptionConfig {
    fn deref_mut(&mut self) -> &mut SubscriptionOptions {
        &mut self.base
    }
}

/// How many connections a broker may open to one endpoint. Stored as `"auto"` or a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "Value")]
pub enum Connections {
    /// As many as improve throughput.
    Auto,
    /// 1 to [`MAX_CONNECTIONS`].
    Fixed(u16),
}

impl FromStr for Connections {
    type Err = OptionError;

    fn from_str(text: &str) -> Result<Self, OptionError> {
        match trim(text).parse() {
            Ok(n @ 1..=MAX_CONNECTIONS) => Ok(Self::Fixed(n)),
            _ if is_keyword(text, "auto") => Ok(Self::Auto),
            _ => Err(OptionError::BadValue {
                name: "connections".to_owned(),
                value: text.to_owned(),
                wanted: "auto or a number from 1 to 256",
            }),
        }
    }
}

impl TryFrom<Value> for Connections {
    type Error = OptionError;

    fn try_from(value: Value) -> Result<Self, OptionError> {
        value.as_str().map_or_else(|| value.to_string().parse(), str::parse)
    }
}

impl From<Connections> for Value {
    fn from(connections: Connections) -> Self {
        match connections {
            Connections::Auto => "auto".into(),
            Connections::Fixed(n) => n.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{OnPoison, Ordering, Record, SubscriptionRecord};

    #[test]
    fn connections_are_stored_only_once_set() {
        let mut record = SubscriptionRecord::from_payload(br#"{"options":{"calls":2}}"#).unwrap();
        assert!(!String::from_utf8(record.to_payload()).unwrap().contains("connections"));
        for (text, expected) in [(" Auto", Connections::Auto), ("256", Connections::Fixed(256))] {
            record.options.set("connections", text).unwrap();
            let stored = SubscriptionRecord::from_payload(&record.to_payload()).unwrap().options;
            assert_eq!((stored.connections, stored.calls), (Some(expected), 2));
        }
        assert!(["0", "257", "-1", "many", ""].iter().all(|text| record.options.set("connections", text).is_err()));
    }

    #[test]
    fn options_are_read_as_people_type_them() {
        let mut options = SubscriptionConfig::default();
        for (name, value) in [("Batch_Bytes", "2 MiB"), ("ordering", "KEY"), ("on-poison", "Block"), ("max-span", " 7 ")] {
            options.set(name, value).unwrap();
        }
        assert_eq!(
            (options.batch_bytes, options.ordering, options.on_poison, options.max_span),
            (2 << 20, Ordering::Key, OnPoison::Block, 7)
        );
    }
}
