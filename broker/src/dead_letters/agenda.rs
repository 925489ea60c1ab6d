//! Decides which dead letters a redrive offers at a time, and remembers those that are still to come. It does no I/O.
//!
//! The workers' lanes order and schedule the letters. The agenda only keeps one key from filling the *window* of offered letters: each
//! *group* of letters that share a lane gets a quota. The rest of a group is held back as ids and read again later, so that a key that
//! has to wait does not hold up the letters that are stored after it.

use std::collections::{BTreeMap, VecDeque};

use hqueue_delivery::MAX_OFFERS;
use hqueue_metadata::{Ordering, SubscriptionConfig};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::{KEY_HEADER, is_invented, key_hash};
use hqueue_protocol::stored::NAME_HEADER;

use super::selection::Letter;

/// A quarter of a redrive's memory, since an offer copies the window twice. The last letter may exceed it.
const WINDOW_BYTES: usize = 2 << 20;
/// Enough to share a cycle and its sync among many letters of one key.
const QUOTA: usize = 100;
/// These ids take 1 MiB.
pub(super) const MAX_HELD: usize = 1 << 16;

/// A partition, and a hash of whatever names the lane of its letters.
type GroupId = (i16, u64);
/// The partition and the id of a letter's message.
pub(super) type Origin = (i16, MessageId);

#[derive(Debug, Default)]
struct Group {
    /// How many of its letters are in the window.
    offered: usize,
    /// Where its later letters are stored, oldest first.
    held: VecDeque<MessageId>,
}

/// Every letter that is stored before `next` is in the window, is held, or has been tried.
#[derive(Debug)]
pub(super) struct Agenda {
    ordering: Ordering,
    is_keyless_parallel: bool,
    next: MessageId,
    /// No letter is stored at or after `next`.
    is_at_end: bool,
    groups: BTreeMap<GroupId, Group>,
    held: usize,
    window: BTreeMap<Origin, Letter>,
    window_bytes: usize,
}

impl Agenda {
    pub(super) fn new(options: &SubscriptionConfig, start: MessageId) -> Self {
        Self {
            ordering: options.ordering,
            is_keyless_parallel: options.is_keyless_parallel(),
            next: start,
            is_at_end: false,
            groups: BTreeMap::new(),
            held: 0,
            window: BTreeMap::new(),
            window_bytes: 0,
        }
    }

    pub(super) const fn held(&self) -> usize {
        self.held
    }

    /// The letters to offer, by partition and id.
    pub(super) fn window(&self) -> impl Iterator<Item = &Letter> {
        self.window.values()
    }

    /// Where the oldest letter that has not been tried is stored, or an earlier id. `None` once all have been tried.
    pub(super) fn oldest(&self) -> Option<MessageId> {
        let held = self.groups.values().filter_map(|group| group.held.front().copied());
        held.chain(self.window().map(|letter| letter.stored_id)).chain((!self.is_at_end).then_some(self.next)).min()
    }

    /// The oldest held letter for which the window has room now.
    pub(super) fn next_held(&self) -> Option<MessageId> {
        self.groups.values().filter(|group| self.has_room(group.offered)).filter_map(|group| group.held.front().copied()).min()
    }

    /// Where the letters begin that have never been read, if there is room for some.
    pub(super) fn next_unread(&self) -> Option<MessageId> {
        (!self.is_at_end && self.held < MAX_HELD && self.has_room(0)).then_some(self.next)
    }

    /// Takes the page that was read at one of those two ids. Returns the held letters that turn out to be gone.
    pub(super) fn add(&mut self, from: MessageId, page: Vec<Letter>) -> Vec<MessageId> {
        self.is_at_end |= page.is_empty();
        let first = page.first().map_or(MessageId::MAX, |letter| letter.stored_id);
        let gone = if from < first.min(self.next) { self.forget(from..first) } else { Vec::new() };
        for letter in page {
            let is_new = letter.stored_id >= self.next;
            if is_new && self.held >= MAX_HELD {
                break;
            }
            let id = self.group_of(&letter);
            if is_new {
                self.next = letter.stored_id.successor();
                self.groups.entry(id).or_default().held.push_back(letter.stored_id);
                self.held += 1;
            }
            let is_due = |group: &Group| group.held.front() == Some(&letter.stored_id) && self.has_room(group.offered);
            if self.groups.get(&id).is_some_and(is_due) {
                self.admit(id, letter);
            }
        }
        gone
    }

    /// Takes a letter that has been tried out of the window.
    pub(super) fn remove(&mut self, origin: Origin) -> Option<Letter> {
        let letter = self.window.remove(&origin)?;
        self.window_bytes -= letter.bytes;
        let id = self.group_of(&letter);
        let group = self.groups.get_mut(&id)?;
        group.offered -= 1;
        if group.offered == 0 && group.held.is_empty() {
            self.groups.remove(&id);
        }
        Some(letter)
    }

    /// Keeps only ids, for the time between two calls. The next call may select further letters.
    pub(super) fn suspend(&mut self) {
        let mut letters: Vec<Letter> = std::mem::take(&mut self.window).into_values().collect();
        letters.sort_unstable_by_key(|letter| letter.stored_id);
        for letter in letters.iter().rev() {
            let id = self.group_of(letter);
            let group = self.groups.entry(id).or_default();
            group.held.push_front(letter.stored_id);
            group.offered = 0;
        }
        self.held += letters.len();
        self.window_bytes = 0;
        self.is_at_end = false;
    }

    /// Half of the window is kept for the first letters of groups.
    fn has_room(&self, offered: usize) -> bool {
        let parts = if offered == 0 { 1 } else { 2 };
        offered < QUOTA && self.window.len() < MAX_OFFERS / parts && self.window_bytes < WINDOW_BYTES / parts
    }

    fn admit(&mut self, id: GroupId, letter: Letter) {
        let origin = (letter.key.partition, letter.key.id);
        // A letter can be dropped and stored again while it is offered.
        self.remove(origin);
        let group = self.groups.entry(id).or_default();
        group.held.pop_front();
        group.offered += 1;
        self.held -= 1;
        self.window_bytes += letter.bytes;
        self.window.insert(origin, letter);
    }

    /// Drops held letters that have expired or were removed.
    fn forget(&mut self, gone: std::ops::Range<MessageId>) -> Vec<MessageId> {
        let mut forgotten = Vec::new();
        self.groups.retain(|_, group| {
            while group.held.front().is_some_and(|id| gone.contains(id)) {
                forgotten.extend(group.held.pop_front());
                self.held -= 1;
            }
            group.offered > 0 || !group.held.is_empty()
        });
        forgotten
    }

    fn group_of(&self, letter: &Letter) -> GroupId {
        let header = |name: &str| letter.message.headers.as_ref()?.get(name).map(Vec::as_slice);
        let key = header(KEY_HEADER).unwrap_or_default();
        let hash = match self.ordering {
            Ordering::Partition => 0,
            Ordering::Key if is_invented(key) || (key.is_empty() && self.is_keyless_parallel) => {
                // Inverted, so that it differs from that of a key with the same text.
                !key_hash(header(NAME_HEADER).or(letter.message.topic.as_deref()).unwrap_or_default())
            }
            Ordering::Key => key_hash(key),
            Ordering::None => key_hash(letter.key.id.to_string().as_bytes()),
        };
        (letter.key.partition, hash)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use hqueue_protocol::generated::TMessage;

    use super::*;
    use crate::catalog::letter_format::Key;

    /// The key of each stored letter, by its number.
    type Stored = BTreeMap<i64, u8>;

    fn agenda(ordering: Ordering) -> Agenda {
        let options = SubscriptionConfig { ordering, ..SubscriptionConfig::default() };
        Agenda::new(&options, MessageId::MIN)
    }

    fn page(stored: &Stored, from: MessageId, bytes: usize) -> Vec<Letter> {
        let letter = |(&number, &key): (&i64, &u8)| {
            let id = MessageId::new(number, 0);
            let message = TMessage::new(None, None, None, None, BTreeMap::from([(KEY_HEADER.to_owned(), vec![key])]));
            Letter { stored_id: id, bytes, key: Key { subscriber: Vec::new(), partition: (key % 3).into(), id }, message }
        };
        stored.range(from.timestamp..).map(letter).filter(|letter| letter.stored_id >= from).take(70).collect()
    }

    fn fill(agenda: &mut Agenda, stored: &Stored, bytes: usize) -> Vec<Origin> {
        while let Some(from) = agenda.next_held().or_else(|| agenda.next_unread()) {
            agenda.add(from, page(stored, from, bytes));
        }
        agenda.window().map(|letter| (letter.key.partition, letter.key.id)).collect()
    }

    #[test]
    fn keys_that_wait_leave_room_for_one_that_is_stored_behind_them() {
        let stored: Stored = (0..6000).map(|number| (number, (number / 200) as u8)).chain([(6000, 99)]).collect();
        for bytes in [10, 20_000] {
            let window = fill(&mut agenda(Ordering::Key), &stored, bytes);
            assert!(window.iter().any(|(_, id)| id.timestamp == 6000), "{bytes}");
            assert!(window.len() <= MAX_OFFERS && (window.len() - 1) * bytes < WINDOW_BYTES, "{bytes}");
        }
    }

    #[test]
    fn a_parallel_topic_leaves_room_for_one_that_is_stored_behind_it() {
        for has_invented_keys in [false, true] {
            let letter = |number| {
                let id = MessageId::new(number, 0);
                let topic = if number < 2000 { "flood" } else { "quiet" };
                let key = has_invented_keys.then(|| (KEY_HEADER.to_owned(), format!("hq-any-{number}").into_bytes()));
                let message = TMessage::new(None, None, Vec::from(topic), None, BTreeMap::from_iter(key));
                Letter { stored_id: id, bytes: 10, key: Key { subscriber: Vec::new(), partition: 0, id }, message }
            };
            let mut agenda = Agenda { is_keyless_parallel: !has_invented_keys, ..agenda(Ordering::Key) };
            agenda.add(MessageId::MIN, (1..=2000).map(letter).collect());
            assert_eq!(agenda.window().count(), QUOTA + 1);
        }
    }

    #[test]
    fn the_held_ids_are_bounded() {
        let stored: Stored = (0..MAX_HELD as i64 + 1000).map(|number| (number, 0)).collect();
        let mut agenda = agenda(Ordering::Key);
        assert_eq!(fill(&mut agenda, &stored, 10).len(), QUOTA);
        assert_eq!(agenda.held(), MAX_HELD);
    }

    /// Keys end in any order, failed letters stay stored, others are dropped meanwhile, and calls end at random.
    #[test]
    fn every_letter_is_tried_once_and_in_the_order_of_its_key() {
        for seed in 0..30 {
            let mut random = fastrand::Rng::with_seed(seed);
            let keys = random.u8(1..20);
            let bytes = random.usize(1..100_000);
            let mut stored: Stored = (1..random.i64(2..600)).map(|number| (number, random.u8(..keys))).collect();
            let all = stored.clone();
            let mut tried = Vec::new();
            let mut dropped = BTreeSet::new();
            let ordering = [Ordering::Key, Ordering::Partition, Ordering::None][seed as usize % 3];
            let mut agenda = agenda(ordering);
            while agenda.oldest().is_some() {
                let window = fill(&mut agenda, &stored, bytes);
                let key = random.u8(..keys);
                for origin in window.into_iter().filter(|(_, id)| all[&id.timestamp] == key).take(random.usize(..50)) {
                    tried.push(agenda.remove(origin).unwrap().stored_id.timestamp);
                    if random.bool() {
                        stored.remove(&origin.1.timestamp);
                    }
                }
                dropped.extend(stored.remove_entry(&random.i64(0..3000)).map(|(number, _)| number));
                if agenda.oldest().is_some() && random.u8(..8) == 0 {
                    agenda.suspend();
                }
            }
            assert!(all.keys().all(|number| tried.contains(number) || dropped.contains(number)), "seed {seed}");
            assert_eq!(BTreeSet::from_iter(&tried).len(), tried.len(), "seed {seed}");
            for key in (0..keys).filter(|_| ordering != Ordering::None) {
                assert!(tried.iter().filter(|number| all[number] == key).is_sorted(), "seed {seed}");
            }
            assert!(agenda.groups.is_empty() && agenda.held() == 0, "seed {seed}");
        }
    }
}
