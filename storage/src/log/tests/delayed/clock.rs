//! A delay lasts as long as it should although the clock is corrected meanwhile.

use super::*;
use crate::delayed::Cancellation;
use crate::disk::PowerCut;
use crate::expiry::BELIEVED_AFTER_MS;
use crate::store::MessageStore;

const HOUR_MS: i64 = 3_600_000;

fn rig() -> Rig {
    let mut rig = Rig::simulated();
    rig.spec.ttl_ms = i64::MAX;
    rig
}

impl Owner {
    async fn delay(&mut self, delay_ms: i64, value: &str) -> Handle {
        let now = self.queue.store.now();
        let put = NewPut::after(delay_ms, &now, batch("t", &[value]), None);
        self.ready().await.unwrap().put(vec![put], now.earliest_ms, |_| true).await.unwrap()[0].unwrap().handle
    }

    /// Steps the clock, and waits until the step is believed.
    fn jump(&self, by_ms: i64) {
        self.clock.set_wall(self.clock.now_ms() + by_ms);
        self.queue.store.now();
        self.clock.advance(BELIEVED_AFTER_MS);
        self.queue.store.now();
    }
}

#[tokio::test]
async fn puts_are_released_on_time_and_in_order_whichever_clock_they_came_under() {
    for seed in 0..10 {
        let (rig, mut rng) = (rig(), fastrand::Rng::with_seed(seed));
        let (mut owner, mut pending) = (Owner::start(&rig).await, Vec::new());
        // The first run has the right time. The second starts 8 hours behind, and is corrected in two steps.
        for (round, jump_hours) in [0, 3, 5, 0].into_iter().enumerate() {
            for _ in 0..10 {
                let delay_ms = rng.i64(HOUR_MS..20 * HOUR_MS);
                let due_ms = rig.clock.monotonic_ms() + delay_ms;
                let value = due_ms.to_string();
                let handle =
                    if rng.bool() { owner.delay(delay_ms, &value).await } else { owner.put(due_ms, &[&value]).await.unwrap() };
                pending.push((due_ms, handle));
            }
            if round == 0 {
                owner.store.close().await;
                rig.clock.set_wall(START_MS - 8 * HOUR_MS);
                owner = Owner::start(&rig).await;
            }
            owner.jump(jump_hours * HOUR_MS);
            owner.release_due().await.unwrap();
        }
        assert_eq!(owner.schedule.cancel(&[pending.remove(15).1]).await.unwrap(), [Cancellation::Cancelled(1)]);
        pending.sort_unstable();
        while rig.clock.monotonic_ms() < 21 * HOUR_MS {
            rig.clock.advance(rng.i64(0..4 * HOUR_MS));
            owner.release_due().await.unwrap();
            let due = pending.iter().filter(|(due_ms, _)| *due_ms < rig.clock.monotonic_ms());
            assert_eq!(owner.texts().await, due.map(|(due_ms, _)| due_ms.to_string()).collect::<Vec<_>>(), "seed {seed}");
        }
    }
}

#[tokio::test]
async fn a_jump_that_is_believed_and_then_taken_back_does_not_move_a_delay() {
    let rig = rig();
    let mut owner = Owner::start(&rig).await;
    owner.delay(HOUR_MS, "a").await;
    for by_ms in [1000 * HOUR_MS, -1000 * HOUR_MS] {
        owner.jump(by_ms);
        owner.release_due().await.unwrap();
        assert_eq!(owner.schedule.next_due_ms(), Some(START_MS + HOUR_MS + by_ms.max(0)));
    }
    rig.clock.advance(HOUR_MS);
    owner.release_due().await.unwrap();
    assert_eq!(owner.texts().await, ["a"]);
}

#[tokio::test]
async fn a_release_that_passes_a_postponed_put_happens_once_wherever_it_is_interrupted() {
    for cut in 0.. {
        let mut rig = rig();
        let mut owner = Owner::start(&rig).await;
        owner.delay(HOUR_MS, "postponed").await;
        owner.put(2 * HOUR_MS, &["absolute"]).await.unwrap();
        owner.jump(8 * HOUR_MS);
        let corrections = owner.store.clock().unwrap().merge(Vec::new());
        rig.simulated.cut_power_after(Some(cut));
        let is_finished = owner.release_due().await.is_ok();
        rig.cut_power(PowerCut::LoseUnsynced);
        drop(owner);
        let mut owner = Owner::start(&rig).await;
        owner.store.clock().unwrap().merge(corrections);
        for released in [&["absolute"][..], &["absolute", "postponed"]] {
            owner.release_due().await.unwrap();
            assert_eq!(owner.texts().await, released, "after {cut} operations");
            rig.clock.advance(HOUR_MS);
        }
        if is_finished {
            break;
        }
    }
}

#[tokio::test]
async fn a_delay_lasts_its_length_through_jumps_that_are_doubted_believed_or_taken_back() {
    for seed in 0..20 {
        let (rig, mut rng) = (rig(), fastrand::Rng::with_seed(seed));
        let (mut owner, mut pending) = (Owner::start(&rig).await, Vec::new());
        for round in 0..60 {
            if round % 10 == 1 {
                rig.clock.set_wall(rig.clock.now_ms() + [-2, 2, -5, 5][rng.usize(..4)] * HOUR_MS);
            }
            let delay_ms = if rng.bool() { 2000 } else { rng.i64(1..2 * BELIEVED_AFTER_MS) };
            let due_ms = rig.clock.monotonic_ms() + delay_ms;
            owner.delay(delay_ms, &due_ms.to_string()).await;
            pending.push(due_ms);
            pending.sort_unstable();
            for wait_ms in [2000, 1, rng.i64(0..BELIEVED_AFTER_MS / 4)] {
                rig.clock.advance(wait_ms);
                owner.release_due().await.unwrap();
                let due = pending.iter().filter(|due_ms| **due_ms < rig.clock.monotonic_ms());
                assert_eq!(owner.texts().await, due.map(i64::to_string).collect::<Vec<_>>(), "seed {seed}, round {round}");
            }
        }
        rig.clock.advance(2 * BELIEVED_AFTER_MS);
        owner.release_due().await.unwrap();
        assert_eq!(owner.schedule.next_release_ms(), None, "nothing is left to wait for");
    }
}

#[tokio::test]
async fn a_named_time_has_to_pass_on_both_clocks_while_a_jump_is_doubted() {
    for by_ms in [2 * HOUR_MS, -2 * HOUR_MS] {
        let rig = rig();
        let mut owner = Owner::start(&rig).await;
        rig.clock.set_wall(START_MS + by_ms);
        owner.delay(3000, "delay").await;
        for (due_ms, value) in [(by_ms.max(0) + 2000, "later"), (by_ms.min(0) + 2000, "earlier")] {
            let put = NewPut::new(START_MS + due_ms, batch("t", &[value]), None);
            let now = owner.queue.store.now();
            owner.ready().await.unwrap().put(vec![put], now.earliest_ms, |_| true).await.unwrap();
        }
        rig.clock.advance(3001);
        owner.release_due().await.unwrap();
        assert_eq!(owner.texts().await, ["earlier", "delay"]);
    }
}

#[tokio::test]
async fn the_next_owner_releases_nothing_early_whichever_clock_it_has() {
    for (by_ms, is_right) in [(2 * HOUR_MS, true), (2 * HOUR_MS, false), (-2 * HOUR_MS, true), (-2 * HOUR_MS, false)] {
        let rig = rig();
        let mut owner = Owner::start(&rig).await;
        rig.clock.set_wall(START_MS + by_ms);
        owner.delay(HOUR_MS, "a").await;
        let corrections = owner.store.clock().unwrap().merge(Vec::new());
        owner.store.close().await;
        rig.clock.set_wall(START_MS + if is_right { by_ms } else { 0 });
        rig.clock.advance(1000);
        let mut owner = Owner::start(&rig).await;
        owner.store.clock().unwrap().merge(corrections);
        for (wait_ms, released) in [(HOUR_MS - 1000, 0), (2 * HOUR_MS + 1, 1)] {
            rig.clock.advance(wait_ms);
            owner.release_due().await.unwrap();
            assert_eq!(owner.texts().await.len(), released, "{by_ms} {is_right}");
        }
    }
}
