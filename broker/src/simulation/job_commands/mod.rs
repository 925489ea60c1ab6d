//! Jobs are cancelled and retried at random, among crashes, moves, seeks and expiry.
//!
//! Each job keeps a list of what has happened to it, which `rules` judges at the end. `cases`, `endings` and `progress` have scenarios
//! without random commands. `unique` has its own jobs and rules, among the same faults.

mod cases;
mod endings;
mod job;
mod lists;
mod operator;
mod progress;
mod rules;
mod scene;
mod troubles;
mod unique;

use std::time::Duration;

use tokio::time::{Instant, sleep};

use self::job::Plan;
use self::scene::Scene;
use super::cluster::Broker;
use super::seeds::{find_symptom, seeds, simulate};
use super::world::host::millis;
use crate::catalog::FORGETS_PENDING_LETTERS;
use crate::subscription::CANCELS_WITHOUT_STORING;

/// Long enough for about five faults, and for jobs to die, be retried and die again.
const BUSY_TIME: Duration = Duration::from_secs(45);

async fn cancel_and_retry(concurrency_per_key: u8) {
    let (mut scene, brokers) = Scene::start(2, concurrency_per_key).await;
    scene.start_workers();
    run(&scene, brokers, false).await;
}

/// With `has_crashes`, some jobs kill their workers, and backups take the place of expiry.
async fn run(scene: &Scene, brokers: Vec<Broker>, has_crashes: bool) {
    let until = Instant::now() + BUSY_TIME;
    let produce = async {
        while Instant::now() < until {
            let crashes = has_crashes && fastrand::u8(..12) == 0;
            scene.put(Plan { crashes, ..Plan::random() }).await;
            sleep(millis(0..350)).await;
        }
    };
    let (_brokers, ..) = tokio::join!(
        troubles::break_brokers(scene, brokers, has_crashes, until),
        // Crashes leave a backlog, whose history a short TTL would delete before its jobs have run.
        troubles::seek_and_expire(scene, !has_crashes, until),
        operator::keep_changing(scene, until),
        operator::keep_changing(scene, until),
        produce,
    );
    scene.pause().await;
    let mut violations = lists::compare_with_statuses(scene).await;
    scene.drain().await;
    violations.extend(lists::compare_with_statuses(scene).await);
    for job in scene.jobs.lock().iter() {
        violations.extend(rules::judge(job).into_iter().map(|violation| format!("{violation:?}: {job}")));
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn cancels_and_retries_hold_with_ordered_keys() {
    simulate(seeds(2), async || cancel_and_retry(1).await);
}

#[test]
fn cancels_and_retries_hold_with_parallel_keys() {
    simulate(seeds(1), async || cancel_and_retry(3).await);
}

#[test]
fn cancels_and_retries_hold_among_crashing_jobs_and_backups() {
    simulate(seeds(1), async || {
        let (scene, brokers) = Scene::start(2, fastrand::choice([1, 3]).unwrap()).await;
        tokio::select! {
            biased;
            () = run(&scene, brokers, true) => {}
            () = scene.supervise_worker(10) => {}
            () = scene.supervise_worker(11) => {}
        }
    });
}

fn assert_found(violation: rules::Violation, plant: fn()) {
    find_symptom(0..60, &format!("{violation:?}: "), async || {
        plant();
        cancel_and_retry(1).await;
    });
}

#[test]
fn a_planted_cancel_that_is_not_stored_is_found() {
    assert_found(rules::Violation::StartedAfterCancel, || CANCELS_WITHOUT_STORING.set(true));
}

#[test]
fn a_planted_loss_of_pending_letters_is_found() {
    assert_found(rules::Violation::LostRetry, || FORGETS_PENDING_LETTERS.set(true));
}

#[test]
fn a_planted_cancel_of_other_jobs_is_found() {
    assert_found(rules::Violation::WrongEnding, || hqueue_delivery::CANCELS_NEIGHBOURS.set(true));
}
