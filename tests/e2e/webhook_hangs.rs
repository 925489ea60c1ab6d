//! Requests that hang hold up only their own keys, and a receiver that is merely slow is not taken for one that hangs.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::thread::sleep;
use std::time::Duration;

use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};

/// Outlasts every test here.
const HOUR: Duration = Duration::from_secs(3600);

fn pushing_to(receiver: &Receiver) -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[("ordering", "key"), ("call-timeout", "1h")]);
    broker
}

fn put(broker: &Broker, key: &str, value: &str) {
    broker.run(&["put", "q", "--topic", "t", "--key", key, value]).text();
}

#[test]
fn hanging_keys_cost_the_others_neither_their_connections_nor_a_wait_after_a_seek() {
    let receiver = Receiver::start(|_, request| {
        sleep(if request.body == "hangs" { HOUR } else { Duration::ZERO });
        status("200")
    });
    let broker = pushing_to(&receiver);
    let deliver = |value: &str| {
        put(&broker, value, value);
        wait("the healthy message arrives", PATIENCE, || receiver.bodies().iter().any(|body| body == value));
    };
    (0..4).for_each(|key| put(&broker, &key.to_string(), "hangs"));
    receiver.wait_for(4);
    (0..30).for_each(|number| deliver(&format!("healthy-{number}")));
    let connections: BTreeSet<usize> = receiver.requests().iter().skip(4).map(|request| request.connection).collect();
    assert!(connections.len() < 15, "{connections:?}");
    broker.run(&["seek", "q", "s", "latest"]).text();
    deliver("after the seek");
}

#[test]
fn a_slow_receiver_with_one_thread_is_not_flooded() {
    let thread = Mutex::new(());
    let receiver = Receiver::start(move |number, _| {
        let _busy = thread.lock().unwrap();
        sleep(Duration::from_secs(if number == 0 { 2 } else { 0 }));
        status("200")
    });
    let broker = pushing_to(&receiver);
    broker.run(&["pause", "q", "s"]).text();
    (0..40).for_each(|key| put(&broker, &key.to_string(), "v"));
    broker.run(&["resume", "q", "s"]).text();
    let requests = receiver.wait_for(40);
    let in_the_silence = requests.iter().filter(|request| request.at < requests[0].at + Duration::from_secs(2)).count();
    assert!(in_the_silence <= 12, "{in_the_silence}");
}

#[test]
fn while_requests_hang_a_json_batch_is_shared_by_few_messages() {
    for ordering in ["key", "none"] {
        let receiver = Receiver::start(|_, request| {
            sleep(if request.body.contains("hangs") { HOUR } else { Duration::ZERO });
            status("200")
        });
        let broker = Broker::start();
        broker.create("q", 1);
        broker.subscribe(
            "q",
            "s",
            &receiver.url(),
            &[("ordering", ordering), ("call-timeout", "1h"), ("webhook-format", "json")],
        );
        for number in 0..4 {
            put(&broker, &number.to_string(), "hangs");
            receiver.wait_for(number + 1);
        }
        broker.run(&["pause", "q", "s"]).text();
        (4..20).for_each(|key| put(&broker, &key.to_string(), if key % 4 == 0 { "hangs" } else { "healthy" }));
        broker.run(&["resume", "q", "s"]).text();
        let is_healthy = |body: &&String| body.contains("healthy") && !body.contains("hangs");
        wait("each healthy message has a request of its own", PATIENCE, || {
            receiver.bodies().iter().filter(is_healthy).count() == 12
        });
    }
}

#[test]
fn status_names_the_limit_that_hanging_requests_fill() {
    let receiver = Receiver::start(|_, _| {
        sleep(HOUR);
        status("200")
    });
    let broker = Broker::start();
    broker.create("q", 1);
    for (name, limit) in [("few", "connections"), ("narrow", "window-messages")] {
        broker.subscribe("q", name, &receiver.url(), &[("ordering", "key"), ("call-timeout", "1h"), (limit, "2")]);
    }
    (0..3).for_each(|key| put(&broker, &key.to_string(), "v"));
    wait("both limits are named", PATIENCE, || {
        let status = broker.run(&["status", "q"]).text().to_string();
        status.contains("messages wait for a connection") && status.contains("messages wait for the window")
    });
}
