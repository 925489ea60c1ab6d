//! Batch listeners, busy and reject, keys, and slow listeners in parallel.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use hqueue::{
    ConsumeError, DeliveryOrder, KEY_HEADER, Listeners, Message, NewMessage, Position, ProducerOptions, Scan, Subscription,
    Target,
};
use tokio::runtime::Handle;

use crate::support::cluster::Cluster;
use crate::support::{Broker, PATIENCE, Seen, eventually};

fn from_earliest() -> Subscription {
    Subscription::new("s").from(Position::Earliest)
}

#[tokio::test]
async fn a_batch_listener_can_be_busy_and_reject_one_message() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    let values: Vec<String> = (0..100).map(|n| n.to_string()).collect();
    queue.put_batch(&values.iter().map(|value| NewMessage::new("t", value.clone())).collect::<Vec<_>>()).await.unwrap();
    let (seen, largest, refusals) = (Seen::default(), Arc::new(AtomicUsize::new(0)), AtomicUsize::new(0));
    let (record, sizes) = (seen.listener(), largest.clone());
    let listener = move |messages: &[Message]| {
        sizes.fetch_max(messages.len(), SeqCst);
        for (index, message) in messages.iter().enumerate() {
            if message.value == "50" {
                let error = if refusals.fetch_add(1, SeqCst) < 3 { ConsumeError::Busy } else { ConsumeError::rejected("bad") };
                return Err(error.at(index));
            }
            record(message).unwrap();
        }
        Ok(())
    };
    let mut subscriber = queue.create_subscriber(from_earliest(), Listeners::batch(listener));
    subscriber.start().await.unwrap();
    seen.wait_for(&values.iter().map(String::as_str).filter(|value| *value != "50").collect::<Vec<_>>()).await;
    assert!(largest.load(SeqCst) > 1);
    let admin = broker.connect().await.admin();
    eventually("the letter is stored", || async { admin.list_subscribers("q").await.unwrap()[0].lag_messages == 0 }).await;
    let letter = queue.dead_letters("s").await.unwrap().next_batch(1).await.unwrap().remove(0);
    assert_eq!(letter.attempts, 1, "busy is not an attempt, and a rejection is final");
    subscriber.stop("test").await;
    broker.stop().await;
}

#[tokio::test]
async fn every_keyed_put_sets_the_key_header_once() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    let copied = NewMessage::new("t", "v").header(KEY_HEADER, "old");
    queue.put_keyed("a", "t", "v").await.unwrap();
    queue.put_all(Target::Key("b".into()), std::slice::from_ref(&copied)).await.unwrap();
    queue.producer(ProducerOptions::default()).unwrap().put(Target::Key("c".into()), copied).await.unwrap();
    queue.put("t", "v").await.unwrap();
    let messages = queue.partition_scanner(0, Scan::all()).next_batch(10).await.unwrap();
    let keys: Vec<_> = messages.iter().map(|message| (message.key().cloned(), message.headers.len())).collect();
    assert_eq!(keys, [(Some("a".into()), 1), (Some("b".into()), 1), (Some("c".into()), 1), (None, 0)]);
    broker.stop().await;
}

/// Consumes 64 keys with a blocking listener that is slow until 16 calls have overlapped, and checks the order of each key.
async fn sixteen_calls_overlap(partitions: i32, order: DeliveryOrder) {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", partitions).await;
    let producer = queue.producer(ProducerOptions::default()).unwrap();
    for number in 0..50 {
        for key in 0..64 {
            drop(producer.enqueue(Target::Key(vec![key].into()), NewMessage::new("t", vec![number])).await.unwrap());
        }
    }
    producer.close().await.unwrap();
    let (peak, seen) = (Arc::new(AtomicUsize::new(0)), Arc::new(Mutex::new(vec![Vec::new(); 64])));
    let (running, began, most, record) = (AtomicUsize::new(0), Instant::now(), peak.clone(), seen.clone());
    let listeners = Listeners::blocking(move |message: &Message| {
        if most.fetch_max(running.fetch_add(1, SeqCst) + 1, SeqCst) < 16 && began.elapsed() < PATIENCE {
            std::thread::sleep(Duration::from_millis(20));
        }
        record.lock().unwrap()[usize::from(message.key().unwrap()[0])].push(message.value[0]);
        running.fetch_sub(1, SeqCst);
        Ok::<_, ConsumeError>(())
    });
    let mut subscriber = queue.create_subscriber(from_earliest(), listeners).connections(16).ordering(order);
    subscriber.start().await.unwrap();
    eventually("all are consumed", || async { seen.lock().unwrap().iter().all(|numbers| numbers.contains(&49)) }).await;
    assert_eq!(peak.load(SeqCst), 16);
    assert_eq!(*seen.lock().unwrap(), vec![(0..50).collect::<Vec<u8>>(); 64]);
    subscriber.stop("test").await;
    broker.stop().await;
}

#[tokio::test]
async fn slow_listeners_of_different_partitions_run_in_parallel() {
    sixteen_calls_overlap(32, DeliveryOrder::Partition).await;
}

#[tokio::test]
async fn slow_listeners_of_different_keys_run_in_parallel() {
    sixteen_calls_overlap(1, DeliveryOrder::Key).await;
}

#[tokio::test]
async fn a_listening_subscriber_runs_one_key_in_parallel_if_its_options_say_so() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    let seen = Seen::default();
    let record = seen.listener();
    let started = seen.clone();
    let listeners = Listeners::blocking(move |message: &Message| {
        let result = record(message);
        Handle::current().block_on(started.wait_for(&["first", "second"]));
        result
    });
    let subscriber = queue.create_subscriber(from_earliest(), listeners).connections(2);
    let mut subscriber = subscriber.ordering(DeliveryOrder::Key).option("concurrency-per-key", "2");
    subscriber.start().await.unwrap();
    queue.put_keyed("acme", "t", "first").await.unwrap();
    seen.wait_for(&["first"]).await;
    queue.put_keyed("acme", "t", "second").await.unwrap();
    seen.wait_for(&["first", "second"]).await;
    assert_eq!(broker.connect().await.admin().subscriber_status("q", "s").await.unwrap().unwrap().last_error, None);
    subscriber.stop("test").await;
    broker.stop().await;
}

#[tokio::test]
async fn an_invalid_number_of_connections_is_rejected() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    for count in [0, 257] {
        let error = queue.create_subscriber(from_earliest(), Listeners::default()).connections(count).start().await.unwrap_err();
        assert!(error.to_string().contains("expected 1 to 256"), "{error}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs ZooKeeper"]
async fn connections_and_ordering_also_work_through_zookeeper() {
    let cluster = Cluster::start(1).await;
    let queue = cluster.create_queue(&cluster.connect().await, 1).await;
    queue.put("other", "unwanted").await.unwrap();
    queue.put("t", "before").await.unwrap();
    let seen = Seen::default();
    let subscriber = queue.create_subscriber(from_earliest().topic("t"), Listeners::one(seen.listener()));
    let mut subscriber = subscriber.connections(3).ordering(DeliveryOrder::None);
    subscriber.start().await.unwrap();
    seen.wait_for(&["before"]).await;
    queue.put_batch(&[NewMessage::new("other", "unwanted"), NewMessage::new("t", "after")]).await.unwrap();
    seen.wait_for(&["before", "after"]).await;
    let address = cluster.node(0, "address").await.unwrap().payload;
    assert!(String::from_utf8_lossy(&address).contains(r#""connections":3"#));
    subscriber.stop("test").await;
    cluster.stop().await;
}
