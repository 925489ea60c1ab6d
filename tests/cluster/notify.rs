//! The events of the `notify` option concern the whole subscriber, not one broker's partitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Cluster, PATIENCE, wait};

#[test]
fn an_outage_needs_every_broker_to_fail_and_is_announced_once() {
    let cluster = Cluster::start(2);
    let broker = &cluster.brokers[0];
    for queue in ["q", "ops"] {
        broker.create(queue, 2);
        cluster.wait_until_even(queue, 2, &[0, 1]);
    }
    let is_up = Arc::new(AtomicBool::new(true));
    let flag = Arc::clone(&is_up);
    let partly =
        Receiver::start(move |_, request| status(if request.body == "good" && flag.load(Relaxed) { "204" } else { "502" }));
    let never = Receiver::start(|_, _| status("502"));
    for (name, receiver, after) in [("partly", &partly, "1s"), ("never", &never, "2s")] {
        let options = [
            ("notify", "ops"),
            ("notify-after", after),
            ("retry-min", "50ms"),
            ("retry-max", "50ms"),
            ("max-attempts", "100000"),
        ];
        broker.subscribe("q", name, &receiver.url(), &options);
    }
    let topics = |subscriber: &str| -> Vec<String> {
        let mut events = cluster.scan_all("ops", 2);
        events.retain(|event| event.headers["hq-key"] == format!("q/{subscriber}").as_bytes());
        events.into_iter().map(|event| String::from_utf8(event.topic).unwrap()).collect()
    };

    broker.put("q", 0, &["bad"]);
    wait("the subscriber that accepts nothing is announced", PATIENCE, || {
        broker.put("q", 1, &["good"]);
        !topics("never").is_empty()
    });
    assert_eq!(topics("partly"), [""; 0]);

    is_up.store(false, Relaxed);
    broker.put("q", 1, &["good"]);
    wait("the other one is announced", PATIENCE, || !topics("partly").is_empty());
    is_up.store(true, Relaxed);
    wait("it has recovered", PATIENCE, || topics("partly").len() >= 2);
    assert_eq!(topics("partly"), ["subscriber.failing", "subscriber.recovered"]);
    assert_eq!(topics("never"), ["subscriber.failing"]);
}

#[test]
fn a_message_that_another_broker_delivers_ends_the_outage_of_a_dead_letter() {
    let cluster = Cluster::start(2);
    let broker = &cluster.brokers[0];
    for queue in ["q", "ops"] {
        broker.create(queue, 2);
        cluster.wait_until_even(queue, 2, &[0, 1]);
    }
    let partly = Receiver::start(|_, request| status(if request.body == "good" { "204" } else { "500" }));
    let never = Receiver::start(|_, _| status("500"));
    for (name, receiver, after) in [("partly", &partly, "4s"), ("never", &never, "6s")] {
        broker.subscribe("q", name, &receiver.url(), &[("notify", "ops"), ("notify-after", after), ("max-attempts", "1")]);
    }
    broker.put("q", 0, &["bad"]);
    broker.wait_for_no_lag("q", "partly");
    broker.put("q", 1, &["good"]);
    wait("an outage is announced", PATIENCE, || !cluster.scan_all("ops", 2).is_empty());
    assert!(cluster.scan_all("ops", 2).iter().all(|event| event.headers["hq-key"] == b"q/never"));
}
