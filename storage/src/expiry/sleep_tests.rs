//! A sleep counts as time that has passed, and a jump beside it is still doubted.

use std::sync::Arc;

use futures_util::FutureExt;

use super::{BELIEVED_AFTER_MS, Correction, GuardedClock};
use crate::conformance::ManualClock;

const HOUR: i64 = 3_600_000;

fn start() -> (Arc<ManualClock>, Arc<GuardedClock>) {
    let machine = Arc::new(ManualClock::at(0));
    let clock = GuardedClock::start(Arc::clone(&machine) as _);
    (machine, clock)
}

fn candidates(clock: &GuardedClock) -> [i64; 2] {
    let now = clock.read();
    [now.earliest_ms, now.latest_ms]
}

#[test]
fn the_time_is_believed_right_after_a_sleep() {
    let (machine, clock) = start();
    for night in 1..=3 {
        assert!(clock.woke().now_or_never().is_none());
        machine.sleep(8 * HOUR);
        assert_eq!(candidates(&clock), [night * 8 * HOUR; 2]);
        assert!(clock.woke().now_or_never().is_some());
    }
    assert!(clock.jumped().now_or_never().is_none());
    assert_eq!(clock.merge(Vec::new()), []);
}

#[test]
fn a_jump_during_a_sleep_is_doubted_and_recorded() {
    let (machine, clock) = start();
    machine.sleep(9 * HOUR);
    machine.set_wall(11 * HOUR);
    assert_eq!(candidates(&clock), [9 * HOUR, 11 * HOUR]);
    assert_eq!(clock.merge(Vec::new()), [Correction { start_ms: 0, end_ms: 9 * HOUR, behind_ms: 2 * HOUR }]);
}

#[test]
fn a_jump_is_believed_only_after_enough_time_awake() {
    let (machine, clock) = start();
    machine.set_wall(100 * HOUR);
    clock.read();
    machine.sleep(HOUR);
    assert_eq!(candidates(&clock), [HOUR, 101 * HOUR]);
    machine.advance(BELIEVED_AFTER_MS);
    assert_eq!(candidates(&clock), [101 * HOUR + BELIEVED_AFTER_MS; 2]);
}

#[test]
fn earlier_short_sleeps_do_not_excuse_a_jump() {
    let (machine, clock) = start();
    for _ in 0..HOUR / 600 {
        machine.sleep(600);
        clock.read();
    }
    machine.set_wall(2 * HOUR);
    assert_eq!(candidates(&clock), [HOUR, 2 * HOUR]);
}

#[test]
fn a_sleep_does_not_use_up_the_time_to_notice_a_wrong_clock_at_startup() {
    let (machine, clock) = start();
    machine.sleep(HOUR);
    assert_eq!(clock.read().grace_ms(), BELIEVED_AFTER_MS);
}
