//! What makes two unique jobs equal. `sdk/protocol.md` defines the hash for all languages.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use ring::digest::{Context, SHA256};
use serde_json::value::RawValue;

use crate::key::{KEY_HEADER, is_invented};
use crate::stored::{StoredMessage, is_tracing_header};

/// The header that makes a job unique. Its value is the job's [`UniqueHash`].
pub const UNIQUE_HEADER: &str = "hq-unique";
/// Starts the key of a unique job that has no other. Unlike an invented key, it chooses a partition and orders its jobs.
const KEY_PREFIX: &str = "hq-unique-";

/// The key and the hash are no further headers. The others have an id that differs in every job.
const IGNORED_HEADERS: [&str; 5] = [KEY_HEADER, UNIQUE_HEADER, "hq-delayed", "hq-outbox", "django-task-id"];
/// A parsed value can take 30 times the memory of its text, so a larger one counts byte for byte.
const MAX_PARSED_BYTES: usize = 64 << 10;
/// Deeper members keep their order. Each level reads its text once more, and takes a frame of the stack.
const MAX_DEPTH: usize = 32;

/// A hash of a job's task, key, arguments and headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UniqueHash([u8; 16]);

impl UniqueHash {
    /// The hash that a producer sends. `key` is empty if the job has none. A value that is not JSON counts as it is.
    #[must_use]
    pub fn new<'a>(task: &[u8], key: &[u8], value: &[u8], headers: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Self {
        Self::of_parts(&[task, real_key(key).unwrap_or_default(), &with_sorted_members(value)], headers)
    }

    /// The broker's own hash of a stored job, or `None` if that is not unique. It is not the one in the header, which any producer can
    /// choose, but it includes that.
    #[must_use]
    pub fn of_stored(message: &StoredMessage<'_>) -> Option<Self> {
        let claimed = message.header(UNIQUE_HEADER)?;
        let key = message.header(KEY_HEADER).unwrap_or_default();
        Some(Self::of_parts(&[claimed, message.topic, key, &with_sorted_members(message.value)], message.headers()))
    }

    /// The key that the job is stored with, if it was given this one.
    #[must_use]
    pub fn key(self, given: &[u8]) -> Vec<u8> {
        real_key(given).map_or_else(|| format!("{KEY_PREFIX}{self}").into_bytes(), Vec::from)
    }

    fn of_parts<'a>(parts: &[&[u8]], headers: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Self {
        let counts = |name: &str| !IGNORED_HEADERS.contains(&name) && !is_tracing_header(name);
        let mut headers: Vec<_> = headers.into_iter().filter(|(name, _)| counts(name)).collect();
        headers.sort_by_key(|(name, _)| *name);
        let mut context = Context::new(&SHA256);
        let mut add = |part: &[u8]| {
            context.update(&u32::try_from(part.len()).unwrap_or(u32::MAX).to_be_bytes());
            context.update(part);
        };
        parts.iter().copied().for_each(&mut add);
        for (name, value) in headers {
            add(name.as_bytes());
            add(value);
        }
        Self(context.finish().as_ref().first_chunk().copied().unwrap_or_default())
    }
}

impl fmt::Display for UniqueHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// Whether this key is a job's hash, against which anybody can test a guess of the arguments.
#[must_use]
pub fn is_hash(key: &[u8]) -> bool {
    key.starts_with(KEY_PREFIX.as_bytes())
}

/// A handler may pass on the invented key of its own job.
fn real_key(key: &[u8]) -> Option<&[u8]> {
    Some(key).filter(|key| !key.is_empty() && !is_invented(key))
}

/// The same JSON without spaces, and with sorted members. Numbers keep their digits, because two that differ may round to one float.
fn with_sorted_members(json: &[u8]) -> Cow<'_, [u8]> {
    if json.len() > MAX_PARSED_BYTES {
        return json.into();
    }
    let sorted = serde_json::from_slice(json).ok().and_then(|value| Sorted::of(value, 0));
    sorted.and_then(|sorted| serde_json::to_vec(&sorted).ok()).map_or(json.into(), Cow::Owned)
}

#[derive(serde::Serialize)]
#[serde(untagged)]
enum Sorted<'a> {
    Object(BTreeMap<String, Self>),
    Array(Vec<Self>),
    Text(String),
    Other(&'a RawValue),
}

impl<'a> Sorted<'a> {
    fn of(value: &'a RawValue, depth: usize) -> Option<Self> {
        let text = value.get();
        let inner = |value| Self::of(value, depth + 1);
        Some(match text.as_bytes().first()? {
            b'{' if depth < MAX_DEPTH => {
                let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
                Self::Object(members.into_iter().map(|(name, value)| Some((name, inner(value)?))).collect::<Option<_>>()?)
            }
            b'[' if depth < MAX_DEPTH => {
                let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
                Self::Array(items.into_iter().map(inner).collect::<Option<_>>()?)
            }
            b'"' if text.contains('\\') => Self::Text(serde_json::from_str(text).ok()?),
            _ => Self::Other(value),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_value(value: &str) -> UniqueHash {
        UniqueHash::new(b"index", b"", value.as_bytes(), [])
    }

    /// The table in `sdk/protocol.md`.
    #[test]
    fn vectors() {
        assert_eq!(of_value(r#"{ "script": "\u00e9" }"#).to_string(), "8a91fda093bd2604134ea6b0f056d4f3");
        let headers = [("traceparent", &b"1"[..]), ("tenant", b"acme")];
        let hash = UniqueHash::new(b"index", b"doc-7", br#"{"b":[{"y":1,"x":2}],"a":null}"#, headers);
        assert_eq!(hash.to_string(), "5cc50cca4573bc4654bcd6d95f5b7d5c");
    }

    #[test]
    fn values_that_a_task_could_tell_apart_differ() {
        let deep = |inner: &str| format!("{}{inner}{}", "[".repeat(30_000), "]".repeat(30_000));
        for (one, other) in [
            ("123456789012345678901234", "123456789012345678901235"),
            ("1", "1.0"),
            ("[1,2]", "[2,1]"),
            ("not json", "not  json"),
            (r#""\ud800""#, r#""\ud801""#),
            (&deep("1"), &deep("2")),
        ] {
            assert_ne!(of_value(one), of_value(other));
        }
    }
}
