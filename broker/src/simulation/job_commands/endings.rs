//! A command never changes how a job has ended, also if a crash, a restart or a seek comes in between.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::join_all;
use hqueue_protocol::generated::{TJobSelector, TPushFailure};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc;
use hqueue_storage::delayed::GROUP_PUTS;
use serde_json::json;
use tokio::time::sleep;

use super::cases::{MINUTE, PROMPTLY, await_status, lag, letters, pause_mail, put_dead, redrive, runs, start, unpause_mail};
use super::job::{MAIL, NEXT_DAY_MS, Plan, REPORT};
use super::operator::{cancel, cancel_selection, retry};
use super::rules::CANCELLED;
use super::scene::Scene;
use super::troubles::seek;
use crate::peer::job_calls::{LetterRange, Verb};
use crate::simulation::clients::worker::DEFERRED;
use crate::simulation::cluster::Broker;
use crate::simulation::seeds::{seeds, simulate};
use crate::simulation::world::host::millis;
use crate::subscription::TASK_SUBSCRIBER;
use crate::time::Moment;

async fn crash(scene: &Scene, brokers: Vec<Broker>) -> Vec<Broker> {
    join_all(brokers.into_iter().map(|broker| broker.crash(&scene.cluster, millis(0..500)))).await
}

async fn restart(scene: &Scene, brokers: Vec<Broker>) -> Vec<Broker> {
    join_all(brokers.into_iter().map(|broker| broker.restart(&scene.cluster, PROMPTLY))).await
}

fn kill_workers(scene: &mut Scene) {
    scene.workers.drain(..).for_each(|(host, _)| host.crashed.cancel());
}

async fn cancel_mail(scene: &Scene) {
    cancel_selection(scene, TJobSelector::new(Vec::from(MAIL), None, None)).await;
}

/// Keeps the checkpoint from passing the later jobs.
async fn put_stuck(scene: &Scene) {
    let job = scene.put(Plan { failures: usize::MAX, failure: DEFERRED, ..Plan::of(REPORT) }).await;
    while runs(scene, job) == 0 {
        sleep(millis(100..200)).await;
    }
}

/// Returns at the moment at which the job has its letter. It succeeds in its next run.
async fn put_dying(scene: &Scene) -> usize {
    let job = scene.put(Plan { failures: 1, ..Plan::of(MAIL) }).await;
    while scene.status(job).await != "dead" {}
    job
}

#[test]
fn an_earlier_cancel_leaves_the_letters_of_the_jobs_that_a_seek_replays() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        put_stuck(&scene).await;
        let position_ms = Moment::now().0;
        let job = scene.put(Plan { failures: usize::MAX, ..Plan::of(MAIL) }).await;
        await_status(&scene, job, "dead").await;
        cancel_mail(&scene).await;
        seek(&scene, position_ms, false).await;
        sleep(MINUTE).await;
        assert_eq!((scene.status(job).await, letters(&scene).await), ("dead".to_owned(), 1));
    });
}

#[test]
fn a_cancel_leaves_a_job_that_has_just_died_after_a_crash() {
    simulate(seeds(2), async || {
        let (mut scene, brokers) = start().await;
        let job = put_dying(&scene).await;
        cancel_mail(&scene).await;
        kill_workers(&mut scene);
        let _brokers = crash(&scene, brokers).await;
        scene.start_workers();
        sleep(MINUTE).await;
        assert_eq!((scene.status(job).await, letters(&scene).await), ("dead".to_owned(), 1));
    });
}

#[test]
fn a_cancel_in_several_calls_takes_the_jobs_of_its_first_call_wherever_they_are_by_then() {
    simulate(seeds(1), async || {
        let (scene, brokers) = Scene::start(1, 1).await;
        let delayed = |task, delay_ms| Plan { delay_ms: Some(delay_ms), ..Plan::of(task) };
        // These fill the first round of the search.
        for _ in 0..GROUP_PUTS / 32 {
            join_all((0..32).map(|_| scene.put(delayed(REPORT, 60_000)))).await;
        }
        let earlier = [
            scene.put(Plan::of(MAIL)).await,
            scene.put(delayed(MAIL, 70_000)).await,
            scene.put(delayed(MAIL, NEXT_DAY_MS)).await,
        ];
        let call = async |cursor| {
            let selector = TJobSelector::new(Vec::from(MAIL), None, None);
            let args = rpc::CancelJobsArgs { queue_name: "q".into(), subscriber: Vec::new(), selector, cursor, dry_run: false };
            scene.cluster.call::<rpc::CancelJobs>(args).await.cursor
        };
        brokers.iter().for_each(|broker| broker.host.database.begin(Duration::from_secs(6)));
        let cursor = call(String::new()).await.expect("the search has run out of time");
        let later =
            [scene.put(Plan::of(MAIL)).await, scene.put(delayed(MAIL, 1000)).await, scene.put(delayed(MAIL, NEXT_DAY_MS)).await];
        sleep(2 * MINUTE).await;
        assert_eq!(call(cursor).await, None);
        assert_eq!(join_all(earlier.map(|job| scene.status(job))).await, [CANCELLED; 3]);
        assert_eq!(join_all(later.map(|job| scene.status(job))).await, ["queued/no_endpoint", "queued/no_endpoint", "scheduled"]);
    });
}

#[test]
fn a_cancel_in_several_calls_leaves_a_later_retry_that_has_failed_since() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let job = scene.put(Plan { failures: 3, failure: TPushFailure::FAILED, ..Plan::of(MAIL) }).await;
        await_status(&scene, job, "dead").await;
        sleep(PROMPTLY).await;
        // A first call returns this cursor if its search of the letters runs out of time.
        let letters = LetterRange { from: MessageId::MIN, to: MessageId::new(Moment::now().0, 0) };
        let cursor = json!({"verb": Verb::Cancel, "is_dry_run": false, "letters": letters});
        let cursor = URL_SAFE_NO_PAD.encode(cursor.to_string());
        assert_eq!(retry(&scene, job).await, Some(true));
        await_status(&scene, job, "retrying/backoff").await;
        let selector = TJobSelector::new(Vec::from(MAIL), None, None);
        let args = rpc::CancelJobsArgs { queue_name: "q".into(), subscriber: Vec::new(), selector, cursor, dry_run: false };
        assert_eq!(scene.cluster.call::<rpc::CancelJobs>(args).await.jobs, Some(0));
        await_status(&scene, job, "succeeded").await;
    });
}

#[test]
fn a_cancel_that_comes_too_late_stores_the_success() {
    simulate(seeds(2), async || {
        let (mut scene, brokers) = start().await;
        put_stuck(&scene).await;
        let job = scene.put(Plan { run_time: Duration::from_millis(120), ..Plan::of(MAIL) }).await;
        while scene.status(job).await != "running" {}
        assert_eq!(cancel(&scene, job).await, Some(false));
        kill_workers(&mut scene);
        let _brokers = crash(&scene, brokers).await;
        scene.start_workers();
        sleep(MINUTE).await;
        assert_eq!((scene.status(job).await, runs(&scene, job)), ("succeeded".to_owned(), 1));
        assert_eq!(cancel(&scene, job).await, Some(false));
    });
}

#[test]
fn a_cancel_waits_for_a_worker_behind_a_slow_link_and_shows_the_run() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let first = scene.put(Plan::of(MAIL)).await;
        await_status(&scene, first, "succeeded").await;
        scene.workers.iter().for_each(|(host, _)| host.receiving.begin(Duration::from_millis(2500)));
        let job = scene.put(Plan { run_time: MINUTE, ..Plan::of(MAIL) }).await;
        while scene.status(job).await != "running" {}
        assert_eq!(cancel(&scene, job).await, Some(true));
        let started = runs(&scene, job);
        sleep(MINUTE).await;
        assert_eq!(runs(&scene, job), started);
        let args = rpc::GetJobStatusArgs { queue_name: "q".into(), job_id: scene.id_of(job), subscriber: Vec::new() };
        let status = scene.insist::<rpc::GetJobStatus>(args).await;
        assert_eq!((status.attempts, status.started_at_ms.is_some(), status.worker.is_some()), (Some(1), true, true));
    });
}

#[test]
fn a_letter_that_is_redriven_or_dropped_at_once_stays_gone_after_a_crash() {
    simulate(seeds(2), async || {
        let (scene, mut brokers) = start().await;
        for (is_dropped, expected) in [(false, "succeeded"), (true, "dead/letter_gone")] {
            let job = put_dying(&scene).await;
            if is_dropped {
                let args =
                    rpc::DropDeadLettersArgs { queue_name: "q".into(), subscriber: TASK_SUBSCRIBER.into(), ids: Vec::new() };
                assert_eq!(scene.cluster.call::<rpc::DropDeadLetters>(args).await, 1);
            } else {
                assert_eq!(redrive(&scene).await, (1, 0));
            }
            brokers = crash(&scene, brokers).await;
            sleep(MINUTE).await;
            assert_eq!((scene.status(job).await, letters(&scene).await), (expected.to_owned(), 0));
        }
    });
}

#[test]
fn a_job_that_succeeds_when_a_crash_repeats_it_loses_its_letter() {
    simulate(seeds(1), async || {
        let (mut scene, brokers) = start().await;
        let job = put_dying(&scene).await;
        kill_workers(&mut scene);
        let _brokers = crash(&scene, brokers).await;
        scene.start_workers();
        sleep(MINUTE).await;
        let expected = if runs(&scene, job) == 2 { ("succeeded".to_owned(), 0) } else { ("dead".to_owned(), 1) };
        assert_eq!((scene.status(job).await, letters(&scene).await), expected);
    });
}

#[test]
fn a_job_that_a_cancel_lets_finish_succeeds_across_a_restart_without_a_history() {
    simulate(seeds(2), async || {
        let (scene, mut brokers) = start().await;
        let options = [("history".to_owned(), "none".to_owned())].into();
        let args = rpc::SetSubscriberArgs { queue_name: "q".into(), subscriber: TASK_SUBSCRIBER.into(), options };
        scene.cluster.call::<rpc::SetSubscriber>(args).await;
        let retried = put_dead(&scene, MAIL).await;
        scene.jobs.lock()[retried].plan.run_time = MINUTE / 2;
        assert_eq!(retry(&scene, retried).await, Some(true));
        let ordinary = scene.put(Plan { run_time: MINUTE / 2, ..Plan::of(MAIL) }).await;
        sleep(PROMPTLY).await;
        cancel_mail(&scene).await;
        sleep(PROMPTLY).await;
        brokers = restart(&scene, brokers).await;
        sleep(MINUTE).await;
        assert!(scene.history.lock().cancelled.is_empty());
        assert_eq!((runs(&scene, retried), runs(&scene, ordinary), lag(&scene).await), (2, 1, 0));
        assert_ne!(scene.status(ordinary).await, CANCELLED);
        let _brokers = restart(&scene, brokers).await;
        assert_eq!(scene.status(retried).await, "succeeded");
    });
}

#[test]
fn a_job_that_fails_after_a_cancel_has_let_it_finish_is_cancelled() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let failing = Plan { failures: usize::MAX, ..Plan::of(MAIL) };
        let retried = scene.put(failing).await;
        await_status(&scene, retried, "dead").await;
        scene.jobs.lock()[retried].plan.run_time = MINUTE / 2;
        assert_eq!(retry(&scene, retried).await, Some(true));
        let deferred = scene.put(Plan { run_time: MINUTE / 2, failure: DEFERRED, ..failing }).await;
        sleep(PROMPTLY).await;
        cancel_mail(&scene).await;
        assert_eq!([scene.status(retried).await, scene.status(deferred).await], ["running"; 2]);
        sleep(MINUTE).await;
        assert_eq!([scene.status(retried).await, scene.status(deferred).await], [CANCELLED; 2]);
        assert_eq!((runs(&scene, retried), runs(&scene, deferred), letters(&scene).await, lag(&scene).await), (2, 1, 0, 0));
    });
}

#[test]
fn a_cancelled_replay_leaves_the_job_succeeded() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let jobs = [scene.put(Plan::of(MAIL)).await, scene.put(Plan::of(MAIL)).await];
        sleep(PROMPTLY).await;
        pause_mail(&scene).await;
        seek(&scene, 0, false).await;
        assert_eq!(cancel(&scene, jobs[0]).await, Some(true));
        cancel_mail(&scene).await;
        unpause_mail(&scene).await;
        sleep(MINUTE).await;
        for job in jobs {
            assert_eq!((scene.status(job).await, runs(&scene, job)), ("succeeded".to_owned(), 1));
        }
    });
}
