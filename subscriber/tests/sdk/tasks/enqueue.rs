//! What an enqueue stores, also when the broker is down or a reply is lost.

use std::time::Duration;

use hqueue::tasks::{JobOptions, Tasks};
use hqueue::{Error, IfPending};

use super::{GREET, HOUR, REPORT, greeting, stored};
use crate::support::Broker;
use crate::support::lossy::Lossy;

#[tokio::test]
async fn a_job_is_a_json_object_with_a_key_in_a_queue_that_is_created() {
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    let tasks = Tasks::with_client("jobs", &client).partitions(1);
    assert_eq!(tasks.cancel("trial", None).await, Ok(false));
    let first = tasks.enqueue(&GREET, &greeting("a")).await.unwrap();
    tasks.enqueue(&REPORT, &()).await.unwrap();
    tasks.enqueue_with(&REPORT, &(), &JobOptions::new().key("acme").header("hq-key", "copied")).await.unwrap();

    let [greet, report, keyed] = &stored(&tasks).await[..] else { panic!("expected three jobs") };
    assert_eq!([&greet.topic, &greet.value, &report.value], ["greet", r#"{"name":"a"}"#, "{}"]);
    assert!(greet.key().unwrap().starts_with(b"hq-any-"));
    assert_ne!(greet.key().unwrap(), report.key().unwrap());
    assert_eq!(keyed.key().unwrap(), "acme");
    assert_eq!(tasks.queue().await.unwrap().explain(first.partition, first.ids[0]).await.unwrap().state, "stored");
    assert_eq!(client.admin().describe_queue("jobs").await.unwrap().ttl_seconds, 7 * 86_400);
    broker.stop().await;
}

#[tokio::test]
async fn a_named_job_is_replaced_kept_and_cancelled() {
    let mut broker = Broker::start().await;
    let tasks = Tasks::with_client("jobs", &broker.connect().await);
    let trial = || JobOptions::new().name("trial").delay(HOUR);
    let enqueue = async |options| tasks.enqueue_with(&REPORT, &(), &options).await.unwrap();
    assert!(!enqueue(trial()).await.replaced);
    assert!(!enqueue(trial().key("acme")).await.replaced);
    assert!(enqueue(trial().key("trial")).await.replaced, "the name is the default key");
    assert!(enqueue(trial().if_pending(IfPending::Keep)).await.duplicate);
    for key in [None, Some("acme")] {
        assert_eq!([tasks.cancel("trial", key).await, tasks.cancel("trial", key).await], [Ok(true), Ok(false)]);
    }
    broker.stop().await;
}

#[tokio::test]
async fn an_enqueue_outlasts_a_restart_within_its_limit() {
    let mut broker = Broker::start().await;
    let tasks = Tasks::with_client("jobs", &broker.connect().await);
    broker.stop().await;
    let impatient = tasks.clone().retry_for(Duration::from_millis(100));
    assert!(impatient.enqueue(&REPORT, &()).await.unwrap_err().is_retryable());
    tokio::join!(tasks.enqueue(&REPORT, &()), broker.start_again()).0.unwrap();
    assert_eq!(stored(&tasks).await.len(), 1);
    broker.stop().await;
}

#[tokio::test]
async fn a_lost_reply_stores_nothing_twice() {
    let mut broker = Broker::start().await;
    broker.queue("jobs", 1).await;
    let (proxy, client) = Lossy::connect(&broker).await;
    let tasks = Tasks::with_client("jobs", &client);
    proxy.lose_reply("publish");
    assert!(!tasks.enqueue(&REPORT, &()).await.unwrap().duplicate);
    assert_eq!(stored(&tasks).await.len(), 1);

    proxy.lose_reply("publishNamed");
    tasks.enqueue_with(&REPORT, &(), &JobOptions::new().name("late").delay(HOUR)).await.unwrap();
    proxy.lose_reply("cancelNamed");
    assert_eq!(tasks.cancel("late", None).await, Ok(true));

    proxy.lose_reply("publishNamed");
    tasks.enqueue_with(&REPORT, &(), &JobOptions::new().name("soon").delay(Duration::from_secs(29))).await.unwrap();

    proxy.lose_reply("publishNamed");
    let due = tasks.enqueue_with(&REPORT, &(), &JobOptions::new().name("due")).await;
    assert!(matches!(due, Err(Error::Unknown(_))), "{due:?}");
    broker.stop().await;
}
