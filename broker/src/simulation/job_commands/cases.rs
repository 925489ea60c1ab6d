//! Situations that random commands rarely reach, or in which they could not tell what has to happen.

use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::generated::{TJobSelector, TMessageID};
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};

use super::job::{MAIL, Plan, REPORT};
use super::lists::list;
use super::operator::{cancel, cancel_selection, retry, retry_selection};
use super::rules::CANCELLED;
use super::scene::Scene;
use super::troubles::seek;
use crate::simulation::cluster::{Broker, address, name};
use crate::simulation::seeds::{seeds, simulate};
use crate::simulation::world::host::millis;
use crate::subscription::TASK_SUBSCRIBER;

/// Nothing here waits for more than a few cycles of the retries, or a worker's registration.
pub(super) const PROMPTLY: Duration = Duration::from_secs(5);
pub(super) const MINUTE: Duration = Duration::from_secs(60);

pub(super) async fn start() -> (Scene, Vec<Broker>) {
    let (mut scene, brokers) = Scene::start(1, 1).await;
    scene.start_workers();
    (scene, brokers)
}

/// Returns a job that has a letter, and succeeds in its next run.
pub(super) async fn put_dead(scene: &Scene, task: &'static str) -> usize {
    let job = scene.put(Plan { failures: 1, ..Plan::of(task) }).await;
    await_status(scene, job, "dead").await;
    job
}

/// Returns a job whose letter is pending, and whose task is paused.
async fn put_pending(scene: &Scene) -> usize {
    let job = put_dead(scene, MAIL).await;
    pause_mail(scene).await;
    assert_eq!(retry(scene, job).await, Some(true));
    assert!(scene.status(job).await.starts_with("queued"));
    job
}

pub(super) async fn pause_mail(scene: &Scene) {
    let args = rpc::PauseTopicsArgs { queue_name: "q".into(), subscriber: TASK_SUBSCRIBER.into(), topics: vec![MAIL.into()] };
    scene.cluster.call::<rpc::PauseTopics>(args).await;
}

pub(super) async fn unpause_mail(scene: &Scene) {
    let args = rpc::UnpauseTopicsArgs { queue_name: "q".into(), subscriber: TASK_SUBSCRIBER.into(), topics: vec![MAIL.into()] };
    scene.cluster.call::<rpc::UnpauseTopics>(args).await;
}

pub(super) async fn await_status(scene: &Scene, job: usize, expected: &str) {
    let deadline = Instant::now() + PROMPTLY;
    while scene.status(job).await != expected {
        assert!(Instant::now() < deadline, "it is not {expected}: {}", scene.jobs.lock()[job]);
        sleep(millis(100..200)).await;
    }
}

pub(super) fn runs(scene: &Scene, job: usize) -> usize {
    scene.jobs.lock()[job].runs().count()
}

pub(super) async fn lag(scene: &Scene) -> i64 {
    let all = scene.cluster.call::<rpc::ListSubscribers>(rpc::ListSubscribersArgs { queue_name: "q".into() }).await;
    all[0].lag_messages.unwrap()
}

/// The ordinary letters, which readers of the dead-letter queue see.
pub(super) async fn letters(scene: &Scene) -> usize {
    scene.cluster.stored("q.dlq").await.len()
}

#[test]
fn the_retries_of_a_paused_task_do_not_hold_up_another_task() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let mail = put_pending(&scene).await;
        let report = put_dead(&scene, REPORT).await;
        assert_eq!(retry(&scene, report).await, Some(true));
        await_status(&scene, report, "succeeded").await;
        sleep(MINUTE).await;
        assert_eq!((runs(&scene, mail), letters(&scene).await), (1, 0), "a pause uses no attempts");
        unpause_mail(&scene).await;
        await_status(&scene, mail, "succeeded").await;
    });
}

#[test]
fn a_retry_counts_in_the_lag_until_a_worker_comes() {
    simulate(seeds(1), async || {
        let (mut scene, _brokers) = start().await;
        let job = put_dead(&scene, MAIL).await;
        scene.workers.drain(..).for_each(|(host, _)| host.crashed.cancel());
        sleep(MINUTE).await;
        assert_eq!(lag(&scene).await, 0);
        assert_eq!(retry(&scene, job).await, Some(true));
        for wait in [PROMPTLY, MINUTE] {
            sleep(wait).await;
            assert_eq!(lag(&scene).await, 1);
        }
        scene.start_workers();
        await_status(&scene, job, "succeeded").await;
        scene.cluster.drained_within("q", PROMPTLY).await;
    });
}

#[test]
fn deleting_the_subscriber_makes_pending_letters_ordinary() {
    simulate(seeds(1), async || {
        let (mut scene, _brokers) = start().await;
        let job = put_pending(&scene).await;
        scene.workers.drain(..).for_each(|(host, _)| host.crashed.cancel());
        assert_eq!(letters(&scene).await, 0);
        let args = rpc::ForceDeleteSubscriberArgs { queue_name: "q".into(), subscriber: TASK_SUBSCRIBER.into() };
        scene.cluster.call::<rpc::ForceDeleteSubscriber>(args).await;
        assert_eq!(letters(&scene).await, 1);
        scene.add_subscriber("latest", 1).await;
        scene.start_workers();
        sleep(MINUTE).await;
        assert_eq!((runs(&scene, job), letters(&scene).await, lag(&scene).await), (1, 1, 0));
    });
}

#[test]
fn truncating_the_queue_makes_pending_letters_ordinary() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let job = put_pending(&scene).await;
        assert_eq!(letters(&scene).await, 0);
        scene.cluster.call::<rpc::TruncateQueue>(rpc::TruncateQueueArgs { queue_name: "q".into() }).await;
        assert_eq!(letters(&scene).await, 1);
        unpause_mail(&scene).await;
        sleep(MINUTE).await;
        assert_eq!((runs(&scene, job), letters(&scene).await, lag(&scene).await), (1, 1, 0));
    });
}

#[test]
fn cancelling_a_running_retry_interrupts_it_and_leaves_no_letter() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let job = put_dead(&scene, MAIL).await;
        scene.jobs.lock()[job].plan.run_time = MINUTE / 2;
        assert_eq!(retry(&scene, job).await, Some(true));
        await_status(&scene, job, "running").await;
        assert_eq!(cancel(&scene, job).await, Some(true));
        sleep(MINUTE).await;
        assert_eq!(scene.history.lock().cancelled.len(), 1, "the worker is told");
        assert_eq!(scene.status(job).await, CANCELLED);
        assert_eq!((runs(&scene, job), letters(&scene).await, lag(&scene).await), (2, 0, 0));
    });
}

#[test]
fn cancelling_interrupts_a_job_that_has_been_running_since_before_a_seek() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let job = scene.put(Plan { run_time: MINUTE / 2, key: Some("a"), ..Plan::of(MAIL) }).await;
        await_status(&scene, job, "running").await;
        seek(&scene, 0, false).await;
        assert_eq!(cancel(&scene, job).await, Some(true));
        assert_eq!(scene.status(job).await, CANCELLED);
        let started = runs(&scene, job);
        sleep(MINUTE).await;
        assert_eq!(scene.history.lock().cancelled.len(), started, "the worker is told");
        assert_eq!(scene.status(job).await, CANCELLED);
        assert_eq!(runs(&scene, job), started);
    });
}

/// Returns a job that has been cancelled by its task after a crash had undone its death, and the restarted brokers.
async fn cancel_after_crash(scene: &Scene, brokers: Vec<Broker>) -> (usize, Vec<Broker>) {
    let job = scene.put(Plan { failures: usize::MAX, ..Plan::of(MAIL) }).await;
    while scene.status(job).await != "dead" {}
    scene.workers.iter().for_each(|(host, _)| host.crashed.cancel());
    let brokers = join_all(brokers.into_iter().map(|broker| broker.crash(&scene.cluster, PROMPTLY))).await;
    sleep(PROMPTLY).await;
    assert_eq!(lag(scene).await, 1);
    cancel_selection(scene, TJobSelector::new(Vec::from(MAIL), None, None)).await;
    (job, brokers)
}

/// Redrives all letters, and returns how many were accepted and how many have failed.
pub(super) async fn redrive(scene: &Scene) -> (i32, i32) {
    let mut resume_id = TMessageID::new(0, 0);
    let mut total = (0, 0);
    loop {
        let subscriber = TASK_SUBSCRIBER.into();
        let args = rpc::ContinueRedriveArgs { queue_name: "q".into(), subscriber, ids: Vec::new(), resume_id };
        let step = scene.cluster.call::<rpc::ContinueRedrive>(args).await;
        total = (total.0 + step.accepted.unwrap(), total.1 + step.failed.unwrap());
        let Some(next) = step.resume_i_d else { return total };
        resume_id = next;
    }
}

#[test]
fn a_redrive_leaves_out_the_letter_of_a_job_that_was_cancelled_after_a_crash() {
    simulate(seeds(1), async || {
        let (mut scene, brokers) = start().await;
        let dead = put_dead(&scene, MAIL).await;
        sleep(PROMPTLY).await;
        let (job, _brokers) = cancel_after_crash(&scene, brokers).await;
        assert_eq!(letters(&scene).await, 2);
        scene.start_workers();
        // The new workers have attached, and the broker still waits for the reports of the old ones.
        sleep(Duration::from_secs(1)).await;
        assert_eq!(redrive(&scene).await, (1, 0));
        sleep(MINUTE).await;
        assert_eq!([scene.status(dead).await, scene.status(job).await], ["succeeded", CANCELLED]);
        assert_eq!((runs(&scene, job), letters(&scene).await, lag(&scene).await), (1, 0, 0));
    });
}

#[test]
fn without_a_history_a_removed_letter_does_not_make_a_cancelled_job_a_success() {
    simulate(seeds(1), async || {
        let (scene, brokers) = start().await;
        let options = [("history".to_owned(), "none".to_owned())].into();
        let args = rpc::SetSubscriberArgs { queue_name: "q".into(), subscriber: TASK_SUBSCRIBER.into(), options };
        scene.cluster.call::<rpc::SetSubscriber>(args).await;
        let job = put_dead(&scene, MAIL).await;
        pause_mail(&scene).await;
        seek(&scene, 0, false).await;
        cancel_selection(&scene, TJobSelector::new(Vec::from(MAIL), None, None)).await;
        sleep(MINUTE).await;
        assert_eq!((runs(&scene, job), letters(&scene).await, lag(&scene).await), (1, 0, 0));
        let _brokers = join_all(brokers.into_iter().map(|broker| broker.crash(&scene.cluster, PROMPTLY))).await;
        sleep(MINUTE).await;
        assert_eq!(scene.status(job).await, CANCELLED);
    });
}

#[test]
fn a_job_whose_death_a_crash_has_undone_loses_its_letter_when_its_task_is_cancelled() {
    simulate(seeds(1), async || {
        let (mut scene, brokers) = start().await;
        let (job, _brokers) = cancel_after_crash(&scene, brokers).await;
        assert_eq!(letters(&scene).await, 1);
        // The letter stays until the workers have reported.
        retry_selection(&scene, TJobSelector::new(Vec::from(MAIL), None, None)).await;
        scene.start_workers();
        sleep(MINUTE).await;
        assert_eq!(scene.status(job).await, CANCELLED);
        assert_eq!((runs(&scene, job), letters(&scene).await, lag(&scene).await), (1, 0, 0));
    });
}

#[test]
fn a_failure_that_is_reported_after_a_crash_does_not_undo_the_cancellation_of_a_retry() {
    simulate(seeds(4), async || {
        let (scene, brokers) = start().await;
        let job = scene.put(Plan { failures: usize::MAX, ..Plan::of(MAIL) }).await;
        while scene.status(job).await != "dead" {}
        let _brokers = join_all(brokers.into_iter().map(|broker| broker.crash(&scene.cluster, millis(0..500)))).await;
        // The worker's report is applied only after the grace period, so both commands come before it.
        while !scene.status(job).await.starts_with("queued") || letters(&scene).await > 0 {
            retry_selection(&scene, TJobSelector::new(Vec::from(MAIL), None, None)).await;
        }
        assert_eq!(cancel(&scene, job).await, Some(true));
        sleep(MINUTE).await;
        assert_eq!(scene.status(job).await, CANCELLED);
        assert_eq!((runs(&scene, job), letters(&scene).await, lag(&scene).await), (1, 0, 0));
    });
}

#[test]
fn jobs_are_cancelled_while_the_dead_letter_queue_is_offline() {
    simulate(seeds(1), async || {
        let (scene, mut brokers) = start().await;
        let cluster = &scene.cluster;
        let dead = put_dead(&scene, MAIL).await;
        let owners = cluster.call::<rpc::GetQueueLocations>(rpc::GetQueueLocationsArgs { queue_name: "q".into() }).await;
        let other = brokers.iter().position(|broker| owners[0] != address(broker.number).to_string().as_bytes()).unwrap();
        let other = brokers.remove(other);
        let args = rpc::MovePartitionArgs { queue_name: "q.dlq".into(), partition: 0, broker: name(other.number) };
        scene.insist::<rpc::MovePartition>(args).await;
        let keyed = Plan { key: Some("a"), ..Plan::of(MAIL) };
        let running = scene.put(Plan { run_time: 10 * MINUTE, ..keyed }).await;
        let queued = scene.put(keyed).await;
        let last = scene.put(keyed).await;
        await_status(&scene, running, "running").await;

        // No broker can open the queue after its owner has crashed.
        cluster.database.lock_of("q.dlq").begin(2 * MINUTE);
        let offline_until = Instant::now() + 2 * MINUTE;
        let _restarted = other.crash(cluster, PROMPTLY).await;
        for job in [queued, running] {
            // The balancer may be moving the job's partition, which a client answers by trying again.
            let mut is_applied = cancel(&scene, job).await;
            while is_applied.is_none() && Instant::now() < offline_until {
                sleep(millis(100..500)).await;
                is_applied = cancel(&scene, job).await;
            }
            assert_eq!(is_applied, Some(true));
        }
        await_status(&scene, last, "succeeded").await;
        let args = rpc::RetryJobArgs { queue_name: "q".into(), job_id: scene.id_of(dead), subscriber: Vec::new() };
        assert!(cluster.client().call::<rpc::RetryJob>(&args).await.unwrap_err().is_retryable());
        assert!(Instant::now() < offline_until);

        sleep(3 * MINUTE).await;
        assert_eq!([scene.status(queued).await, scene.status(running).await], [CANCELLED; 2]);
        assert_eq!((runs(&scene, queued), runs(&scene, running), letters(&scene).await), (0, 1, 1));
    });
}

#[test]
fn a_pending_letter_becomes_ordinary_before_it_expires() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let job = put_pending(&scene).await;
        scene.set_ttl(120).await;
        sleep(MINUTE).await;
        assert_eq!((letters(&scene).await, lag(&scene).await), (0, 1));
        sleep(MINUTE + PROMPTLY).await;
        assert_eq!((letters(&scene).await, lag(&scene).await), (1, 0));
        assert_eq!(scene.status(job).await, "dead");
        unpause_mail(&scene).await;
        assert_eq!(retry(&scene, job).await, Some(true));
        await_status(&scene, job, "succeeded").await;
    });
}

#[test]
fn a_running_retry_is_listed_after_its_message_has_expired() {
    simulate(seeds(1), async || {
        let (scene, _brokers) = start().await;
        let job = put_dead(&scene, MAIL).await;
        scene.jobs.lock()[job].plan.run_time = MINUTE / 2;
        scene.set_ttl(120).await;
        sleep(MINUTE + MINUTE / 2).await;
        pause_mail(&scene).await;
        assert_eq!(retry(&scene, job).await, Some(true));
        sleep(MINUTE).await;
        assert!(scene.cluster.stored("q").await.is_empty());
        unpause_mail(&scene).await;
        await_status(&scene, job, "running").await;
        sleep(PROMPTLY).await;
        let (running, _warnings) = list(&scene, "running", &TJobSelector::new(None, None, None)).await;
        assert_eq!(running.into_iter().map(|(number, _)| number).collect::<Vec<_>>(), [job]);
    });
}
