//! Dead letters are redriven in batches, stay removed across restarts, and never expire unnoticed.

use hqueue_protocol::generated::{TFetch, THQueueServiceSyncClient};
use hqueue_tests::letters::{failing_at, letters, values};
use hqueue_tests::order::by_partition;
use hqueue_tests::{Answer, Broker, Consumer, PATIENCE, wait};

/// Creates a queue whose subscriber `s` has rejected `rounds` messages per partition, interleaved over the partitions.
fn reject(broker: &Broker, queue: &str, partitions: i16, rounds: usize, ttl_seconds: i64) -> Consumer {
    broker.create_with_ttl(queue, partitions.into(), ttl_seconds);
    let consumer = Consumer::answering(|_| Answer::Value(-3));
    broker.subscribe(queue, "s", &consumer.address(), &[("max-dead-in-a-row", "1000")]);
    for round in 0..rounds {
        (0..partitions).for_each(|partition| drop(broker.put(queue, partition, &[round.to_string()])));
        broker.wait_for_no_lag(queue, "s");
    }
    consumer.forget();
    consumer
}

fn drop_oldest(broker: &Broker) {
    let id = letters(broker, "q", "s")[0]["id"].as_str().unwrap().to_owned();
    broker.run(&["dlq", "drop", "q", "s", &id, "--yes"]).text();
}

fn metric(broker: &Broker, name: &str) -> f64 {
    broker.metrics().sum(name, &["queue=\"q\"", "subscriber=\"s\""])
}

#[test]
fn interleaved_partitions_are_redriven_in_batches() {
    let broker = Broker::with_flags(&["--durability", "async"]);
    let consumer = reject(&broker, "q", 4, 25, 3600);
    consumer.answer_all();
    broker.run(&["dlq", "redrive", "q", "s", "--yes"]).text();
    assert_eq!(consumer.count(), 100);
    assert!(consumer.call_count() <= 25, "{} calls", consumer.call_count());
    assert!(by_partition(&consumer.accepted()).values().all(|messages| messages.is_sorted_by_key(|message| message.id)));
}

#[test]
fn a_replay_removes_the_letters_of_the_messages_that_now_succeed() {
    let mut broker = Broker::start();
    let consumer = reject(&broker, "q", 1, 4, 3600);
    let second = letters(&broker, "q", "s")[1]["id"].as_str().unwrap().to_owned();
    consumer.answer_with(failing_at(|message| message.text() == "2", Answer::Value(-3)));
    broker.run(&["pause", "q", "s"]).text();
    broker.run(&["seek", "q", "s", &second]).text();
    broker.stop();
    broker.restart();
    broker.run(&["unpause", "q", "s"]).text();
    wait("two letters are removed", PATIENCE, || values(&letters(&broker, "q", "s")) == ["0", "2"]);

    // A later failure gets a new letter, whether or not the old one has been removed by then.
    for answer in [0, -3] {
        consumer.answer_with(move |_| Answer::Value(answer));
        broker.run(&["seek", "q", "s", "earliest", "--keep-waiting"]).text();
        broker.wait_for_no_lag("q", "s");
    }
    broker.stop();
    broker.restart();
    assert_eq!(letters(&broker, "q", "s").len(), 4);
}

#[test]
fn fetch_hides_removed_letters_before_and_after_a_restart() {
    let mut broker = Broker::start();
    let _consumer = reject(&broker, "q", 1, 2, 3600);
    drop_oldest(&broker);
    for _ in 0..2 {
        for topics in [None, Some(vec![b"s".to_vec()])] {
            let what = TFetch { position: Some("earliest".into()), max_messages: Some(10), topics, ..TFetch::default() };
            let messages = broker.gateway().fetch(b"q.dlq".to_vec(), 0, what).unwrap().messages.unwrap();
            assert_eq!(messages.into_iter().map(|message| message.value.unwrap()).collect::<Vec<_>>(), [b"1"]);
        }
        assert_eq!(metric(&broker, "hqueue_dead_letters"), 1.0);
        broker.stop();
        broker.restart();
    }
    let expiry = broker.scan("q.dlq", 0)[0].id.timestamp / 1000 + 3600;
    assert_eq!(metric(&broker, "hqueue_dead_letter_expiry_timestamp_seconds"), expiry as f64);
    assert!(broker.run(&["status", "q"]).text().contains("(expires 2"));
}

#[test]
fn only_unhandled_letters_count_as_expired() {
    let broker = Broker::start();
    let _consumer = reject(&broker, "q", 1, 3, 6);
    drop_oldest(&broker);
    wait("the others expire", PATIENCE, || metric(&broker, "hqueue_dead_letters") == 0.0);
    assert_eq!(metric(&broker, "hqueue_dead_letters_expired_total"), 2.0);
}
