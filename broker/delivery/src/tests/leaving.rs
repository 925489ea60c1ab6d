//! A waiting message leaves only as a dead letter or counted, and nothing else makes finished ones come again.

use super::fairness::QUIET;
use super::log::id_of;
use super::record::deferred;
use super::*;

/// Many lanes that are only in the record, and long backlogs that are in pieces.
const SHAPES: [(Ordering, u32, u32); 3] = [(Ordering::None, 1200, 1), (Ordering::Key, 600, 2), (Ordering::Key, 100, 60)];

fn deliveries(model: &Model) -> usize {
    model.log.iter().skip(1).map(|message| message.consumed.len()).sum()
}

#[test]
fn a_census_counts_what_is_only_in_the_record() {
    for (ordering, keys, each) in SHAPES {
        let model = deferred(ordering, keys, each);
        assert!(!model.delivery.details().is_in_memory());
        assert_eq!(model.census().split_at(id_of(700)), (700, u64::from(keys * each - 700)), "{ordering:?}");
        assert_eq!(model.delivery.details().waits(), u64::from(keys));
    }
}

#[test]
fn old_messages_are_given_up_without_a_connection_whether_read_or_not() {
    for (ordering, keys, each) in SHAPES {
        let mut model = deferred(ordering, keys, each);
        model.connections = 0;
        model.put((0..3000).map(|n| n % 700));
        for below in [500, model.log.len() - 100] {
            model.give_up(below);
            model.run(3000);
            assert_eq!(model.letters, (1..below).collect(), "{ordering:?}");
        }
    }
}

#[test]
fn a_replay_keeps_earlier_waits_also_if_a_crash_interrupts_it() {
    for (ordering, keys, each) in SHAPES {
        for steps in [0, 2, usize::MAX] {
            let mut model = deferred(ordering, keys, each);
            model.put(QUIET.take(20));
            let position = model.log.len() - 6;
            model.put(0..50);
            model.run(5000);
            model.regroup_steps = steps;
            model.replay_keeping(position);
            assert_eq!(deliveries(&model), 15);
            model.run(5000);
            model.crash();
            model.regroup_steps = usize::MAX;
            model.run(30_000);
            assert_eq!((deliveries(&model), model.delivery.report().unfinished), (20, u64::from(keys * each + 50)));
            model.declines = Box::new(|_| None);
            model.drain();
        }
    }
}

/// The stored form of a replay, which has to stay readable.
#[test]
fn a_head_of_format_2_continues_its_replay() {
    let mut fixture = Fixture::new(Ordering::Key, 10, 10);
    fixture.drain(|ids| if ids[0] == id(1) { Reply::Deferred(Duration::from_secs(60)) } else { Reply::First(1) });
    fixture.restart();
    let head = fixture.disk.rows.values_mut().next().unwrap();
    let replay = r#""format":2,"replay":{"after":229376,"number":7}"#;
    *head = str::from_utf8(head).unwrap().replace(r#""format":1"#, replay).into();
    fixture.delivery.replace(fixture.disk.start(&fixture.options, 0, fixture.now));
    fixture.disk.keep(&mut fixture.delivery, fixture.now);
    assert_eq!(fixture.delivery.details().replays_after(), Some(id(7)));
}

#[test]
fn a_record_that_cannot_be_written_is_kept() {
    for (ordering, keys, each) in SHAPES {
        let mut model = deferred(ordering, keys, each);
        let token = model.delivery.report().stored_token;
        model.declines = Box::new(|key| (key == 0).then_some(Reply::Deferred(Duration::from_secs(3600))));
        model.run(3_500_000);
        model.run_unwritable(200_000);
        assert_eq!(model.delivery.report().stored_token, token);
        model.declines = Box::new(|_| None);
        model.drain();
    }
}

#[test]
fn a_deleted_record_is_written_again_from_memory() {
    let mut model = deferred(Ordering::Key, 10, 2);
    model.put(QUIET.take(20));
    model.run(5000);
    model.disk.rows.clear();
    model.handle(Event::RecordLost);
    model.restart();
    model.run(5000);
    assert_eq!((deliveries(&model), model.delivery.report().unfinished), (20, 20));
}

#[test]
fn messages_behind_a_running_job_are_given_up_and_its_key_stays_busy() {
    for ordering in [Ordering::Key, Ordering::Partition] {
        for reply in [Reply::All, FAILED] {
            let mut fixture = Fixture::new(ordering, 1, 1);
            let (call, _) = fixture.next_call().unwrap();
            fixture.stored = 1..=3;
            fixture.delivery.handle(Event::Read(fixture.chunk(id(2), 3)), fixture.now);
            fixture.delivery.handle(Event::GiveUp(id(4)), fixture.now);
            fixture.delivery.handle(Event::Expiring(id(4)), fixture.now);
            for expected in [id(2), id(3)] {
                assert_eq!(fixture.delivery.letters(1, fixture.now)[0].id, expected);
                assert_eq!(fixture.delivery.details().state_of(expected), Some(MessageState::DeadLettering));
                fixture.delivery.handle(Event::DeadLettered(expected), fixture.now);
            }
            fixture.disk.flush(&mut fixture.delivery, fixture.now);
            fixture.stored = 1..=4;
            assert_eq!((fixture.next_call(), fixture.checkpoint()), (None, id(0)));
            fixture.complete(call, reply);
            let letters = fixture.drain(|_| Reply::All);
            assert_eq!((letters.len(), fixture.checkpoint()), (usize::from(reply == FAILED), id(4)), "{ordering:?}");
        }
    }
}
