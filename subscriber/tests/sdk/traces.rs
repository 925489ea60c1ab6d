//! The causes of an error reach the broker's list of attempts, and the dead letter.

use std::error::Error;

use hqueue::tasks::{Task, Tasks};
use hqueue::{ConsumeError, HQueue, Listeners, Message, Position, Subscription};
use hqueue_protocol::generated::TAttemptQuery;
use hqueue_protocol::rpc::{ListAttempts, ListAttemptsArgs};

use crate::support::{Broker, consumed, eventually};

#[derive(Debug, thiserror::Error)]
#[error("cannot send")]
struct SendError(#[source] std::io::Error);

fn fail() -> Result<(), Box<dyn Error + Send + Sync>> {
    Err(SendError(std::io::Error::other("refused")).into())
}

async fn expect_trace(client: &HQueue, subscriber: &str) {
    let query = TAttemptQuery::new(None, None, None, None, None, None);
    let args = ListAttemptsArgs { queue_name: "q".into(), subscriber: subscriber.into(), query };
    let attempt = async || client.admin().call::<ListAttempts>(&args).await.ok()?.attempts?.pop();
    eventually("an attempt", || async { attempt().await.is_some() }).await;
    let attempt = attempt().await.unwrap();
    assert_eq!(attempt.trace.as_deref(), Some("cannot send\ncaused by: refused"));
    assert_eq!(attempt.error.as_deref(), Some("cannot send; caused by: refused"));
}

#[tokio::test]
async fn a_failed_listener_and_a_failed_task_send_their_causes() {
    const SEND: Task<()> = Task::new("send").max_attempts(1);
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    let tasks = Tasks::with_client("q", &client);
    tasks.enqueue(&SEND, &()).await.unwrap();
    tasks.worker().handle(&SEND, |()| async { fail() }).unwrap().run(consumed(&client, "q", "tasks")).await.unwrap();
    expect_trace(&client, "tasks").await;
    let letters = client.queue("q").unwrap().dead_letters("tasks").await.unwrap().next_batch(1).await.unwrap();
    assert_eq!(letters[0].trace.as_deref(), Some("cannot send\ncaused by: refused"));

    let subscription = Subscription::new("s").from(Position::Earliest);
    let mut subscriber =
        client.queue("q").unwrap().create_subscriber(subscription, Listeners::one(|_: &Message| fail())).attach();
    subscriber.start().await.unwrap();
    client.run(expect_trace(&client, "s")).await.unwrap();
    broker.stop().await;
}

#[tokio::test]
async fn a_long_error_keeps_both_ends() {
    const SEND: Task<()> = Task::new("send");
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    let tasks = Tasks::with_client("q", &client);
    tasks.enqueue(&SEND, &()).await.unwrap();
    let reject = |()| async { Err(ConsumeError::rejected(format!("query{}cause", "€".repeat(1000))).into()) };
    tasks.worker().handle(&SEND, reject).unwrap().run(consumed(&client, "q", "tasks")).await.unwrap();

    let letters = client.queue("q").unwrap().dead_letters("tasks").await.unwrap().next_batch(1).await.unwrap();
    let error = &letters[0].last_error;
    assert!(error.contains("query€") && error.contains("€…€") && error.ends_with("€cause"), "{error}");
    broker.stop().await;
}
