//! Recording and validation, which need no broker.

use std::time::Duration;

use hqueue::tasks::{JobOptions, Task, Tasks};
use hqueue::{Error, IfPending, JobState};
use serde_json::json;

use super::{GREET, HOUR, REPORT, greeting};

#[tokio::test]
async fn enqueues_and_cancels_are_recorded() {
    let (tasks, recording) = Tasks::recording();
    let trial = JobOptions::new().key("acme").name("trial").delay(HOUR);
    tasks.enqueue_with(&GREET, &greeting("a"), &trial).await.unwrap();
    assert_eq!([tasks.cancel("trial", None).await, tasks.cancel("trial", Some("acme")).await], [Ok(false), Ok(true)]);
    let [job] = &recording.jobs()[..] else { panic!("expected one job") };
    assert_eq!((&*job.task, &job.arguments, &job.options), ("greet", &json!({"name": "a"}), &trial));
    assert_eq!(recording.cancels()[1].key.as_deref(), Some("acme"));
}

#[tokio::test]
async fn mistakes_are_invalid() {
    let (tasks, recording) = Tasks::recording();
    let worker = || tasks.worker().handle(&REPORT, |()| async { Ok(()) }).unwrap();
    let hourly = JobOptions::new().every(HOUR);
    let results = [
        tasks.enqueue(&Task::new("number"), &7).await.map(drop),
        tasks.enqueue(&Task::new(""), &()).await.map(drop),
        tasks.enqueue(&REPORT.max_attempts(0), &()).await.map(drop),
        tasks.enqueue(&REPORT.expires(Duration::ZERO), &()).await.map(drop),
        tasks.enqueue_with(&REPORT, &(), &hourly).await.map(drop),
        tasks.cancel("", None).await.map(drop),
        worker().handle(&REPORT, |()| async { Ok(()) }).map(drop),
        worker().schedule(&REPORT, &(), &JobOptions::new().delay(HOUR)).map(drop),
        worker().schedule(&REPORT, &(), &hourly).unwrap().schedule(&REPORT, &(), &hourly).map(drop),
        worker().run(async {}).await,
    ];
    assert!(results.iter().all(|result| matches!(result, Err(Error::Invalid(_)))), "{results:#?}");
    assert_eq!(recording.jobs(), []);
}

#[tokio::test]
async fn bulk_idempotent_and_transactional_jobs_are_recorded() {
    let (tasks, recording) = Tasks::recording();
    let once = JobOptions::new().idempotency_key("once");
    let invalid = REPORT.job_with(&(), &once.clone().name("n"));
    let mut jobs = [GREET.job(&greeting("a")), REPORT.job_with(&(), &once), invalid.clone(), REPORT.job(&())].into_iter();
    let error = tasks.enqueue_many(&mut jobs).await.unwrap_err();
    assert_eq!((error.taken, error.failed.len(), jobs.len()), (3, 1, 1));
    assert_eq!((error.failed[0].index, &error.failed[0].job), (2, &invalid));
    assert!(tasks.enqueue_with(&REPORT, &(), &once).await.unwrap().duplicate);
    tasks.enqueue_in(REPORT.job(&()), |_, _| async { Err::<(), _>("the database was used") }).await.unwrap();
    assert_eq!(tasks.outbox_statements([REPORT.job(&())]), Ok(Vec::new()));
    assert_eq!(recording.jobs().iter().map(|job| job.in_transaction).collect::<Vec<_>>(), [false, false, false, true, true]);
}

#[tokio::test]
async fn a_recorded_job_has_its_own_id_and_a_state() {
    let (tasks, _) = Tasks::recording();
    let enqueue = async |options: &JobOptions| tasks.enqueue_with(&REPORT, &(), options).await.unwrap().job_id();
    let state = async |job_id: &str| tasks.status(job_id).await.unwrap().state;
    let once = JobOptions::new().idempotency_key("once");
    let first = enqueue(&once).await;
    assert_eq!(enqueue(&once).await, first);
    assert_ne!(enqueue(&JobOptions::new()).await, first);
    assert_eq!([state(&first).await, state("0-17-0").await], [JobState::Queued, JobState::Unknown]);

    let trial = JobOptions::new().name("trial").delay(HOUR);
    let replaced = enqueue(&trial).await;
    let pending = enqueue(&trial).await;
    assert_eq!(enqueue(&trial.if_pending(IfPending::Keep)).await, pending);
    assert_eq!([state(&replaced).await, state(&pending).await], [JobState::Skipped, JobState::Scheduled]);
    tasks.cancel("trial", None).await.unwrap();
    assert_eq!(state(&pending).await, JobState::Skipped);
}
