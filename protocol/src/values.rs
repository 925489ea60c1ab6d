//! Parsers that flags, HTTP requests and definitions share. An error says what is expected, and the caller adds the field's name.

use crate::position::{BadPosition, Position};
use crate::text::{is_keyword, trim};
use crate::{duration, size};

/// A time to live, in seconds.
pub fn ttl(text: &str) -> Result<i64, String> {
    let ttl = duration::parse_seconds(text).ok().filter(|ttl| ttl.subsec_nanos() == 0 && !ttl.is_zero());
    ttl.and_then(|ttl| ttl.as_secs().try_into().ok())
        .ok_or_else(|| "expected a whole number of seconds, 1 or more, or a duration such as 90s, 1h30m or 7d".to_owned())
}

/// A duration, in milliseconds.
pub fn millis(text: &str) -> Result<i64, String> {
    let duration = duration::parse(text).map_err(|error| error.to_string())?;
    Ok(duration.as_millis().try_into().unwrap_or(i64::MAX))
}

/// What a named put does if its name is pending. Returns true for `keep`, and false for `replace`.
pub fn keeps_pending(text: &str) -> Result<bool, String> {
    let found = [("replace", false), ("keep", true)].into_iter().find(|(keyword, _)| is_keyword(text, keyword));
    found.map(|(_, keeps)| keeps).ok_or_else(|| "expected replace or keep".to_owned())
}

/// A size limit in bytes, where 0 means none.
pub fn size_limit(text: &str) -> Result<i64, String> {
    if is_keyword(text, "none") || is_keyword(text, "unlimited") {
        return Ok(0);
    }
    let bytes = size::parse(text).ok().and_then(|bytes| bytes.try_into().ok());
    bytes.ok_or_else(|| "expected a number of bytes, 0 or more, with an optional unit such as MB or MiB, or none".to_owned())
}

pub fn boolean(text: &str) -> Result<bool, String> {
    let is_any = |words: [&str; 6]| words.iter().any(|word| is_keyword(text, word));
    let is_true = is_any(["true", "t", "yes", "y", "on", "1"]);
    if is_true || is_any(["false", "f", "no", "n", "off", "0"]) { Ok(is_true) } else { Err("expected true or false".to_owned()) }
}

/// Splits a message header, `NAME=VALUE` or `Name: value`, at whichever separator comes first. A colon without a space is part of the
/// name, as in `urn:x=1`.
pub fn header(text: &[u8]) -> Option<(&str, &[u8])> {
    let (name, rest) =
        (0..text.len()).map(|at| text.split_at(at)).find(|(_, rest)| matches!(rest, [b'=', ..] | [b':', b' ', ..]))?;
    let value = rest.strip_prefix(b":").map(<[u8]>::trim_ascii).or(rest.get(1..))?;
    Some((std::str::from_utf8(name).ok().filter(|name| !name.is_empty())?, value))
}

/// Whether a range ends before it starts. The meaning of `latest` depends on the partition, so it is only compared with `earliest`.
pub fn is_reversed(start: Position, stop: Position, now_ms: i64) -> bool {
    stop == Position::Earliest || (stop != Position::Latest && start.resolve(now_ms, None) > stop.resolve(now_ms, None))
}

/// Whether a topic is empty, has spaces around it, or looks like a list or a pattern.
pub fn is_odd_topic(topic: &str) -> bool {
    topic.is_empty() || topic.contains([',', '*']) || trim(topic) != topic
}

/// When a delayed message is due, in milliseconds since 1970. It is rounded up, so that the message is never early.
pub fn due_time(text: &str) -> Result<i64, String> {
    if let Ok(time) = trim(text).parse::<jiff::Timestamp>() {
        return Ok(time.as_millisecond() + i64::from(time.subsec_nanosecond() % 1_000_000 > 0));
    }
    match text.parse() {
        Ok(Position::Time(ms)) => Ok(ms),
        Ok(_) | Err(BadPosition::Unknown(_)) => {
            Err("expected an RFC 3339 time such as 2027-01-31T09:00:00Z, or milliseconds since 1970".to_owned())
        }
        Err(error) => Err(error.to_string()),
    }
}
