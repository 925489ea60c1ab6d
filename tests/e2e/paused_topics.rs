//! A paused topic waits while the others are delivered, until `unpause --topic`.

use std::collections::BTreeSet;

use hqueue_tests::deferred::run;
use hqueue_tests::http::Http;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, Consumer, PATIENCE, Setup, wait};
use serde_json::{Value, json};

const SUBSCRIBER: &str = "queues/q/subscribers/s";

fn start() -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    broker
}

fn paused(broker: &Broker) -> Value {
    Http::new(broker).get(SUBSCRIBER)["paused_topics"].clone()
}

/// Message 2 is paused, and message 3 has the same key. `passing` names those that arrive during the pause.
fn check_pause(ordering: &str, passing: &str) {
    let mut broker = start();
    let consumer = Consumer::start();
    let webhook = Receiver::start(|_, _| status("200"));
    let subscribers = [("s", consumer.address()), ("hook", webhook.url())];
    for (name, address) in &subscribers {
        broker.subscribe("q", name, address, &[("ordering", ordering)]);
        run(&broker, &format!("pause q {name} --topic mail")).text();
    }
    for message in ["sms --key a 1", "mail --key a 2", "sms --key a 3", "sms --key b 4"] {
        run(&broker, &format!("put q --topic {message}")).text();
    }
    let have_received = |expected: &str| {
        [consumer.values(), webhook.bodies()].into_iter().all(|values| String::from_iter(BTreeSet::from_iter(values)) == expected)
    };
    wait("the others arrive", PATIENCE, || have_received(passing));

    broker.stop();
    broker.restart();
    run(&broker, "put q --topic sms --key c 5").text();
    let passing = if ordering == "partition" { passing.to_owned() } else { format!("{passing}5") };
    wait("the pause still applies", PATIENCE, || have_received(&passing));

    for (name, _) in subscribers {
        assert_eq!(broker.subscription("q", name).0.failed, Some(0));
        run(&broker, &format!("unpause q {name} --topic mail")).text();
    }
    wait("all arrive", PATIENCE, || have_received("12345"));
    for values in [consumer.values(), webhook.bodies()] {
        let order = values.concat();
        assert_eq!(order.find('2') < order.find('3'), ordering != "none", "{order}");
    }
}

#[test]
fn with_partition_ordering_the_rest_of_the_partition_waits() {
    check_pause("partition", "1");
}

#[test]
fn with_key_ordering_the_rest_of_the_key_waits() {
    check_pause("key", "14");
}

#[test]
fn without_ordering_only_the_topic_waits() {
    check_pause("none", "134");
}

#[test]
fn other_commands_and_a_backup_keep_the_pause() {
    let broker = start();
    run(&broker, "add_subscriber q s").text();
    run(&broker, "pause q s --topic sms --topic mail --topic sms").text();
    for line in ["set_subscriber q s --ordering key --topic-prefix m", "seek q s earliest", "pause q s"] {
        run(&broker, line).text();
    }
    broker.run_with(&["apply", "-", "--yes"], b"[queues.q.subscribers.s]\npaused = false\nmax-attempts = 3\n").text();
    for line in ["unpause q s", "resume q s", "unpause q s --topic other"] {
        let done = run(&broker, line);
        assert!(done.err.contains("still paused") && done.err.contains("mail, sms"), "{done}");
    }
    assert!(run(&broker, "status q").text().contains("paused topics of s: mail, sms\n"));

    let dir = tempfile::tempdir().unwrap();
    broker.run(&["backup", dir.path().to_str().unwrap()]).text();
    let restored = Broker::with(Setup { data: Some(dir.path().to_owned()), ..Setup::default() });
    wait("the copy has the pause", PATIENCE, || paused(&restored) == json!(["mail", "sms"]));
}

#[test]
fn http_changes_the_topics_unless_the_list_is_invalid() {
    let broker = start();
    run(&broker, "add_subscriber q s").text();
    let http = Http::new(&broker);
    let send = |route: &str, topics: Value| http.send("POST", &format!("{SUBSCRIBER}/{route}"), json!({"topics": topics}));
    send("pause-topics", json!(["mail", "sms"])).ok();
    for route in ["pause-topics", "unpause-topics"] {
        send(route, json!([])).problem(400, "no topic");
        send(route, json!(["mail", "fax", ""])).problem(400, "1 to 255 bytes");
    }
    send("pause-topics", (0..100).map(|n| format!("{n:0200}")).collect()).problem(400, "pause the whole subscriber");
    send("unpause-topics", json!(["sms"])).ok();
    assert_eq!(paused(&broker), json!(["mail"]));
    assert_eq!(run(&broker, "unpause q s --topic mail").err, "");
    assert_eq!(paused(&broker), Value::Null);
    run(&broker, "pause q nobody --topic mail").refused(1, &["nobody"]);
}

#[test]
fn cancelling_the_schedule_of_a_task_points_to_the_pause() {
    let broker = start();
    for (flags, is_declared) in
        [("--topic tick --every 24h", true), ("--topic other --every 24h", false), ("--topic tick", false)]
    {
        for is_by_name in [true, false] {
            run(&broker, &format!("put q --name tick --key tick --delay 1h {flags} v")).text();
            let listed = run(&broker, "delayed list q --format json").json();
            let target = if is_by_name { "--name tick --key tick" } else { listed["handle"].as_str().unwrap() };
            let done = run(&broker, &format!("delayed cancel q {target}"));
            done.text();
            assert_eq!(done.err.contains("pause q SUBSCRIBER --topic tick"), is_declared, "{done}");
        }
    }
}
