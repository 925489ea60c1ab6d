//! Tells the store which messages the subscribers of a queue have not finished.
//!
//! Each partition has two positions. A size limit with `keep_unread` spares what any subscriber needs. The TTL spares what a *holder*
//! needs: `tasks`, `celery`, a subscriber with `give-up-after`, and every subscriber of a queue that was created without a TTL.
//!
//! Only stored checkpoints count. A position rises after its checkpoint is stored, and falls before anybody relies on it. Until all
//! subscribers of a partition are known, all of it is kept.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use hqueue_metadata::{GiveUpAfter, Origin, QueueRecord, SubscriptionConfig};
use hqueue_protocol::id::MessageId;
use hqueue_storage::holds::Holds;
use hqueue_storage::store::QueueStore;
use parking_lot::Mutex;

use crate::subscription::report::Reporter;

#[cfg(test)]
thread_local! {
    /// A planted fault for the simulation: a partition that was just gained holds nothing until its subscribers are known.
    pub static RELEASES_UNKNOWN_PARTITIONS: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

pub const WORKER_SUBSCRIBERS: [&str; 2] = [Reporter::TASK_SUBSCRIBER, Reporter::CELERY_SUBSCRIBER];

/// Whether a subscriber holds its unfinished messages whatever the queue's TTL.
pub fn always_holds(subscriber: &str, options: &SubscriptionConfig) -> bool {
    WORKER_SUBSCRIBERS.contains(&subscriber) || options.give_up_after() != GiveUpAfter::Never
}

/// For whom a queue keeps all its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Awaited {
    #[default]
    Nobody,
    AnySubscriber,
    /// One of [`WORKER_SUBSCRIBERS`].
    Workers,
}

impl Awaited {
    fn of(record: &QueueRecord) -> Self {
        // Setting a TTL is how an operator frees a queue whose jobs go to a subscriber of another name.
        let has_chosen_ttl = if record.is_created_for_jobs() {
            record.origins.ttl == Some(Origin::Operator)
        } else {
            !record.is_held_by_everybody()
        };
        if record.is_for_jobs() && !has_chosen_ttl {
            Self::Workers
        } else if record.is_for_jobs() || (record.is_held_by_everybody() && record.no_former_subscribers) {
            Self::AnySubscriber
        } else {
            Self::Nobody
        }
    }
}

/// The settings of a queue that decide what is kept.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeepRules {
    everybody_holds: bool,
    awaited: Awaited,
    keeps_unread: bool,
}

impl KeepRules {
    pub fn of(record: &QueueRecord) -> Self {
        Self {
            everybody_holds: record.is_held_by_everybody(),
            awaited: Awaited::of(record),
            keeps_unread: record.retention.keep_unread,
        }
    }

    /// Whether the queue can hold messages even if no subscriber [always holds](always_holds).
    pub fn holds_anyway(self, has_subscribers: bool) -> bool {
        self.everybody_holds || self.awaited != Awaited::Nobody || (self.keeps_unread && !has_subscribers)
    }
}

/// The subscribers of a queue, as a pass of the reconciler has left them.
pub trait Subscribed {
    fn names(&self) -> impl Iterator<Item = &str>;

    /// Whether it [always holds](always_holds), or `None` if it does not exist.
    fn always_holds(&self, subscriber: &str) -> Option<bool>;

    /// The first message that its stored checkpoint leaves unfinished, if it reads the partition.
    fn first_unread(&self, subscriber: &str, partition: i16) -> Option<MessageId>;

    /// Whether a command is changing it, so that the other answers may be outdated.
    fn is_changing(&self, subscriber: &str) -> bool;
}

#[derive(Debug)]
pub struct Unread {
    store: Arc<dyn QueueStore>,
    /// `None` in a dead-letter queue, whose index sets the hold.
    holds: Option<Arc<Holds>>,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// Counts the reconciler's passes.
    stamp: u64,
    subscribers: Roll,
    /// The subscribers that the next pass has to look at, even if they have not changed.
    unconfirmed: BTreeSet<Arc<str>>,
    partitions: BTreeMap<i16, Partition>,
}

#[derive(Debug, Default)]
struct Roll {
    rules: KeepRules,
    names: BTreeSet<Arc<str>>,
    always_holding: BTreeSet<Arc<str>>,
}

#[derive(Debug, Default)]
struct Partition {
    /// Every subscriber that reads it is in `needs`.
    is_complete: bool,
    needs: HashMap<Arc<str>, Need>,
    /// What the store was told last, if anything.
    told: Option<Kept>,
}

#[derive(Clone, Copy, Debug)]
struct Need {
    from: MessageId,
    /// A new subscriber holds until its options are known.
    holds: bool,
    /// A pass with this stamp or an earlier one may have missed the subscriber.
    since: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Kept {
    unread: MessageId,
    held: MessageId,
}

impl Roll {
    /// Whether a partition's messages wait for a subscriber that does not read it yet.
    fn keeps_everything(&self, of: &Partition) -> bool {
        let is_waiting = match self.rules.awaited {
            Awaited::Nobody => false,
            Awaited::AnySubscriber => self.names.is_empty(),
            Awaited::Workers => !WORKER_SUBSCRIBERS.iter().any(|name| of.needs.contains_key(*name)),
        };
        is_waiting || (self.rules.keeps_unread && of.needs.is_empty())
    }

    fn update(&mut self, name: &Arc<str>, always_holds: Option<bool>) {
        for (set, is_member) in
            [(&mut self.names, always_holds.is_some()), (&mut self.always_holding, always_holds == Some(true))]
        {
            if is_member {
                set.insert(Arc::clone(name));
            } else {
                set.remove(name);
            }
        }
    }

    fn holds(&self, need: &Need) -> bool {
        need.holds || self.rules.everybody_holds
    }
}

impl Unread {
    #[must_use]
    pub fn new(store: Arc<dyn QueueStore>, has_letters: bool) -> Self {
        Self { holds: (!has_letters).then(|| store.holds()), store, known: Mutex::default() }
    }

    /// Begins a pass of the reconciler, which may miss the subscribers that begin from now on.
    pub fn stamp(&self) -> u64 {
        let mut known = self.known.lock();
        known.stamp += 1;
        known.stamp
    }

    /// Whether the size limit waits for the stored checkpoints of this queue.
    pub fn limits_puts(&self) -> bool {
        self.known.lock().subscribers.rules.keeps_unread
    }

    /// Call this before writing the checkpoint of a new subscriber, or replacing one.
    pub fn begins(&self, partition: i16, subscriber: &str, from: MessageId) {
        let known = &mut *self.known.lock();
        let name: Arc<str> = subscriber.into();
        known.unconfirmed.insert(Arc::clone(&name));
        let of = known.partitions.entry(partition).or_default();
        let need = of.needs.entry(name).or_insert(Need { from, holds: true, since: 0 });
        need.from = need.from.min(from);
        need.since = known.stamp;
        self.tell(&known.subscribers, partition, of);
    }

    /// A worker starts from a stored checkpoint.
    pub fn starts(&self, partition: i16, subscriber: &str, from: MessageId) {
        let known = &mut *self.known.lock();
        let name = known.subscribers.names.get(subscriber).cloned().unwrap_or_else(|| subscriber.into());
        let holds = !known.subscribers.names.contains(subscriber) || known.subscribers.always_holding.contains(subscriber);
        let of = known.partitions.entry(partition).or_default();
        of.needs.entry(name).or_insert(Need { from, holds, since: 0 }).from = from;
        self.tell(&known.subscribers, partition, of);
    }

    /// A checkpoint is stored that leaves the messages from here on unfinished.
    pub fn stored(&self, partition: i16, subscriber: &str, from: MessageId) {
        self.change(partition, subscriber, |_| from);
    }

    /// Call this before moving a checkpoint back.
    pub fn lowers(&self, partition: i16, subscriber: &str, from: MessageId) {
        self.change(partition, subscriber, |before| before.min(from));
    }

    fn change(&self, partition: i16, subscriber: &str, change: impl FnOnce(MessageId) -> MessageId) {
        let known = &mut *self.known.lock();
        let Some(of) = known.partitions.get_mut(&partition) else { return };
        let Some(need) = of.needs.get_mut(subscriber) else {
            // In a complete partition, this is the last write of a subscriber that has gone.
            if !of.is_complete {
                of.needs.insert(subscriber.into(), Need { from: change(MessageId::MAX), holds: true, since: 0 });
            }
            return;
        };
        let before = need.from;
        need.from = change(before);
        let (after, roll) = (need.from, &known.subscribers);
        let Some(told) = of.told.filter(|_| of.is_complete) else { return };
        let holds = roll.holds(need);
        // A minimum can rise only if this was the last subscriber at it.
        let moves = |lowest: MessageId, counts: &dyn Fn(&Need) -> bool| {
            after < lowest || (before <= lowest && of.needs.values().all(|other| other.from > lowest || !counts(other)))
        };
        if moves(told.unread, &|_| true) || (holds && moves(told.held, &|other| roll.holds(other))) {
            self.tell(roll, partition, of);
        }
    }

    /// Ends the pass with this stamp, which has served `ours` and has looked at the `changed` subscribers.
    pub fn seen(&self, stamp: u64, rules: KeepRules, ours: &[i16], mut changed: BTreeSet<Arc<str>>, found: &impl Subscribed) {
        let known = &mut *self.known.lock();
        changed.append(&mut known.unconfirmed);
        if ours.iter().any(|partition| !known.partitions.get(partition).is_some_and(|of| of.is_complete)) {
            let listed = found.names().map(|name| known.subscribers.names.get(name).cloned().unwrap_or_else(|| name.into()));
            changed.extend(listed);
            changed.extend(known.partitions.values().flat_map(|of| of.needs.keys()).cloned());
        }
        known.partitions.retain(|partition, of| {
            let is_ours = ours.binary_search(partition).is_ok();
            if !is_ours {
                self.tell(&known.subscribers, *partition, &mut Partition { told: of.told, ..Partition::default() });
            }
            is_ours
        });
        known.subscribers.rules = rules;
        for name in changed {
            if !known.review(&name, stamp, ours, found) {
                known.unconfirmed.insert(name);
            }
        }
        for partition in ours {
            let of = known.partitions.entry(*partition).or_default();
            of.is_complete = true;
            self.tell(&known.subscribers, *partition, of);
        }
        self.switch_holds(known);
    }

    /// The subscriber is deleted.
    pub fn forget(&self, subscriber: &str) {
        let known = &mut *self.known.lock();
        known.subscribers.update(&subscriber.into(), None);
        for (partition, of) in &mut known.partitions {
            of.needs.remove(subscriber);
            self.tell(&known.subscribers, *partition, of);
        }
        if known.subscribers.rules.keeps_unread {
            self.switch_holds(known);
        }
    }

    /// The partition was not ours a moment ago, so other brokers may have moved its checkpoints.
    pub fn unknown(&self, partition: i16) {
        let known = &mut *self.known.lock();
        let of = known.partitions.entry(partition).or_default();
        *of = Partition::default();
        self.tell(&known.subscribers, partition, of);
    }

    /// The holders of a partition whose first unfinished message may be below `before`, each with its position. The oldest is first.
    pub fn holders_before(&self, partition: i16, before: MessageId) -> Vec<(MessageId, Arc<str>)> {
        let known = self.known.lock();
        let needs = known.partitions.get(&partition).filter(|of| of.is_complete && self.holds.is_some());
        let holding =
            needs.iter().flat_map(|of| &of.needs).filter(|(_, need)| need.from < before && known.subscribers.holds(need));
        let mut holders: Vec<_> = holding.map(|(name, need)| (need.from, Arc::clone(name))).collect();
        holders.sort_unstable();
        holders
    }

    /// Whether all messages of a partition are kept for a subscriber that does not exist yet.
    pub fn awaits_subscriber(&self, partition: i16) -> bool {
        let known = self.known.lock();
        known.partitions.get(&partition).is_some_and(|of| of.is_complete && known.subscribers.keeps_everything(of))
    }

    #[cfg(test)]
    pub fn told(&self, partition: i16) -> MessageId {
        self.known.lock().partitions.get(&partition).and_then(|of| of.told).map_or(MessageId::MIN, |told| told.unread)
    }

    /// A queue without holders lets its messages expire also while the subscribers of a partition are unknown.
    fn switch_holds(&self, Known { subscribers, partitions, .. }: &Known) {
        let has_subscribers = !subscribers.names.is_empty() && partitions.values().all(|of| !of.needs.is_empty());
        if let Some(holds) = &self.holds {
            holds.set_enabled(subscribers.rules.holds_anyway(has_subscribers) || !subscribers.always_holding.is_empty());
        }
    }

    fn tell(&self, roll: &Roll, partition: i16, of: &mut Partition) {
        let mut kept = Kept { unread: MessageId::MIN, held: MessageId::MIN };
        if of.is_complete && !roll.keeps_everything(of) {
            let needs = of.needs.values();
            kept.unread = needs.clone().map(|need| need.from).min().unwrap_or(MessageId::MAX);
            kept.held = needs.filter(|need| roll.holds(need)).map(|need| need.from).min().unwrap_or(MessageId::MAX);
        }
        #[cfg(test)]
        if RELEASES_UNKNOWN_PARTITIONS.get() && !of.is_complete {
            kept.held = MessageId::MAX;
        }
        if of.told.replace(kept) == Some(kept) {
            return;
        }
        if let Some(holds) = &self.holds {
            holds.set(partition, kept.held);
        }
        // This fails only if the queue is closed or lacks the partition, and then there is nothing to keep.
        let _ = self.store.keep_from(partition, kept.unread);
    }
}

impl Known {
    /// Takes over what a pass has found of one subscriber. Returns false if a later pass has to look again.
    fn review(&mut self, name: &Arc<str>, stamp: u64, ours: &[i16], found: &impl Subscribed) -> bool {
        let (always_holds, is_changing) = (found.always_holds(name), found.is_changing(name));
        // A subscriber that no pass has read yet may need everything.
        let always_holds = always_holds.or(is_changing.then_some(true));
        self.subscribers.update(name, always_holds);
        let holds = always_holds.unwrap_or(true);
        let mut is_settled = !is_changing;
        for partition in ours {
            let of = self.partitions.entry(*partition).or_default();
            let unread = (is_changing && !of.is_complete).then_some(MessageId::MIN);
            match (found.first_unread(name, *partition).or(unread), of.needs.get_mut(name)) {
                // A known position is more recent than the reconciler's.
                (Some(_), Some(need)) => need.holds = holds,
                (Some(from), None) => drop(of.needs.insert(Arc::clone(name), Need { from, holds, since: 0 })),
                (None, Some(need)) if is_changing || need.since >= stamp => is_settled = false,
                (None, _) => drop(of.needs.remove(name)),
            }
        }
        is_settled
    }
}
