//! The table of subscription options. It drives their parsing, flags and help, and `docs/options.md`.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use hqueue_protocol::names::QueueName;
use hqueue_protocol::text::{is_keyword, keyword, trim};
use hqueue_protocol::{duration, size};
use serde_json::Value;

use crate::address::MAX_CONNECTIONS;
use crate::config::{
    Concurrency, Connections, Destinations, GiveUpAfter, History, Keyless, NotifyOn, SubscriptionConfig, WebhookFormat,
};
use crate::options::{OnPoison, Ordering, ProtocolChoice as P, TransportChoice as T};
use crate::rate::{self, Rate};

/// A row of [`OPTIONS`]. Not part of the stable API.
#[derive(Debug)]
pub struct OptionSpec {
    pub name: &'static str,
    /// Stands for the value in the help.
    pub value_name: &'static str,
    /// The effect in one sentence, which is all that `-h` shows, and then the consequences.
    pub help: &'static str,
    pub values: Values,
}

impl OptionSpec {
    /// Ignores letter case, and takes underscores for hyphens.
    pub fn named(name: &str) -> Result<&'static Self, OptionError> {
        OPTIONS.iter().find(|option| is_keyword(name, option.name)).ok_or_else(|| OptionError::Unknown(name.to_owned()))
    }

    /// Its value in `config`. An option that is not set behaves like its first keyword, and is empty if it has none.
    #[must_use]
    pub fn text(&self, config: &SubscriptionConfig) -> String {
        (self.values.get)(config).unwrap_or_else(|| self.values.keywords.first().copied().unwrap_or_default().to_owned())
    }
}

/// What an option accepts, and the field that holds it.
#[derive(Debug)]
pub struct Values {
    /// The accepted values in words.
    pub wanted: &'static str,
    /// Empty unless it takes only keywords.
    pub keywords: &'static [&'static str],
    /// Returns `None` for an invalid value.
    pub set: fn(&mut SubscriptionConfig, &str) -> Option<()>,
    /// Returns `None` for an optional field that is not set.
    pub get: fn(&SubscriptionConfig) -> Option<String>,
}

impl Values {
    /// Sets the option. The error says what was expected instead of `text`.
    pub fn apply(&self, config: &mut SubscriptionConfig, text: &str) -> Result<(), &'static str> {
        if (self.set)(config, text).is_some() {
            return Ok(());
        }
        let is_valid_with = |unit| (self.set)(&mut config.clone(), &format!("{}{unit}", text.trim())).is_some();
        let lacks_unit = text.trim().parse::<f64>().is_ok() && ["s", "ms"].into_iter().any(is_valid_with);
        Err(if lacks_unit { "a duration with a unit, such as 500ms, 30s or 5m" } else { self.wanted })
    }
}

macro_rules! range {
    ($field:ident, $parse:expr, $format:expr, $min:expr, $max:expr, $wanted:expr) => {
        Values {
            wanted: $wanted,
            keywords: &[],
            set: |config, text| {
                $parse(text).filter(|value| ($min..=$max).contains(&Some(*value))).map(|value| config.$field = value)
            },
            get: |config| Some($format(config.$field)),
        }
    };
}

macro_rules! duration {
    ($field:ident, $min:literal, $max:literal) => {
        range!($field, millis, duration::format, millis($min), millis($max), concat!("a duration from ", $min, " to ", $max))
    };
}

macro_rules! number {
    ($field:ident, $min:literal, $max:literal) => {
        range!($field, number, digits, Some($min), Some($max), concat!("a number from ", $min, " to ", $max))
    };
}

macro_rules! size {
    ($field:ident, $min:literal, $max:literal) => {
        range!($field, bytes, digits, Some($min), Some($max), concat!("a size from ", $min, " to ", $max, " bytes"))
    };
}

/// A semicolon precedes the last keyword.
macro_rules! keywords {
    ($field:ident, $first:literal => $one:expr $(, $word:literal => $value:expr)*; $last:literal => $other:expr) => {
        Values {
            wanted: concat!($first, $(", ", $word,)* " or ", $last),
            keywords: &[$first, $($word,)* $last],
            set: |config, text| keyword(text, &[($first, $one), $(($word, $value),)* ($last, $other)]).map(|value| config.$field = value),
            get: |config| serde_json::to_value(config.$field).ok()?.as_str().map(str::to_owned),
        }
    };
}

macro_rules! table {
    ($($name:literal $value_name:ident: $values:expr, $help:literal;)*) => {
        /// The names of all options, as written on the command line.
        pub const OPTION_NAMES: &[&str] = &[$($name),*];
        /// Not part of the stable API.
        pub static OPTIONS: &[OptionSpec] =
            &[$(OptionSpec { name: $name, value_name: stringify!($value_name), help: $help, values: $values }),*];
    };
}

table! {
    "retry-min" D: duration!(retry_min, "10ms", "24h"),
        "Wait this long before the first retry of a failed message. The wait doubles with each failure, up to --retry-max. A \
         shorter wait recovers sooner, and uses up --max-attempts sooner.";
    "retry-max" D: duration!(retry_max, "10ms", "24h"),
        "Wait at most this long between retries. A longer wait spreads the attempts over more time, but delivery can take that \
         long to resume after an outage.";
    "call-timeout" D: duration!(call_timeout, "100ms", "1h"),
        "Wait this long for the reply to a call. After that the messages are sent again, even if the handler is still running. \
         An attached SDK consumer has --max-run-time instead.";
    "max-run-time" D: MAX_RUN_TIME,
        "Let an attached SDK consumer work on a job for this long. After that the job counts as failed, and another worker may \
         get it.";
    "worker-timeout" D: WORKER_TIMEOUT,
        "Let an attached SDK consumer keep its jobs for this long while it is silent, or after a restart of the broker. A longer \
         time avoids running a job twice, and delays the jobs of a machine that has failed.";
    "transport" T: keywords!(transport, "auto" => T::Auto, "buffered" => T::Buffered; "framed" => T::Framed),
        "Call a Thrift server with this transport. With auto, the broker detects it, which can slow down the first call. With \
         the wrong one, every call fails.";
    "protocol" P: keywords!(protocol, "auto" => P::Auto, "binary" => P::Binary; "compact" => P::Compact),
        "Call a Thrift server with this protocol. With auto, the broker detects it. Compact costs the broker a conversion, \
         because messages are stored as binary.";
    "batch-messages" N: number!(batch_messages, 1, 100_000),
        "Send at most this many messages in one call. Slow handlers get fewer automatically. Smaller batches lower the \
         throughput, and repeat less after a failure.";
    "batch-bytes" N: size!(batch_bytes, 1024, 16_000_000),
        "Send at most this many bytes in one call. A larger message is sent alone. Lower it if your server limits the size of \
         requests.";
    "max-attempts" N: number!(max_attempts, 1, 1_000_000),
        "Give up on a message after this many failed attempts. --on-poison says what happens then. With the default settings, \
         that takes about ten minutes. Busy replies and refused connections do not count.";
    "give-up-after" AGE: GIVE_UP_AFTER,
        "Make a dead letter of a message that is still unfinished at this age. That also happens while the subscriber is paused \
         or has no consumer. Until then, the message does not expire. With ttl, it happens shortly before the queue's TTL \
         ends.";
    "on-poison" WHAT: keywords!(on_poison, "dead-letter" => OnPoison::DeadLetter; "block" => OnPoison::Block),
        "Choose what happens to a message that is out of attempts. With dead-letter, it is set aside for `hqueue dlq`, and \
         delivery continues. With block, the messages ordered after it wait for `hqueue resume` or `hqueue skip`.";
    "max-dead-in-a-row" N: number!(max_dead_in_a_row, 1, 1_000_000),
        "Dead-letter at most this many messages between two successful calls. The others wait, so an outage of the consumer \
         does not turn its whole backlog into dead letters. Messages that it rejects are not limited.";
    "window-messages" N: number!(window_messages, 0, 10_000_000),
        "Keep at most this many messages in flight, over all endpoints. Further messages wait in the queue. 0 means no limit.";
    "window-bytes" N: size!(window_bytes, 1024, 1_073_741_824),
        "Keep at most this many bytes in flight, over all endpoints. A smaller window saves the consumers memory, and can lower \
         the throughput.";
    "linger" D: duration!(linger, "0ms", "5s"),
        "Let a new message wait this long for others to share its call. That adds latency, and saves CPU time when there are \
         many small calls.";
    "rate-messages" RATE: RATE_MESSAGES,
        "Deliver at most this many messages per second, or as in 30/m or 100/h. The limit holds for the whole cluster, \
         and the rest waits in the queue. 0 means no limit.";
    "rate-per-key" RATE: RATE_PER_KEY,
        "Deliver the messages of each key at most at this rate, evenly spaced. Other keys continue while one waits. It needs \
         --ordering key. 0 means no limit.";
    "rate-bytes" N: size!(rate_bytes, 0, 4_294_967_295),
        "Deliver at most this many bytes per second. The limit holds for the whole cluster, and the rest waits in the \
         queue. 0 means no limit.";
    "ordering" WHAT: keywords!(ordering, "partition" => Ordering::Partition, "key" => Ordering::Key; "none" => Ordering::None),
        "Choose which messages are delivered in order. With partition, each partition has one call at a time, and a failing \
         message holds up the rest of it. With key, that applies to each key (the hq-key header), and different keys run in \
         parallel. With none, any messages can run in parallel.";
    "concurrency-per-key" N: CONCURRENCY_PER_KEY,
        "Let each key have this many calls at once. Above 1, its messages start oldest first but are not ordered, and one that \
         fails waits alone. Keys still share the consumers fairly. It needs --ordering key.";
    "keyless" WHAT: KEYLESS,
        "Choose how --ordering key delivers messages without a key. With ordered, they count as one ordered key. With parallel, \
         they run in parallel, and their topics share the consumers fairly. A new subscriber for tasks has parallel.";
    "calls" N: CALLS,
        "With --ordering none, keep at most this many calls in flight per partition. With unlimited, one partition can use all \
         connections.";
    "max-span" N: number!(max_span, 1, 1_000_000),
        "With --ordering key or none, deliver at most this many messages past the oldest unfinished one. The partition then \
         waits for that message. 1000000 means no limit.";
    "connections" N: CONNECTIONS,
        "Make at most this many concurrent calls from each broker to each endpoint. With auto, the broker adds connections \
         while that raises the throughput. Use 1 for a handler that is not thread-safe.";
    "webhook-format" F: keywords!(webhook_format, "raw" => Some(WebhookFormat::Raw); "json" => Some(WebhookFormat::Json)),
        "Choose the body of a webhook request. With raw, it is the value of one message. With json, it is a batch, which takes \
         fewer requests, and the response applies to all of its messages.";
    "signature-prefix" PREFIX: SIGNATURE_PREFIX,
        "Repeat a webhook request's id, timestamp and signature under this prefix. With svix-, a receiver finds them in svix-id, \
         svix-timestamp and svix-signature too. An empty prefix turns that off.";
    "destinations" WHAT: keywords!(destinations, "any" => Some(Destinations::Any); "public" => Some(Destinations::Public)),
        "Choose which addresses the broker may call. With public, it calls none on its own machine or in a private network, \
         whatever a name resolves to. Use that for URLs that customers choose.";
    "notify" QUEUE: NOTIFY,
        "Put an event into this queue when the subscriber is failing, has recovered, or is paused by its webhook. There is one \
         event of each kind per outage. It needs the grant to put into that queue. An empty name turns the events off.";
    "notify-after" D: NOTIFY_AFTER,
        "With --notify, report the subscriber as failing this long after a message was tried, if none was accepted since. A shorter \
         time also reports outages that would have ended by themselves.";
    "notify-on" WHAT: keywords!(notify_on, "any" => Some(NotifyOn::Any); "errors" => Some(NotifyOn::Errors)),
        "With --notify, choose which unsuccessful calls count towards an outage. With errors, an endpoint that is only busy or \
         rejects messages is not reported, even if it answers 503 for days.";
    "history" WHAT: HISTORY,
        "Choose how long the attempts and the result of each message are kept. With ttl, they are stored for as long as the \
         message. With none, only failures are, and the state of a finished message soon becomes unknown. With auto, tasks, \
         Celery and webhooks have ttl, and other subscribers none.";
}

/// `hq-` is reserved, because `hq-id` has another meaning.
const SIGNATURE_PREFIX: Values = Values {
    wanted: "up to 64 letters, digits, underscores and hyphens that end with a hyphen and do not start with hq-",
    keywords: &[],
    set: |config, text| {
        let prefix = trim(text).to_ascii_lowercase();
        let is_name = prefix.len() <= 64 && prefix.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        config.signature_prefix = match prefix.as_str() {
            "" => None,
            _ if is_name && prefix.ends_with('-') && !prefix.starts_with("hq-") => Some(prefix),
            _ => return None,
        };
        Some(())
    },
    get: |config| Some(config.signature_prefix.clone().unwrap_or_default()),
};

/// The empty name removes the option, because every keyword could be the name of a queue.
const NOTIFY: Values = Values {
    wanted: "the name of a queue that is not a dead-letter queue",
    keywords: &[],
    set: |config, text| {
        config.notify = match trim(text) {
            "" => None,
            name => Some(QueueName::parse_new(name).ok()?.as_str().to_owned()),
        };
        Some(())
    },
    get: |config| Some(config.notify.clone().unwrap_or_default()),
};

const NOTIFY_AFTER: Values = Values {
    wanted: "a duration from 1s to 7d",
    keywords: &[],
    set: |config, text| {
        let time = millis(text).filter(|time| (millis("1s")..=millis("7d")).contains(&Some(*time)))?;
        time.as_millis().try_into().ok().map(|ms| config.notify_after_ms = Some(ms))
    },
    get: |config| Some(duration::format(config.notify_after())),
};

const MAX_RUN_TIME: Values = Values {
    wanted: "a duration from 1s to 7d",
    keywords: &[],
    set: |config, text| {
        let time = millis(text).filter(|time| (millis("1s")..=millis("7d")).contains(&Some(*time)))?;
        time.as_millis().try_into().ok().map(|ms| config.max_run_time_ms = Some(ms))
    },
    get: |config| Some(duration::format(config.run_time_limit())),
};

/// The minimum is above the 3 s of silence after which a worker stops starting the messages that it has.
const WORKER_TIMEOUT: Values = Values {
    wanted: "a duration from 5s to 1h",
    keywords: &[],
    set: |config, text| {
        let time = millis(text).filter(|time| (millis("5s")..=millis("1h")).contains(&Some(*time)))?;
        time.as_millis().try_into().ok().map(|ms| config.worker_timeout_ms = Some(ms))
    },
    get: |config| Some(duration::format(config.worker_timeout())),
};

const GIVE_UP_AFTER: Values = Values {
    wanted: "never, ttl or a duration from 1s to 3650d",
    keywords: &[],
    set: |config, text| {
        let age = GiveUpAfter::try_from(Value::from(text)).ok()?;
        config.give_up_after = (age != GiveUpAfter::Never).then_some(age);
        Some(())
    },
    get: |config| Some(config.give_up_after().into()),
};

const RATE_MESSAGES: Values = Values {
    wanted: rate::WANTED,
    keywords: &[],
    set: |config, text| {
        let exact = |rate: Rate| (rate.seconds > 1 && rate.messages > 0).then_some(rate);
        Rate::parse(text).map(|rate| (config.rate_messages, config.exact_rate) = (rate.per_second(), exact(rate)))
    },
    get: |config| Some(config.slow_rate().map_or_else(|| digits(config.rate_messages), String::from)),
};

const RATE_PER_KEY: Values = Values {
    wanted: rate::WANTED,
    keywords: &[],
    set: |config, text| Rate::parse(text).map(|rate| config.rate_per_key = (rate.messages > 0).then_some(rate)),
    get: |config| Some(config.rate_per_key.map_or_else(|| digits(0), String::from)),
};

const CONCURRENCY_PER_KEY: Values = Values {
    wanted: "unlimited or a number from 1 to 1000000",
    keywords: &[],
    set: |config, text| {
        let limit = Concurrency::try_from(Value::from(text)).ok()?;
        config.concurrency_per_key = (limit.0 > 1).then_some(limit);
        Some(())
    },
    get: |config| Some(text_of(&Concurrency(config.concurrency_per_key()).into())),
};

const KEYLESS: Values = Values {
    wanted: "ordered or parallel",
    keywords: &["ordered", "parallel"],
    set: |config, text| {
        config.keyless = keyword(text, &[("ordered", None), ("parallel", Some(Keyless::Parallel))])?;
        Some(())
    },
    get: |config| Some(if config.is_keyless_parallel() { "parallel" } else { "ordered" }.to_owned()),
};

const HISTORY: Values = Values {
    wanted: "auto, ttl or none",
    keywords: &["auto", "ttl", "none"],
    set: |config, text| {
        config.history = keyword(text, &[("auto", None), ("ttl", Some(History::Ttl)), ("none", Some(History::None))])?;
        Some(())
    },
    get: |config| {
        let word = match config.history {
            None => "auto",
            Some(History::Ttl) => "ttl",
            Some(History::None) => "none",
        };
        Some(word.to_owned())
    },
};

const CALLS: Values = Values {
    wanted: "unlimited or a number from 1 to 16",
    keywords: &[],
    set: |config, text| {
        let is_unlimited = is_keyword(text, "unlimited");
        let calls = if is_unlimited { crate::config::DEFAULT_CALLS } else { number(text)? };
        (1..=16).contains(&calls).then(|| (config.calls, config.has_unlimited_calls) = (calls, is_unlimited))
    },
    get: |config| Some(config.call_limit().map_or_else(|| "unlimited".to_owned(), digits)),
};

const CONNECTIONS: Values = Values {
    wanted: "auto or a number from 1 to 256",
    keywords: &[],
    set: |config, text| text.parse().ok().map(|connections| config.connections = Some(connections)),
    get: |config| config.connections.map(|connections| text_of(&connections.into())),
};

/// Truncates to whole milliseconds, which is what is stored.
fn millis(text: &str) -> Option<Duration> {
    duration::parse(text).ok()?.as_millis().try_into().ok().map(Duration::from_millis)
}

fn number(text: &str) -> Option<u32> {
    trim(text).parse().ok()
}

fn bytes(text: &str) -> Option<u32> {
    size::parse(text).ok()?.try_into().ok()
}

fn digits(number: u32) -> String {
    number.to_string()
}

fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// An invalid option.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    #[error("unknown option {0:?}; the options are {names}", names = OPTION_NAMES.join(", "))]
    Unknown(String),
    #[error("invalid value {value:?} for {name}: expected {wanted}")]
    BadValue { name: String, value: String, wanted: &'static str },
    #[error("retry-min ({min:?}) is longer than retry-max ({max:?})")]
    RetryOrder { min: Duration, max: Duration },
}

impl SubscriptionConfig {
    /// The options by name, in the form that [`set`](Self::set) takes.
    #[must_use]
    pub fn texts(&self) -> BTreeMap<String, String> {
        OPTIONS.iter().filter_map(|option| Some((option.name.to_owned(), (option.values.get)(self)?))).collect()
    }

    /// The [text](OptionSpec::text) of each of these options. Unknown names are left out.
    #[must_use]
    pub fn texts_of<'a>(&self, names: impl Iterator<Item = &'a str>) -> BTreeMap<String, String> {
        let options = names.filter_map(|name| OptionSpec::named(name).ok());
        options.map(|option| (option.name.to_owned(), option.text(self))).collect()
    }

    /// Sets one option from its text. Names and keywords ignore letter case.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), OptionError> {
        OptionSpec::named(name)?.values.apply(self, value).map_err(|wanted| OptionError::BadValue {
            name: name.to_owned(),
            value: value.to_owned(),
            wanted,
        })
    }

    /// Sets the named options, and validates them together with the others.
    ///
    /// `keyless` ends with key ordering, because a subscriber can have it without anyone having asked for it.
    pub fn apply(&mut self, named: &BTreeMap<String, String>) -> Result<(), OptionError> {
        if self.ordering != Ordering::Key {
            self.concurrency_per_key = None;
            self.keyless = None;
        }
        for (name, value) in named {
            self.set(name, value)?;
        }
        if self.ordering != Ordering::Key {
            if let Some(limit) = self.concurrency_per_key {
                let value = text_of(&limit.into());
                let wanted = "1, because the ordering is not key (--ordering key)";
                return Err(OptionError::BadValue { name: "concurrency-per-key".to_owned(), value, wanted });
            }
            if self.keyless.is_some() && named.keys().any(|name| is_keyword(name, "keyless")) {
                let wanted = "ordered, because the ordering is not key (--ordering key)";
                return Err(OptionError::BadValue { name: "keyless".to_owned(), value: "parallel".to_owned(), wanted });
            }
            self.keyless = None;
        }
        self.check()
    }

    /// Validates every option's limits, and the rules between options.
    pub fn check(&self) -> Result<(), OptionError> {
        let mut config = self.clone();
        for option in OPTIONS {
            (option.values.get)(&config).map_or(Ok(()), |text| config.set(option.name, &text))?;
        }
        if let Some(rate) = self.rate_per_key.filter(|_| self.ordering != Ordering::Key) {
            let wanted = "0, because the ordering is not key (--ordering key)";
            return Err(OptionError::BadValue { name: "rate-per-key".to_owned(), value: rate.into(), wanted });
        }
        if self.retry_min > self.retry_max {
            return Err(OptionError::RetryOrder { min: self.retry_min, max: self.retry_max });
        }
        Ok(())
    }
}

impl FromStr for Connections {
    type Err = OptionError;

    fn from_str(text: &str) -> Result<Self, OptionError> {
        match trim(text).parse() {
            Ok(n @ 1..=MAX_CONNECTIONS) => Ok(Self::Fixed(n)),
            _ if is_keyword(text, "auto") => Ok(Self::Auto),
            _ => {
                Err(OptionError::BadValue { name: "connections".to_owned(), value: text.to_owned(), wanted: CONNECTIONS.wanted })
            }
        }
    }
}

impl TryFrom<Value> for Connections {
    type Error = OptionError;

    fn try_from(value: Value) -> Result<Self, OptionError> {
        text_of(&value).parse()
    }
}

impl TryFrom<Value> for Concurrency {
    type Error = OptionError;

    fn try_from(value: Value) -> Result<Self, OptionError> {
        let value = text_of(&value);
        match number(&value) {
            Some(limit @ 1..=1_000_000) => Ok(Self(limit)),
            _ if is_keyword(&value, "unlimited") => Ok(Self::UNLIMITED),
            _ => Err(OptionError::BadValue { name: "concurrency-per-key".to_owned(), value, wanted: CONCURRENCY_PER_KEY.wanted }),
        }
    }
}

impl TryFrom<Value> for GiveUpAfter {
    type Error = OptionError;

    /// A number is in milliseconds, as with every stored duration.
    fn try_from(value: Value) -> Result<Self, OptionError> {
        let text = if value.is_number() { format!("{value}ms") } else { text_of(&value) };
        let age = millis(&text).filter(|age| (millis("1s")..=millis("3650d")).contains(&Some(*age)));
        match keyword(&text, &[("never", Self::Never), ("ttl", Self::Ttl)]).or(age.map(Self::Age)) {
            Some(parsed) => Ok(parsed),
            None => Err(OptionError::BadValue { name: "give-up-after".to_owned(), value: text, wanted: GIVE_UP_AFTER.wanted }),
        }
    }
}

impl From<GiveUpAfter> for String {
    fn from(age: GiveUpAfter) -> Self {
        match age {
            GiveUpAfter::Never => "never".to_owned(),
            GiveUpAfter::Ttl => "ttl".to_owned(),
            GiveUpAfter::Age(age) => duration::format(age),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Record, SubscriberRecord};

    #[test]
    fn every_stored_field_has_a_row_that_reads_and_writes_it() {
        let config = SubscriptionConfig {
            webhook_format: Some(WebhookFormat::Raw),
            signature_prefix: Some("svix-".to_owned()),
            destinations: Some(Destinations::Any),
            notify: Some("ops".to_owned()),
            notify_after_ms: Some(1000),
            notify_on: Some(NotifyOn::Any),
            max_run_time_ms: Some(1000),
            worker_timeout_ms: Some(5000),
            give_up_after: Some(GiveUpAfter::Ttl),
            rate_per_key: Rate::parse("1"),
            concurrency_per_key: Some(Concurrency(2)),
            keyless: Some(Keyless::Ordered),
            history: Some(History::Ttl),
            ordering: Ordering::Key,
            has_unlimited_calls: false,
            ..SubscriptionConfig::for_new_subscription()
        };
        let stored = serde_json::to_value(&config).unwrap();
        assert_eq!(stored.as_object().unwrap().len(), OPTIONS.len());
        for OptionSpec { name, values, .. } in OPTIONS {
            let mut changed = config.clone();
            let mut candidates = values.keywords.iter().rev().chain(&["2s", "9s", "7/m", "7", "2048", "x-"]);
            let text = candidates.find(|text| changed.set(name, text).is_ok()).unwrap();
            assert_eq!(changed.texts()[*name], *text);
            assert_ne!(serde_json::to_value(&changed).unwrap()[name], stored[name]);
        }
    }

    #[test]
    fn connections_are_stored_only_once_set() {
        let mut record = SubscriberRecord::from_payload(br#"{"options":{"calls":2}}"#).unwrap();
        assert!(!String::from_utf8(record.to_payload()).unwrap().contains("connections"));
        for (text, expected) in [(" Auto", Connections::Auto), ("256", Connections::Fixed(256))] {
            record.options.set("connections", text).unwrap();
            let stored = SubscriberRecord::from_payload(&record.to_payload()).unwrap().options;
            assert_eq!((stored.connections, stored.calls), (Some(expected), 2));
        }
        assert!(["0", "257", "-1", "many", ""].iter().all(|text| record.options.set("connections", text).is_err()));
    }

    #[test]
    fn the_age_to_give_up_at_is_stored_unless_it_is_never() {
        let mut record = SubscriberRecord::default();
        let three_days = GiveUpAfter::Age(Duration::from_secs(3 * 86_400));
        for (text, expected) in [(" TTL", GiveUpAfter::Ttl), ("3d", three_days), ("never", GiveUpAfter::Never)] {
            record.options.set("give-up-after", text).unwrap();
            assert_eq!(SubscriberRecord::from_payload(&record.to_payload()).unwrap().options.give_up_after(), expected);
        }
        assert!(!String::from_utf8(record.to_payload()).unwrap().contains("give-up-after"));
        let by_hand = SubscriberRecord::from_payload(br#"{"options":{"give-up-after":259200000}}"#).unwrap();
        assert_eq!(by_hand.options.give_up_after(), three_days);
        assert!(["0s", "5", "-1h", "3651d", "soon", ""].iter().all(|text| record.options.set("give-up-after", text).is_err()));
    }

    #[test]
    fn a_signature_prefix_starts_a_header_name_and_can_be_removed() {
        let mut record = SubscriberRecord::default();
        for (text, expected) in [(" Svix- ", Some("svix-")), ("x-my_app2-", Some("x-my_app2-")), ("", None)] {
            record.options.set("signature-prefix", text).unwrap();
            assert_eq!(SubscriberRecord::from_payload(&record.to_payload()).unwrap().options.signature_prefix(), expected);
        }
        assert!(!String::from_utf8(record.to_payload()).unwrap().contains("signature-prefix"));
        for text in ["svix", "HQ-", "a b-", "a:-", "a\r\nb-", "é-", &"-".repeat(65)] {
            assert!(record.options.set("signature-prefix", text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_history_is_stored_unless_it_is_auto() {
        let mut record = SubscriberRecord::default();
        for (text, expected) in [(" TTL", Some(true)), ("none", Some(false)), ("auto", None)] {
            record.options.set("history", text).unwrap();
            assert_eq!(SubscriberRecord::from_payload(&record.to_payload()).unwrap().options.keeps_history(), expected);
        }
        assert!(!String::from_utf8(record.to_payload()).unwrap().contains("history"));
        assert!(record.options.set("history", "7d").is_err());
    }

    /// The limit per key and whether keyless messages are parallel, after the `stored` options have been changed and stored again.
    fn parallelism(stored: &str, named: &[(&str, &str)]) -> Result<(u32, bool), OptionError> {
        let mut record = SubscriberRecord::from_payload(format!(r#"{{"options":{stored}}}"#).as_bytes()).unwrap();
        record.options.apply(&named.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect())?;
        let options = SubscriberRecord::from_payload(&record.to_payload()).unwrap().options;
        Ok((options.concurrency_per_key(), options.is_keyless_parallel()))
    }

    #[test]
    fn parallel_lanes_need_key_ordering() {
        let by_key = r#"{"ordering":"key"}"#;
        for (option, expected) in [
            (("concurrency-per-key", "3"), (3, false)),
            (("concurrency-per-key", " Unlimited"), (u32::MAX, false)),
            (("keyless", "Parallel"), (1, true)),
        ] {
            assert_eq!(parallelism(by_key, &[option]), Ok(expected));
            assert!(parallelism("{}", &[option]).is_err());
        }
        for text in ["0", "-1", "1.5", "1000001", "many", ""] {
            assert!(parallelism(by_key, &[("concurrency-per-key", text)]).is_err(), "{text}");
        }
        assert!(parallelism(r#"{"ordering":"key","concurrency-per-key":3}"#, &[("ordering", "none")]).is_err());
        assert_eq!(parallelism(r#"{"ordering":"key","keyless":"parallel"}"#, &[("ordering", "none")]), Ok((1, false)));
    }

    #[test]
    fn stored_parallel_lanes_count_only_with_key_ordering() {
        let stored = r#"{"ordering":"none","concurrency-per-key":3,"keyless":"parallel"}"#;
        assert_eq!(parallelism(stored, &[]), Ok((1, false)));
        assert_eq!(parallelism(stored, &[("ordering", "key")]), Ok((1, false)));
    }

    #[test]
    fn only_a_stored_or_explicit_number_limits_the_calls() {
        let read =
            |options: &str| SubscriberRecord::from_payload(format!(r#"{{"options":{options}}}"#).as_bytes()).unwrap().options;
        let stored = serde_json::to_string(&SubscriptionConfig::for_new_subscription()).unwrap();
        let with_other_calls = stored.replace(r#""calls":4"#, r#""calls":2"#);
        assert_eq!([&stored, "{}", &with_other_calls].map(|text| read(text).call_limit()), [None, Some(4), Some(2)]);
        let mut explicit = read(&stored);
        explicit.set("calls", "4").unwrap();
        assert_eq!(explicit.call_limit(), Some(4));
        assert!(read(r#"{"max-run-time":0}"#).check().is_err());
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
