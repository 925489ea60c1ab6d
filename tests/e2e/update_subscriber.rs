//! `set_subscriber --address` and `--topic`.

use hqueue_protocol::generated::THQueueServiceSyncClient;
use hqueue_tests::gateway::registration;
use hqueue_tests::webhook::{Receiver, secret, status};
use hqueue_tests::{Broker, Consumer};

#[test]
fn a_subscriber_moves_with_its_checkpoint_and_backlog() {
    let broker = Broker::start();
    broker.create("q", 1);
    let (mut old, new) = (Consumer::start(), Consumer::start());
    broker.subscribe("q", "s", &old.address(), &[("retry-min", "1m")]);
    broker.put("q", 0, &["consumed"]);
    broker.wait_for_no_lag("q", "s");
    old.stop();
    broker.put("q", 0, &["waiting"]);
    broker
        .run(&["set_subscriber", "q", "s", "--address", &new.address(), "--retry-min", "2m"])
        .refused(1, &["nothing is changed"]);
    assert_eq!(broker.subscription("q", "s").endpoints(), [old.address()]);
    broker.run(&["set_subscriber", "q", "s", "--address", &new.address()]).text();
    broker.wait_for_no_lag("q", "s");
    broker.run(&["set_subscriber", "q", "s", "--no-address"]).text();
    broker.put("q", 0, &["pulled"]);
    assert_eq!(broker.run(&["poll", "q", "--name", "s", "--format", "json"]).json()["value"], "pulled");
    assert_eq!(new.values(), ["waiting"]);
}

#[test]
fn new_topics_apply_from_the_checkpoint() {
    let (broker, consumer) = (Broker::start(), Consumer::start());
    broker.create("q", 1);
    broker.subscribe("q", "s", &consumer.address(), &[]);
    for (round, change) in ["--topic=a", "--topic=b", "--all-topics"].into_iter().enumerate() {
        broker.run(&["pause", "q", "s"]).text();
        for topic in ["a", "b"] {
            broker.run(&["put", "q", "--topic", topic, &format!("{topic}{round}")]).text();
        }
        broker.run(&["set_subscriber", "q", "s", change]).text();
        broker.run(&["resume", "q", "s"]).text();
        broker.wait_for_no_lag("q", "s");
    }
    assert_eq!(consumer.values(), ["a0", "b1", "a2", "b2"]);
}

#[test]
fn registered_processes_are_not_overridden() {
    let (broker, consumer) = (Broker::start(), Consumer::start());
    broker.create("q", 1);
    broker.gateway().subscribe("q".into(), registration("s", &consumer.address())).unwrap();
    for flag in ["--address", "--topic"] {
        broker.run(&["set_subscriber", "q", "s", flag, &consumer.address()]).refused(1, &["registered processes"]);
    }
}

#[test]
fn signing_secrets_are_kept_until_they_are_removed() {
    let (broker, receiver) = (Broker::start(), Receiver::start(|_, _| status("200")));
    broker.create("q", 1);
    broker
        .run_with(&["add_subscriber", "q", "s", "--address", &receiver.url(), "--secret-file", "-"], secret(1).as_bytes())
        .text();
    for change in [&["--no-address"][..], &["--address", "127.0.0.1:1"], &["--no-address", "--no-secret"]] {
        broker.run(&[&["set_subscriber", "q", "s"], change].concat()).text();
        broker.run(&["set_subscriber", "q", "s", "--address", &receiver.url()]).text();
        broker.put("q", 0, &["m"]);
        broker.wait_for_no_lag("q", "s");
    }
    let signed: Vec<_> = receiver.requests().iter().map(|request| request.headers.contains_key("webhook-signature")).collect();
    assert_eq!(signed, [true, true, false]);
}
