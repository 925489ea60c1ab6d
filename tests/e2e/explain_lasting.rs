//! `explain` after a restart, and for the handle of a delayed put.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hqueue_tests::attempts::rejection;
use hqueue_tests::explained::{explained, state};
use hqueue_tests::http::{Http, text};
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::{Value, json};

#[test]
fn dropped_and_redriven_letters_are_told_from_deliveries_without_the_list_of_attempts() {
    let mut broker = Broker::start();
    broker.create("q", 1);
    let is_repaired = Arc::new(AtomicBool::new(false));
    let repaired = Arc::clone(&is_repaired);
    let receiver = Receiver::start(move |_, request| {
        if request.body == "good" || repaired.load(Ordering::SeqCst) { status("200") } else { rejection("no stock") }
    });
    broker.subscribe("q", "s", &receiver.url(), &[("history", "none")]);
    let ids = broker.put("q", 0, &["good", "dropped", "redriven"]);
    broker.wait_for_no_lag("q", "s");
    is_repaired.store(true, Ordering::SeqCst);
    let http = Http::new(&broker);
    http.post("queues/q/subscribers/s/dead-letters/drop", json!({"ids": [{"partition": 0, "id": ids[1].to_string()}]}));
    broker.run(&["dlq", "redrive", "q", "s", "--yes"]).text();
    broker.stop();
    broker.restart();
    let dropped = explained(&broker, "q", 0, ids[1], "s");
    assert!(text(&dropped["calls"][0]["result"]).contains("no stock"), "{dropped}");

    broker.stop();
    std::fs::remove_dir_all(broker.data().join("queues/q/history")).unwrap();
    broker.restart();
    let told: Vec<Value> = ids.iter().map(|id| explained(&broker, "q", 0, *id, "s")).collect();
    assert_eq!(told.iter().map(state).collect::<Vec<_>>(), ["below_checkpoint", "letter_gone", "redriven"]);
    assert!(
        text(&told[1]["text"]).contains("then dropped at") && text(&told[1]["last_error"]).contains("no stock"),
        "{}",
        told[1]
    );
}

#[test]
fn a_handle_is_explained_before_and_after_its_release() {
    let broker = Broker::start();
    broker.create("q", 2);
    let receiver = Receiver::start(|_, _| status("200"));
    broker.subscribe("q", "s", &receiver.url(), &[]);
    let http = Http::new(&broker);
    let put = |delay: &str| {
        let messages = json!([{"topic": "first", "value": "a"}, {"topic": "second", "value": "b"}]);
        text(&http.post("queues/q/messages", json!({"messages": messages, "delay": delay}))["handle"]).to_owned()
    };
    let explain = |handle: &str| http.get(&format!("queues/q/delayed/{handle}/explain"));

    let later = put("1h");
    let pending = explain(&later);
    assert_eq!((text(&pending["state"]), text(&pending["topic"]), pending["deliver_at"].is_string()), ("delayed", "first", true));
    assert!(broker.run(&["explain", "q", &later]).text().contains("it is delayed until"));
    broker.run(&["delayed", "cancel", "q", &later]).text();
    assert_eq!(explain(&later)["state"], "cancelled");

    let soon = put("1ms");
    wait("it is delivered", PATIENCE, || explain(&format!("{soon}.1"))["subscriptions"][0]["state"] == "delivered");
    assert_eq!(
        (explain(&soon)["topic"].clone(), explain(&format!("{soon}.1"))["topic"].clone()),
        (json!("first"), json!("second"))
    );
    assert!(broker.run(&["explain", "q", &soon, "--name", "s"]).text().contains("delivered to"));
    http.send("GET", &format!("queues/q/delayed/{soon}.2/explain"), "").problem(404, "has no message 2");
    http.send("GET", "queues/q/delayed/xyz/explain", "").problem(400, "invalid handle");
}

fn put_named(broker: &Broker) -> String {
    let put = ["put", "q", "--topic", "t", "--name", "n", "--delay", "1h", "--format", "json", "v"];
    text(&broker.run(&put).json_lines()[0]["handle"]).to_owned()
}

/// The job's state and reason, and the state and outcome that `explain` gives.
fn answers(broker: &Broker, queue: &str, handle: &str) -> Value {
    let job = Http::new(broker).get(&format!("queues/{queue}/jobs/{handle}"));
    let explained = Http::new(broker).get(&format!("queues/{queue}/delayed/{handle}/explain"));
    json!([job["state"], job["reason"], explained["state"], explained["outcome"]])
}

#[test]
fn a_handle_of_another_queue_is_unknown() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.create("other", 1);
    assert_eq!(answers(&broker, "other", &put_named(&broker)), json!(["unknown", "not_found", "unknown", "unknown"]));
}

#[test]
fn each_kind_of_cancellation_is_known_after_a_kill() {
    let mut broker = Broker::start();
    broker.create("q", 1);
    for command in [
        "delayed cancel q HANDLE",
        "delayed cancel q --name n",
        "delayed cancel q --topic t --yes",
        "put q --topic t --name n --delay 2h v",
    ] {
        let handle = put_named(&broker);
        broker.run(&command.replace("HANDLE", &handle).split(' ').collect::<Vec<_>>()).text();
        broker.kill();
        broker.restart();
        assert_eq!(answers(&broker, "q", &handle), json!(["skipped", "cancelled", "cancelled", "skipped"]), "{command}");
    }
}
