//! Faults in a row, each just after a push, a result or a reconnection, while a worker still names its old runs.

use tokio::time::sleep;

use super::runs::Violation;
use super::scene::{Fault, Scene};
use crate::simulation::clients::worker::{Sdk, Step};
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
        scene.runs.lock().is_rate_limited = fastrand::bool();
        scene.cut_at(step_or(Step::JobStarted)).await;
        // No push makes the worker forget its names meanwhile, and the deferred jobs become ready together.
        scene.pause().await;
        sleep(millis(0..8000)).await;
        for fault in fastrand::choose_multiple(faults, fastrand::usize(..3)) {
            scene.inject(*fault).await;
        }
        scene.runs.lock().is_rate_limited = false;
        tokio::join!(scene.cut_at(step_or(Step::PushSent)), scene.unpause());
        if let Some(fault) = fastrand::choice(faults).filter(|_| fastrand::u8(..3) == 0) {
            scene.inject(*fault).await;
        }
    }
    scene.finish().await
}

#[test]
fn broken_streams_skip_no_job() {
    simulate(seeds(3), async || {
        let sdk = fastrand::choice([Sdk::Current, Sdk::NamesNoEpochs, Sdk::Released]).unwrap();
        assert_eq!(cut_repeatedly(sdk, &[]).await, Ok(()), "{sdk:?}");
    });
}

#[test]
fn broken_streams_seeks_and_crashes_skip_no_job() {
    simulate(seeds(3), async || assert_eq!(cut_repeatedly(Sdk::Current, &[Fault::Seek, Fault::Crash]).await, Ok(())));
}

#[test]
fn a_planted_inference_from_an_old_run_is_found() {
    let log = find_failure(0..SEEDS_TO_FIND, async || {
        TRUSTS_NAMES.get_or_init(|| ());
        assert_eq!(cut_repeatedly(Sdk::NamesNoEpochs, &[]).await, Ok(()));
    });
    assert!(log.contains("Err(Skipped("), "{log}");
}

#[test]
fn a_planted_name_without_an_epoch_is_found() {
    let log = find_failure(0..SEEDS_TO_FIND, async || {
        let found = cut_repeatedly(Sdk::NamesNoEpochs, &[Fault::Seek, Fault::Crash]).await;
        assert!(!matches!(found, Err(Violation::Skipped(_))), "{found:?}");
    });
    assert!(log.contains("Err(Skipped("), "{log}");
}
