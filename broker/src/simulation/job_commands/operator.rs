//! Cancels, retries and redrives jobs through random brokers, and notes with each job what that may have done to it.

use hqueue_protocol::generated::{TChangedJobs, TJobSelector};
use hqueue_protocol::rpc::{self, Method};
use tokio::time::{Instant, sleep};

use super::job::{EXPIRING, Job, KEYS, MAIL, REPORT, What, state_and_reason};
use super::lists::list;
use super::rules::CANCELLED;
use super::scene::Scene;
use crate::simulation::world::host::millis;
use crate::subscription::TASK_SUBSCRIBER;
use crate::time::Moment;

/// The jobs of the last few seconds, most of which are unfinished.
const RECENT_JOBS: usize = 15;

pub(super) async fn keep_changing(scene: &Scene, until: Instant) {
    while Instant::now() < until {
        sleep(millis(0..500)).await;
        let Some(number) = choose(scene, RECENT_JOBS, |_| true) else { continue };
        let failed = choose(scene, usize::MAX, |job| job.runs().last().is_some_and(|run| run.what == What::Failed));
        let retried = choose(scene, 3, |job| job.has(What::LetterRetried));
        match fastrand::u8(..40) {
            0 => cancel_selection(scene, random_selector()).await,
            1..4 => retry_selection(scene, random_selector()).await,
            4..15 => _ = cancel(scene, number).await,
            15..18 => _ = cancel(scene, failed.unwrap_or(number)).await,
            18..21 => _ = cancel(scene, retried.unwrap_or(number)).await,
            21..28 => _ = retry(scene, number).await,
            28 => redrive(scene).await,
            _ => _ = retry(scene, failed.unwrap_or(number)).await,
        }
    }
}

/// One of the `newest` such jobs.
fn choose(scene: &Scene, newest: usize, is_wanted: impl Fn(&Job) -> bool) -> Option<usize> {
    let jobs = scene.jobs.lock();
    let wanted = (0..jobs.len()).rev().filter(|number| jobs[*number].id.is_some() && is_wanted(&jobs[*number]));
    fastrand::choice(wanted.take(newest).collect::<Vec<_>>())
}

fn random_selector() -> TJobSelector {
    let task = fastrand::choice([MAIL, REPORT, EXPIRING]).map(Vec::from);
    let key = fastrand::choice(KEYS).map(Vec::from);
    match fastrand::u8(..4) {
        0 => TJobSelector::new(task, None, None),
        1 => TJobSelector::new(None, key, None),
        2 => TJobSelector::new(task, key, None),
        _ => TJobSelector::new(task, Vec::new(), None),
    }
}

/// Returns whether it was applied, or `None` if the call has failed.
pub(super) async fn cancel(scene: &Scene, number: usize) -> Option<bool> {
    let began = Moment::now();
    let args = rpc::CancelJobArgs { queue_name: "q".into(), job_id: scene.id_of(number), subscriber: Vec::new() };
    let change = attempt::<rpc::CancelJob>(scene, &args).await;
    let is_applied = change.as_ref().and_then(|change| change.applied);
    tracing::info!(args.job_id, ?is_applied, "cancel");
    if is_applied.is_none() {
        scene.note(number, What::CancelFailed, began);
    }
    if is_applied != Some(false) {
        scene.note(number, What::MayBeCancelled, began);
    }
    if is_applied? {
        let status = state_and_reason(&change?.status?);
        let is_repeat = status == "succeeded" && scene.jobs.lock()[number].has(What::Succeeded);
        assert!(status == CANCELLED || is_repeat, "it is {status}: {}", scene.jobs.lock()[number]);
        scene.note(number, if is_repeat { What::RepeatCancelled } else { What::Cancelled }, began);
        scene.applied.notify_waiters();
        scene.status(number).await;
    }
    is_applied
}

/// Returns whether it was applied, or `None` if the call has failed.
pub(super) async fn retry(scene: &Scene, number: usize) -> Option<bool> {
    let began = Moment::now();
    let has_letter = scene.status(number).await == "dead";
    let args = rpc::RetryJobArgs { queue_name: "q".into(), job_id: scene.id_of(number), subscriber: Vec::new() };
    let is_applied = attempt::<rpc::RetryJob>(scene, &args).await.and_then(|change| change.applied);
    tracing::info!(args.job_id, ?is_applied, has_letter, "retry");
    if is_applied != Some(false) {
        scene.note(number, What::MayBeRetried, began);
    }
    if is_applied? {
        scene.note(number, if has_letter { What::LetterRetried } else { What::Retried }, began);
        if has_letter {
            scene.applied.notify_waiters();
        }
    }
    is_applied
}

pub(super) async fn cancel_selection(scene: &Scene, selector: TJobSelector) {
    let began = Moment::now();
    let covered = numbers_where(scene, |job| job.id.is_some() && job.plan.matches(&selector));
    let args = |cursor| rpc::CancelJobsArgs {
        queue_name: "q".into(),
        subscriber: Vec::new(),
        selector: selector.clone(),
        cursor,
        dry_run: false,
    };
    let is_applied = complete::<rpc::CancelJobs>(scene, args).await.is_some();
    tracing::info!(?selector, is_applied, "cancel");
    scene.note_where(&What::MayBeCancelled, began, |job| job.plan.matches(&selector));
    if is_applied {
        covered.into_iter().for_each(|number| scene.note(number, What::SelectionCancelled, began));
        scene.applied.notify_waiters();
    } else {
        scene.note_where(&What::CancelFailed, began, |job| job.plan.matches(&selector));
    }
}

pub(super) async fn retry_selection(scene: &Scene, selector: TJobSelector) {
    let began = Moment::now();
    let (mut dead, _warnings) = list(scene, "dead", &selector).await;
    dead.retain(|(_, status)| status.reason.is_none());
    let args = |cursor| rpc::RetryJobsArgs {
        queue_name: "q".into(),
        subscriber: Vec::new(),
        selector: selector.clone(),
        cursor,
        dry_run: false,
    };
    let is_applied = complete::<rpc::RetryJobs>(scene, args).await.is_some();
    tracing::info!(?selector, is_applied, "retry");
    scene.note_where(&What::MayBeRetried, began, |job| job.plan.matches(&selector));
    if is_applied {
        dead.into_iter().for_each(|(number, _)| scene.note(number, What::LetterRetried, began));
        scene.applied.notify_waiters();
    }
}

/// One call, whose offers can outlast it.
async fn redrive(scene: &Scene) {
    let began = Moment::now();
    let args = rpc::RedriveDeadLettersArgs { queue_name: "q".into(), subscriber: TASK_SUBSCRIBER.into(), ids: Vec::new() };
    let is_applied = attempt::<rpc::RedriveDeadLetters>(scene, &args).await.is_some();
    tracing::info!(is_applied, "redrive");
    scene.note_where(&What::MayBeRetried, began, |job| job.has(What::Failed));
    scene.applied.notify_waiters();
}

fn numbers_where(scene: &Scene, is_wanted: impl Fn(&Job) -> bool) -> Vec<usize> {
    scene.jobs.lock().iter().enumerate().filter(|(_, job)| is_wanted(job)).map(|(number, _)| number).collect()
}

/// Follows the cursors of a selection. Returns `None` if a call has failed.
async fn complete<M>(scene: &Scene, args: impl Fn(String) -> M::Args) -> Option<()>
where
    M: Method<Success = TChangedJobs>,
{
    let mut next = Some(String::new());
    while let Some(cursor) = next {
        next = attempt::<M>(scene, &args(cursor)).await?.cursor;
    }
    Some(())
}

/// The arguments are valid, so only a fault may make the call fail.
async fn attempt<M: Method>(scene: &Scene, args: &M::Args) -> Option<M::Success> {
    match scene.cluster.client().call::<M>(args).await {
        Ok(result) => Some(result),
        Err(error) => {
            tracing::info!("{} failed: {error}", M::NAME);
            assert!(error.is_retryable() || error.may_have_been_carried_out(), "{} was refused: {error}", M::NAME);
            None
        }
    }
}
