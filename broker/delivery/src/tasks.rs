//! Which workers run which topics, and under what policy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::{Ordering, Replayed, SubscriptionConfig};
use siphasher::sip::SipHasher13;

/// This `--max-span`, which is the default and the largest, sets no limit.
pub const UNLIMITED_SPAN: u32 = 1_000_000;

/// A hash of a topic. It is the same in every release, because the record sorts rows by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicId(pub u64);

/// A topic that lanes wait for.
#[derive(Debug, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: Box<[u8]>,
}

/// What a task replaces of its subscriber's options. `TTask` in the IDL describes the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskPolicy {
    pub attempts: Option<u32>,
    pub retry_min: Option<Duration>,
    pub retry_max: Option<Duration>,
    pub timeout: Option<Duration>,
    pub expires: Option<Duration>,
    pub skips_missed: bool,
}

/// The tasks of one worker.
pub type TaskList = BTreeMap<TopicId, TaskPolicy>;

/// The topics that a subscriber can be sent at the moment.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Roster {
    pub paused: BTreeSet<TopicId>,
    /// The tasks of all workers together. It is `None` if some endpoint takes every topic.
    pub known: Option<BTreeSet<TopicId>>,
    /// The known tasks that some worker lacks.
    pub partial: BTreeSet<TopicId>,
}

/// Why the messages of a topic are not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unserved {
    Paused,
    NoWorker,
}

/// The endpoint that a call is for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Recipient<'a> {
    /// `None` if it takes every topic.
    pub tasks: Option<&'a TaskList>,
    /// The time since 1970, unless the clock is doubted. Without it, no job is skipped.
    pub wall_ms: Option<i64>,
    /// These messages are not skipped either.
    pub replayed: Option<Replayed>,
    /// Without it, the call goes to the task with the oldest message.
    pub grant: Option<Grant>,
}

/// What the calls of a subscriber are divided among.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Share {
    /// `None` for a subscriber without tasks.
    pub task: Option<TopicId>,
    /// A redrive has a share of its own, so that it neither waits for a backlog nor stops one.
    pub is_redrive: bool,
}

/// A partition's permission to make the next call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    pub share: Share,
    /// How many partitions have work.
    pub partitions: u32,
}

/// The endpoints that a partition has work for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Wanted {
    #[default]
    Any,
    /// Those that take one of these topics.
    Topics(Vec<TopicId>),
}

/// Why a job was finished without running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stale {
    Expired,
    /// A later occurrence of its schedule is waiting.
    Missed,
    /// It is unique, and an equal job has done its work.
    Duplicate,
}

/// Whether outages are judged for each task. They are not if any job that waits could hold up its whole partition.
pub fn has_task_outages(options: &SubscriptionConfig) -> bool {
    options.ordering != Ordering::Partition && options.max_span >= UNLIMITED_SPAN
}

impl TopicId {
    pub fn of(topic: &[u8]) -> Self {
        Self(SipHasher13::new().hash(topic))
    }
}

impl Topic {
    pub fn new(name: &[u8]) -> Arc<Self> {
        Arc::new(Self { id: TopicId::of(name), name: name.into() })
    }
}

impl Roster {
    /// Sets the tasks from the list of each endpoint, which is `None` if that takes every topic.
    pub fn set_tasks<'a>(&mut self, lists: impl Iterator<Item = Option<&'a TaskList>>) {
        let lists = lists.collect::<Option<Vec<_>>>().unwrap_or_default();
        let known: BTreeSet<TopicId> = lists.iter().flat_map(|list| list.keys()).copied().collect();
        self.partial = known.iter().copied().filter(|topic| lists.iter().any(|list| !list.contains_key(topic))).collect();
        self.known = (!lists.is_empty()).then_some(known);
    }

    /// False if every endpoint is known to take this topic now.
    #[inline]
    pub(crate) fn restricts(&self, topic: TopicId) -> bool {
        !self.knows(topic) || self.paused.contains(&topic) || self.partial.contains(&topic)
    }

    #[inline]
    pub(crate) fn knows(&self, topic: TopicId) -> bool {
        self.known.as_ref().is_some_and(|known| known.contains(&topic))
    }

    pub fn why_unserved(&self, topic: TopicId) -> Option<Unserved> {
        if self.paused.contains(&topic) {
            Some(Unserved::Paused)
        } else if self.known.as_ref().is_some_and(|known| !known.contains(&topic)) {
            Some(Unserved::NoWorker)
        } else {
            None
        }
    }
}

impl Unserved {
    /// Says in a few words what is wrong with this topic.
    pub fn describe(self, topic: &[u8]) -> String {
        let topic = hqueue_protocol::text::escaped(topic);
        match self {
            Self::Paused => format!("topic {topic} is paused"),
            Self::NoWorker => format!("unknown task {topic}, which no running worker has"),
        }
    }
}

impl Wanted {
    /// Whether an endpoint with these tasks is among them.
    pub fn includes(&self, tasks: Option<&TaskList>) -> bool {
        match (self, tasks) {
            (Self::Topics(topics), Some(tasks)) => topics.iter().any(|topic| tasks.contains_key(topic)),
            _ => true,
        }
    }
}
