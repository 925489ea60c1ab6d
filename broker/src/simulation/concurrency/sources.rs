//! The kinds of messages, and the limits that the options put on them.

use hqueue_protocol::generated::TPublishRequest;
use hqueue_protocol::stored::NAME_HEADER;

use crate::simulation::history::Label;

pub(super) const UNLIMITED: usize = usize::MAX;

/// The `key` of a label is an index into this list.
pub(super) const SOURCES: [Source; 11] = [
    Source { key: Key::Given("acme"), topic: "mail", name: None },
    Source { key: Key::Given("acme"), topic: "report", name: None },
    Source { key: Key::Given("acme"), topic: "report", name: Some("hourly") },
    Source { key: Key::Given("globex"), topic: "mail", name: None },
    Source { key: Key::Given("initech"), topic: "mail", name: None },
    Source { key: Key::Absent, topic: "mail", name: None },
    Source { key: Key::Absent, topic: "report", name: None },
    Source { key: Key::Absent, topic: "report", name: Some("daily") },
    Source { key: Key::Invented, topic: "mail", name: None },
    Source { key: Key::Invented, topic: "report", name: None },
    Source { key: Key::Invented, topic: "report", name: Some("weekly") },
];

#[derive(Clone, Copy)]
enum Key {
    Given(&'static str),
    Absent,
    Invented,
}

#[derive(Clone, Copy)]
pub(super) struct Source {
    key: Key,
    topic: &'static str,
    name: Option<&'static str>,
}

/// Messages that share a limit. If that is 1, they are also ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    Key(&'static str),
    Keyless,
    Name(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) per_key: usize,
    pub(super) is_keyless_parallel: bool,
}

impl Limits {
    pub(super) fn random() -> Self {
        Self { per_key: fastrand::choice([1, 2, 3, UNLIMITED]).unwrap(), is_keyless_parallel: fastrand::bool() }
    }

    pub(super) const fn of(self, group: Group) -> usize {
        match group {
            Group::Key(_) => self.per_key,
            Group::Keyless if self.is_keyless_parallel => UNLIMITED,
            Group::Keyless | Group::Name(_) => 1,
        }
    }

    /// Whether the same messages are ordered under both.
    pub(super) const fn orders_like(self, other: Self) -> bool {
        (self.per_key == 1) == (other.per_key == 1) && self.is_keyless_parallel == other.is_keyless_parallel
    }

    pub(super) fn options(self) -> [(String, String); 2] {
        let per_key = if self.per_key == UNLIMITED { "unlimited".to_owned() } else { self.per_key.to_string() };
        let keyless = if self.is_keyless_parallel { "parallel" } else { "ordered" };
        [("concurrency-per-key".to_owned(), per_key), ("keyless".to_owned(), keyless.to_owned())]
    }
}

pub(super) fn groups(label: Label) -> impl Iterator<Item = Group> {
    let source = SOURCES[usize::from(label.key)];
    let of_key = match source.key {
        Key::Given(key) => Some(Group::Key(key)),
        Key::Absent => Some(Group::Keyless),
        Key::Invented => None,
    };
    of_key.into_iter().chain(source.name.map(Group::Name))
}

/// A put that may be repeated.
pub(super) fn request(label: Label) -> TPublishRequest {
    let source = SOURCES[usize::from(label.key)];
    let mut message = label.message(0);
    message.topic = Some(source.topic.into());
    message.headers = source.name.map(|name| [(NAME_HEADER.to_owned(), name.into())].into());
    // A limit applies within a partition, so each group has to stay in one.
    let (key, partition) = match source.key {
        Key::Given(key) => (Some(key.as_bytes().to_vec()), None),
        Key::Absent => (None, Some(0_i16)),
        Key::Invented => (Some(format!("hq-any-{}", label.number).into_bytes()), source.name.and(Some(0))),
    };
    let idempotency_key = label.number.to_string().into_bytes();
    TPublishRequest::new(vec![message], partition, key, idempotency_key, None, None, None, None, None, None)
}
