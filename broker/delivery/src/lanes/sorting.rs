//! Which lane a message joins under key ordering.
//!
//! | The message has | Without `hq-name` | With it |
//! |---|---|---|
//! | A key, and the limit is 1 | The key's ordered lane | The same |
//! | A key, and a higher limit | The key's parallel lane | The name's ordered lane, within the key's limit |
//! | No key, with `--keyless ordered` | The ordered lane of the empty key | The same |
//! | No key otherwise, or an invented one | The topic's parallel lane | The name's ordered lane |
//!
//! A unique job has a key. If that is parallel, the job's hash counts as its name, so that equal jobs never run at the same time.

use hqueue_protocol::key::{KEY_HEADER, is_invented};
use hqueue_protocol::stored::{NAME_HEADER, StoredMessage};
use hqueue_protocol::unique::UNIQUE_HEADER;

/// The options that let messages of one lane run in parallel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parallelism {
    /// The most calls of one key.
    pub per_key: u32,
    pub is_keyless_parallel: bool,
}

/// The part of [`Parallelism`] that decides the lanes. A change of it regroups them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Sorting {
    pub are_keys_parallel: bool,
    pub is_keyless_parallel: bool,
}

/// What the messages of a lane have in common.
#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    OrderedKey(&'a [u8]),
    ParallelKey(&'a [u8]),
    Topic(&'a [u8]),
    Name { name: &'a [u8], key: Option<&'a [u8]> },
}

/// Messages without the header have the empty key.
pub fn key_of<'a>(message: &StoredMessage<'a>) -> &'a [u8] {
    message.header(KEY_HEADER).unwrap_or_default()
}

impl Parallelism {
    pub const NONE: Self = Self::new(1, false);

    pub const fn new(per_key: u32, is_keyless_parallel: bool) -> Self {
        Self { per_key, is_keyless_parallel }
    }

    /// Whether a change to `other` sorts the messages into new lanes.
    pub fn regroups(self, other: Self) -> bool {
        self.sorting() != other.sorting()
    }

    pub(crate) const fn sorting(self) -> Sorting {
        Sorting { are_keys_parallel: self.per_key > 1, is_keyless_parallel: self.is_keyless_parallel }
    }
}

impl Sorting {
    pub fn subject_of<'a>(self, message: &StoredMessage<'a>) -> Subject<'a> {
        let key = key_of(message);
        let is_keyless = is_invented(key) || (key.is_empty() && self.is_keyless_parallel);
        let subject = if is_keyless { Subject::Topic(message.topic) } else { self.subject_of_key(key) };
        if !matches!(subject, Subject::OrderedKey(_))
            && let Some(name) = message.header(NAME_HEADER).or_else(|| (!is_keyless).then(|| message.header(UNIQUE_HEADER))?)
        {
            return Subject::Name { name, key: (!is_keyless).then_some(key) };
        }
        subject
    }

    pub const fn subject_of_key(self, key: &[u8]) -> Subject<'_> {
        if self.are_keys_parallel && !key.is_empty() { Subject::ParallelKey(key) } else { Subject::OrderedKey(key) }
    }
}
