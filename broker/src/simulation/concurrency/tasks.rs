//! Workers with different tasks and policies come and go, while tasks are paused and brokers fail.

use tokio::time::sleep;

use super::policies::Tasks;
use super::scene::Scene;
use super::sources::{Limits, Ordering, TOPICS, UNLIMITED};
use super::time_between_troubles;
use crate::simulation::seeds::{seeds, simulate};
use crate::simulation::world::host::millis;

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
