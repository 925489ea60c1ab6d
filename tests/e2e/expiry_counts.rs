//! A subscription counts messages as expired if, and only if, they expired before it finished them.

use hqueue_tests::letters::{QUICK, failing_at, failing_whole};
use hqueue_tests::{Answer, Broker, Consumer, Message, PATIENCE, wait};

const ORDERINGS: [&str; 3] = ["partition", "key", "none"];

fn is_bad(message: &Message) -> bool {
    message.text() == "bad"
}

/// Adds a subscriber for each ordering, named after it.
fn subscribe_all(broker: &Broker, consumer: &Consumer) {
    for ordering in ORDERINGS {
        let options = [QUICK.as_slice(), &[("ordering", ordering), ("max-attempts", "1000000")]].concat();
        broker.subscribe("q", ordering, &consumer.address(), &options);
    }
}

fn assert_counts(broker: &Broker, delivered: i64, expired: i64) {
    for name in ORDERINGS {
        let counts = || Some(broker.subscription("q", name)).map(|status| (status.delivered(), status.expired(), status.lag()));
        wait(&format!("{name} settles, from {:?}", counts()), PATIENCE, || counts() == Some((delivered, expired, 0)));
    }
}

#[test]
fn failing_messages_expire_and_delivery_continues() {
    let broker = Broker::start();
    broker.create_with_ttl("q", 1, 5);
    let consumer = Consumer::answering(failing_whole(is_bad, Answer::Value(-1)));
    subscribe_all(&broker, &consumer);
    broker.put("q", 0, &["bad"; 2500]);
    assert_counts(&broker, 0, 2500);
    broker.put("q", 0, &["good"]);
    assert_counts(&broker, 1, 2500);
}

#[test]
fn rejected_messages_have_not_expired() {
    let broker = Broker::start();
    broker.create("q", 1);
    let consumer = Consumer::answering(failing_at(is_bad, Answer::Value(-3)));
    subscribe_all(&broker, &consumer);
    for round in 1..3 {
        broker.put("q", 0, &["bad", "good", "bad"]);
        assert_counts(&broker, round, 0);
    }
}

#[test]
fn truncated_messages_have_not_expired() {
    let mut broker = Broker::start();
    broker.create("q", 1);
    let consumer = Consumer::answering(failing_whole(is_bad, Answer::Value(-1)));
    subscribe_all(&broker, &consumer);
    for restart in [false, true] {
        broker.put("q", 0, &["bad"; 50]);
        // Not `attempts`: without an order, ten others may fail before the oldest message, which is then not charged.
        wait("all are retrying", PATIENCE, || ORDERINGS.iter().all(|name| broker.subscription("q", name).state() == "retrying"));
        broker.run(&["truncate_queue", "q", "--yes"]).text();
        if restart {
            broker.kill();
            broker.restart();
        }
        broker.put("q", 0, &["good"]);
        assert_counts(&broker, 1, 0);
    }
}
