//! Cancels and retries get on, whatever other jobs wait for or do to their workers.

use std::time::Duration;

use hqueue_protocol::generated::TJobSelector;
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};

use super::cases::{MINUTE, PROMPTLY, await_status, letters, put_dead, runs, start};
use super::job::{MAIL, Plan, REPORT};
use super::operator::{retry, retry_selection};
use crate::simulation::clients::worker::DEFERRED;
use crate::simulation::seeds::{seeds, simulate};
use crate::simulation::world::host::millis;

#[test]
fn a_long_job_of_a_cancelled_key_does_not_block_further_cancels() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let job = scene.put(Plan { key: Some("0"), run_time: 30 * MINUTE, ..Plan::of(REPORT) }).await;
        await_status(&scene, job, "running").await;
        for key in 0..300 {
            let selector = TJobSelector::new(None, key.to_string().into_bytes(), None);
            let args = rpc::CancelJobsArgs {
                queue_name: "q".into(),
                subscriber: Vec::new(),
                selector,
                cursor: String::new(),
                dry_run: false,
            };
            scene.insist::<rpc::CancelJobs>(args).await;
        }
        assert_eq!(scene.status(job).await, "running");
    });
}

#[test]
fn the_retries_of_deferred_keys_leave_room_for_the_others() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let keys = ["a", "b", "c", "d", "e"];
        let dying = Plan { failures: 1, ..Plan::of(MAIL) };
        for key in keys.repeat(100) {
            scene.put(Plan { key: Some(key), ..dying }).await;
        }
        let other = scene.put(Plan { key: Some("other"), ..dying }).await;
        scene.cluster.drained_within("q", MINUTE).await;
        // Each deferral is followed by the next at once, so the keys' retries rarely get a turn.
        for key in keys {
            scene.put(Plan { key: Some(key), failures: 20, failure: DEFERRED, ..Plan::of(REPORT) }).await;
        }
        retry_selection(&scene, TJobSelector::new(Vec::from(MAIL), None, None)).await;
        sleep(Duration::from_secs(2)).await;
        assert_eq!(scene.status(other).await, "succeeded");
        scene.cluster.drained_within("q", 5 * MINUTE).await;
        assert!((0..=other).all(|job| runs(&scene, job) == 2));
    });
}

#[test]
fn a_retried_job_that_kills_its_workers_becomes_dead_again() {
    simulate(seeds(1), async || {
        let (mut scene, _brokers) = start().await;
        let job = put_dead(&scene, MAIL).await;
        scene.jobs.lock()[job].plan.run_time = 30 * MINUTE;
        assert_eq!(retry(&scene, job).await, Some(true));
        let deadline = Instant::now() + 5 * MINUTE;
        let mut crashes = 0;
        while letters(&scene).await == 0 {
            assert!(Instant::now() < deadline, "it has killed {crashes} workers");
            if runs(&scene, job) > 1 + crashes {
                crashes += 1;
                scene.workers.drain(..).for_each(|(host, _)| host.crashed.cancel());
                sleep(PROMPTLY).await;
                scene.start_workers();
            }
            sleep(millis(100..200)).await;
        }
        assert_eq!(
            (scene.status(job).await, crashes),
            ("dead".to_owned(), 4),
            "two crashes are free, and the task has two attempts"
        );
    });
}
