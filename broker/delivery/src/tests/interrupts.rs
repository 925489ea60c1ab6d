//! An interrupt or a resume affects one message, wherever it is.

use hqueue_protocol::stored::StoredMessage;

use super::log::id_of;
use super::record::deferred;
use super::*;

pub(super) fn leaked(slice: StoredSlice) -> &'static StoredMessage<'static> {
    Box::leak(Box::new(Box::leak(Box::new(slice)).messages().next().unwrap().unwrap()))
}

impl Fixture {
    fn interrupt(&mut self, number: i64) {
        let message = leaked(self.chunk(id(number), number).slices.remove(0));
        assert_eq!(self.delivery.details().whereabouts(message), Whereabouts::InLane);
        self.delivery.handle(Event::Interrupt(message), self.now);
    }

    fn store_letters(&mut self) -> Vec<MessageId> {
        let ids: Vec<_> = self.delivery.letters(100, self.now).iter().map(|letter| letter.id).collect();
        for id in &ids {
            self.delivery.handle(Event::DeadLettered(*id), self.now);
        }
        ids
    }

    fn consume_all(&mut self) -> Vec<MessageId> {
        let mut sent = Vec::new();
        self.drain(|ids| {
            sent.extend(ids);
            Reply::All
        });
        sent.sort_unstable();
        sent
    }
}

impl Model {
    /// Does what the broker does, except that it reads nothing and lets the calls run.
    pub(super) fn interrupt(&mut self, number: usize) -> Whereabouts {
        let message = leaked(self.message(number));
        let mut rows = Rows::Of { ids: vec![message.id].leak(), message: Some(message) };
        for _ in 0..1000 {
            let queries = self.delivery.queries(rows, self.now);
            self.disk.scan(&mut self.delivery, queries, self.now).unwrap();
            let found = self.delivery.details().whereabouts(message);
            self.handle(Event::Interrupt(message));
            if found == Whereabouts::InLane {
                self.interrupted.insert(number);
                self.disk.flush(&mut self.delivery, self.now);
            }
            if found == Whereabouts::AwaitsWrite && !self.disk.is_failing {
                self.disk.store_record(&mut self.delivery, Occasion::Final, self.now);
            } else if found != Whereabouts::InRecord {
                return found;
            }
            rows = Rows::Needed;
        }
        panic!("the lane of {number} is not loaded");
    }
}

#[test]
fn only_the_interrupted_message_of_a_call_is_dead_lettered_also_after_a_crash() {
    for ordering in ORDERINGS {
        for (position, crashes) in [(0, false), (0, true), (2, false), (2, true)] {
            let mut fixture = Fixture::new(ordering, 40, 1);
            let (call, ids) = fixture.next_call().unwrap();
            let target = ids[position];
            fixture.interrupt(target.timestamp);
            let running = Running { call, position: position as u64, is_condemned: true };
            assert_eq!(fixture.delivery.running(target), [running]);
            assert_eq!(fixture.store_letters(), []);
            fixture.disk.flush(&mut fixture.delivery, fixture.now);
            if crashes {
                fixture.restart();
            } else {
                fixture.complete(call, Reply::Inconclusive);
            }
            assert_eq!(fixture.store_letters(), [target], "{ordering:?}");
            assert_eq!(fixture.consume_all(), Vec::from_iter((1..=40).map(id).filter(|id| *id != target)), "{ordering:?}");
            assert_eq!(fixture.checkpoint(), id(40));
        }
    }
}

#[test]
fn a_key_waits_for_its_interrupted_job_which_may_finish_first() {
    for ordering in [Ordering::Partition, Ordering::Key] {
        let mut fixture = Fixture::new(ordering, 5, 1);
        let (call, _) = fixture.next_call().unwrap();
        fixture.interrupt(3);
        fixture.delivery.handle(Event::Acknowledged { call, count: 2 }, fixture.now);
        fixture.delivery.handle(Event::Kept { call, count: 1 }, fixture.now);
        assert_eq!(fixture.next_call(), None);
        fixture.complete(call, Reply::All);
        assert_eq!(fixture.store_letters(), []);
        assert_eq!(fixture.consume_all(), [id(4), id(5)]);
    }
}

#[test]
fn a_redriven_job_fails_alone() {
    for ordering in ORDERINGS {
        let mut fixture = Fixture::new(ordering, 8, 1);
        fixture.consume_all();
        let slice = fixture.chunk(id(1), 8).slices.remove(0);
        fixture.delivery.handle(Event::Offered { slice, are_letters: true, refusal: None }, fixture.now);
        let (call, _) = fixture.next_call().unwrap();
        fixture.interrupt(2);
        assert_eq!(fixture.delivery.running(id(2))[0].call, call);
        fixture.complete(call, Reply::Inconclusive);
        assert_eq!(fixture.consume_all(), [1, 3, 4, 5, 6, 7, 8].map(id));
        assert!((1..=8).all(|n| fixture.delivery.details().redriven(id(n)).unwrap().is_ok() == (n != 2)));
    }
}

#[test]
fn a_message_is_found_in_the_record() {
    for (ordering, keys, each) in [(Ordering::None, 1000, 1), (Ordering::Key, 1000, 2), (Ordering::Key, 3, 2000)] {
        let mut model = deferred(ordering, keys, each);
        let last = model.log.len() - 1;
        let targets = [2, last / 3, last / 2, last - 3, last];
        for number in targets.into_iter().rev() {
            assert_eq!(model.interrupt(number), Whereabouts::InLane);
            model.crash();
            model.run(3000);
            assert_eq!(model.interrupt(number), Whereabouts::Finished);
        }
        model.declines = Box::new(|_| None);
        model.drain();
        assert_eq!(model.letters, targets.into());
    }
}

#[test]
fn a_resume_ends_one_wait() {
    for ordering in [Ordering::None, Ordering::Key] {
        let mut model = deferred(ordering, 1000, 1);
        model.restart();
        model.declines = Box::new(|_| None);
        let queries = model.delivery.queries(Rows::Of { ids: vec![id_of(900)].leak(), message: None }, model.now);
        model.disk.scan(&mut model.delivery, queries, model.now).unwrap();
        assert!(model.delivery.details().is_waiting(id_of(900)));
        model.log[900].declined = None;
        model.handle(Event::ResumeMessage(id_of(900)));
        model.run(1000);
        assert_eq!((model.log[900].consumed.len(), model.delivery.report().unfinished), (1, 999));
    }
}

#[test]
fn a_stored_id_makes_one_dead_letter_after_a_crash_unless_it_is_cancelled_too() {
    for ordering in ORDERINGS {
        let mut fixture = Fixture::new(ordering, 10, 1);
        for (number, stop) in [(3, Stop::Skip), (5, Stop::Cancel), (5, Stop::Skip), (7, Stop::Skip), (7, Stop::Cancel)] {
            fixture.delivery.handle(Event::Stop(id(number), stop), fixture.now);
        }
        fixture.restart();
        let (mut sent, mut letters) = (Vec::new(), Vec::new());
        for _ in 0..4 {
            sent.extend(fixture.consume_all());
            letters.extend(fixture.store_letters());
        }
        assert_eq!((sent, letters), ([1, 2, 4, 6, 8, 9, 10].map(id).to_vec(), vec![id(3)]), "{ordering:?}");
        assert_eq!(fixture.checkpoint(), id(10));
    }
}
