//! A key never exceeds `--concurrency-per-key`, and no slot stays free while a job is ready.

mod ledger;
mod scene;
mod sources;

use std::time::Duration;

use tokio::time::sleep;

use self::ledger::Violation;
use self::scene::Scene;
use self::sources::{Group, Limits, SOURCES};
use super::seeds::{seeds, simulate};
use super::world::host::millis;

/// No more jobs are put beyond this, so that they can be finished in minutes even under a limit of 1.
const MAX_BACKLOG: usize = 80;

#[test]
fn keys_keep_their_limits_and_slots_stay_busy_across_crashes_and_new_options() {
    simulate(seeds(2), async || {
        let (scene, mut brokers) = Scene::start(Limits::random()).await;
        let script = async {
            for _ in 0..8 {
                for _ in 0..6 {
                    if scene.unfinished() < MAX_BACKLOG {
                        scene.put(fastrand::usize(..SOURCES.len()), fastrand::usize(1..10)).await;
                    }
                }
                sleep(millis(0..2000)).await;
                match fastrand::u8(..8) {
                    0 | 1 => scene.stop_an_owner(&mut brokers, false).await,
                    2 => scene.stop_an_owner(&mut brokers, true).await,
                    3 => scene.move_a_partition().await,
                    4 => scene.redrive().await,
                    _ => scene.change(Limits::random()).await,
                }
                // The next trouble sometimes comes during the recovery from this one.
                sleep(millis(if fastrand::u8(..4) == 0 { 0..2000 } else { 6000..12_000 })).await;
            }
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
    let limits = Limits { per_key: 3, is_keyless_parallel: false };
    let (scene, _brokers) = Scene::start(limits).await;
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
