//! Every part of the SDK reports a method that the broker does not know with the same error.

use hqueue::tasks::{JobOptions, Task, Tasks};
use hqueue::{Error, ErrorCode, Listeners, Message, NewMessage, ProducerOptions, Subscription, Target};

use crate::support::Broker;
use crate::support::lossy::Lossy;

fn assert_unsupported(error: &Error) {
    assert_eq!(error.code(), Some(ErrorCode::Unsupported), "{error}");
    assert!(!error.is_retryable() && !error.may_have_been_carried_out());
    assert!(error.to_string().ends_with("upgrade the broker"), "{error}");
}

#[tokio::test]
async fn an_unknown_method_fails_at_once_and_says_to_upgrade_the_broker() {
    const SEND: Task<()> = Task::new("send");
    let mut broker = Broker::start().await;
    broker.queue("q", 1).await;
    let (proxy, client) = Lossy::connect(&broker).await;
    let queue = client.queue("q").unwrap();

    proxy.deny_method("publish");
    let producer = queue.producer(ProducerOptions::default()).unwrap();
    assert_unsupported(&producer.put(Target::Any, NewMessage::new("t", "v")).await.unwrap_err());

    proxy.deny_method("publishNamedMany");
    let tasks = Tasks::with_client("q", &client);
    assert_unsupported(&tasks.enqueue_with(&SEND, &(), &JobOptions::new().name("n")).await.unwrap_err());

    proxy.deny_method("identify");
    let listeners = Listeners::one(|_: &Message| Ok::<_, Error>(()));
    let mut subscriber = queue.create_subscriber(Subscription::new("s"), listeners).attach();
    assert_unsupported(&subscriber.start().await.unwrap_err());
    broker.stop().await;
}
