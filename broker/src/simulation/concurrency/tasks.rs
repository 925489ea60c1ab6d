//! Workers with different tasks and policies come and go, while tasks are paused and brokers fail.

use std::sync::OnceLock;

use tokio::time::sleep;

use super::policies::{Policy, Tasks};
use super::scene::Scene;
use super::sources::{Limits, Ordering, TOPICS, UNLIMITED};
use super::time_between_troubles;
use super::violation::Violation;
use crate::simulation::seeds::{seeds, simulate};
use crate::simulation::world::host::millis;
use crate::subscription::{ADDS_AN_ATTEMPT, IGNORES_TASKS};

#[test]
fn tasks_keep_their_rules_with_ordered_keys() {
    simulate(seeds(1), async || run(Limits { per_key: 1, ..Limits::random() }).await);
}

#[test]
fn tasks_keep_their_rules_with_parallel_keys() {
    simulate(seeds(1), async || run(Limits { per_key: fastrand::choice([2, 3, UNLIMITED]).unwrap(), ..Limits::random() }).await);
}

#[test]
fn tasks_keep_their_rules_with_ordered_partitions() {
    simulate(seeds(1), async || run(Limits::of_ordering(Ordering::Partition)).await);
}

#[test]
fn tasks_keep_their_rules_without_order() {
    simulate(seeds(1), async || run(Limits::of_ordering(Ordering::None)).await);
}

#[test]
fn a_planted_run_too_many_is_found() {
    simulate(seeds(1), async || assert!(matches!(run_with_fault(&ADDS_AN_ATTEMPT).await, Violation::RunTooMany(_))));
}

#[test]
fn a_planted_idle_slot_is_found() {
    simulate(seeds(1), async || assert!(matches!(run_with_fault(&IGNORES_TASKS).await, Violation::FreeSlot { .. })));
}

/// Runs two tasks with a worker each, which passes the checks until the fault is planted.
async fn run_with_fault(fault: &OnceLock<()>) -> Violation {
    let policy = Policy { attempts: Some(2), ..Policy::default() };
    let workers = ["mail", "report"].map(|topic| Tasks::Listed([(topic, policy)].into()));
    let (scene, _brokers) = Scene::start(Limits::of_ordering(Ordering::None), workers.into()).await;
    let script = async |jobs_per_task: usize| {
        for _ in 0..jobs_per_task {
            // These sources have the two tasks, and share a partition.
            scene.put(0, 1).await;
            scene.put(1, 1).await;
        }
        scene.drain().await;
    };
    assert_eq!(scene.check(script(20)).await, Ok(()));
    // Each seed has a process of its own.
    fault.set(()).unwrap();
    let violation = scene.check(script(60)).await.unwrap_err();
    tracing::info!(?violation, "the checks have failed");
    violation
}

async fn run(limits: Limits) {
    let workers = (0..fastrand::u8(2..4)).map(|_| Tasks::random()).collect();
    let (scene, mut brokers) = Scene::start(limits, workers).await;
    let script = async {
        for _ in 0..10 {
            scene.put_some().await;
            if fastrand::u8(..3) == 0 {
                scene.pause(fastrand::choice(TOPICS).unwrap()).await;
            } else {
                scene.unpause(fastrand::choice(TOPICS).unwrap()).await;
            }
            sleep(millis(0..2000)).await;
            match fastrand::u8(..10) {
                0 | 1 => scene.stop_an_owner(&mut brokers, false).await,
                2 => scene.stop_an_owner(&mut brokers, true).await,
                3 => scene.move_a_partition().await,
                4 => scene.redrive().await,
                5 | 6 => scene.stop_a_worker(fastrand::bool()).await,
                _ => scene.start_worker(Tasks::random()),
            }
            sleep(time_between_troubles()).await;
        }
        for topic in TOPICS {
            scene.unpause(topic).await;
            scene.start_worker(Tasks::with_random_policies([topic]));
        }
        scene.drain().await;
    };
    assert_eq!(scene.check(script).await, Ok(()));
}
