//! Schedules recover from a wrong clock.

use hqueue_protocol::stored::Naming;

use super::names::name;
use super::*;
use crate::delayed::{Recurrence, Start};
use crate::disk::PowerCut;
use crate::expiry::BELIEVED_AFTER_MS;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const HOURLY: Recurrence = Recurrence::Every { ms: HOUR_MS };

fn hourly_rules() -> [Recurrence; 2] {
    let naming = Naming { cron: Some("@hourly".to_owned()), ..Naming::default() };
    [HOURLY, Recurrence::of(&naming).unwrap().unwrap()]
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
