//! A finished job stays finished if its worker returns in time. Whatever else happens, no job is skipped and no key ends stale.
//!
//! `RUST_LOG=info,hqueue_broker::simulation=debug` shows every run.

mod aimed;
mod runs;
mod scene;
mod standby;

use self::runs::Violation;
use self::scene::Fault::{Crash, Failover, KilledWorker, LateWorker, LostCommits, LostData, LostSession, Seek, TwoCrashes};
use self::scene::{Fault, SLOTS, Scene};
use super::clients::worker::Sdk;
use super::history::Label;
use super::seeds::{find_failure, seeds, simulate};

/// Injects each fault while the workers are busy, and returns the jobs that ran again.
async fn repeats_after(workers: &[Sdk], faults: &[Fault]) -> Vec<Label> {
    let mut scene = Scene::start(workers).await;
    for fault in faults {
        scene.work().await;
        scene.inject(*fault).await;
    }
    assert_eq!(scene.finish().await, Ok(()), "{workers:?} after {faults:?}");
    scene.runs.lock().repeats.clone()
}

fn check_nothing_repeats(fault: Fault) {
    simulate(seeds(3), async || assert_eq!(repeats_after(&[Sdk::Current; 3], &[fault; 2]).await, []));
}

#[test]
fn a_crash_repeats_no_job() {
    check_nothing_repeats(Crash);
}

#[test]
fn a_failover_repeats_no_job() {
    check_nothing_repeats(Failover);
}

#[test]
fn a_worker_that_leaves_before_the_failover_repeats_no_job() {
    check_nothing_repeats(Fault::DrainDuringFailover);
}

#[test]
fn two_crashes_in_a_row_repeat_no_job() {
    check_nothing_repeats(TwoCrashes);
}

#[test]
fn a_lost_session_repeats_no_job() {
    check_nothing_repeats(LostSession);
}

#[test]
fn connections_that_lose_data_repeat_no_job() {
    check_nothing_repeats(LostData);
}

#[test]
fn a_killed_worker_repeats_about_one_job_per_slot() {
    simulate(seeds(3), async || {
        let repeats = repeats_after(&[Sdk::Current; 3], &[KilledWorker]).await;
        // Beside its running job, a slot can have one result that is still in the network.
        assert!(repeats.len() <= 2 * usize::from(SLOTS), "{repeats:?}");
    });
}

#[test]
fn no_mix_of_faults_skips_a_job_or_leaves_a_key_stale() {
    simulate(seeds(8), async || {
        let all = [Crash, Failover, TwoCrashes, LostSession, LostData, KilledWorker, LateWorker, LostCommits, Seek];
        let mut faults = [&all[..], &all, &[LateWorker, LostCommits, Seek]].map(|faults| *fastrand::choice(faults).unwrap());
        fastrand::shuffle(&mut faults);
        let workers = [fastrand::choice([Sdk::Current, Sdk::IgnoresEpochs]).unwrap(), Sdk::Current, Sdk::Current];
        repeats_after(&workers, &faults).await;
    });
}

/// The workers remember a result for every job, most of which have to run again.
async fn crash_after_a_seek(sdk: Sdk) -> Result<(), Violation> {
    let mut scene = Scene::start(&[sdk; 3]).await;
    scene.work().await;
    scene.await_runs(40).await;
    scene.inject(Seek).await;
    scene.await_runs(15).await;
    scene.inject(Crash).await;
    scene.finish().await
}

#[test]
fn results_from_before_a_seek_do_not_count() {
    simulate(seeds(2), async || assert_eq!(crash_after_a_seek(Sdk::Current).await, Ok(())));
}

#[test]
fn a_planted_stale_result_is_found() {
    simulate(seeds(1), async || {
        let found = crash_after_a_seek(Sdk::ForgesEpochs).await;
        assert!(matches!(found, Err(Violation::Skipped(_))), "{found:?}");
    });
}

#[test]
fn a_planted_wrong_sum_in_the_state_machine_is_found() {
    let log = find_failure(0..1, async || {
        hqueue_delivery::MISCOUNTS_FAILURES.set(true);
        repeats_after(&[Sdk::Current], &[Crash]).await;
    });
    assert!(log.contains("a sum differs from the lanes"), "{log}");
}
