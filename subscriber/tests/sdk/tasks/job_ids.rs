//! The ids of a bulk enqueue, and cancelling a job by its id.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;

use hqueue::tasks::{JobOptions, Tasks};
use hqueue::{ErrorCode, IfPending, JobState};
use tokio::sync::Notify;

use super::{GREET, Greeting, HOUR, REPORT, greeting, stored};
use crate::support::lossy::Lossy;
use crate::support::{Broker, consumed};

/// A broker and a recording both have to pass this.
async fn check_ids_of_every_kind_of_job(tasks: &Tasks) {
    let once = JobOptions::new().idempotency_key("once");
    let later = JobOptions::new().delay(HOUR);
    let named = later.clone().name("trial").if_pending(IfPending::Keep);
    let later_once = later.clone().idempotency_key("later");
    let options = [JobOptions::new(), later, once.clone(), named.clone(), later_once.clone(), once, named, later_once];
    let ids = tasks.enqueue_many_with_ids(options.iter().map(|options| REPORT.job_with(&(), options)).collect()).await.unwrap();
    assert_eq!(ids[2..5], ids[5..], "a duplicate has the id of the original");
    assert_eq!(BTreeSet::from_iter(&ids).len(), 5);
    for (id, options) in ids.iter().zip(&options) {
        let state = if options.delay.is_some() { JobState::Scheduled } else { JobState::Queued };
        assert_eq!(tasks.status(id).await.unwrap().state, state, "{options:?}");
    }
    assert_eq!(tasks.enqueue_many_with_ids(Vec::new()).await, Ok(Vec::new()));
    let invalid = REPORT.job_with(&(), &JobOptions::new().every(HOUR));
    assert_eq!(tasks.enqueue_many_with_ids(vec![REPORT.job(&()), invalid]).await.unwrap_err().failed[0].index, 1);
}

/// A broker and a recording both have to pass this.
async fn check_cancels(tasks: &Tasks) {
    let enqueue = async |options: JobOptions| tasks.enqueue_with(&REPORT, &(), &options).await.unwrap().job_id();
    let kept = enqueue(JobOptions::new()).await;
    for options in [JobOptions::new(), JobOptions::new().delay(HOUR), JobOptions::new().delay(HOUR).name("trial")] {
        let job = enqueue(options).await;
        assert_eq!([tasks.cancel_job(&job).await, tasks.cancel_job(&job).await], [Ok(true), Ok(true)]);
        let status = tasks.status(&job).await.unwrap();
        assert_eq!((status.state, status.reason.as_deref()), (JobState::Skipped, Some("cancelled")));
    }
    assert_eq!(tasks.status(&kept).await.unwrap().state, JobState::Queued);
    assert_eq!(tasks.cancel("trial", None).await, Ok(false), "the name is free again");

    let schedule = enqueue(JobOptions::new().name("hourly").every(HOUR)).await;
    assert_eq!(tasks.cancel_job(&schedule).await.unwrap_err().code(), Some(ErrorCode::WrongState));
    assert_eq!(tasks.cancel("hourly", None).await, Ok(true));
    assert_eq!(tasks.cancel_job("0-1700000000000-0").await, Ok(false));
    for malformed in ["", "trial"] {
        assert_eq!(tasks.cancel_job(malformed).await.unwrap_err().code(), Some(ErrorCode::Invalid));
    }
}

/// Runs one job, so that the subscriber exists. Returns that job's id.
async fn run_one_job(broker: &Broker, tasks: &Tasks) -> String {
    let job = tasks.enqueue(&REPORT, &()).await.unwrap().job_id();
    let worker = tasks.worker().handle(&REPORT, |()| async { Ok(()) }).unwrap();
    worker.run(consumed(&broker.connect().await, "jobs", "tasks")).await.unwrap();
    job
}

#[tokio::test]
async fn a_recording_returns_ids_and_cancels_by_them() {
    check_ids_of_every_kind_of_job(&Tasks::recording().0).await;
    check_cancels(&Tasks::recording().0).await;
}

#[tokio::test]
async fn ids_keep_the_order_of_the_list_across_chunks_and_partitions() {
    // More than two chunks of 1,000 jobs.
    const JOBS: usize = 2100;
    let mut broker = Broker::start().await;
    let tasks = Tasks::with_client("jobs", &broker.connect().await);
    let job = |n: usize| GREET.job_with(&greeting(&n.to_string()), &JobOptions::new().key(format!("k{}", n % 7)));
    let ids = tasks.enqueue_many_with_ids((0..JOBS).map(job).collect()).await.unwrap();
    let messages = stored(&tasks).await;
    assert_eq!([ids.len(), messages.len()], [JOBS; 2]);
    for message in messages {
        let n: usize = serde_json::from_slice::<Greeting>(&message.value).unwrap().name.parse().unwrap();
        assert_eq!(ids[n], message.job_id());
    }
    check_ids_of_every_kind_of_job(&tasks).await;
    broker.stop().await;
}

#[tokio::test]
async fn only_an_unfinished_job_is_cancelled_even_if_a_reply_is_lost() {
    let mut broker = Broker::start().await;
    let (proxy, client) = Lossy::connect(&broker).await;
    let tasks = Tasks::with_client("jobs", &client);
    let succeeded = run_one_job(&broker, &tasks).await;
    assert_eq!(tasks.cancel_job(&succeeded).await, Ok(false));
    proxy.lose_reply("cancelJob");
    check_cancels(&tasks).await;
    broker.stop().await;
}

#[tokio::test]
async fn a_running_job_is_interrupted() {
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    let tasks = Tasks::with_client("jobs", &client);
    let job = tasks.enqueue(&REPORT, &()).await.unwrap().job_id();
    let started = Arc::new(Notify::new());
    let start = Arc::clone(&started);
    let worker = tasks.worker().handle(&REPORT, move |()| {
        start.notify_one();
        pending()
    });
    let cancel = async {
        started.notified().await;
        assert_eq!(tasks.cancel_job(&job).await, Ok(true));
        consumed(&client, "jobs", "tasks").await;
    };
    worker.unwrap().run(cancel).await.unwrap();
    assert_eq!(tasks.status(&job).await.unwrap().state, JobState::Skipped);
    broker.stop().await;
}
