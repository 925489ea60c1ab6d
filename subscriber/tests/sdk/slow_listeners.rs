//! Listeners that run past the call timeout.

use std::sync::Arc;

use hqueue::{
    DeliveryOrder, HQueueSubscriber, Listeners, Message, MessageListener, NewMessage, Position, SubscriberSpec, Subscription,
};
use hqueue_protocol::client::{ClientOptions, RpcClient};
use hqueue_protocol::generated::{TMessage, TMessageID};
use hqueue_protocol::rpc::{ConsumeMessages, ConsumeMessagesArgs};
use tokio::sync::Semaphore;

use crate::support::{Broker, Seen, eventually};

/// Records each message, and then waits until the gate is closed.
struct Gated(Seen, Arc<Semaphore>);

impl MessageListener for Gated {
    type Error = String;

    async fn consume(&self, message: &Message) -> Result<(), String> {
        self.0.listener()(message)?;
        self.1.acquire().await.unwrap_err();
        Ok(())
    }
}

fn client(subscriber: &HQueueSubscriber) -> RpcClient {
    RpcClient::new(ClientOptions::new(vec![subscriber.address().unwrap().to_string()]))
}

/// Calls as a broker would. Each message has its timestamp as its value.
async fn push(client: &RpcClient, timestamps: &[i64]) -> i32 {
    let message = |timestamp: &i64| TMessage {
        id: Some(TMessageID::new(*timestamp, 0)),
        partition_i_d: Some(0),
        value: Some(timestamp.to_string().into()),
        ..TMessage::default()
    };
    client.call::<ConsumeMessages>(&ConsumeMessagesArgs { messages: timestamps.iter().map(message).collect() }).await.unwrap()
}

#[tokio::test]
async fn a_repeated_call_is_busy_and_then_acknowledged_without_running_again() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    for order in [DeliveryOrder::Partition, DeliveryOrder::Key, DeliveryOrder::None] {
        let (seen, gate) = (Seen::default(), Arc::new(Semaphore::new(0)));
        let listeners = Listeners::one(Gated(seen.clone(), gate.clone()));
        let mut subscriber = queue.create_subscriber(Subscription::new("s"), listeners).ordering(order);
        subscriber.start().await.unwrap();
        let (first, second) = (client(&subscriber), client(&subscriber));
        let repeat = async {
            seen.wait_for(&["1"]).await;
            assert_eq!(push(&second, &[1]).await, -2);
            gate.close();
        };
        tokio::join!(push(&first, &[1, 2]), repeat);
        assert_eq!((push(&second, &[1]).await, push(&second, &[2, 3]).await), (0, 0));
        assert_eq!(seen.values(), ["1", "2", "3"]);
        // Once acknowledged, they can be replayed.
        assert_eq!(push(&second, &[1, 2]).await, 0);
        assert_eq!(seen.values(), ["1", "2", "3", "1", "2"]);
        subscriber.stop("test").await;
    }
    broker.stop().await;
}

#[tokio::test]
async fn a_listener_that_finishes_between_the_timeout_and_the_retry_runs_once() {
    let mut broker = Broker::start().await;
    let (queue, admin) = (broker.queue("q", 1).await, broker.connect().await.admin());
    let options = [("call-timeout", "200ms"), ("retry-min", "1s")].map(|(name, value)| (name.to_owned(), value.to_owned()));
    let spec =
        SubscriberSpec { name: "s".into(), start: Some(Position::Earliest), options: options.into(), ..Default::default() };
    admin.add_subscriber("q", &spec).await.unwrap();
    queue.put_batch(&["a", "b"].map(|value| NewMessage::new("t", value))).await.unwrap();
    let (seen, gate) = (Seen::default(), Arc::new(Semaphore::new(0)));
    let mut subscriber = queue.create_subscriber(Subscription::new("s"), Listeners::one(Gated(seen.clone(), gate.clone())));
    subscriber.start().await.unwrap();
    let status = || async { admin.list_subscribers("q").await.unwrap().remove(0) };
    seen.wait_for(&["a"]).await;
    eventually("the call times out", || async { format!("{:?}", status().await.last_error).contains("timeout") }).await;
    broker.pause_with_long_call_timeout("q", "s").await;
    gate.close();
    admin.resume_subscriber("q", "s").await.unwrap();
    eventually("both are acknowledged", || async { status().await.lag_messages == 0 }).await;
    assert_eq!(seen.values(), ["a", "b"]);
    subscriber.stop("test").await;
    broker.stop().await;
}
