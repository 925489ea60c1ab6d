//! A key never exceeds `--concurrency-per-key`, and no slot stays free while a job is ready. `tasks` adds workers with different tasks.

mod attempts;
mod policies;
mod referee;
mod run;
mod scene;
mod sources;
mod tasks;
mod violation;

use std::time::Duration;

use tokio::time::sleep;

use self::policies::Tasks;
use self::scene::Scene;
use self::sources::{Group, Limits, Ordering};
use self::violation::Violation;
use super::seeds::{seeds, simulate};
use super::world::host::millis;

/// The next trouble sometimes comes during the recovery from the last one.
fn time_between_troubles() -> Duration {
    millis(if fastrand::u8(..4) == 0 { 0..2000 } else { 6000..12_000 })
}

fn workers_without_lists() -> Vec<Tasks> {
    vec![Tasks::Unlisted; fastrand::usize(2..4)]
}

#[test]
fn keys_keep_their_limits_and_slots_stay_busy_across_crashes_and_new_options() {
    simulate(seeds(2), async || {
        let (scene, mut brokers) = Scene::start(Limits::random(), workers_without_lists()).await;
        let script = async {
            for _ in 0..8 {
                scene.put_some().await;
                sleep(millis(0..2000)).await;
                match fastrand::u8(..8) {
                    0 | 1 => scene.stop_an_owner(&mut brokers, false).await,
                    2 => scene.stop_an_owner(&mut brokers, true).await,
                    3 => scene.move_a_partition().await,
                    4 => scene.redrive().await,
                    _ => scene.change(Limits::random()).await,
                }
                sleep(time_between_troubles()).await;
            }
            scene.drain().await;
        };
        assert_eq!(scene.check(script).await, Ok(()));
    });
}

#[test]
fn jobs_that_do_not_fit_a_new_order_do_not_hold_the_next_owner() {
    simulate(seeds(4), async || {
        let ordered = Limits::of_ordering(Ordering::Key);
        let (scene, mut brokers) = Scene::start(Limits { per_key: 3, ..ordered }, workers_without_lists()).await;
        let script = async {
            scene.put(0, 40).await;
            scene.put_some().await;
            sleep(millis(0..4000)).await;
            scene.change(ordered).await;
            sleep(millis(0..1500)).await;
            scene.stop_an_owner(&mut brokers, false).await;
            scene.put_some().await;
            scene.drain().await;
        };
        assert_eq!(scene.check(script).await, Ok(()));
    });
}

#[test]
fn a_planted_limit_that_is_one_too_high_is_found() {
    simulate(seeds(1), async || assert!(matches!(run_with_limit(4).await, Err(Violation::OverLimit(Group::Key(_), _)))));
}

#[test]
fn a_planted_limit_that_is_one_too_low_is_found() {
    simulate(seeds(1), async || assert!(matches!(run_with_limit(2).await, Err(Violation::FreeSlot { .. }))));
}

/// Runs one key with a limit of 3, which passes the checks until the brokers alone are given the planted limit.
async fn run_with_limit(planted: usize) -> Result<(), Violation> {
    let limits = Limits { per_key: 3, ..Limits::of_ordering(Ordering::Key) };
    let (scene, _brokers) = Scene::start(limits, workers_without_lists()).await;
    let script = async || {
        scene.put(0, 40).await;
        sleep(Duration::from_secs(10)).await;
    };
    assert_eq!(scene.check(script()).await, Ok(()));
    scene.set_options(Limits { per_key: planted, ..limits }).await;
    scene
        .check(async {
            script().await;
            scene.drain().await;
        })
        .await
}
