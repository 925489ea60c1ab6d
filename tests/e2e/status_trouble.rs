//! `status` lists every problem, and `--check` turns them into an exit code.

use hqueue_tests::http::Http;
use hqueue_tests::security::Security;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait, wait_for};
use serde_json::{Value, json};

const BLOCK: [(&str, &str); 3] = [("on-poison", "block"), ("max-attempts", "1"), ("retry-min", "10ms")];

/// Answers each message with the status code in its value.
fn receiver() -> Receiver {
    Receiver::start(|_, request| status(&format!("{} Scripted", request.body)))
}

fn subscription(broker: &Broker) -> Value {
    broker.run(&["status", "q", "--format", "json"]).json()["subscriptions"][0].take()
}

#[test]
fn every_blocked_partition_keeps_its_cause_and_dead_letters_are_counted_after_a_restart() {
    let (mut broker, receiver) = (Broker::start(), receiver());
    broker.create("q", 2);
    broker.subscribe("q", "s", &receiver.url(), &BLOCK);
    broker.run(&["status", "--check"]).text();
    let messages = [(0, "400"), (1, "422")].map(|(partition, code)| (partition, code, broker.put("q", partition, &[code])[0]));
    let blocked = wait_for("both are blocked", PATIENCE, || {
        subscription(&broker)["blocked_partitions"].as_array().filter(|all| all.len() == 2).cloned()
    });
    for (entry, (partition, code, id)) in blocked.iter().zip(messages) {
        assert_eq!((&entry["partition"], &entry["id"]), (&json!(partition), &json!(id.to_string())));
        assert!(entry["cause"].as_str().unwrap().contains(code), "{entry}");
        assert!(broker.run(&["status"]).text().contains(&format!("queue q: partition {partition} is blocked by message {id}")));
        broker.run(&["skip", "q", "s", "--partition", &partition.to_string(), "--id", &id.to_string(), "--yes"]).text();
    }
    assert_eq!(subscription(&broker)["blocked_partitions"], Value::Null);

    broker.stop();
    broker.restart();
    wait("the letters are listed", PATIENCE, || broker.run(&["status"]).text().contains("); 2 stored"));
    assert_eq!(broker.run(&["status", "q", "--format", "json"]).json()["dead_letters"], json!({"s": 2}));
    assert_eq!(broker.run(&["status", "--format", "json"]).json()["queues"][0]["dead_letters"], json!({"s": 2}));
    for command in [&["status", "--check"][..], &["status", "q", "--check"], &["status", "--check", "--format", "json"]] {
        let done = broker.run(command);
        assert!(done.code == Some(1) && done.err.contains("1 problem") && !done.out.is_empty(), "{done}");
    }
    broker.run(&["dlq", "drop", "q", "s", "--yes"]).text();
    broker.run(&["status", "q", "--check"]).text();
}

#[test]
fn failing_keys_are_named_and_any_blocked_message_can_be_skipped() {
    let (broker, receiver) = (Broker::start(), receiver());
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[BLOCK.as_slice(), &[("ordering", "key")]].concat());
    for key in ["first", "second"] {
        broker.run(&["put", "q", "--topic", "t", "--key", key, "422"]).text();
    }
    wait("both are blocked", PATIENCE, || subscription(&broker)["blocked_partitions"][0]["messages"] == 2);
    let second = broker.scan("q", 0)[1].id.to_string();
    broker.run(&["skip", "q", "s", "--partition", "0", "--id", &second, "--yes"]).text();
    let keys = subscription(&broker)["keys"].take();
    assert_eq!(json!([keys[0]["key"], keys[0]["backlog"], keys[0]["held"], keys[1]]), json!(["first", 1, "failing", null]));
    assert!(broker.run(&["status", "q"]).text().lines().any(|line| line.contains("first") && line.contains("failing")));
}

#[test]
fn a_warning_comes_before_the_memory_for_queues_runs_out() {
    let broker = Broker::with_flags(&["--memory-limit", "64MiB", "--durability", "async"]);
    // A refused queue fails the test.
    let queues = (1..100).find(|n| {
        broker.create(&format!("q{n}"), 400);
        broker.run(&["status"]).text().contains("raise --memory-limit")
    });
    assert!(queues > Some(1));
}

#[test]
fn a_check_covers_what_its_token_may_monitor_and_fails_if_that_is_nothing() {
    let security = Security::init();
    for (name, grant) in [("producer", "produce:*"), ("mistyped", "monitor:ordres"), ("tenant", "monitor:orders")] {
        security.add(name, &[grant]);
    }
    let broker = security.broker(&[]);
    let run = |principal, words: &[&str]| security.run(&broker, principal, words);
    let http = |principal, path| {
        let header = format!("Authorization: Bearer {}", security.token(principal));
        Http::with_tls(&broker, &security.path("ca.pem")).header(&header).get(path)
    };
    run("admin", &["status", "--check"]).text();
    for queue in ["orders", "payroll"] {
        run("admin", &["create", queue, "--partitions", "1", "--max-bytes", "100000"]).text();
    }
    for blind in ["producer", "mistyped"] {
        for format in ["text", "json"] {
            let done = run(blind, &["status", "--check", "--format", format]);
            assert!(done.code == Some(1) && done.err.contains("no monitor grant"), "{done}");
        }
        run(blind, &["status"]).text();
        run(blind, &["status", "orders", "--check"]).refused(1, &["monitor:orders"]);
        assert!(http(blind, "status")["trouble"].as_str().unwrap().contains("no monitor grant"));
        assert!(http(blind, "overview")["warnings"][0].as_str().unwrap().contains("no monitor grant"));
    }

    let value = "x".repeat(60_000);
    let overfill = |queue| {
        let codes = [(); 2].map(|()| run("admin", &["put", queue, "--topic", "t", &value]).code);
        assert_eq!(codes, [Some(0), Some(1)]);
    };
    overfill("payroll");
    assert_eq!(run("admin", &["status", "--check"]).code, Some(1));
    let done = run("tenant", &["status", "--check"]);
    assert!(!done.text().contains("payroll") && done.err.contains("only the queues that you may monitor"), "{done}");
    assert_eq!([&http("tenant", "status")["partial"], &http("admin", "status")["partial"]], [&json!(true), &Value::Null]);

    overfill("orders");
    let done = run("tenant", &["status", "--check"]);
    assert!(done.code == Some(1) && done.err.contains("1 problem: queue orders rejects puts"), "{done}");
    assert!(!http("tenant", "overview").to_string().contains("payroll"));
    run("admin", &["put", "orders", "--topic", "t", "fits"]).text();
    run("tenant", &["status", "--check"]).text();
}
