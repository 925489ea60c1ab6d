//! The state that a broker reports for a job is compared with what its workers have really done.

mod scene;
mod truth;

use self::scene::Step::{Crash, Failover, Filter, Redrive, Replay, Restart, RollingRestart, SeekBack, SeekForward};
use self::scene::{Scene, Step};
use self::truth::Seen;
use super::seeds::{seeds, simulate};

const COMMANDS: [Step; 6] = [Filter, Filter, SeekBack, SeekForward, Replay, Redrive];

/// Mixes two of these faults with commands, and ends with a third. Every wrong answer panics.
async fn states_after(faults: &[Step], history: &str) -> Seen {
    let mut steps = fastrand::choose_multiple(COMMANDS, 4);
    steps.extend([(); 2].map(|()| fastrand::choice(faults).unwrap()));
    fastrand::shuffle(&mut steps);
    let mut scene = Scene::start(history).await;
    for step in steps {
        scene.add_jobs().await;
        scene.take(step).await;
    }
    scene.finish(faults[0]).await
}

/// A seed takes about five seconds of CPU time, so two tests share the seeds to stay well within their deadlines on a busy machine.
fn half_of_the_seeds(parity: u64) -> impl Iterator<Item = u64> {
    seeds(4).filter(move |seed| seed % 2 == parity)
}

fn check_graceful_restarts(seeds: impl Iterator<Item = u64>) {
    simulate(seeds, async || {
        let seen = states_after(&[Restart, RollingRestart], "ttl").await;
        assert_eq!(seen.get("unknown"), None);
        assert!(["queued", "succeeded", "dead", "skipped"].iter().all(|state| seen.contains_key(*state)), "{:?}", seen.keys());
    });
}

fn check_crashes(seeds: impl Iterator<Item = u64>) {
    simulate(seeds, async || assert_eq!(states_after(&[Crash, Failover], "ttl").await.get("unknown"), None));
}

#[test]
fn no_state_is_wrong_or_unknown_after_graceful_restarts_with_even_seeds() {
    check_graceful_restarts(half_of_the_seeds(0));
}

#[test]
fn no_state_is_wrong_or_unknown_after_graceful_restarts_with_odd_seeds() {
    check_graceful_restarts(half_of_the_seeds(1));
}

#[test]
fn no_state_is_wrong_or_unknown_after_crashes_with_even_seeds() {
    check_crashes(half_of_the_seeds(0));
}

#[test]
fn no_state_is_wrong_or_unknown_after_crashes_with_odd_seeds() {
    check_crashes(half_of_the_seeds(1));
}

#[test]
fn without_a_history_states_are_unknown_but_not_wrong() {
    simulate(seeds(2), async || assert!(states_after(&[Restart, RollingRestart], "none").await.contains_key("unknown")));
}

/// The new filter takes the running jobs from their calls while the old workers are draining.
#[test]
fn no_result_is_lost_when_deployments_change_the_filter() {
    simulate(seeds(2), async || {
        let mut scene = Scene::start("ttl").await;
        for _ in 0..8 {
            scene.add_jobs().await;
            scene.take(Filter).await;
        }
        assert_eq!(scene.finish(Restart).await.get("unknown"), None);
    });
}
