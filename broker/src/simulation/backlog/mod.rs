//! The figures about a backlog are compared with what the producers and workers have really done.

mod moves;
mod scene;
mod scrapes;
mod truth;

use self::scene::Scene;
use self::scene::Step::{Crash, Expiry, Failover, Restart, SeekBack, SeekForward};
use super::seeds::{seeds, simulate};

#[test]
fn the_figures_stay_within_their_bounds_through_crashes_expiry_and_seeks() {
    simulate(seeds(4), async || {
        let mut steps = [Crash, Failover, Restart, Expiry, SeekBack, SeekForward];
        fastrand::shuffle(&mut steps);
        let mut scene = Scene::start().await;
        for step in steps {
            scene.add_jobs().await;
            scene.take(step).await;
        }
        let checks = scene.finish().await;
        // Bounds that are never close would pass any answer.
        assert!(checks.lags >= 10 && checks.tasks >= 10 && checks.ages >= 10, "{checks:?}");
    });
}
