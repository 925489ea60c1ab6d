//! Faults in a row, each just after a push, a result or a reconnection, while a worker still names its old runs.

use tokio::time::sleep;

use super::runs::Violation;
use super::scene::{Fault, Scene};
use crate::simulation::clients::worker::{DEFERRAL, Sdk, Step};
use crate::simulation::seeds::{find_failure, seeds, simulate};
use crate::simulation::world::host::millis;
use crate::subscription::TRUSTS_NAMES;

/// The search for a planted fault ends at the first seed that shows it.
const SEEDS_TO_FIND: u64 = 100;

/// Half of the cuts come at the preferred step.
fn step_or(preferred: Step) -> Step {
    if fastrand::bool() { preferred } else { fastrand::choice(Step::ALL).unwrap() }
}

/// Each round has a cut that tends to leave the worker with an old run, up to two of these faults, and a cut that tends to lose a push.
async fn cut_repeatedly(sdk: Sdk, faults: &[Fault]) -> Result<(), Violation> {
    let mut scene = Scene::start(&vec![sdk; fastrand::usize(1..3)]).await;
    for _ in 0..3 {
        scene.work().await;
        scene.runs.lock().defers_after = fastrand::bool().then(|| millis(1..600));
        scene.cut_at(step_or(Step::JobStarted)).await;
        // No push makes the worker forget its names meanwhile, and the deferred jobs become ready together.
        scene.pause().await;
        sleep(millis(0..8000)).await;
        for fault in fastrand::choose_multiple(faults, fastrand::usize(..3)) {
            scene.inject(*fault).await;
        }
        scene.runs.lock().defers_after = None;
        tokio::join!(scene.cut_at(step_or(Step::PushSent)), scene.unpause());
        if let Some(fault) = fastrand::choice(faults).filter(|_| fastrand::u8(..3) == 0) {
            scene.inject(*fault).await;
        }
    }
    scene.finish().await
}

/// A new stream starts with single messages. Here another partition makes its pushes grow, while the worker keeps a deferred run's name.
async fn cut_around_a_rate_limit(sdk: Sdk) -> Result<(), Violation> {
    let mut scene = Scene::start(&[sdk]).await;
    scene.runs.lock().run_time = Some(millis(1..3));
    scene.use_one_broker().await;
    sleep(millis(1000..2000)).await;
    for _ in 0..2 {
        scene.runs.lock().defers_after = Some(millis(1..5));
        for _ in 0..fastrand::u8(2..5) {
            scene.add_key(0, 1).await;
        }
        scene.pause().await;
        scene.runs.lock().defers_after = Some(millis(200..600));
        scene.add_key(0, 1).await;
        tokio::join!(scene.cut_at(step_or(Step::JobStarted)), scene.unpause());
        scene.runs.lock().defers_after = None;
        sleep(millis(500..800)).await;
        scene.add_key(1, 50).await;
        sleep(millis(200..400)).await;
        scene.pause().await;
        sleep(DEFERRAL + millis(0..3000)).await;
        tokio::join!(scene.cut_at(step_or(Step::PushSent)), scene.unpause());
        scene.finish().await?;
    }
    Ok(())
}

fn any_sdk() -> Sdk {
    fastrand::choice([Sdk::Current, Sdk::NamesNoEpochs, Sdk::IgnoresEpochs]).unwrap()
}

#[test]
fn broken_streams_around_a_rate_limit_skip_no_job() {
    simulate(seeds(8), async || assert_eq!(cut_around_a_rate_limit(any_sdk()).await, Ok(())));
}

#[test]
fn broken_streams_skip_no_job() {
    simulate(seeds(3), async || assert_eq!(cut_repeatedly(any_sdk(), &[]).await, Ok(())));
}

#[test]
fn broken_streams_seeks_and_crashes_skip_no_job() {
    simulate(seeds(3), async || assert_eq!(cut_repeatedly(Sdk::Current, &[Fault::Seek, Fault::Crash]).await, Ok(())));
}

#[test]
fn a_planted_inference_from_an_old_run_is_found() {
    let log = find_failure(0..SEEDS_TO_FIND, async || {
        TRUSTS_NAMES.get_or_init(|| ());
        assert_eq!(cut_around_a_rate_limit(any_sdk()).await, Ok(()));
    });
    assert!(log.contains("Err(Skipped("), "{log}");
}
