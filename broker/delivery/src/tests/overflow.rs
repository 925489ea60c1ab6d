//! Keys that keep sending while their lanes are only in the record.

use super::fairness::QUIET;
use super::interrupts::leaked;
use super::log::id_of;
use super::record::{SMALL, deferred};
use super::*;

const KEYS: u32 = 2000;

/// Each deferred key has sent three more messages, none of which has been sorted in the background.
fn overflowing() -> Model {
    let mut model = deferred(Ordering::Key, KEYS, 1);
    model.regroup_steps = 0;
    model.disk.lookups = 0;
    model.disk.changes = 0;
    model.put((0..3 * KEYS).map(|n| n % KEYS).chain([*QUIET.start()]));
    model.run(3000);
    model
}

#[test]
fn a_quiet_key_is_reached_without_loading_or_writing_the_deferred_lanes() {
    let mut model = overflowing();
    assert_eq!(model.longest_wait(QUIET), 1);
    assert!(model.disk.lookups < 20 && model.disk.changes < 600, "{} lookups, {} rows", model.disk.lookups, model.disk.changes);
    model.regroup_steps = usize::MAX;
    model.declines = Box::new(|_| None);
    model.drain();
    assert!(model.log.iter().all(|message| message.consumed.len() == 1) && model.most_memory < SMALL * 5 / 4);
}

#[test]
fn after_a_crash_a_quiet_key_still_does_not_wait_for_the_sorting() {
    let mut model = overflowing();
    model.crash();
    model.put([*QUIET.end()]);
    model.regroup_steps = 25;
    model.run(10);
    assert_eq!(model.longest_wait(QUIET), 1);
    assert!(model.disk.lookups < 500, "{} lookups", model.disk.lookups);
}

#[test]
fn unsorted_messages_count_as_unfinished_and_are_counted_when_they_disappear() {
    let mut model = overflowing();
    for (number, message) in model.log.iter().enumerate().skip(3 * KEYS as usize) {
        let key = message.key.to_be_bytes();
        if model.delivery.details().sorted_backlog(&key).is_some() {
            let queries = model.delivery.queries(Rows::Of { ids: &[], message: Some(leaked(model.message(number))) }, model.now);
            model.disk.scan(&mut model.delivery, queries, model.now).unwrap();
        }
        let details = model.delivery.details();
        let is_quiet = QUIET.contains(&message.key);
        assert_eq!(
            details
                .message(id_of(number), model.message(number).messages().flatten().next().as_ref(), true, model.now)
                .is_finished,
            is_quiet,
            "{number}"
        );
        assert!(is_quiet || details.sorted_backlog(&key).is_none_or(|messages| messages == 4));
    }
    model.live = model.log.len();
    model.regroup_steps = usize::MAX;
    model.run(3_700_000);
    assert_eq!((model.delivery.lost, model.delivery.report().unfinished), (u64::from(4 * KEYS), 0));
}

#[test]
fn sorting_waits_for_the_end_of_a_burst_only_while_every_stored_key_waits() {
    for has_recovered_key in [false, true] {
        let mut model = deferred(Ordering::Key, KEYS, 1);
        if has_recovered_key {
            model.declines = Box::new(|key| (key != 1000).then_some(Reply::Deferred(Duration::from_secs(3600))));
            model.resume();
            model.run(60_000);
        }
        model.disk.lookups = 0;
        for _ in 0..3 {
            model.put(0..KEYS);
            model.run(500);
        }
        let delivered = model.log.iter().filter(|message| message.key == 1000 && !message.consumed.is_empty()).count();
        assert_eq!((model.disk.lookups > 20, delivered), if has_recovered_key { (true, 4) } else { (false, 0) });
        model.run(600);
        assert!((0..KEYS).all(|key| model.delivery.details().sorted_backlog(&key.to_be_bytes()).is_some()));
    }
}
