//! The kinds of messages, and the limits that the options put on them.

use hqueue_protocol::generated::TPublishRequest;
use hqueue_protocol::stored::NAME_HEADER;

use crate::simulation::history::Label;

pub(super) const UNLIMITED: usize = usize::MAX;
pub(super) const TOPICS: [&str; 3] = ["mail", "report", "export"];
/// Under `Ordering::Partition`, the sources alternate between this many partitions.
const ORDERED_PARTITIONS: i16 = 2;

/// The `key` of a label is an index into this list.
pub(super) const SOURCES: [Source; 13] = [
    Source { key: Key::Given("acme"), topic: "mail", name: None },
    Source { key: Key::Given("acme"), topic: "report", name: None },
    Source { key: Key::Given("acme"), topic: "report", name: Some("hourly") },
    Source { key: Key::Given("globex"), topic: "mail", name: None },
    Source { key: Key::Given("globex"), topic: "export", name: None },
    Source { key: Key::Given("initech"), topic: "mail", name: None },
    Source { key: Key::Absent, topic: "mail", name: None },
    Source { key: Key::Absent, topic: "report", name: None },
    Source { key: Key::Absent, topic: "report", name: Some("daily") },
    Source { key: Key::Invented, topic: "mail", name: None },
    Source { key: Key::Invented, topic: "report", name: None },
    Source { key: Key::Invented, topic: "report", name: Some("weekly") },
    Source { key: Key::Invented, topic: "export", name: None },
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
    Partition(i16),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ordering {
    Partition,
    Key,
    None,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) ordering: Ordering,
    pub(super) per_key: usize,
    pub(super) is_keyless_parallel: bool,
}

impl Limits {
    pub(super) fn random() -> Self {
        Self {
            ordering: Ordering::Key,
            per_key: fastrand::choice([1, 2, 3, UNLIMITED]).unwrap(),
            is_keyless_parallel: fastrand::bool(),
        }
    }

    pub(super) const fn of_ordering(ordering: Ordering) -> Self {
        Self { ordering, per_key: 1, is_keyless_parallel: false }
    }

    pub(super) const fn of(self, group: Group) -> usize {
        match group {
            Group::Key(_) => self.per_key,
            Group::Keyless if self.is_keyless_parallel => UNLIMITED,
            Group::Keyless | Group::Name(_) | Group::Partition(_) => 1,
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

impl Ordering {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Partition => "partition",
            Self::Key => "key",
            Self::None => "none",
        }
    }

    pub(super) fn choose_partitions(self) -> i16 {
        if self == Self::Partition { ORDERED_PARTITIONS } else { fastrand::i16(1..3) }
    }

    pub(super) fn groups(self, label: Label) -> impl Iterator<Item = Group> {
        let source = SOURCES[usize::from(label.key)];
        let of_key = match source.key {
            Key::Given(key) => Some(Group::Key(key)),
            Key::Absent => Some(Group::Keyless),
            Key::Invented => None,
        };
        let groups = match self {
            Self::Partition => [Some(Group::Partition(ordered_partition(label))), None],
            Self::Key => [of_key, source.name.map(Group::Name)],
            Self::None => [None, None],
        };
        groups.into_iter().flatten()
    }
}

fn ordered_partition(label: Label) -> i16 {
    i16::from(label.key) % ORDERED_PARTITIONS
}

pub(super) fn topic(label: Label) -> &'static str {
    SOURCES[usize::from(label.key)].topic
}

/// A put that may be repeated.
pub(super) fn request(label: Label, ordering: Ordering) -> TPublishRequest {
    let source = SOURCES[usize::from(label.key)];
    let mut message = label.message(0);
    message.topic = Some(source.topic.into());
    message.headers = source.name.map(|name| [(NAME_HEADER.to_owned(), name.into())].into());
    // A limit applies within a partition, so each group has to stay in one.
    let (key, partition) = match source.key {
        _ if ordering == Ordering::Partition => (None, Some(ordered_partition(label))),
        Key::Given(key) => (Some(key.as_bytes().to_vec()), None),
        Key::Absent => (None, Some(0_i16)),
        Key::Invented => (Some(format!("hq-any-{}", label.number).into_bytes()), source.name.and(Some(0))),
    };
    let idempotency_key = label.number.to_string().into_bytes();
    TPublishRequest::new(vec![message], partition, key, idempotency_key, None, None, None, None, None, None, None)
}
