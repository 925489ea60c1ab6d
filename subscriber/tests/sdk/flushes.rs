//! A producer reports every message that it does not store.

use std::time::Duration;

use futures_util::future::join_all;
use hqueue::{Error, ErrorCode, NewMessage, PendingPut, Producer, ProducerOptions, QueueSpec, Scan, Target, WhenFull};
use tokio::sync::mpsc;

use crate::support::{Broker, PATIENCE};

async fn send(producer: &Producer, value: String) -> PendingPut {
    producer.enqueue(Target::Any, NewMessage::new("t", value)).await.unwrap()
}

#[tokio::test]
async fn a_flush_fails_for_its_own_task_although_another_has_reported_the_failure() {
    let mut broker = Broker::start().await;
    let producer = broker.queue("q", 1).await.producer(ProducerOptions::default()).unwrap();
    broker.connect().await.admin().disable_queue("q").await.unwrap();
    let _ = send(&producer, "refused".into()).await;
    let flush = async |producer: Producer| producer.flush().await.map_err(|error| error.code());
    let expected = [Err(Some(ErrorCode::WrongState)), Ok(())];
    for expected in expected {
        assert_eq!(tokio::spawn(flush(producer.clone())).await.unwrap(), expected);
    }
    assert_eq!([flush(producer.clone()).await, flush(producer).await], expected);
    broker.stop().await;
}

#[tokio::test]
async fn every_flush_and_close_reports_a_failed_message() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    broker.connect().await.admin().disable_queue("q").await.unwrap();
    let with_failure = async || {
        let producer = queue.producer(ProducerOptions::default()).unwrap();
        let _ = send(&producer, "refused".into()).await;
        producer
    };
    let results = [
        with_failure().await.flush().await,
        with_failure().await.flush_checked(PATIENCE).await,
        with_failure().await.close().await,
        with_failure().await.close_checked(PATIENCE).await,
    ];
    assert_eq!(results.map(|result| result.unwrap_err().code()), [Some(ErrorCode::WrongState); 4]);
    broker.stop().await;
}

#[tokio::test]
async fn what_is_left_at_a_timeout_or_a_drop_is_counted_once() {
    let (mut broker, (sender, mut counts)) = (Broker::start().await, mpsc::unbounded_channel());
    broker.queue("q", 1).await;
    let queue = broker.connect().await.on_error(move |error| sender.send(error.dropped).unwrap()).queue("q").unwrap();
    let options = ProducerOptions { batch_messages: 2, pending_messages: 2, ..ProducerOptions::default() };
    let [closed, dropped] = [options.clone(), options].map(|options| queue.producer(options).unwrap());
    for producer in [&closed, &dropped] {
        send(producer, "stored".into()).await.placed().await.unwrap();
    }
    broker.stop().await;
    let (pending, short) =
        (join_all([&closed, &closed, &dropped].map(|p| send(p, "left".into()))).await, Duration::from_millis(20));
    assert!(matches!(closed.enqueue_timeout(Target::Any, NewMessage::new("t", "v"), short).await, Err(Error::NotSent(_))));
    assert!(matches!(closed.flush_checked(short).await, Err(Error::Unknown(_))));
    assert!(matches!(closed.close_checked(short).await, Err(Error::Unknown(_))));
    drop((closed, dropped, queue));
    assert!(join_all(pending.into_iter().map(PendingPut::placed)).await.iter().all(Result::is_err));
    assert_eq!([counts.recv().await, counts.recv().await, counts.recv().await], [Some(2), Some(1), None]);
}

#[tokio::test]
async fn a_producer_whose_runtime_has_ended_fails_instead_of_hanging() {
    let mut broker = Broker::start().await;
    let (queue, runtime) = (broker.queue("q", 1).await, tokio::runtime::Builder::new_current_thread().build().unwrap());
    let entered = runtime.enter();
    let producer = queue.producer(ProducerOptions::default()).unwrap();
    drop(entered);
    let pending = send(&producer, "left".into()).await;
    runtime.shutdown_background();
    assert_eq!(producer.flush_checked(PATIENCE).await, Err(Error::Closed));
    assert_eq!(pending.placed().await, Err(Error::Closed));
    broker.stop().await;
}

#[tokio::test]
async fn an_oversize_message_fails_alone_and_later_batches_stay_in_order() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    let producer =
        queue.producer(ProducerOptions { batch_messages: 7, batch_bytes: 8 << 20, ..ProducerOptions::default() }).unwrap();
    let mut pending = Vec::new();
    for n in 0..40 {
        pending.push((n, send(&producer, if n == 9 { "x".repeat(5 << 20) } else { n.to_string() }).await));
    }
    assert_eq!(pending.remove(9).1.placed().await.unwrap_err().code(), Some(ErrorCode::TooLarge));
    assert_eq!(producer.flush().await.unwrap_err().code(), Some(ErrorCode::TooLarge));
    let mut scanner = queue.partition_scanner(0, Scan::all());
    for (n, pending) in pending {
        let (placed, stored) = (pending.placed().await.unwrap(), scanner.next().await.unwrap().unwrap());
        assert_eq!((stored.id, stored.value), (placed.id, n.to_string().into()));
    }
    assert_eq!(scanner.next().await, Ok(None));
    broker.stop().await;
}

#[tokio::test]
async fn a_batch_above_the_size_limit_of_its_queue_is_stored_as_far_as_it_fits() {
    let mut broker = Broker::start().await;
    let hqueue = broker.connect().await;
    for (when_full, expected) in [(WhenFull::DropOldest, 300..=300), (WhenFull::Reject, 50..=100)] {
        let (name, max_bytes) = (when_full.name().to_owned(), Some(100_000));
        let spec = QueueSpec { name, partitions: 1, ttl_seconds: 3600, max_bytes, when_full, ..QueueSpec::default() };
        hqueue.admin().create_queue(&spec).await.unwrap();
        let producer = hqueue.queue(&spec.name).unwrap().producer(ProducerOptions::default()).unwrap();
        let pending = tokio::task::unconstrained(join_all((0..300).map(|_| send(&producer, "x".repeat(1000))))).await;
        let stored = join_all(pending.into_iter().map(PendingPut::placed)).await.iter().flatten().count();
        assert!(expected.contains(&stored), "{when_full:?}: {stored}");
    }
    broker.stop().await;
}
