//! A number of messages per second, minute or hour.

use std::fmt;
use std::time::Duration;

use hqueue_protocol::text::{keyword, trim};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) const WANTED: &str = "a number from 0 to 4294967295, optionally with /s, /m or /h";
const UNITS: [(&str, u32); 9] =
    [("s", 1), ("m", 60), ("h", 3600), ("sec", 1), ("second", 1), ("min", 60), ("minute", 60), ("hr", 3600), ("hour", 3600)];

/// It keeps the unit that it was given in, and is stored as text such as `30/m`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "String")]
pub struct Rate {
    pub(crate) messages: u32,
    pub(crate) seconds: u32,
}

impl Rate {
    /// A bare number is per second.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (messages, unit) = text.split_once('/').unwrap_or((text, "s"));
        Some(Self { messages: trim(messages).parse().ok()?, seconds: keyword(unit, &UNITS)? })
    }

    /// The time between two messages, or `None` for the rate 0, which means no limit.
    pub(crate) fn interval(self) -> Option<Duration> {
        Some(Duration::from_secs(self.seconds.into()).checked_div(self.messages)?.max(Duration::from_nanos(1)))
    }

    /// Rounded up.
    pub(crate) const fn per_second(self) -> u32 {
        self.messages.div_ceil(self.seconds)
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = UNITS.iter().find(|(_, seconds)| *seconds == self.seconds).map_or("s", |(unit, _)| unit);
        write!(f, "{}/{unit}", self.messages)
    }
}

impl From<Rate> for String {
    fn from(rate: Rate) -> Self {
        rate.to_string()
    }
}

impl TryFrom<Value> for Rate {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        Self::parse(&text).ok_or_else(|| format!("invalid rate {text:?}: expected {WANTED}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Record, SubscriberRecord, SubscriptionConfig};

    #[test]
    fn rates_are_read_as_people_type_them() {
        for (text, shown, millis) in [("30/m", "30/m", 2000), (" 4 ", "4/s", 250), ("2 / Hour", "2/h", 1_800_000)] {
            let rate = Rate::parse(text).unwrap();
            assert_eq!((rate.to_string().as_str(), rate.interval()), (shown, Some(Duration::from_millis(millis))));
        }
        assert_eq!(["", "/s", "1/", "1/ms", "30m", "-1/s", "0.5", "1/2m", "1/s/s"].map(Rate::parse), [None; 9]);
    }

    #[test]
    fn an_exact_rate_counts_only_while_the_rounded_one_agrees() {
        let mut record = SubscriberRecord::default();
        record.options.set("rate-messages", "30/m").unwrap();
        let mut stored = SubscriberRecord::from_payload(&record.to_payload()).unwrap().options;
        assert_eq!((stored.rate_messages, stored.message_interval()), (1, Some(Duration::from_secs(2))));
        stored.rate_messages = 5;
        assert_eq!(stored.texts()["rate-messages"], "5");
    }

    #[test]
    fn a_rate_per_key_needs_key_ordering() {
        let mut config = SubscriptionConfig::default();
        config.set("rate-per-key", "1/h").unwrap();
        assert!(config.check().is_err());
        config.set("ordering", "key").unwrap();
        assert_eq!((config.check(), config.key_interval()), (Ok(()), Some(Duration::from_secs(3600))));
    }
}
