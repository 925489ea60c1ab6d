//! Compares the account with a ledger in which each message can end only once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::fairness::{DEFERRED, SHAPES};
use super::log::{id_of, number, numbers};
use super::random::{model, recover, seeds};
use super::*;

struct Ledger {
    model: Model,
    /// How each message has ended since it was last replayed.
    ended: BTreeMap<usize, How>,
    /// Why the log has lost each message.
    gone: BTreeMap<usize, Loss>,
    /// The id after which each filter applies, and whether it is the narrow one.
    filters: Vec<(usize, bool)>,
    seen: BTreeSet<How>,
}

impl Ledger {
    fn new(model: Model) -> Self {
        Self { model, ended: BTreeMap::new(), gone: BTreeMap::new(), filters: vec![(0, false)], seen: BTreeSet::new() }
    }

    fn is_wanted(&self, number: usize) -> bool {
        let (_, is_narrow) = self.filters.iter().rfind(|(after, _)| *after < number).unwrap();
        !(*is_narrow && self.model.log[number].is_optional)
    }

    /// The wanted messages among these that have not ended.
    fn open(&self, numbers: Range<usize>) -> Vec<usize> {
        numbers.filter(|number| self.is_wanted(*number) && !self.ended.contains_key(number)).collect()
    }

    fn first_unread(&self) -> usize {
        number(self.model.delivery.report().read_position.id) + 1
    }

    /// Enters the new endings. A seek names the messages from `unread` on without counting them.
    fn enter(&mut self, unread: usize) {
        for Ending { how, ids, messages } in std::mem::take(&mut self.model.delivery.endings) {
            self.seen.insert(how);
            if matches!(how, How::Declined | How::Repeated) {
                continue;
            }
            let mut named = numbers(&ids);
            // A range may span messages that the log had lost before.
            let is_spanned = |number| self.gone.contains_key(number) && matches!(self.ended.get(number), Some(How::Gone(_)));
            named = named.iter().filter(|number| self.is_wanted(**number) && !is_spanned(*number)).copied().collect();
            for &number in &named {
                assert_eq!(self.ended.insert(number, how), None, "{number} ends again as {how:?}");
                match how {
                    How::Gone(why) => assert_eq!(self.gone.get(&number), Some(&why), "{number}"),
                    How::Excluded => assert!(self.model.log[number].is_optional, "{number}"),
                    How::Dead => assert!(self.model.letters.contains(&number), "{number}"),
                    _ => {}
                }
            }
            assert_eq!(named.iter().filter(|number| **number < unread).count() as u64, messages, "{how:?} {ids:?}");
        }
    }

    /// Fails unless each message that has been read has either ended or is unfinished.
    fn balance(&mut self) {
        self.enter(usize::MAX);
        let open = self.open(1..self.first_unread());
        let census = self.model.census();
        let unlisted = open.iter().find(|number| census.next_from(id_of(**number)) != Some(id_of(**number)));
        assert_eq!(unlisted, None, "a message has left without an ending");
        assert_eq!(census.split_at(MessageId::MIN).1, open.len() as u64, "a message that has ended is unfinished");
    }

    fn remove(&mut self, messages: usize, why: Loss) {
        let first = self.model.live;
        self.model.remove(messages);
        let live = self.model.live;
        if why == Loss::Truncated {
            // It also takes the expired messages that are still waiting for a call to end.
            self.gone.values_mut().for_each(|earlier| *earlier = why);
        }
        self.gone.extend((first..live).map(|number| (number, why)));
        let lost = self.open(self.first_unread()..live);
        let after = self.model.delivery.report().read_position;
        let unread =
            (!lost.is_empty()).then_some(UnreadLoss { after, messages: lost.len() as u64, next_number: Some(live as u64) });
        for _ in 0..2 {
            self.model.handle(Event::Removed(LogStart { is_truncated: why == Loss::Truncated, below: id_of(live), unread }));
        }
        let counted = self.model.delivery.endings.extract_if(.., |ending| ending.ids.is_empty() && ending.how == How::Gone(why));
        assert_eq!(counted.map(|ending| ending.messages).sum::<u64>(), lost.len() as u64);
        self.enter(usize::MAX);
        self.ended.extend((self.first_unread()..live).map(|number| (number, How::Gone(why))));
    }

    fn set_narrow(&mut self, is_narrow: bool) {
        self.filters.push((number(self.model.delivery.filter_boundary()), is_narrow));
        self.model.set_narrow(is_narrow);
    }

    fn seek(&mut self, after: usize) {
        let census = self.model.census();
        // Calls go on while the command counts.
        if fastrand::bool() && self.model.delivery.report().phase.reads() {
            self.model.end_calls();
        }
        let unread = self.first_unread();
        self.model.seek(after, census);
        self.enter(unread);
        assert_eq!(self.open(1..self.model.live.max(after + 1)), [0; 0], "the seek has not named these");
        self.ended.split_off(&(after + 1));
        self.ended.extend(self.gone.range(after + 1..).map(|(number, why)| (*number, How::Gone(*why))));
        self.filters.push((after, self.filters.last().unwrap().1));
    }

    fn disturb(&mut self) {
        let stored = self.model.log.len();
        match fastrand::u8(..16) {
            0 => self.model.restart(),
            1 | 2 => self.seek(stored - 1 - fastrand::usize(..stored.min(400))),
            3 | 4 => self.remove(fastrand::usize(..=stored - self.model.live), Loss::Expired),
            5 => self.remove(stored, Loss::Truncated),
            6..=8 => self.set_narrow(!self.filters.last().unwrap().1),
            9 => self.model.set_ordering(ORDERINGS[fastrand::usize(..3)]),
            10 => self.model.give_up(fastrand::usize(..stored)),
            11 => self.model.give_back(),
            12 => self.model.offer(fastrand::usize(..stored), 20),
            _ => self.model.run(2500),
        }
    }
}

#[test]
fn each_message_ends_exactly_once_under_expiry_truncation_seeks_and_filters() {
    let mut seen = BTreeSet::new();
    // With seed 21, a parked lane and another side lane compete for the last of the memory.
    for seed in seeds(12).chain([21]) {
        let mut ledger = Ledger::new(model(seed));
        ledger.model.delivery.check_every = SPARSE_CHECKS;
        ledger.model.set_parallelism(Parallelism::new(fastrand::u32(1..3), true));
        ledger.model.declines = Box::new(|key| (key % 11 == 1).then_some(FAILED).or((key % 3 == 0).then_some(DEFERRED)));
        for _ in 0..40 {
            ledger.model.put((0..fastrand::u32(..200)).map(fastrand::choice(SHAPES).unwrap().1));
            ledger.model.run(fastrand::u32(..[3, 300][fastrand::usize(..2)]));
            ledger.balance();
            ledger.disturb();
            ledger.balance();
        }
        recover(&mut ledger.model);
        ledger.balance();
        seen.extend(ledger.seen);
    }
    for how in [How::Consumed, How::Dead, How::Passed, How::Excluded, How::Gone(Loss::Expired), How::Gone(Loss::Truncated)] {
        assert!(seen.contains(&how), "no message has ended as {how:?}");
    }
}

#[test]
fn a_hole_that_is_read_twice_is_counted_once() {
    let mut fixture = Fixture::new(Ordering::None, 20, 1);
    let mut chunk = fixture.chunk(id(11), 20);
    chunk.missing = Missing { holes: vec![(id(1), id(11))], expired: 10, ..Missing::default() };
    for filter in 1..3 {
        fixture.delivery.handle(Event::Read(chunk.clone()), fixture.now);
        fixture.delivery.handle(Event::Rescan { filter, may_exclude: false }, fixture.now);
    }
    let ids = [id(1)..=id(11).predecessor()].into();
    assert_eq!(fixture.delivery.endings, [Ending { how: How::Gone(Loss::Expired), ids, messages: 10 }]);
}
