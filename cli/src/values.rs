//! Parsers for flag values. An error says what is expected; clap adds the flag and the value.

use std::ffi::{OsStr, OsString};
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::time::Duration;

use bytes::Bytes;
use clap::builder::{OsStringValueParser, TypedValueParser};
use hqueue_protocol::limits::MAX_TOPIC_BYTES;
use hqueue_protocol::names::{QueueName, SubscriberName};
use hqueue_protocol::stored::Naming;
use hqueue_protocol::text::{bracket_hint, trim};
pub(crate) use hqueue_protocol::values::{boolean, size_limit, ttl};
use hqueue_protocol::{duration, size};
use hqueue_storage::delayed::Recurrence;

use crate::stderr::warn;

/// No upper limit other than that of the type.
pub(crate) const UNLIMITED: i128 = i64::MAX as i128;

fn within<T: TryFrom<i128>>(number: Option<i128>, least: i128, most: i128) -> Option<T> {
    number.filter(|n| (least..=most).contains(n)).and_then(|n| T::try_from(n).ok())
}

fn limits(least: i128, most: i128) -> String {
    if most >= UNLIMITED { format!(", {least} or more") } else { format!(" from {least} to {most}") }
}

/// A whole number within limits. `kind` (`of messages`) may be empty.
pub(crate) fn number<T>(least: i128, most: i128, kind: &'static str) -> impl Fn(&str) -> Result<T, String> + Clone + Send + Sync
where
    T: TryFrom<i128>,
{
    move |text| {
        let space = if kind.is_empty() { "" } else { " " };
        within(trim(text).parse().ok(), least, most)
            .ok_or_else(|| format!("expected a whole number{space}{kind}{}", limits(least, most)))
    }
}

/// A byte size within limits.
pub(crate) fn bytes<T: TryFrom<i128>>(least: i128, most: i128) -> impl Fn(&str) -> Result<T, String> + Clone + Send + Sync {
    move |text| {
        within(size::parse(text).ok().map(i128::from), least, most)
            .ok_or_else(|| format!("expected a number of bytes{}, with an optional unit such as MB or MiB", limits(least, most)))
    }
}

/// A partition number.
pub(crate) fn partition(text: &str) -> Result<i16, String> {
    number(0, (i16::MAX - 1).into(), "")(text)
}

/// A duration within limits.
pub(crate) fn length(least: Duration, most: Duration) -> impl Fn(&str) -> Result<Duration, String> + Clone + Send + Sync {
    move |text| {
        let fits = duration::parse(text).ok().filter(|length| (least..=most).contains(length));
        let (least, most) = (duration::format(least), duration::format(most));
        fits.ok_or_else(|| format!("expected a duration from {least} to {most}, with a unit: ms, s, m, h or d"))
    }
}

/// An address to listen on. A host name resolves to its IPv4 address if it has one, because clients default to 127.0.0.1.
pub(crate) fn listen(text: &str) -> Result<SocketAddr, String> {
    const EXPECTED: &str = "expected HOST:PORT, such as localhost:9190, 127.0.0.1:9190, 0.0.0.0:9190 (all interfaces) or [::1]:9190, \
                            with a port from 0 (any free port) to 65535";
    let addresses = trim(text).to_socket_addrs().map_err(|error| format!("{error}; {EXPECTED}{}", bracket_hint(text)))?;
    addresses.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| EXPECTED.to_owned())
}

/// An address to connect to.
pub(crate) fn address(text: &str) -> Result<String, String> {
    let text = trim(text);
    if hqueue::is_address(text) {
        return Ok(text.to_owned());
    }
    Err(match bracket_hint(text) {
        "" => "expected an address as HOST:PORT, such as 10.0.0.5:9500 or consumer.example:9500, with a port from 1 to 65535"
            .to_owned(),
        hint => format!("expected HOST:PORT with a port from 1 to 65535{hint}"),
    })
}

/// The address of a subscriber's Thrift server.
pub(crate) fn endpoint(text: &str) -> Result<String, String> {
    let (is_tls, rest) = hqueue_protocol::dial::split_tls(trim(text));
    let rest = address(rest).map_err(|expected| format!("{expected}, or tls://HOST:PORT"))?;
    Ok(if is_tls { format!("tls://{rest}") } else { rest })
}

/// The name of a queue that is there.
pub(crate) fn queue(text: &str) -> Result<String, String> {
    QueueName::parse(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

/// The name of a queue that is to be made.
pub(crate) fn new_queue(text: &str) -> Result<String, String> {
    QueueName::parse_new(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

/// The name of a subscriber.
pub(crate) fn subscriber(text: &str) -> Result<String, String> {
    SubscriberName::parse(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

/// A topic: any bytes, within their limits.
pub(crate) fn topic() -> impl TypedValueParser<Value = OsString> {
    OsStringValueParser::new().try_map(|text| if is_topic(&text) { Ok(text) } else { Err(size_of_topic(&text)) })
}

/// Converts the topics of a filter, warning about any that look like a list or a pattern.
pub(crate) fn topic_filter(topics: &[OsString]) -> Vec<Bytes> {
    literal_topics(topics, "repeat --topic to select several topics, use --topic-prefix, or omit it to select all")
}

/// The same with other advice in the warning.
pub(crate) fn literal_topics(topics: &[OsString], advice: &str) -> Vec<Bytes> {
    let convert = |topic: &OsString| {
        check_literal(topic, advice);
        topic.clone().into_vec().into()
    };
    topics.iter().map(convert).collect()
}

/// Warns if a topic looks like a list or a pattern, or has spaces around it.
pub(crate) fn check_literal(topic: &OsStr, advice: &str) {
    let topic = topic.to_string_lossy();
    if topic.contains([',', '*']) {
        warn(format_args!("{topic:?} is one literal topic, not a list or a pattern; {advice}"));
    } else if trim(&topic) != topic {
        warn(format_args!("the whitespace in {topic:?} is part of the topic"));
    }
}

fn is_topic(text: &OsStr) -> bool {
    (1..=MAX_TOPIC_BYTES).contains(&text.as_bytes().len())
}

fn size_of_topic(text: &OsStr) -> String {
    format!("this topic has {} bytes; expected 1 to {MAX_TOPIC_BYTES}", text.as_bytes().len())
}

/// Says what to write instead of a cron expression that is easily misread. An invalid one is left for the broker to reject.
pub(crate) fn cron_warning(expression: &str) -> Option<String> {
    let naming = Naming { cron: Some(expression.to_owned()), ..Naming::default() };
    Recurrence::of(&naming).ok()??.warning()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_whole_and_within_limits() {
        let bytes = number::<u32>(1024, 16_000_000, "of bytes");
        assert_eq!((bytes("1024"), bytes("16000000")), (Ok(1024), Ok(16_000_000)));
        for bad in ["1023", "16000001", "1M", "1k", "1.5", "", "-1", "1_024", "99999999999999999999999999999999999999999", "٣"] {
            let error = bytes(bad).unwrap_err();
            assert!(error.contains("number of bytes from 1024 to 16000000"), "{bad}: {error}");
        }
        assert_eq!((partition("0"), partition("32766")), (Ok(0), Ok(32_766)));
        assert!(partition("32767").unwrap_err().contains("from 0 to 32766"));
        assert!(number::<i64>(1, UNLIMITED, "")("0").unwrap_err().contains("a whole number, 1 or more"));
        assert_eq!(["60", "90s", "1h30m", "7d"].map(ttl), [60, 90, 5400, 604_800].map(Ok));
        for bad in ["0", "0s", "1500ms", "1M", "9223372036854775808"] {
            assert!(ttl(bad).unwrap_err().contains("whole number of seconds"), "{bad}");
        }
        assert_eq!(number(1, UNLIMITED, "")("9223372036854775807"), Ok(i64::MAX));
    }

    #[test]
    fn sizes_have_units_and_limits() {
        let size = bytes::<usize>(1024, 16_000_000);
        assert_eq!(["1024", "1KiB", "15 MiB", "16MB"].map(&size), [1024, 1024, 15 << 20, 16_000_000].map(Ok));
        for bad in ["1023", "0", "", "MiB", "16MiB", "-1MiB", "99999999999999999999MiB", "17592186044416MiB"] {
            assert!(size(bad).unwrap_err().contains("from 1024 to 16000000"), "{bad}");
        }
    }

    #[test]
    fn lengths_of_time_have_units_and_limits() {
        let length = length(Duration::from_millis(100), Duration::from_secs(3600));
        assert_eq!((length("100ms"), length("1h")), (Ok(Duration::from_millis(100)), Ok(Duration::from_secs(3600))));
        for bad in ["99ms", "2h", "5", "", "-1s", "1h30m"] {
            assert!(length(bad).unwrap_err().contains("from 100ms to 1h, with a unit: ms, s, m, h or d"), "{bad}");
        }
    }

    #[test]
    fn addresses_say_their_form_and_the_ports() {
        assert!(listen("[::1]:0").is_ok() && listen("0.0.0.0:9190").is_ok());
        assert_eq!(listen("localhost:9190"), Ok(([127, 0, 0, 1], 9190).into()));
        for bad in ["9190", ":9190", "127.0.0.1", "127.0.0.1:65536"] {
            assert!(listen(bad).unwrap_err().contains("65535"), "{bad}");
        }
        assert!(address("localhost:9500").is_ok() && address("[::1]:1").is_ok());
        for bad in ["nonsense", "a:0", "::1:80", "a:65536", "http://a:1"] {
            assert!(address(bad).unwrap_err().contains("from 1 to 65535"), "{bad}");
        }
    }

    #[test]
    fn topics_have_a_size() {
        for (bytes, fits) in [(0, false), (1, true), (255, true), (256, false)] {
            let text = OsString::from("t".repeat(bytes));
            assert_eq!(is_topic(&text), fits);
            assert!(size_of_topic(&text).contains("255") && size_of_topic(&text).contains("topic"));
        }
    }
}
