//! The events of the `notify` option.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use hqueue_protocol::generated::{TErrorCode, TRegistration};
use hqueue_protocol::rpc;
use hqueue_tests::gateway::registration;
use hqueue_tests::security::{Security, code};
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, Message, PATIENCE, free_port, run, wait};
use serde_json::Value;

/// The capital letter has to survive the stored record.
const OPTIONS: [(&str, &str); 4] = [("notify", "Ops"), ("notify-after", "1s"), ("retry-min", "20ms"), ("retry-max", "50ms")];
const FAILING: &str = "subscriber.failing";
const RECOVERED: &str = "subscriber.recovered";

fn start() -> Broker {
    let broker = Broker::start();
    broker.create("q", 2);
    broker.create("Ops", 1);
    broker
}

/// It answers 502 until the flag is set.
fn endpoint() -> (Receiver, Arc<AtomicBool>) {
    let is_up = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_up);
    let failure = || Some("HTTP/1.1 502\r\ncontent-length: 7\r\n\r\nprivate".to_owned());
    (Receiver::start(move |_, _| if flag.load(Relaxed) { status("204") } else { failure() }), is_up)
}

/// Waits for at least `count` events, and returns each as its value, with `topic` and `key` added.
fn events(broker: &Broker, count: usize) -> Vec<Value> {
    wait("the events are put", PATIENCE, || broker.scan("Ops", 0).len() >= count);
    let parse = |message: Message| {
        let mut event: Value = serde_json::from_slice(&message.value).unwrap();
        event["topic"] = String::from_utf8_lossy(&message.topic).into();
        event["key"] = String::from_utf8_lossy(&message.headers["hq-key"]).into();
        event
    };
    broker.scan("Ops", 0).into_iter().map(parse).collect()
}

fn field<'a>(events: &'a [Value], name: &str) -> Vec<&'a str> {
    events.iter().map(|event| event[name].as_str().unwrap()).collect()
}

#[test]
fn an_outage_has_one_event_of_each_kind_across_a_crash() {
    let mut broker = start();
    let (receiver, is_up) = endpoint();
    broker.subscribe("q", "s", &format!("{}?token=hidden", receiver.url()), &OPTIONS);
    (0..2).for_each(|partition| _ = broker.put("q", partition, &["v"]));
    events(&broker, 1);
    broker.kill();
    broker.restart();
    receiver.wait_for(receiver.requests().len() + 4);
    is_up.store(true, Relaxed);
    let events = events(&broker, 2);
    assert_eq!(field(&events, "topic"), [FAILING, RECOVERED]);
    assert_eq!(field(&events, "key"), ["q/s", "q/s"]);
    assert_eq!(events[0]["since"], events[1]["since"]);
    assert_ne!(events[0]["id"], events[1]["id"]);
    let error = field(&events, "error")[0];
    assert!(error.contains("502") && !error.contains("private") && !error.contains("hidden"), "{error}");
}

#[test]
fn a_message_that_keeps_failing_begins_one_outage_also_across_a_restart() {
    let mut broker = start();
    let receiver = Receiver::start(|_, request| status(if request.body == "good" { "204" } else { "500" }));
    let options = [&OPTIONS[..], &[("ordering", "none"), ("max-attempts", "1000000")]].concat();
    broker.subscribe("q", "s", &receiver.url(), &options);
    broker.put("q", 0, &["bad"]);
    events(&broker, 1);
    broker.put("q", 1, &["good"]);
    events(&broker, 2);
    for (count, witness) in [(3, "before"), (4, "after")] {
        receiver.wait_for(receiver.requests().len() + 3);
        // A wrong event would be due before that of this subscriber, which has no endpoint.
        broker.run(&["add_subscriber", "q", witness, "--from=earliest", "--notify=Ops", "--notify-after=2s"]).text();
        assert_eq!(field(&events(&broker, count), "subscriber")[2..], ["before", "after"][..count - 2]);
        broker.stop();
        broker.restart();
    }
    broker.put("q", 1, &["also bad"]);
    let events = events(&broker, 5);
    assert_eq!((field(&events, "subscriber")[4], field(&events, "topic")[4]), ("s", FAILING));
}

#[test]
fn a_customer_who_adds_a_topic_is_only_a_notice() {
    let broker = start();
    let receiver = Receiver::start(|_, _| status("204"));
    broker.run(&["add_subscriber", "q", "s", "--address", &receiver.url(), "--topic=paid", "--notify=Ops"]).text();
    for topic in ["created", "paid"] {
        broker.run(&["put", "q", "--partition=0", "--topic", topic, "v"]).text();
    }
    receiver.wait_for(1);
    broker.wait_for_no_lag("q", "s");
    broker.run(&["set_subscriber", "q", "s", "--topic=paid", "--topic=created"]).text();
    let severities = || -> Vec<_> {
        let problems = broker.subscription("q", "s").0.problems.into_iter().flatten();
        problems.filter(|problem| format!("{problem:?}").contains("widened")).filter_map(|problem| problem.severity).collect()
    };
    wait("the skipped message is found", PATIENCE, || !severities().is_empty());
    assert_eq!(severities(), ["notice"]);
    broker.run(&["status", "--check"]).text();
    broker.run(&["set_subscriber", "q", "s", "--notify="]).text();
    wait("it is a warning without the option", PATIENCE, || severities() == ["warning"]);
}

#[test]
fn an_endpoint_that_comes_late_and_defers_is_not_failing() {
    let broker = start();
    let deferring = Receiver::start(|_, _| status("429\r\nwebhook-delivery: defer-message"));
    let (failing, _) = endpoint();
    // The messages wait from the start, before the reconciler has set the endpoints.
    broker.put("q", 0, &["v"]);
    for (name, url, after) in [("deferring", deferring.url(), "2s"), ("failing", failing.url(), "3s")] {
        let options = ["--from", "earliest", "--notify", "Ops", "--notify-after", after];
        broker.run(&[&["add_subscriber", "q", name, "--address", &url][..], &options].concat()).text();
    }
    assert_eq!(field(&events(&broker, 1), "subscriber"), ["failing"]);
}

#[test]
fn only_subscribers_in_trouble_are_announced() {
    let broker = start();
    let nobody = format!("http://127.0.0.1:{}/", free_port());
    let gone = Receiver::start(|_, _| status("410"));
    let busy = Receiver::start(|_, _| status("429"));
    for (name, url) in [("down", &nobody), ("held", &nobody), ("idle", &nobody), ("gone", &gone.url()), ("busy", &busy.url())] {
        broker.subscribe("q", name, url, &OPTIONS);
    }
    broker.run(&["add_subscriber", "q", "absent", "--notify=Ops", "--notify-after=2s"]).text();
    broker.run(&["set_subscriber", "q", "idle", "--topic", "other"]).text();
    broker.run(&["pause", "q", "held"]).text();
    (0..2).for_each(|partition| _ = broker.put("q", partition, &["v"]));
    // Any wrong event would be due before that of `absent`.
    let events = events(&broker, 4);
    let mut found: Vec<_> = field(&events, "subscriber").into_iter().zip(field(&events, "topic")).collect();
    found.sort_unstable();
    assert_eq!(found, [("absent", FAILING), ("busy", FAILING), ("down", FAILING), ("gone", "subscriber.paused")]);
}

#[test]
fn one_answer_begins_an_outage_whatever_becomes_of_its_message() {
    let broker = start();
    let answers =
        [("dead", "500"), ("rejected", "400\r\nwebhook-delivery: abort-message"), ("waiting", "503\r\nretry-after: 3600")];
    let receivers = answers.map(|(name, answer)| {
        let receiver = Receiver::start(move |_, _| status(answer));
        broker.subscribe("q", name, &receiver.url(), &[&OPTIONS[..], &[("max-attempts", "1")]].concat());
        receiver
    });
    broker.put("q", 0, &["v"]);
    let mut events = events(&broker, 3);
    events.sort_by_key(|event| event["subscriber"].to_string());
    assert_eq!(field(&events, "subscriber"), ["dead", "rejected", "waiting"]);
    assert_eq!(field(&events, "topic"), [FAILING; 3]);
    assert!(field(&events, "error")[2].contains("503"));
    broker.wait_for_no_lag("q", "dead");
    assert_eq!(receivers.map(|receiver| receiver.requests().len()), [1; 3]);
}

#[test]
fn events_wait_in_order_for_a_missing_target_and_delivery_does_not() {
    let broker = start();
    let (receiver, is_up) = endpoint();
    broker.subscribe("q", "s", &receiver.url(), &OPTIONS);
    broker.run(&["disable", "Ops"]).text();
    broker.run(&["drop", "Ops", "--yes"]).text();
    broker.put("q", 0, &["v"]);
    let warns = || broker.subscription("q", "s").0.warnings.unwrap().iter().any(|text| text.contains("no queue \"Ops\""));
    wait("the status warns", PATIENCE, warns);
    is_up.store(true, Relaxed);
    broker.wait_for_no_lag("q", "s");
    broker.create("Ops", 1);
    assert_eq!(field(&events(&broker, 2), "topic"), [FAILING, RECOVERED]);
    wait("the warning ends", PATIENCE, || !warns());
}

#[test]
fn a_recreated_subscriber_has_an_outage_of_its_own() {
    let broker = start();
    let (receiver, _) = endpoint();
    for count in 1..=2 {
        broker.subscribe("q", "s", &receiver.url(), &OPTIONS);
        broker.put("q", 0, &["v"]);
        assert_eq!(field(&events(&broker, count), "topic"), vec![FAILING; count]);
        broker.run(&["delete_subscriber", "q", "s", "--yes"]).text();
    }
}

#[test]
fn the_target_is_another_queue_which_a_definition_may_create() {
    let broker = start();
    broker.run(&["add_subscriber", "q", "s", "--notify=q"]).refused(1, &["another queue"]);
    broker.run(&["add_subscriber", "q", "s", "--notify=ops"]).refused(1, &["no queue \"ops\""]);
    broker.run(&["add_subscriber", "q", "s", "--notify=q.dlq"]).refused(2, &["dead-letter"]);
    broker.run_with(&["apply", "-", "--dry-run"], b"[queues.q.subscribers.s]\nnotify = 'ops'").refused(2, &["no queue \"ops\""]);
    let each_other = "[queues.a.subscribers.s]\nnotify = '007'\n[queues.007.subscribers.s]\nnotify = 'a'";
    broker.run_with(&["apply", "-"], each_other.as_bytes()).text();
    let exported = || broker.run(&["definitions", "a", "--brief"]).text().to_owned();
    assert!(exported().contains("notify = \"007\""));
    broker.run(&["set_subscriber", "a", "s", "--notify="]).text();
    assert!(!exported().contains("notify"));
    let without = broker.run(&["definitions", "a"]).text().to_owned();
    broker.run(&["set_subscriber", "a", "s", "--notify=Ops"]).text();
    broker.run_with(&["apply", "-"], without.as_bytes()).text();
    assert!(!exported().contains("notify"));
}

#[test]
fn every_way_to_set_the_option_needs_the_right_to_put() {
    let security = Security::init();
    security.add("one", &["admin:q"]);
    security.add("both", &["admin:q", "--grant", "produce:Ops"]);
    let broker = security.broker(&[]);
    ["q", "Ops"].into_iter().for_each(|queue| security.client(&broker, "admin").create(queue, 1));
    let apply =
        |principal, words: &[&str]| run(security.words(&broker, principal, words), b"[queues.q.subscribers.b]\nnotify = 'Ops'");
    security.run(&broker, "one", &["add_subscriber", "q", "a", "--notify=Ops"]).refused(1, &["produce:Ops"]);
    security.run(&broker, "one", &["add_subscriber", "q", "a"]).text();
    security.run(&broker, "one", &["set_subscriber", "q", "a", "--notify=Ops"]).refused(1, &["produce:Ops"]);
    apply("one", &["apply", "-", "--dry-run"]).refused(1, &["produce:Ops"]);
    apply("both", &["apply", "-"]).text();
    security.run(&broker, "one", &["set_subscriber", "q", "b", "--notify="]).text();

    let options = Some([("NOTIFY".to_owned(), "Ops".to_owned())].into());
    let registration = TRegistration { options, ..registration("c", "127.0.0.1:1") };
    let attach = || rpc::AttachArgs { queue_name: "q".into(), registration: registration.clone(), consumer_id: "c".to_owned() };
    let subscribe = rpc::SubscribeArgs { queue_name: "q".into(), registration: registration.clone() };
    let one = security.client(&broker, "one");
    assert_eq!(code(one.call::<rpc::Subscribe>(subscribe)), Some(TErrorCode::FORBIDDEN));
    assert_eq!(code(one.call::<rpc::Attach>(attach())), Some(TErrorCode::FORBIDDEN));
    assert_eq!(code(security.client(&broker, "both").call::<rpc::Attach>(attach())), None);
}

#[test]
fn with_notify_on_errors_an_endpoint_that_is_busy_or_rejects_is_not_reported() {
    let broker = start();
    let mut receivers = Vec::new();
    // An event for one of the first two would be due well before that of the last.
    for (name, answer, after) in
        [("busy", "503", "1s"), ("rejects", "422\r\nwebhook-delivery: abort-message", "1s"), ("down", "502", "3s")]
    {
        let receiver = Receiver::start(move |_, _| status(answer));
        broker.subscribe("q", name, &receiver.url(), &[("notify", "Ops"), ("notify-on", "errors"), ("notify-after", after)]);
        receivers.push(receiver);
    }
    broker.put("q", 0, &["v"]);
    for receiver in &receivers {
        receiver.wait_for(1);
    }
    assert_eq!(field(&events(&broker, 1), "key"), ["q/down"]);
}
