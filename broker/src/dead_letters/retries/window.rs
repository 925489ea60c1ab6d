//! Decides which of a subscriber's pending letters are offered at a time. It does no I/O.
//!
//! Each task gets an equal part of the window, and half of that is kept for the first letters of keys. A task that cannot be sent,
//! because it is paused or has no worker, leaves the window. So does a key that has been deferred. One of their jobs asks again later.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_delivery::TopicId;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use crate::catalog::letter_format::Origin;
use crate::catalog::{PendingLetter, PendingLetters};
use crate::peer::job_calls::{AttemptEnding, Attempted};

/// A partition's worker takes this many retries, which keeps a large pool of handlers busy.
const SIZE: usize = hqueue_delivery::MAX_OFFERS / 2;
/// A task gets this many places however many tasks there are.
const MIN_TASK_QUOTA: usize = 4;
/// A fifth of the window, so that a key that has to wait leaves room for the others.
const KEY_QUOTA: usize = SIZE / 5;
/// Short enough that a new worker seems to start at once.
const HOLD_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its message has to be offered, from this time on.
    Unsent(Instant),
    Offered {
        is_running: bool,
    },
    Accepted,
    /// Its letter has to be replaced.
    Ended(AttemptEnding),
}

#[derive(Debug)]
pub(super) struct Place {
    pub letter: PendingLetter,
    pub stage: Stage,
}

/// Letters of a partition that cannot be sent for the same reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Held {
    Task(TopicId),
    Key(u32),
}

#[derive(Debug, Default)]
pub(super) struct Window {
    pub places: BTreeMap<Origin, Place>,
    /// What could not be sent in each partition, and when it is tried again.
    held: BTreeMap<(i16, Held), Instant>,
}

impl Window {
    /// Follows the letters that were removed, replaced or postponed.
    pub fn follow(&mut self, pending: &mut PendingLetters) {
        self.places.retain(|origin, place| {
            let Some(letter) = pending.get(*origin).filter(|letter| !letter.mark.is_cancelled()) else { return false };
            let earlier = std::mem::replace(&mut place.letter, letter);
            let is_replaced = (earlier.id, earlier.waits) != (letter.id, letter.waits);
            // If a command has replaced it, an attempt that is under way counts for the new letter.
            !is_replaced || matches!(place.stage, Stage::Offered { .. } | Stage::Accepted)
        });
        let running = self.places.iter().filter(|(_, place)| place.stage == Stage::Offered { is_running: true });
        pending.running = running.map(|(origin, _)| *origin).collect();
    }

    /// Adds the due letters that have room, oldest job first. Returns when the next of the others is due.
    pub fn fill(&mut self, pending: &PendingLetters, now_ms: i64, now: Instant) -> Option<i64> {
        let quota = (SIZE / pending.topic_count().max(1)).max(MIN_TASK_QUOTA);
        let mut by_task = BTreeMap::<TopicId, usize>::new();
        let mut by_key = BTreeMap::<u32, usize>::new();
        for place in self.places.values() {
            *by_task.entry(place.letter.topic).or_default() += 1;
            *by_key.entry(place.letter.key).or_default() += 1;
        }
        let mut full_tasks = by_task.values().filter(|places| **places >= quota).count();
        let mut next_due_ms = None;
        for (origin, letter) in pending.iter_from(MessageId::MIN) {
            if full_tasks == pending.topic_count() {
                break;
            } else if letter.mark.due_ms > now_ms {
                next_due_ms = Some(letter.mark.due_ms.min(next_due_ms.unwrap_or(i64::MAX)));
                continue;
            }
            let of_task = by_task.entry(letter.topic).or_default();
            let of_key = by_key.get(&letter.key).copied().filter(|_| letter.key != 0).unwrap_or(0);
            let room = if of_key == 0 { quota } else { quota / 2 };
            if *of_task >= room || of_key >= KEY_QUOTA || self.places.contains_key(&origin) {
                continue;
            }
            let groups = groups_of(origin, letter);
            if groups.iter().any(|group| self.held.get(group).is_some_and(|until| now < *until)) {
                continue;
            }
            for group in groups {
                self.held.entry(group).and_modify(|until| *until = now + HOLD_TIME);
            }
            *of_task += 1;
            full_tasks += usize::from(*of_task == quota);
            *by_key.entry(letter.key).or_default() += 1;
            self.places.insert(origin, Place { letter, stage: Stage::Unsent(now) });
        }
        // Their letters are gone.
        self.held.retain(|_, until| now < *until + 10 * HOLD_TIME);
        next_due_ms
    }

    /// Whether a letter waits for something other than its due time.
    pub fn is_active(&self) -> bool {
        !self.places.is_empty() || !self.held.is_empty()
    }

    pub fn apply(&mut self, origin: Origin, answer: Attempted, now: Instant) {
        let Some(place) = self.places.get_mut(&origin) else { return };
        let [task, key] = groups_of(origin, place.letter);
        place.stage = match answer {
            Attempted::Untried => {
                self.places.remove(&origin);
                self.held.insert(task, now + HOLD_TIME);
                return;
            }
            // A letter without a key is postponed alone.
            Attempted::Ended(AttemptEnding { is_key_waiting: true, wait: Some(wait), .. }) if place.letter.key != 0 => {
                self.places.remove(&origin);
                self.held.remove(&task);
                self.held.insert(key, now + wait);
                return;
            }
            // Its key has a later job in the worker, or the worker has no room.
            Attempted::Absent => Stage::Unsent(now + HOLD_TIME),
            Attempted::Queued => Stage::Offered { is_running: false },
            Attempted::Running => Stage::Offered { is_running: true },
            Attempted::Accepted => Stage::Accepted,
            Attempted::Ended(ending) => Stage::Ended(ending),
        };
        self.held.remove(&task);
        self.held.remove(&key);
    }
}

const fn groups_of((partition, _): Origin, letter: PendingLetter) -> [(i16, Held); 2] {
    [(partition, Held::Task(letter.topic)), (partition, Held::Key(letter.key))]
}
