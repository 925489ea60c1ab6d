//! What a lane is waiting for. The numbers of the classes are part of the record's format.

use std::time::Duration;

use hqueue_metadata::Ordering;
use hqueue_protocol::stored::StoredMessage;
use tokio::time::Instant;

use super::naming::{LaneId, Naming};
use super::setback::{Cause, Wake};
use super::sorting::Sorting;
use crate::ids::Ordinal;

/// Lanes of a class are sorted by age or, if they wait for a time, by that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Class(u8);

/// A set of classes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Classes(u64);

/// Nanoseconds on a clock that continues across restarts and owners.
#[derive(Clone, Copy, Debug)]
pub struct Timeline {
    pub instant: Instant,
    pub time: u64,
}

/// Everything outside a lane that decides its class.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// The ordering by which the lanes of this generation were formed.
    pub ordering: Ordering,
    pub sorting: Sorting,
    /// Some lane has been parallel, named or detached, or has waited for a topic.
    pub has_parallel: bool,
    /// The most calls of a parallel key.
    pub limit: u32,
    pub naming: Naming,
    /// The time between two messages of a key.
    pub interval: Option<Duration>,
    pub now: Instant,
    pub timeline: Timeline,
    /// Messages with lower ids were finished before the record was loaded.
    pub finished_below: Ordinal,
    pub expired_below: Ordinal,
    /// Messages with lower ids are older than `--give-up-after`.
    pub given_up_below: Ordinal,
}

impl Rules {
    /// The same names and clock, with no message counting as finished, expired or given up.
    pub const fn afresh(self) -> Self {
        Self { finished_below: 0, expired_below: 0, given_up_below: 0, ..self }
    }

    /// The lane that a message joins. It is `None` if that is a loose lane, or the message is needed and unknown.
    pub fn lane_of(&self, message: Option<&StoredMessage<'_>>) -> Option<LaneId> {
        match self.ordering {
            Ordering::Partition => Some(self.lane_of_key(&[])),
            Ordering::Key => message.map(|message| self.naming.of(self.sorting.subject_of(message))),
            Ordering::None => None,
        }
    }

    /// The lane with a key's backlog.
    pub fn lane_of_key(&self, key: &[u8]) -> LaneId {
        self.naming.of(self.sorting.subject_of_key(key))
    }
}

impl Class {
    /// Classes 0 to 22 are *clean*: ready, and without a failure. A stored lane may be in any of them, by the size of its
    /// backlog. It moves to one of the four below when it is loaded.
    ///
    /// This one has the keys with a single message, and all clean lanes of the other orderings.
    pub const FIRST: Self = Self(0);
    /// Its key has several messages, and has had no turn since it was idle.
    pub const NEW: Self = Self(1);
    /// Its key has had a turn, and waits in the line for an even or an odd round.
    pub const EVEN: Self = Self(4);
    pub const ODD: Self = Self(3);
    /// Only in the record: ready, but waiting for a topic or behind many other lanes of its group.
    pub const PARKED: Self = Self(23);
    /// Ready, after an unsuccessful call that another message has led. A task's job is also here instead of in `FAILED` if it
    /// holds up others.
    pub const SUSPECT: Self = Self(24);
    /// Ready, after an attempt or a wait that the handler chose.
    pub const RETRY: Self = Self(25);
    /// Ready, after a failure that may be the endpoint's.
    pub const FAILED: Self = Self(26);
    /// Its first message has to be stored as a dead letter.
    pub const DEAD: Self = Self(27);
    pub const BLOCKED: Self = Self(28);
    /// Its messages have to be sorted into lanes, because it was formed under another ordering or filter, or is the overflow lane.
    pub const FORMER: Self = Self(29);
    /// Classes 30 to 37 wait for a backoff or a rate limit, and differ in their [`Wake`].
    pub(super) const BACKOFF: Self = Self(30);
    /// It waits for a time that the handler chose.
    pub const POSTPONED: Self = Self(38);
    /// It waits for a time after its message's expiry.
    pub const OUTLASTING: Self = Self(39);
    pub const COUNT: usize = 40;

    pub fn from_number(number: u8) -> Option<Self> {
        (usize::from(number) < Self::COUNT).then_some(Self(number))
    }

    pub(super) const fn backoff(wake: Wake) -> Self {
        Self(Self::BACKOFF.0 + wake.bits())
    }

    pub const fn number(self) -> u8 {
        self.0
    }

    pub const fn is_clean(self) -> bool {
        self.0 < Self::PARKED.0
    }

    pub const fn is_ready(self) -> bool {
        self.0 < Self::DEAD.0
    }

    pub const fn is_timed(self) -> bool {
        self.0 >= Self::BACKOFF.0
    }
}

impl Classes {
    pub const ALL: Self = Self((1 << Class::COUNT) - 1);
    pub const CLEAN: Self = Self((1 << Class::PARKED.0) - 1);
    /// The clean classes that go before the line.
    pub const FRESH: Self = Self::of(Class::FIRST).with(Class::NEW);
    pub const LINE: Self = Self::of(Class::EVEN).with(Class::ODD);
    pub const TIMED: Self = Self(Self::ALL.0 & !((1 << Class::BACKOFF.0) - 1));
    /// Ready, but held back while the endpoint seems to be down.
    pub const THROTTLED: Self = Self::of(Class::SUSPECT).with(Class::FAILED);

    /// Ready, after an unsuccessful call that the first message has led.
    pub const RETRIES: Self = Self::of(Class::RETRY).with(Class::FAILED);
    /// The first message may wait for another attempt.
    pub const SET_BACK: Self = Self::TIMED.or(Self::RETRIES).with(Class::BLOCKED);

    pub const fn of(class: Class) -> Self {
        Self(1 << class.0)
    }

    /// The classes whose lanes may stop waiting because of this.
    pub fn woken_by(cause: Cause) -> Self {
        match cause {
            Cause::Resume => Self::TIMED.with(Class::BLOCKED),
            Cause::NewOptions => Self::TIMED.with(Class::BLOCKED).without(Self::of(Class::POSTPONED)),
            _ => {
                let wakes = (0..Wake::COUNT).filter(|bits| Wake::from_bits(*bits).has(cause));
                wakes.map(|bits| Class(Class::BACKOFF.0 + bits)).collect()
            }
        }
    }

    pub const fn with(self, class: Class) -> Self {
        self.or(Self::of(class))
    }

    pub const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub const fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub const fn has(self, class: Class) -> bool {
        !self.and(Self::of(class)).is_empty()
    }

    pub fn iter(self) -> impl Iterator<Item = Class> + Clone {
        let mut bits = self.and(Self::ALL).0;
        std::iter::from_fn(move || {
            let class = Class::from_number(u8::try_from(bits.trailing_zeros()).ok()?)?;
            bits &= bits - 1;
            Some(class)
        })
    }
}

impl FromIterator<Class> for Classes {
    fn from_iter<I: IntoIterator<Item = Class>>(classes: I) -> Self {
        classes.into_iter().fold(Self::default(), Self::with)
    }
}

impl Timeline {
    pub fn time_of(self, instant: Instant) -> u64 {
        let nanos = |duration: Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        match instant.checked_duration_since(self.instant) {
            Some(later) => self.time.saturating_add(nanos(later)),
            None => self.time.saturating_sub(nanos(self.instant - instant)),
        }
    }

    pub fn instant_of(self, time: u64) -> Instant {
        let distance = Duration::from_nanos(time.abs_diff(self.time));
        let instant = if time >= self.time { self.instant.checked_add(distance) } else { self.instant.checked_sub(distance) };
        instant.unwrap_or(self.instant)
    }
}
