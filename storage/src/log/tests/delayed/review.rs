//! Schedules recover from a wrong clock, and follow the new rules of a time zone.

use super::names::name;
use super::recurring::cron;
use super::*;
use crate::delayed::{Recurrence, Start};
use crate::disk::PowerCut;
use crate::expiry::BELIEVED_AFTER_MS;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const HOURLY: Recurrence = Recurrence::Every { ms: HOUR_MS };

fn hourly_rules() -> [Recurrence; 2] {
    [HOURLY, cron("@hourly", "UTC")]
}

impl Owner {
    async fn restart_at(self, rig: &mut Rig, wall_ms: i64) -> Self {
        rig.cut_power(PowerCut::LoseUnsynced);
        drop(self);
        rig.clock.set_wall(wall_ms);
        Self::start(rig).await
    }

    /// Does all work that is due, and returns the next time of a schedule.
    async fn settle(&mut self, key: &str) -> i64 {
        self.release_due().await.unwrap();
        self.schedule.find(&name(key, "n")).await.unwrap().unwrap().handle.due_ms()
    }
}

#[tokio::test]
async fn a_schedule_returns_to_its_rhythm_after_a_start_with_a_clock_ahead() {
    for rule in hourly_rules() {
        for is_declared_again in [false, true] {
            let mut rig = Rig::simulated();
            let mut owner = Owner::start(&rig).await;
            let first = owner.declare("a", rule.clone(), Start::Now).await;
            owner = owner.restart_at(&mut rig, START_MS + DAY_MS).await;
            assert_eq!(owner.settle("a").await, first + DAY_MS);
            owner = owner.restart_at(&mut rig, first + 1).await;
            if is_declared_again {
                assert_eq!(owner.declare("a", rule.clone(), Start::Now).await, first + HOUR_MS);
            }
            assert_eq!(owner.settle("a").await, first + HOUR_MS);
            rig.clock.advance(HOUR_MS);
            assert_eq!(owner.settle("a").await, first + 2 * HOUR_MS);
            assert_eq!(owner.occurrences("a").await, [first, first + HOUR_MS]);
        }
    }
}

#[tokio::test]
async fn a_start_with_a_clock_behind_releases_nothing() {
    for rule in hourly_rules() {
        let mut rig = Rig::simulated();
        let mut owner = Owner::start(&rig).await;
        let first = owner.declare("a", rule.clone(), Start::Now).await;
        for days in [1, 1000] {
            owner = owner.restart_at(&mut rig, START_MS - days * DAY_MS).await;
            owner.settle("a").await;
            owner.declare("a", rule.clone(), Start::Now).await;
        }
        owner = owner.restart_at(&mut rig, START_MS).await;
        assert_eq!(owner.settle("a").await, first);
        assert!(owner.texts().await.is_empty());
    }
}

#[tokio::test]
async fn a_start_in_the_future_is_kept() {
    for rule in hourly_rules() {
        for start in [Start::At(START_MS + 30 * DAY_MS), Start::After(30 * DAY_MS)] {
            let mut rig = Rig::simulated();
            let mut owner = Owner::start(&rig).await;
            let first = owner.declare("a", rule.clone(), start).await;
            owner.declare("other", HOURLY, Start::Now).await;
            for days in [-1, -365, 1, 365] {
                owner = owner.restart_at(&mut rig, START_MS + days * DAY_MS).await;
                owner.settle("a").await;
                owner = owner.restart_at(&mut rig, START_MS).await;
                assert_eq!(owner.settle("a").await, first, "{start:?} after {days} days");
                assert_eq!(owner.declare("a", rule.clone(), Start::Now).await, first);
                assert_eq!(owner.occurrences("a").await.len(), usize::from(days == 365));
            }
        }
    }
}

#[tokio::test]
async fn a_schedule_that_lacks_only_the_occurrence_that_ran_early_stays() {
    let mut rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let first = owner.declare("a", Recurrence::Every { ms: DAY_MS }, Start::Now).await;
    for wall_ms in [first + HOUR_MS, START_MS] {
        owner = owner.restart_at(&mut rig, wall_ms).await;
        assert_eq!(owner.settle("a").await, first + DAY_MS);
    }
}

#[tokio::test]
async fn all_schedules_return_once_a_correction_is_believed() {
    let rig = Rig::simulated();
    rig.clock.set_wall(START_MS + DAY_MS);
    let mut owner = Owner::start(&rig).await;
    let large = "v".repeat(600_000);
    for (keys, value) in [(0..600, "v"), (600..603, large.as_str())] {
        let puts = keys.map(|key| owner.recurring(&key.to_string(), HOURLY, Start::Now, &[value])).collect();
        owner.put_all(puts).await.unwrap();
    }
    let totals = owner.schedule.totals();
    rig.clock.set_wall(START_MS);
    assert_eq!(owner.settle("0").await, START_MS + DAY_MS + HOUR_MS);
    rig.clock.advance(BELIEVED_AFTER_MS);
    owner.release_due().await.unwrap();
    let listed = owner.schedule.list_recurring(None, 1000).await.unwrap();
    assert_eq!(listed.iter().map(|put| put.handle.due_ms()).collect::<Vec<_>>(), [START_MS + HOUR_MS; 603]);
    assert_eq!(owner.schedule.totals(), totals);
}

/// The zones that are an hour ahead of `Etc/GMT-2` and an hour behind it, and how their times of day differ.
const NEW_RULES: [(&str, i64); 2] = [("Etc/GMT-3", -HOUR_MS), ("Etc/GMT-1", HOUR_MS)];

#[tokio::test]
async fn the_pending_occurrence_follows_new_rules_of_its_zone_and_runs_once() {
    for (zone, shift_ms) in NEW_RULES {
        for is_restarted in [false, true] {
            let mut rig = Rig::simulated();
            let mut owner = Owner::start(&rig).await;
            let due_ms = owner.declare("a", cron("0 9 1 6 *", "Etc/GMT-2"), Start::Now).await + shift_ms;
            owner.edit_rules(b"Etc/GMT-2", zone.as_bytes()).await;
            if is_restarted {
                owner = owner.restart_at(&mut rig, START_MS).await;
            } else {
                owner.declare("a", cron("0 9 1 6 *", zone), Start::Now).await;
            }
            assert_eq!(owner.settle("a").await, due_ms, "{zone}");
            owner = owner.restart_at(&mut rig, due_ms + 1).await;
            assert_eq!(owner.settle("a").await, due_ms + 365 * DAY_MS);
            assert_eq!(owner.occurrences("a").await, [due_ms]);
        }
    }
}

#[tokio::test]
async fn no_occurrence_runs_at_its_former_time_after_a_start() {
    let mut rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let puts = (0..600).map(|key| owner.recurring(&key.to_string(), cron("@daily", "Etc/GMT-2"), Start::Now, &["v"])).collect();
    let former_ms = owner.put_all(puts).await.unwrap()[0].unwrap().handle.due_ms();
    owner.edit_rules(b"GMT-2", b"GMT-1").await;
    owner = owner.restart_at(&mut rig, former_ms + 1).await;
    assert_eq!(owner.settle("599").await, former_ms + HOUR_MS);
    assert!(owner.texts().await.is_empty());
}

#[tokio::test]
async fn new_rules_do_not_bring_back_the_occurrence_that_has_just_run() {
    let mut rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let first = owner.declare("a", cron("0 9,11 1 6 *", "Etc/GMT-2"), Start::Now).await;
    owner = owner.restart_at(&mut rig, first + 1).await;
    assert_eq!(owner.settle("a").await, first + 2 * HOUR_MS);
    owner.edit_rules(b"GMT-2", b"GMT-1").await;
    owner = owner.restart_at(&mut rig, first + 2).await;
    assert_eq!(owner.settle("a").await, first + 3 * HOUR_MS);
}
