//! One client with many queues: they share connections, but not their troubles.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use hqueue::{ConsumeError, HQueue, HQueueSubscriber, Listeners, Message, MessageListener, NewMessage, Subscription, Target};
use hqueue_tests::{Broker, PATIENCE, wait};

const QUEUES: usize = 24;

#[derive(Clone, Default)]
struct Seen(Arc<Mutex<BTreeSet<String>>>);

impl MessageListener for Seen {
    type Error = ConsumeError;

    async fn consume(&self, message: &Message) -> Result<(), ConsumeError> {
        if message.value == "hang" {
            std::future::pending::<()>().await;
        }
        self.0.lock().unwrap().insert(String::from_utf8_lossy(&message.value).into_owned());
        Ok(())
    }
}

async fn subscribe(hqueue: &HQueue, queue: &str, seen: &Seen) -> Result<HQueueSubscriber, hqueue::Error> {
    let mut subscriber = hqueue.queue(queue)?.create_subscriber(Subscription::new("s"), Listeners::one(seen.clone())).attach();
    subscriber.start().await.map(|()| subscriber)
}

async fn deliver(hqueue: &HQueue, queues: &[String], seen: &Seen, round: &str) {
    for queue in queues {
        let producer = hqueue.queue(queue).unwrap().producer(Default::default()).unwrap();
        producer.put(Target::Any, NewMessage::new("t", format!("{round} {queue}"))).await.unwrap();
    }
    wait(round, PATIENCE, || queues.iter().all(|queue| seen.0.lock().unwrap().contains(&format!("{round} {queue}"))));
}

#[tokio::test(flavor = "multi_thread")]
async fn subscribers_share_a_connection_and_fail_separately() {
    let (mut broker, seen) = (Broker::start(), Seen::default());
    let (hqueue, mut subscribers) = (HQueue::connect(&broker.url()).await.unwrap(), Vec::new());
    let queues: Vec<_> = (0..QUEUES).map(|number| format!("q{number}")).collect();
    for queue in &queues {
        broker.create(queue, 1);
        subscribers.push(subscribe(&hqueue, queue, &seen).await.unwrap());
    }
    deliver(&hqueue, &queues, &seen, "first").await;
    // One for the puts, one of the first subscriber, and one for all others.
    wait("three connections", PATIENCE, || broker.metrics().sum("hqueue_connections", &[]) <= 3.0);

    assert!(subscribe(&hqueue, "missing", &seen).await.is_err());
    broker.put("q1", 0, &["hang"]);
    subscribers[2].stop("test").await;
    hqueue.admin().disable_queue("q3").await.unwrap();
    hqueue.admin().drop_queue("q3").await.unwrap();
    wait("two detach", PATIENCE, || broker.log().matches("consumer detached").count() >= 2);
    deliver(&hqueue, &queues[4..], &seen, "beside troubles").await;
    assert_eq!(broker.log().matches("consumer detached").count(), 2);

    broker.kill();
    broker.restart();
    deliver(&hqueue, &queues[4..], &seen, "after a restart").await;
    drop(subscribers);
    wait("the streams close", PATIENCE, || broker.metrics().sum("hqueue_connections", &[]) <= 1.0);
}
