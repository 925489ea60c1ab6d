//! One queue of messages, and the state of its first message.

use std::sync::Arc;

use tokio::time::Instant;

use super::backlog::Backlog;
use super::class::{Class, Classes, Rules};
use super::patch::Patch;
use super::setback::{Cause, FailureCounts, History, Setback, Wake};
use super::sorting::Subject;
use super::turns::Round;
use super::wait_end::WaitEnd;
use crate::ids::{Mark, Ordinal};
use crate::tasks::{Roster, Topic, TopicId};

/// The memory of a lane without its runs: the lane itself, its entries in the map and two indexes, and the allocator's overhead.
pub const LANE_BYTES: usize = size_of::<Lane>() + 192;
/// Longer keys are truncated, since they are kept only for display.
const MAX_KEY_BYTES: usize = 256;
/// The generation of a lane of unsorted messages. It is never the current one, so such a lane is regrouped after a restart.
const UNSORTED: u32 = u32::MAX;
/// A lane's own row has up to this many runs. So a short backlog is loaded with its lane, and no piece is smaller than that.
pub const INLINE_RUNS: usize = 16;
/// Estimates of the encoded sizes: of a row without its runs, key and error, and of a run.
const ROW_BYTES: usize = 160;
pub const ENCODED_RUN_BYTES: usize = 12;
/// A key with this many messages has a backlog. Fewer are usual for one order or session.
pub const MIN_BACKLOG: u64 = 8;
pub const GIVEN_UP: &str = "it was not finished in time (--give-up-after)";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Key,
    Partition,
    /// A single run that no other message is ordered after.
    Loose,
    /// The messages of a parallel key or topic that have not been sent. It is never in a call, because a call detaches its messages.
    Parallel,
    /// A loose lane that has left a parallel one, and stays in its group.
    Detached,
    /// The messages with one `hq-name` or `hq-unique`, in order. If they have a key, it is in the key's group.
    Named,
}

/// What the record has of a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    pub class: Class,
    pub order: u64,
    pub place: Ordinal,
    pub count: u64,
    /// The size of its rows' value.
    pub bytes: u32,
}

/// The newest jobs of a lane, as far as they have one task. Once the earlier jobs have ended, this shows that no other task is waiting.
#[derive(Clone, Copy, Debug)]
pub struct LastTask {
    pub task: TopicId,
    pub from: Ordinal,
    /// The job at `from` is an occurrence of a schedule. Each occurrence begins a new `LastTask`.
    pub is_occurrence: bool,
}

#[derive(Clone, Debug)]
pub struct Lane {
    pub kind: Kind,
    pub key: Option<Arc<[u8]>>,
    /// The topic of its first message, if it waits in that topic's pool. See `topics.rs`.
    pub topic: Option<Arc<Topic>>,
    /// Its messages below this id have that topic. Later ones may have any.
    pub topic_to: Ordinal,
    /// That topic is paused, or some endpoint does not take it.
    pub is_restricted: bool,
    /// Only an ordered key has this, and the record does not keep it.
    pub last_task: Option<LastTask>,
    pub generation: u32,
    pub backlog: Backlog,
    /// The round of its next turn, or `None` if it has had no turn since it was empty.
    pub round: Option<Round>,
    pub setback: Option<Box<Setback>>,
    /// When its last message counts as sent, for `--rate-per-key`.
    pub sent: Option<Instant>,
    /// It outlasts the message that has waited, because those after it were not due any earlier.
    pub wait_end: WaitEnd,
    /// The id after its last message in a call. If that message has been set aside, this still keeps the lane out of other calls.
    pub flight: Option<Ordinal>,
    /// Its key has both an ordinary and a redriven lane, and the other one goes first.
    pub is_lent: bool,
    /// The ids below this one have to be loaded from the record.
    pub needed_to: Ordinal,
    /// False while the record may have earlier messages of this lane.
    pub is_resolved: bool,
    pub class: Class,
    /// Its position within the class.
    pub order: u64,
    pub stored: Option<Stored>,
    /// It differs from the record in more than messages that were added.
    pub is_changed: bool,
    /// Messages have moved between this lane and another, so both have to be stored in the same write.
    pub is_linked: bool,
    /// A write that has it is not confirmed yet.
    pub is_in_write: bool,
    /// It is stored with the parked lanes of its group for as long as it is ready.
    pub is_parked: bool,
}

impl Stored {
    pub const fn is_ready_below(self, place: Ordinal) -> bool {
        self.class.is_ready() && self.place < place
    }
}

impl Kind {
    pub const fn is_loose(self) -> bool {
        matches!(self, Self::Loose | Self::Detached)
    }

    /// Whether new messages find it by their key, topic or name.
    pub const fn has_subject(self) -> bool {
        matches!(self, Self::Key | Self::Parallel | Self::Named)
    }
}

impl Lane {
    pub fn new(kind: Kind, generation: u32) -> Self {
        Self {
            kind,
            key: None,
            topic: None,
            topic_to: 0,
            is_restricted: false,
            last_task: None,
            generation,
            backlog: Backlog::default(),
            round: None,
            setback: None,
            sent: None,
            wait_end: WaitEnd::NONE,
            flight: None,
            is_lent: false,
            needed_to: 0,
            is_resolved: true,
            class: Class::FIRST,
            order: 0,
            stored: None,
            is_changed: false,
            is_linked: false,
            is_in_write: false,
            is_parked: false,
        }
    }

    pub fn of(subject: Subject<'_>, generation: u32) -> Self {
        let (kind, key) = match subject {
            Subject::OrderedKey(key) => (Kind::Key, Some(key)),
            Subject::ParallelKey(key) => (Kind::Parallel, Some(key)),
            Subject::Topic(_) => (Kind::Parallel, None),
            Subject::Name { key, .. } => (Kind::Named, key),
        };
        let mut lane = Self::new(kind, generation);
        lane.key = key.map(|key| key.get(..MAX_KEY_BYTES).unwrap_or(key).into());
        lane
    }

    /// A lane for messages of any key that have not been in their own lanes yet.
    pub fn unsorted() -> Self {
        Self::new(Kind::Partition, UNSORTED)
    }

    pub const fn is_unsorted(&self) -> bool {
        self.generation == UNSORTED
    }

    pub fn key(&self) -> Option<&[u8]> {
        self.key.as_deref()
    }

    /// The key of all its messages, which is empty if they have none. It is `None` if they may differ, or it may have been truncated.
    pub fn whole_key(&self) -> Option<&[u8]> {
        let key = self.key().unwrap_or_default();
        (!matches!(self.kind, Kind::Partition | Kind::Loose) && key.len() < MAX_KEY_BYTES).then_some(key)
    }

    /// The topic of all its messages, if they are known to have the same.
    pub fn sole_topic(&self) -> Option<&Arc<Topic>> {
        self.topic.as_ref().filter(|_| self.topic_to >= self.backlog.end())
    }

    /// Whether it is in a group, and is not the parallel lane of that.
    pub fn is_side(&self) -> bool {
        self.kind == Kind::Detached || (self.kind == Kind::Named && self.key.is_some())
    }

    pub fn has_group(&self) -> bool {
        self.kind == Kind::Parallel || self.is_side()
    }

    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic.as_ref().map(|topic| topic.id)
    }

    /// Whether messages of other topics may wait behind its first one, although they are not ordered after it.
    pub fn hides_topics(&self) -> bool {
        self.topic.is_some() && self.topic_to < self.backlog.end() && (self.kind == Kind::Parallel || self.kind.is_loose())
    }

    pub const fn has_backlog(&self) -> bool {
        self.backlog.count() >= MIN_BACKLOG
    }

    /// Whether it has several messages and has had no turn. Before its lookup, that is only possible.
    pub const fn may_be_new(&self) -> bool {
        self.round.is_none() && (self.backlog.count() > 1 || !self.is_resolved)
    }

    pub fn is_quiet(&self) -> bool {
        let is_short = !self.has_backlog() || !self.kind.has_subject();
        Classes::FRESH.has(self.class) && is_short && !self.backlog.is_empty() && !self.is_side() && !self.is_restricted
    }

    pub const fn class_to_store(&self) -> Class {
        if self.is_parked || (self.topic.is_some() && self.class.is_ready()) { Class::PARKED } else { self.class }
    }

    /// About how much it adds to a write that has this many of its runs.
    pub fn encoded_bytes(&self, runs: usize) -> usize {
        // When runs are paged out, only one that crosses the end stays in the row.
        let inline = if runs > INLINE_RUNS + 1 { 1 } else { runs };
        let text = self.key().map_or(0, <[u8]>::len) + self.setback.as_ref().map_or(0, |setback| setback.error.len());
        let text = text + self.topic.as_ref().map_or(0, |topic| topic.name.len());
        let rows = if self.kind == Kind::Named { 4 } else { 3 };
        let patched = self.backlog.patch().map_or(0, Patch::runs);
        rows * (ROW_BYTES + text + inline * ENCODED_RUN_BYTES) + (runs + patched) * ENCODED_RUN_BYTES
    }

    /// Where the search for its patch continues. The pieces of an unconfirmed write may not be there yet.
    pub fn searches_from(&self) -> Option<Ordinal> {
        self.backlog.patch().filter(|_| !self.is_in_write)?.searches_from()
    }

    pub fn first(&self) -> Ordinal {
        self.backlog.first()
    }

    /// Its position among all lanes by age. A loose lane uses its last id, so that a search from any of its ids finds it.
    pub fn place(&self) -> Ordinal {
        if self.kind.is_loose() { self.backlog.end().saturating_sub(1) } else { self.first() }
    }

    pub fn setback(&mut self) -> &mut Setback {
        self.setback.get_or_insert_default()
    }

    pub fn trouble(&self) -> Option<FailureCounts> {
        self.setback.as_ref()?.trouble
    }

    /// Its messages below this id become dead letters, unless a call in flight consumes them.
    pub fn dead_to(&self) -> Ordinal {
        self.setback.as_ref().map_or(0, |setback| setback.dead_to)
    }

    /// Whether it has a wait that a `resume` would end.
    pub fn is_waiting(&self) -> bool {
        Classes::woken_by(Cause::Resume).has(self.class) && self.setback.is_some()
    }

    pub fn is_first_in_call(&self) -> bool {
        self.flight.is_some_and(|to| self.first() < to)
    }

    /// Whether a job of another task may be waiting behind the first, or a later occurrence of a schedule is. Only then is giving up
    /// the first job of any use during its task's outage.
    pub fn holds_up_others(&self) -> bool {
        let has_later_occurrence = || self.last_task.is_some_and(|last| last.is_occurrence && last.from > self.first());
        match self.kind {
            _ if self.backlog.count() <= 1 => false,
            Kind::Key => self.sole_topic().is_none() || has_later_occurrence(),
            Kind::Named => true,
            _ => false,
        }
    }

    /// Whether the latest failure of its first message has not counted, so that the throttle of its task applies to the retry.
    pub fn is_held_by_outage(&self) -> bool {
        self.trouble().is_some_and(|trouble| trouble.uncounted > 0 && !trouble.is_postponed) && !self.holds_up_others()
    }

    pub fn is_isolated(&self) -> bool {
        self.trouble().is_some_and(|trouble| trouble.is_isolated)
    }

    pub fn history(&self) -> History {
        match &self.setback {
            Some(setback) if self.first() < setback.suspect_to => History::Suspect,
            Some(setback) if self.first() < setback.deferred_to => History::Deferred,
            _ => History::Clean,
        }
    }

    /// Raises the history of the messages below `to`.
    pub fn mark(&mut self, history: History, to: Ordinal) {
        let limit = match history {
            History::Clean => return,
            History::Deferred => &mut self.setback().deferred_to,
            History::Suspect => &mut self.setback().suspect_to,
        };
        *limit = to.max(*limit);
    }

    /// When the rate limit allows its next message.
    pub fn paced_until(&self, rules: &Rules) -> Option<Instant> {
        let until = self.sent? + rules.interval?;
        (until > rules.now).then_some(until)
    }

    /// Whether it waits for a time that the handler chose.
    pub fn is_postponed(&self, now: Instant) -> bool {
        self.setback.as_ref().is_some_and(|setback| setback.is_postponed() && setback.wait.is_some_and(|wait| wait.until > now))
    }

    /// Finishes the messages below `limit`, as far as they are loaded. Returns how many, and the point after the last of them.
    pub fn finish_below(&mut self, limit: Ordinal) -> Option<(u64, Mark)> {
        let finished = self.backlog.pop_below(limit)?;
        if let Some(setback) = &mut self.setback {
            setback.pass();
        }
        self.is_changed = true;
        Some(finished)
    }

    /// Makes dead letters of the messages that are too old. Those of a former lane follow once they are regrouped.
    pub(super) fn give_up(&mut self, rules: &Rules) {
        let first = self.first();
        let is_free = !self.is_first_in_call() && self.is_resolved && self.generation == rules.naming.generation;
        if !is_free || self.backlog.is_empty() || self.setback().dead_to > first {
            return;
        }
        self.setback().dead_to = rules.given_up_below.min(self.backlog.end());
        self.setback().set_error(GIVEN_UP);
        self.is_changed = true;
    }

    /// Whether the record has all of it.
    pub fn is_stored(&self) -> bool {
        !self.is_changed
            && !self.is_in_write
            && self.stored.is_some_and(|stored| stored.count == self.backlog.count() && stored.class == self.class_to_store())
    }

    /// Whether nothing needs it to stay in memory.
    pub(super) const fn is_vacant(&self) -> bool {
        self.backlog.is_empty()
            && self.stored.is_none()
            && self.is_resolved
            && !self.is_in_write
            && !self.is_lent
            && self.flight.is_none()
    }

    pub(super) fn bytes(&self) -> usize {
        let setback = self.setback.as_ref().map_or(0, |setback| size_of::<Setback>() + setback.error.len());
        LANE_BYTES + self.backlog.bytes() + self.key().map_or(0, <[u8]>::len) + setback
    }

    /// Forgets its topic if that is no longer known to be right, or if it would keep other topics from their workers.
    pub(super) fn review_topic(&mut self, roster: &Roster) {
        let Some(topic) = self.topic_id() else { return };
        let has_one_topic = self.kind == Kind::Parallel && self.key.is_none();
        self.topic_to = if has_one_topic { self.backlog.end() } else { self.topic_to.min(self.backlog.end()) };
        self.is_restricted = roster.restricts(topic);
        if self.backlog.is_empty() || self.first() >= self.topic_to || (self.is_restricted && self.hides_topics()) {
            self.topic = None;
            self.is_restricted = false;
            self.is_changed = true;
        }
    }

    /// Derives the class and order from the rest.
    pub(super) fn classify(&mut self, rules: &Rules) {
        let first = if self.backlog.is_empty() { Ordinal::MAX } else { self.first() };
        self.setback.take_if(|setback| first == Ordinal::MAX || setback.is_over(first));
        self.round.take_if(|_| first == Ordinal::MAX);
        let (class, due) = self.class_under(rules);
        self.is_parked &= class.is_ready();
        self.is_changed |= class != self.class && !self.is_parked;
        if due.is_some() || !self.class.is_ready() {
            self.note_wait(class, due, rules);
        }
        self.class = class;
        self.order = due.map_or(self.place(), |due| rules.timeline.time_of(due));
        self.is_changed |= due.is_some() && self.stored.is_some_and(|stored| stored.order != self.order);
    }

    /// Follows a move into the class `next`, in which it waits until `due`.
    fn note_wait(&mut self, next: Class, due: Option<Instant>, rules: &Rules) {
        let at = |instant| WaitEnd::at(rules.timeline.time_of(instant));
        if let Some(due) = due {
            self.wait_end = at(due);
        } else if self.class.is_timed() {
            self.wait_end = self.wait_end.min(at(rules.now));
        } else if self.class == Class::BLOCKED && next != Class::BLOCKED {
            self.wait_end = at(rules.now);
        }
    }

    fn clean_class(&self) -> Class {
        // A side lane may be one of many that its key has.
        let is_single = self.backlog.count() <= 1 && (!self.is_side() || self.round.is_none());
        if is_single || matches!(self.kind, Kind::Partition | Kind::Loose) {
            Class::FIRST
        } else {
            self.round.map_or(Class::NEW, Round::class)
        }
    }

    /// Its class, and the time that it waits for.
    fn class_under(&self, rules: &Rules) -> (Class, Option<Instant>) {
        if self.generation != rules.naming.generation {
            return (Class::FORMER, None);
        }
        let paced = self.paced_until(rules);
        let clean = self.clean_class();
        let Some(setback) = &self.setback else {
            return (if paced.is_some() { Class::BACKOFF } else { clean }, paced);
        };
        if self.first() < setback.dead_to {
            return (Class::DEAD, None);
        } else if setback.is_blocked {
            return (Class::BLOCKED, None);
        }
        let wait = setback.wait.filter(|wait| wait.until > rules.now);
        let trouble = setback.trouble.unwrap_or_default();
        let class = match wait {
            Some(wait) if wait.outlasts_message && wait.wake == Wake::default() => Class::OUTLASTING,
            Some(_) if trouble.is_postponed => Class::POSTPONED,
            Some(wait) => Class::backoff(wait.wake),
            None if paced.is_some() => Class::BACKOFF,
            None if trouble.is_postponed || (trouble.attempts > 0 && trouble.uncounted == 0) => Class::RETRY,
            // The outage of a single task must not keep the later jobs waiting. See `fail/outage.rs`.
            None if trouble.is_isolated && self.topic.is_some() && self.holds_up_others() => Class::SUSPECT,
            None if trouble.is_isolated => Class::FAILED,
            None if self.history() != History::Clean => Class::SUSPECT,
            None => clean,
        };
        (class, wait.map(|wait| wait.until).max(paced))
    }
}
