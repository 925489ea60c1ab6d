//! Redriven messages follow the same rules as others, and are tried once.

use super::*;

/// A subscriber that has finished 8 messages, which are offered again.
fn redriving(ordering: Ordering, keys: i64) -> Fixture {
    let mut fixture = Fixture::new(ordering, 8, keys);
    fixture.drain(|_| Reply::All);
    fixture.offer();
    fixture
}

impl Fixture {
    fn offer(&mut self) {
        let slice = self.chunk(id(1), 8).slices.remove(0);
        self.delivery.handle(Event::Offered { slice, are_letters: true, refusal: None }, self.now);
    }

    fn calls(&mut self) -> Vec<(CallId, Vec<i64>)> {
        std::iter::from_fn(|| self.next_call()).map(|(call, ids)| (call, ids.iter().map(|id| id.timestamp).collect())).collect()
    }

    fn results(&self) -> Vec<Option<bool>> {
        (1..=8).map(|n| self.delivery.details().redriven(id(n)).map(|result| result.is_ok())).collect()
    }
}

#[test]
fn they_use_every_connection_that_the_ordering_allows() {
    let calls = |ordering| redriving(ordering, 2).calls().into_iter().map(|(_, numbers)| numbers).collect::<Vec<_>>();
    assert_eq!(calls(Ordering::Partition), [Vec::from_iter(1..=8)]);
    assert_eq!(calls(Ordering::Key), [[1, 3, 5, 7], [2, 4, 6, 8]]);
    assert_eq!(calls(Ordering::None).len(), 4);
}

#[test]
fn they_wait_for_the_rate_and_for_deferrals_and_hold_back_only_their_key() {
    let mut fixture = redriving(Ordering::Key, 2);
    fixture.delivery.handle(Event::KeyInterval(Some(Duration::from_secs(1))), fixture.now);
    fixture.stored = 1..=9;
    let mut sent = Vec::new();
    for second in 0..8 {
        fixture.offer();
        for (call, numbers) in fixture.calls() {
            let is_deferred = second == 0 && numbers == [1];
            fixture.complete(call, if is_deferred { Reply::Deferred(Duration::from_secs(3)) } else { Reply::All });
            sent.extend(numbers.into_iter().map(|number| (second, number)));
        }
        fixture.now += Duration::from_secs(1);
    }
    assert_eq!(sent, [(0, 1), (0, 2), (1, 4), (2, 6), (3, 8), (3, 1), (4, 3), (5, 5), (6, 7), (7, 9)]);
    assert_eq!(fixture.results(), [Some(true); 8]);
}

#[test]
fn they_wait_for_a_deferral_of_their_key_but_not_for_its_backoff() {
    for (reply, waits) in [(Reply::Deferred(Duration::from_secs(5)), true), (FAILED, false)] {
        let mut fixture = Fixture::new(Ordering::Key, 8, 2);
        fixture.drain(|_| Reply::All);
        fixture.stored = 1..=9;
        fixture.drain(|_| reply);
        fixture.offer();
        fixture.drain(|_| Reply::All);
        assert_eq!(fixture.results(), (1..=8).map(|n| (!waits || n % 2 == 0).then_some(true)).collect::<Vec<_>>());
        assert_eq!(fixture.delivery.details().is_redrive_moving(), waits);
        fixture.now += Duration::from_secs(5);
        assert_eq!(fixture.calls().pop().unwrap().1, if waits { vec![1, 3, 5, 7] } else { vec![9] });
    }
}

#[test]
fn a_failure_is_the_result_of_its_message_alone() {
    for ordering in ORDERINGS {
        let mut fixture = redriving(ordering, 2);
        let mut alone = 0;
        fixture.drain(|ids| {
            alone += usize::from(ids == [id(3)]);
            if ids.contains(&id(3)) { FAILED } else { Reply::All }
        });
        assert_eq!(fixture.results(), (1..=8).map(|n| Some(n != 3)).collect::<Vec<_>>(), "{ordering:?}");
        assert_eq!((alone, fixture.checkpoint(), fixture.delivery.report().token), (1, id(8), None));
    }
}

#[test]
fn the_messages_of_an_interrupted_command_are_withdrawn() {
    let mut fixture = redriving(Ordering::Partition, 1);
    fixture.stored = 1..=9;
    fixture.drain(|_| Reply::Deferred(Duration::from_secs(3600)));
    fixture.now = fixture.delivery.next_deadline().unwrap();
    assert_eq!(fixture.calls().pop().unwrap().1, [9]);
}

#[test]
fn a_subscriber_that_cannot_be_called_leaves_them_untried() {
    let mut fixture = redriving(Ordering::None, 1);
    fixture.delivery.handle(Event::OffersRefused("paused"), fixture.now);
    assert_eq!(fixture.delivery.details().redriven(id(1)), Some(Err(Unaccepted::Untried("paused".to_owned()))));
    assert_eq!(fixture.next_call(), None);
}

#[test]
fn a_letter_that_is_accepted_long_after_its_command_has_gone_is_removed() {
    let mut fixture = redriving(Ordering::Key, 2);
    let calls = fixture.calls();
    fixture.now += Duration::from_secs(3600);
    fixture.complete(calls[0].0, Reply::First(2));
    fixture.complete(calls[1].0, Reply::Rejected);
    assert_eq!(fixture.next_call(), None);
    let Some(Action::RemoveLetters(ids)) = fixture.delivery.poll(Demand::Removals, fixture.now) else { panic!() };
    assert_eq!(ids, [id(1), id(3)]);
    fixture.delivery.handle_with(ids, |ids| Event::LettersRemoved(ids), fixture.now);
    fixture.delivery.tick(fixture.now + Duration::from_secs(10));
    assert!(fixture.delivery.details().is_only_checkpoint(fixture.now));
}

#[test]
fn an_older_letter_that_is_offered_late_is_not_overtaken_by_further_ones() {
    let mut fixture = Fixture::new(Ordering::Key, 8, 1);
    fixture.drain(|_| Reply::All);
    let slice = fixture.chunk(id(4), 5).slices.remove(0);
    fixture.delivery.handle(Event::Offered { slice, are_letters: true, refusal: None }, fixture.now);
    let mut sent = Vec::new();
    for _ in 0..2 {
        fixture.offer();
        fixture.drain(|ids| {
            sent.extend(ids.iter().map(|id| id.timestamp));
            Reply::All
        });
    }
    assert_eq!(sent, [4, 5, 1, 2, 3, 6, 7, 8]);
}

#[test]
fn an_accepted_letter_is_not_sent_again_for_a_second_command() {
    let mut fixture = redriving(Ordering::Key, 2);
    fixture.drain(|_| Reply::All);
    fixture.delivery.handle_with((1..=8).map(id).collect::<Vec<_>>(), |ids| Event::ResultsTaken(ids), fixture.now);
    fixture.offer();
    assert_eq!((fixture.next_call(), fixture.results()), (None, vec![Some(true); 8]));
}

#[test]
fn they_wait_for_a_job_of_their_key_that_a_former_owner_has_sent() {
    let mut fixture = redriving(Ordering::Key, 1);
    fixture.stored = 1..=10;
    let call = fixture.adopt(&[9]).unwrap();
    assert_eq!(fixture.calls(), []);
    fixture.complete(call, Reply::All);
    assert_eq!(fixture.calls()[0].1[0], 1);
    assert_eq!(fixture.adopt(&[10]), Err(Unadopted::NotYet));
}

#[test]
fn an_adopted_letter_holds_its_key_and_is_removed_only_if_it_succeeds() {
    for reply in [Reply::All, Reply::Inconclusive, FAILED] {
        let mut fixture = Fixture::new(Ordering::Key, 8, 1);
        fixture.drain(|_| Reply::All);
        fixture.disk.letter = Some(id(3));
        let call = fixture.adopt(&[3]).unwrap();
        fixture.stored = 1..=9;
        assert_eq!(fixture.next_call(), None);
        fixture.complete(call, reply);
        assert_eq!(fixture.next_call().unwrap().1, [id(9)], "{reply:?}");
        assert_eq!(fixture.delivery.needs(Need::Removals), reply == Reply::All);
        assert_eq!(fixture.results()[2], (reply == Reply::All).then_some(true));
    }
}
