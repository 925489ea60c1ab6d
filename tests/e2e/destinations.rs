//! Public destinations. Every endpoint here is on loopback, and the address ranges are covered by unit tests.

use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, Consumer, PATIENCE, wait};

fn by_name(address: &str) -> String {
    address.replace("127.0.0.1", "localhost")
}

fn wait_until_denied(broker: &Broker, subscriber: &str) {
    let error = || {
        let mut all = broker.status("q").subscriptions.unwrap().into_iter();
        all.find(|status| status.name.as_deref() == Some(subscriber.as_bytes()))?.last_error
    };
    wait("the denial is reported", PATIENCE, || {
        error().is_some_and(|error| error.contains("the address of localhost is not public"))
    });
}

#[test]
fn the_option_stops_open_connections_survives_a_restart_and_loses_no_message() {
    let mut broker = Broker::start();
    let receiver = Receiver::start(|_, _| status("204"));
    let consumer = Consumer::start();
    broker.create("q", 1);
    let subscribers = [("hook", receiver.url()), ("thrift", consumer.address())];
    for (name, address) in &subscribers {
        broker.subscribe("q", name, &by_name(address), &[("retry-min", "10ms"), ("retry-max", "50ms"), ("max-attempts", "1")]);
    }
    broker.put("q", 0, &["before"]);
    for (name, _) in &subscribers {
        broker.wait_for_no_lag("q", name);
        broker.run(&["set_subscriber", "q", name, "--destinations=public"]).text();
    }
    broker.put("q", 0, &["after"]);
    subscribers.iter().for_each(|(name, _)| wait_until_denied(&broker, name));
    broker.stop();
    broker.restart();
    subscribers.iter().for_each(|(name, _)| wait_until_denied(&broker, name));
    assert_eq!((receiver.bodies().len(), consumer.count()), (1, 1));

    for (name, _) in &subscribers {
        broker.run(&["set_subscriber", "q", name, "--destinations=any"]).text();
        broker.wait_for_no_lag("q", name);
    }
    assert_eq!((receiver.bodies().len(), consumer.count()), (2, 2));
}

#[test]
fn a_literal_address_is_rejected_in_either_order() {
    let broker = Broker::start();
    let receiver = Receiver::start(|_, _| status("204"));
    let url = receiver.url();
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "both", "--destinations=public", "--address", &url]).refused(1, &["not public"]);
    broker.run(&["add_subscriber", "q", "s", "--address", &url]).text();
    broker.run(&["set_subscriber", "q", "s", "--destinations=public"]).refused(1, &["not public"]);
    broker.run_with(&["apply", "-"], b"[queues.q.subscribers.s]\ndestinations = 'public'").refused(2, &["not public"]);
    broker.run(&["set_subscriber", "q", "s", "--destinations=public", "--address", &by_name(&url)]).text();
    let mapped = url.replace("127.0.0.1", "[::ffff:127.0.0.1]");
    broker.run(&["set_subscriber", "q", "s", "--address", &mapped]).refused(1, &["not public"]);
    assert!(broker.run(&["definitions", "--brief"]).text().contains("destinations = \"public\""));
}

#[test]
fn the_rule_of_the_broker_applies_to_every_subscriber() {
    let broker = Broker::with_flags(&["--push-allow", "@public"]);
    let receiver = Receiver::start(|_, _| status("204"));
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s", "--address", &receiver.url()]).refused(1, &["not public"]);
    broker.subscribe("q", "s", &by_name(&receiver.url()), &[("destinations", "any")]);
    broker.put("q", 0, &["v"]);
    wait_until_denied(&broker, "s");
    assert!(receiver.requests().is_empty());
}
