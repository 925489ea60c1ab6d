//! Members of one subscriber that ask for different topics.

use hqueue_protocol::generated::THQueueServiceSyncClient;
use hqueue_tests::message::to_put;
use hqueue_tests::{Broker, Cluster, Consumer, PATIENCE, Registered, wait};

fn warnings(broker: &Broker) -> String {
    broker.subscription("q", "s").0.warnings.unwrap_or_default().join("\n")
}

/// Puts one message on each of the topics `c`, `b` and `a`, and returns the topics that arrive.
fn delivered(broker: &Broker, consumer: &Consumer) -> Vec<String> {
    consumer.forget();
    for topic in ["c", "b", "a"] {
        broker.gateway().put_message_with_pid("q".into(), 0, to_put(topic, topic)).unwrap();
    }
    wait("the last one arrives", PATIENCE, || consumer.has("a"));
    consumer.values()
}

/// Registers a member for topic `a` and another for `topic`, whose session then ends.
fn one_of_two_leaves(topic: &str) -> (Cluster, Consumer) {
    let (cluster, stays, leaves) = (Cluster::start(1), Consumer::start(), Consumer::start());
    let (broker, session) = (&cluster.brokers[0], cluster.session());
    broker.create("q", 8);
    broker.run(&["add_subscriber", "q", "s"]).text();
    cluster.hand.register(Registered { topics: &["a"], ..Registered::new("q", 8, "s", &stays.address()) });
    session.register(Registered { topics: &[topic], suffix: "-2", ..Registered::new("q", 8, "s", &leaves.address()) });
    wait("both are registered", PATIENCE, || broker.subscription("q", "s").endpoints().len() == 2);
    wait("a difference is reported", PATIENCE, || topic == "a" || warnings(broker).contains(&leaves.address()));
    session.close();
    wait("one has left", PATIENCE, || broker.subscription("q", "s").endpoints().len() == 1);
    (cluster, stays)
}

#[test]
fn the_topic_of_a_member_that_is_down_is_not_skipped() {
    let (mut cluster, consumer) = one_of_two_leaves("b");
    let broker = &mut cluster.brokers[0];
    assert_eq!(delivered(broker, &consumer), ["b", "a"]);
    broker.stop();
    broker.restart();
    assert_eq!(delivered(broker, &consumer), ["b", "a"]);
    assert!(warnings(broker).contains("a member with different topics left"));
}

#[test]
fn members_that_agree_leave_nothing_behind() {
    let (cluster, consumer) = one_of_two_leaves("a");
    assert_eq!(delivered(&cluster.brokers[0], &consumer), ["a"]);
    assert_eq!(warnings(&cluster.brokers[0]), "");
}
