//! How a worker starts, runs jobs and stops.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex};

use hqueue::tasks::{Job, Tasks};
use hqueue::{ConsumeError, Delivery, ErrorCode};
use tokio::sync::Notify;

use super::{GREET, REPORT, greeting};
use crate::support::log::Warnings;
use crate::support::lossy::Lossy;
use crate::support::{Broker, consumed, eventually};

#[tokio::test]
async fn each_kind_of_failure_ends_as_a_dead_letter_after_its_attempts() {
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    let tasks = Tasks::with_client("jobs", &client);
    for name in ["fine", "fails", "panics", "rejects"] {
        tasks.enqueue(&GREET, &greeting(name)).await.unwrap();
    }
    let queue = tasks.queue().await.unwrap();
    for value in ["[1]", r#"{"name":"a","new":1}"#] {
        queue.put_keyed(value, "greet", value).await.unwrap();
    }
    let attempts = Arc::new(Mutex::new(BTreeMap::<_, Vec<_>>::new()));
    let seen = Arc::clone(&attempts);
    let worker = tasks.worker().option("retry-min", "10ms").around(move |job, handler| {
        let seen = Arc::clone(&seen);
        async move {
            let result = handler.await;
            seen.lock().unwrap().entry(job.message().value.clone()).or_default().push(job.attempt());
            result
        }
    });
    let worker = worker.handle(&GREET.max_attempts(2), |greeting| async move {
        assert_eq!(Job::current().unwrap().task(), "greet");
        match &*greeting.name {
            "fails" => Err("no".into()),
            "panics" => panic!("a bug"),
            "rejects" => Err(ConsumeError::rejected("never").into()),
            _ => Ok(()),
        }
    });
    worker.unwrap().run(consumed(&client, "jobs", "tasks")).await.unwrap();

    let letters = queue.dead_letters("tasks").await.unwrap().next_batch(10).await.unwrap();
    let errors: BTreeMap<_, _> = letters.into_iter().map(|letter| (letter.message.value, letter.last_error)).collect();
    let expected: [(&str, &[u32], &str); 5] = [
        (r#"{"name":"fails"}"#, &[1, 2], "no"),
        (r#"{"name":"panics"}"#, &[1, 2], "a bug"),
        (r#"{"name":"rejects"}"#, &[1], "never"),
        (r#"{"name":"a","new":1}"#, &[1, 2], "unknown field `new`"),
        ("[1]", &[], "not a JSON object"),
    ];
    assert_eq!(errors.len(), expected.len(), "{errors:?}");
    for (value, numbers, error) in expected {
        assert!(errors[value.as_bytes()].contains(error), "{errors:?}");
        assert_eq!(attempts.lock().unwrap().remove(value.as_bytes()).unwrap_or_default(), numbers, "{value}");
    }
    broker.stop().await;
}

#[tokio::test]
async fn a_worker_waits_for_the_broker_and_can_be_stopped_meanwhile() {
    let warnings = Warnings::of_queue("tasks-waiting");
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    let tasks = Tasks::with_client("tasks-waiting", &client);
    tasks.enqueue(&REPORT, &()).await.unwrap();
    broker.stop().await;
    let worker = || tasks.worker().handle(&REPORT, |()| async { Ok(()) }).unwrap();
    let waits =
        async |count| eventually("a warning", || async { warnings.containing("waiting for the broker").len() >= count }).await;
    worker().run(waits(1)).await.unwrap();
    let restart = async {
        waits(2).await;
        broker.start_again().await;
        consumed(&client, "tasks-waiting", "tasks").await;
    };
    worker().run(restart).await.unwrap();
    broker.stop().await;
}

#[tokio::test]
async fn a_worker_that_is_stopped_while_it_registers_does_not_warn() {
    let warnings = Warnings::of_queue("tasks-registering");
    let mut broker = Broker::start().await;
    // The stop and the failed registration end together, and `select!` polls them in a random order.
    for _ in 0..10 {
        let (proxy, client) = Lossy::connect(&broker).await;
        let worker = Tasks::with_client("tasks-registering", &client).partitions(1).worker();
        worker.run(proxy.withhold_reply("attach")).await.unwrap();
    }
    assert_eq!(warnings.containing(""), [""; 0]);
    broker.stop().await;
}

#[tokio::test]
async fn a_worker_fails_on_an_invalid_setting() {
    let mut broker = Broker::start().await;
    let tasks = Tasks::with_client("jobs", &broker.connect().await);
    let error = tasks.worker().option("max-atempts", "3").run(pending::<()>()).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::Invalid), "{error}");
    assert!(matches!(tasks.worker().concurrency(0).run(pending::<()>()).await, Err(hqueue::Error::Invalid(_))));
    broker.stop().await;
}

#[tokio::test]
async fn a_spawned_worker_finishes_its_running_job_when_it_stops() {
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    let tasks = Tasks::with_client("jobs", &client);
    let producer = tasks.clone();
    tokio::spawn(async move { producer.enqueue(&REPORT, &()).await.and(producer.cancel("n", None).await) })
        .await
        .unwrap()
        .unwrap();
    let started = Arc::new(Notify::new());
    let notify = Arc::clone(&started);
    let worker = tasks.worker().concurrency(1).handle(&REPORT, move |()| {
        notify.notify_one();
        async {
            eventually("the stop", || async { Delivery::current().unwrap().is_stopping() }).await;
            Ok(())
        }
    });
    tokio::spawn(worker.unwrap().run(async move { started.notified().await })).await.unwrap().unwrap();
    consumed(&client, "jobs", "tasks").await;
    broker.stop().await;
}
