//! Waiting costs disk and not progress, and a restart forgets nothing.

use super::fairness::QUIET;
use super::interrupts::leaked;
use super::*;

const HOUR: Duration = Duration::from_secs(3600);
pub(super) const SMALL: usize = 100_000;

/// A model in which every message of `keys` keys, with `each` messages, is deferred for an hour.
pub(super) fn deferred(ordering: Ordering, keys: u32, each: u32) -> Model {
    fastrand::seed(1);
    let mut model = Model::with(ordering, 8);
    model.memory = SMALL;
    model.declines = Box::new(move |key| (key < keys).then_some(Reply::Deferred(HOUR)));
    model.put((0..keys * each).map(|n| n % keys));
    model.run(60_000);
    assert_eq!(model.delivery.report().unfinished, u64::from(keys * each));
    model
}

#[test]
fn new_messages_pass_more_waiting_ones_than_memory_holds_also_after_a_crash() {
    for (ordering, each) in [(Ordering::None, 1), (Ordering::Key, 4)] {
        let mut model = deferred(ordering, 2000, each);
        for key in QUIET.take(4) {
            model.put([key]);
            model.run(3000);
            model.crash();
        }
        assert!(model.longest_wait(QUIET) <= 1 && model.most_memory < SMALL * 5 / 4, "{ordering:?}: {}", model.most_memory);
        model.declines = Box::new(|_| None);
        model.drain();
        assert!(model.longest_wait(0..=1999) < 3_700_000, "{ordering:?}");
    }
}

#[test]
fn resume_ends_the_waits_that_are_only_in_the_record() {
    for ordering in [Ordering::None, Ordering::Key] {
        let mut model = deferred(ordering, 1000, 1);
        model.declines = Box::new(|_| None);
        model.resume();
        model.crash();
        model.drain();
        assert!(model.longest_wait(0..=999) < 70_000, "{ordering:?}");
    }
}

#[test]
fn a_narrower_filter_keeps_the_pace_of_waiting_keys() {
    let mut model = Model::new(8);
    model.memory = SMALL;
    model.interval = Some(HOUR);
    model.put((0..3000).map(|n| n % 1000));
    model.run(10_000);
    let consumed = |model: &Model| model.log.iter().filter(|message| !message.consumed.is_empty()).count();
    // With so little memory, the pacer has forgotten a few keys before their second message was read.
    let before = consumed(&model);
    assert!((1000..1200).contains(&before), "{before}");
    model.set_narrow(true);
    model.run(10_000);
    assert_eq!(consumed(&model), before);
}

#[test]
fn expiry_counts_the_messages_that_are_only_in_the_record() {
    for (ordering, each) in [(Ordering::None, 1), (Ordering::Key, 40)] {
        let mut model = deferred(ordering, 300, each);
        model.expire(usize::MAX / 2);
        model.run(10);
        model.drain();
        assert_eq!(model.delivery.lost, u64::from(300 * each), "{ordering:?}");
    }
}

#[test]
fn a_skipped_backlog_is_dead_lettered_in_one_ordered_batch_across_a_restart() {
    let mut fixture =
        Fixture::with(SubscriptionConfig { ordering: Ordering::Key, max_span: 1_000_000, ..Default::default() }, 50, 1);
    fixture.drain(|_| Reply::Deferred(HOUR));
    fixture.delivery.handle(Event::SkipSelected(Selection::new(None, Some(b"0"), id(50))), fixture.now);
    let first = leaked(fixture.chunk(id(1), 1).slices.remove(0));
    fixture.delivery.poll(Demand::Sweep(std::slice::from_ref(first)), fixture.now);
    fixture.delivery.handle(Event::DeadLettered(id(1)), fixture.now);
    fixture.restart();
    let letters: Vec<MessageId> = fixture.delivery.letters(64, fixture.now).iter().map(|letter| letter.id).collect();
    for letter in &letters {
        fixture.delivery.handle(Event::DeadLettered(*letter), fixture.now);
    }
    assert_eq!((letters, fixture.checkpoint()), ((2..=50).map(id).collect(), id(50)));
}

#[test]
fn a_record_that_is_drained_deletes_its_rows() {
    let mut model = deferred(Ordering::Key, 100, 60);
    model.declines = Box::new(|key| (key == 0).then_some(Reply::Deferred(HOUR)));
    model.run(3_700_000);
    // The head, and the three rows and the pieces of the key that is left.
    assert!(model.disk.rows.len() < 10, "{} rows", model.disk.rows.len());
}

#[test]
fn changes_that_do_not_fit_in_one_write_are_stored_in_several() {
    let mut fixture =
        Fixture::with(SubscriptionConfig { ordering: Ordering::None, max_span: 1_000_000, ..Default::default() }, 0, 1);
    fixture.delivery.check_every = SPARSE_CHECKS;
    for last in 1..=20_000 {
        fixture.stored = 1..=last;
        let (call, _) = fixture.next_call().unwrap();
        fixture.complete(call, Reply::Deferred(HOUR));
    }
    fixture.restart();
    assert!(fixture.disk.writes > 1);
    assert_eq!((fixture.delivery.report().unfinished, fixture.next_call()), (20_000, None));
}

#[test]
fn a_record_that_has_lost_a_row_is_found_damaged() {
    let mut model = deferred(Ordering::None, 1000, 1);
    model.restart();
    let last_by_age = model.disk.rows.keys().next_back().unwrap().clone();
    model.disk.rows.remove(&last_by_age);
    model.memory = usize::MAX;
    model.delivery.memory = usize::MAX;
    model.delivery.tick(model.now);
    let error = std::iter::from_fn(|| {
        let query = model.delivery.queries(Rows::Needed, model.now).into_iter().next()?;
        Some(model.disk.scan(&mut model.delivery, vec![query], model.now))
    })
    .find_map(Result::err);
    assert_eq!(error, Some(Damaged("some of its lanes are missing")));
    model.put([*QUIET.start()]);
    model.delivery.check_every = usize::MAX;
    model.run(3_700_000);
    assert!(matches!(model.delivery.report().phase, Phase::Stopped { .. }));
    assert!(model.log.last().unwrap().consumed.is_empty());
    model.declines = Box::new(|_| None);
    model.replay(0);
    model.drain();
}

#[test]
fn stored_finished_ranges_are_skipped_and_kept_until_they_are_passed() {
    for ordering in ORDERINGS {
        let mut fixture = Fixture::new(ordering, 10, 10);
        let finished = r#""finished":{"after":"0:0","topics":"0","count":6,"ranges":"2:0-4:0 7:0-9:0","dead":"5:0"}"#;
        fixture.disk.node = format!(r#"{{"timestamp":0,"sequence":0,"attempts":3,{finished}}}"#).into_bytes();
        fixture.delivery.replace(fixture.disk.start(&fixture.options, 0, fixture.now));
        fixture.restart();
        assert_eq!(fixture.delivery.report().finished, 6);
        let mut sent = Vec::new();
        let letters = fixture.drain(|ids| {
            sent.extend_from_slice(ids);
            if ids == [id(1)] { Reply::Rejected } else { Reply::All }
        });
        sent.sort_unstable();
        assert_eq!((sent, letters.len()), (vec![id(1), id(6), id(10)], 2), "{ordering:?}");
        assert!(letters.contains(&(id(1), 4)) && fixture.checkpoint() == id(10), "{ordering:?}: {letters:?}");
    }
}
