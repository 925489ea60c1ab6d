//! `skip --key`, and the status that points to it.

use hqueue_tests::http::Http;
use hqueue_tests::letters::{letters, values};
use hqueue_tests::message::to_put;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, Done, PATIENCE, gateway, wait};
use serde_json::json;

const DEFERRAL: &str = "429\r\nwebhook-delivery: defer-message\r\nretry-after: 3600";

fn run(broker: &Broker, line: &str) -> Done {
    broker.run(&line.split(' ').collect::<Vec<_>>())
}

/// Subscriber `s` defers the values that start with `held` for an hour.
fn start(flags: &str) -> (Broker, Receiver) {
    let broker = Broker::start();
    let receiver = Receiver::start(|_, request| status(if request.body.starts_with("held") { DEFERRAL } else { "200" }));
    run(&broker, &format!("create q --ttl 1d {flags}")).text();
    broker.subscribe("q", "s", &receiver.url(), &[("ordering", "key")]);
    (broker, receiver)
}

fn put(broker: &Broker, partition: i16, key: &str, value: &str) -> bool {
    let mut message = to_put("t", value);
    message.headers = Some([("hq-key".to_owned(), key.into())].into());
    gateway::put_for_ids(&mut broker.gateway(), "q", partition, vec![message]).is_ok()
}

#[test]
fn the_backlog_of_a_key_is_set_aside_in_every_partition() {
    let (mut broker, receiver) = start("--partitions 3");
    for (partition, key, value) in [(0, "acme", "held0"), (0, "acme", "a"), (2, "acme", "held2"), (2, "globex", "held")] {
        assert!(put(&broker, partition, key, value));
    }
    receiver.wait_for(3);
    assert_eq!(run(&broker, "skip q s --key acme --dry-run").text(), "would dead-letter 3 messages of key acme\n");
    let preview = Http::new(&broker).post("queues/q/subscribers/s/skip-key?dry_run=true", json!({"key": "acme"}));
    assert_eq!(preview, json!({"messages": 3, "remaining": 3}));
    run(&broker, "skip q s --key acme").refused(2, &["3 messages of key acme", "--yes"]);
    assert!(letters(&broker, "q", "s").is_empty());

    assert_eq!(run(&broker, "skip q s --key acme --yes --format json").json(), json!({"messages": 3, "remaining": 0}));
    broker.kill();
    broker.restart();
    let mut skipped = values(&letters(&broker, "q", "s"));
    skipped.sort();
    assert_eq!(skipped, ["a", "held0", "held2"]);
    assert!(put(&broker, 0, "acme", "later"));
    wait("only the other key waits", PATIENCE, || broker.subscription("q", "s").lag() == 1);
    assert_eq!(receiver.bodies().last().unwrap(), "later");
    assert_eq!(run(&broker, "skip q s --key acme --format json").json()["messages"], 0);
}

#[test]
fn a_paused_subscriber_skips_messages_that_it_has_not_read() {
    let (broker, receiver) = start("--partitions 1");
    run(&broker, "pause q s").text();
    assert!(put(&broker, 0, "acme", "a") && put(&broker, 0, "globex", "b") && put(&broker, 0, "acme", "c"));
    let skipped = Http::new(&broker).post("queues/q/subscribers/s/skip-key", json!({"key": "acme"}));
    assert_eq!(skipped, json!({"messages": 2, "remaining": 0}));
    run(&broker, "resume q s").text();
    broker.wait_for_no_lag("q", "s");
    assert_eq!(receiver.bodies(), ["b"]);
    assert_eq!(values(&letters(&broker, "q", "s")), ["a", "c"]);
}

#[test]
fn what_cannot_be_skipped_is_refused() {
    let (broker, _receiver) = start("--partitions 1");
    run(&broker, "add_subscriber q plain").text();
    Http::new(&broker).send("POST", "queues/q/subscribers/plain/skip-key", json!({"key": "a"})).problem(409, "--ordering key");
    run(&broker, "skip q nobody --key a --yes").refused(1, &["nobody"]);
    run(&broker, "skip q s --key a --partition 0 --yes").refused(2, &["--partition"]);
    run(&broker, "skip q s --yes").refused(2, &["--partition"]);
}

#[test]
fn status_names_the_key_that_fills_a_queue() {
    let (broker, _receiver) = start("--partitions 2 --max-bytes 100000 --when-full drop_oldest --keep-unread");
    let warnings = || broker.status("q").warnings.unwrap().join("\n");
    assert!(put(&broker, 1, "acme", "held") && put(&broker, 0, "globex", "held"));
    assert_eq!(warnings(), "");
    let filler = "x".repeat(10_000);
    wait("the queue is full", PATIENCE, || !put(&broker, 0, "initech", &filler));
    wait("the key is named", PATIENCE, || warnings().contains(r#"of key "acme" in partition 1"#));
    for key in ["acme", "globex"] {
        run(&broker, &format!("skip q s --key {key} --yes")).text();
    }
    wait("there is room", PATIENCE, || put(&broker, 0, "initech", &filler));
    assert_eq!(warnings(), "");
}
