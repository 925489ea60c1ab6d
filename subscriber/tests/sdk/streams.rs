//! Subscribers on a stream, attached and listening.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hqueue::{
    ConsumeError, Delivery, ErrorCode, HQueueSubscriber, Listeners, Message, MessageListener, NewMessage, Position, Queue,
    QueueChanges, SubscriberSpec, Subscription, SubscriptionStatus,
};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::support::{Broker, Seen, consumed, eventually};

async fn start(queue: &Queue, listeners: Listeners, attach: bool) -> HQueueSubscriber {
    let subscriber = queue.create_subscriber(Subscription::new("s").from(Position::Earliest), listeners);
    let mut subscriber = if attach { subscriber.attach() } else { subscriber };
    subscriber.start().await.unwrap();
    assert_eq!(subscriber.address().is_none(), attach);
    subscriber
}

async fn add(broker: &Broker, queue: &str, options: &[(&str, &str)]) {
    let options = options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let spec = SubscriberSpec { name: "s".to_owned(), start: Some(Position::Earliest), options, ..SubscriberSpec::default() };
    broker.connect().await.admin().add_subscriber(queue, &spec).await.unwrap();
}

async fn status(broker: &Broker, queue: &str) -> SubscriptionStatus {
    broker.connect().await.admin().list_subscribers(queue).await.unwrap().remove(0)
}

/// Records each message. One whose value starts with "slow" then waits until the gate is closed.
#[derive(Clone)]
struct Gated(Seen, Arc<Semaphore>);

impl Gated {
    fn new() -> Self {
        Self(Seen::default(), Arc::new(Semaphore::new(0)))
    }
}

impl MessageListener for Gated {
    type Error = String;

    async fn consume(&self, message: &Message) -> Result<(), String> {
        self.0.listener()(message)?;
        if message.value.starts_with(b"slow") {
            self.1.acquire().await.unwrap_err();
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_failure_names_its_message_attempt_and_reason() {
    let mut broker = Broker::start().await;
    for (name, attach) in [("attached", true), ("listening", false)] {
        let queue = broker.queue(name, 1).await;
        add(&broker, name, &[("retry-min", "10ms"), ("max-attempts", "2")]).await;
        let values = ["a", "fails", "b", "busy", "rejected", "c"];
        queue.put_batch_to(0, &values.map(|value| NewMessage::new("t", value))).await.unwrap();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&seen);
        let listener = move |message: &Message| {
            let (delivery, mut log) = (Delivery::current().unwrap(), log.lock().unwrap());
            assert_eq!(delivery.queue(), name);
            let entry = format!("{}{}", String::from_utf8_lossy(&message.value), delivery.attempt());
            let is_repeat = log.contains(&entry);
            log.push(entry);
            match &message.value[..] {
                b"fails" => Err(ConsumeError::failed("no such\ncustomer")),
                b"busy" if !is_repeat => Err(ConsumeError::Busy),
                b"rejected" => Err(ConsumeError::rejected("not JSON")),
                _ => Ok(()),
            }
        };
        let mut subscriber = start(&queue, Listeners::blocking(listener), attach).await;
        consumed(&broker.connect().await, name, "s").await;
        assert_eq!(*seen.lock().unwrap(), ["a1", "fails1", "fails2", "b1", "busy1", "busy1", "rejected1", "c1"]);
        let letters = queue.dead_letters("s").await.unwrap().next_batch(10).await.unwrap();
        let reasons: Vec<&str> = letters.iter().map(|letter| letter.last_error.as_str()).collect();
        assert_eq!(reasons, ["no such customer", "rejected: not JSON"]);
        assert_eq!(status(&broker, name).await.last_error.as_deref(), Some("rejected: not JSON"));
        subscriber.stop("test").await;
    }
    broker.stop().await;
}

#[tokio::test]
async fn slow_partitions_hold_up_no_others_and_a_stop_waits_for_them() {
    let mut broker = Broker::start().await;
    for (name, attach) in [("attached", true), ("listening", false)] {
        let (queue, gated) = (broker.queue(name, 40).await, Gated::new());
        for partition in 0..40 {
            queue.put_to(partition, "t", if partition < 4 { "slow" } else { "quick" }).await.unwrap();
        }
        queue.put_to(0, "t", "behind").await.unwrap();
        let mut subscriber = start(&queue, Listeners::one(gated.clone()), attach).await;
        eventually("the others are finished", || async { status(&broker, name).await.lag_messages == 5 }).await;
        eventually("the slow ones have begun", || async { gated.0.values().len() == 40 }).await;
        let open = async {
            eventually("it has left", || async { status(&broker, name).await.endpoints.is_empty() }).await;
            gated.1.close();
        };
        tokio::join!(subscriber.stop("test"), open);
        assert_eq!(
            (gated.0.values().len(), status(&broker, name).await.lag_messages),
            (40, 1),
            "a stop starts no further message"
        );
    }
    broker.stop().await;
}

#[tokio::test]
async fn an_async_listener_that_outlasts_the_run_time_is_cancelled() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    let gated = Gated::new();
    add(&broker, "q", &[("max-attempts", "1")]).await;
    queue.put_batch_to(0, &["slow", "next"].map(|value| NewMessage::new("t", value))).await.unwrap();
    let mut subscriber = start(&queue, Listeners::one(gated.clone()), true).await;
    gated.0.wait_for(&["slow"]).await;
    broker.limit_run_time("q", "s", "1s").await;
    gated.0.wait_for(&["slow", "next"]).await;
    subscriber.stop("test").await;
    broker.stop().await;
}

#[tokio::test]
async fn a_blocking_listener_that_outlasts_the_run_time_runs_once() {
    let mut broker = Broker::start().await;
    let (queue, gated) = (broker.queue("q", 1).await, Gated::new());
    add(&broker, "q", &[("retry-min", "100ms"), ("retry-max", "200ms")]).await;
    queue.put_to(0, "t", "slow").await.unwrap();
    let listener = gated.clone();
    let blocking = Listeners::blocking(move |message| Handle::current().block_on(listener.consume(message)));
    let mut subscriber = start(&queue, blocking, true).await;
    gated.0.wait_for(&["slow"]).await;
    queue.put_to(0, "t", "next").await.unwrap();
    broker.limit_run_time("q", "s", "1s").await;
    eventually("a timeout", || async { status(&broker, "q").await.last_error.is_some() }).await;
    gated.1.close();
    gated.0.wait_for(&["slow", "next"]).await;
    subscriber.stop("test").await;
    broker.stop().await;
}

#[tokio::test]
async fn an_abandoned_push_does_not_repeat_what_another_member_has_consumed() {
    let mut broker = Broker::start().await;
    let (queue, stuck, other) = (broker.queue("q", 1).await, Gated::new(), Seen::default());
    add(&broker, "q", &[("retry-min", "50ms"), ("retry-max", "100ms")]).await;
    queue.put_batch_to(0, &["slow", "next"].map(|value| NewMessage::new("t", value))).await.unwrap();
    let mut first = start(&queue, Listeners::one(stuck.clone()), true).await;
    stuck.0.wait_for(&["slow"]).await;
    let mut second = start(&queue, Listeners::one(other.listener()), true).await;
    broker.limit_run_time("q", "s", "3s").await;
    let finish = async {
        other.wait_for(&["slow", "next"]).await;
        stuck.1.close();
    };
    tokio::join!(first.stop("test"), finish);
    assert_eq!(stuck.0.values(), ["slow"]);
    second.stop("test").await;
    broker.stop().await;
}

#[tokio::test]
async fn an_attached_subscriber_follows_the_ordering_added_partitions_and_a_restart() {
    let mut broker = Broker::start().await;
    let (queue, gated) = (broker.queue("q", 1).await, Gated::new());
    add(&broker, "q", &[("ordering", "key")]).await;
    let mut subscriber = start(&queue, Listeners::one(gated.clone()), true).await;
    queue.put_keyed("a", "t", "slow").await.unwrap();
    gated.0.wait_for(&["slow"]).await;
    queue.put_keyed("b", "t", "other key").await.unwrap();
    gated.0.wait_for(&["slow", "other key"]).await;
    gated.1.close();
    let mut changes = QueueChanges::default();
    changes.partitions = Some(2);
    broker.connect().await.admin().alter_queue("q", &changes).await.unwrap();
    let put = async |broker: &Broker, value| broker.connect().await.queue("q").unwrap().put_to(1, "t", value).await.unwrap();
    put(&broker, "added").await;
    gated.0.wait_for(&["slow", "other key", "added"]).await;
    broker.stop().await;
    broker.start_again().await;
    put(&broker, "restarted").await;
    gated.0.wait_for(&["slow", "other key", "added", "restarted"]).await;
    // With the broker down, there is nothing to wait for.
    broker.stop().await;
    tokio::time::timeout(Duration::from_secs(10), subscriber.stop("test")).await.unwrap();
}

#[tokio::test]
async fn a_first_attach_reports_its_error() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    let attach = |queue: &Queue, wanted| queue.create_subscriber(wanted, Listeners::default()).attach();
    let missing = broker.connect().await.queue("missing").unwrap();
    assert_eq!(attach(&missing, Subscription::new("s")).start().await.unwrap_err().code(), Some(ErrorCode::NotFound));
    assert_eq!(attach(&queue, Subscription::new("s").partition(1)).start().await.unwrap_err().code(), Some(ErrorCode::Invalid));
    assert!(attach(&queue, Subscription::new("s")).advertise("a:1").start().await.is_err());
    assert_eq!(broker.connect().await.admin().list_subscribers("q").await.unwrap(), []);
    broker.stop().await;
    assert!(attach(&queue, Subscription::new("s")).start().await.unwrap_err().is_retryable());
}

/// The listener blocks the only thread of its runtime for longer than the broker waits for a heartbeat.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn heartbeats_continue_while_a_listener_blocks_the_runtime() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    queue.put_to(0, "t", "v").await.unwrap();
    let subscribe = async move {
        let seen = Seen::default();
        let record = seen.listener();
        let listener = move |message: &Message| {
            std::thread::sleep(Duration::from_secs(12));
            record(message)
        };
        let mut subscriber = start(&queue, Listeners::one(listener), true).await;
        seen.wait_for(&["v"]).await;
        subscriber.stop("test").await;
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::spawn_blocking(move || runtime.block_on(subscribe)).await.unwrap();
    let status = status(&broker, "q").await;
    assert_eq!((status.delivered, status.last_error), (1, None));
    broker.stop().await;
}
