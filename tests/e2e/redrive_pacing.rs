//! Redriven and resent messages are delivered with the subscriber's concurrency, rates and deferrals.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use hqueue_tests::attempts::rejection;
use hqueue_tests::http::{Http, text};
use hqueue_tests::letters::{letters, values};
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Answer, Broker, Consumer, PATIENCE, wait};
use serde_json::json;

/// Makes dead letters of the values of each key. Afterwards the webhook answers by the script.
fn with_letters(
    partitions: i32,
    keys: &[(String, Vec<String>)],
    script: impl Fn(&str) -> Option<String> + Send + Sync + 'static,
) -> (Broker, Receiver) {
    let broker = Broker::start();
    let count: usize = keys.iter().map(|(_, values)| values.len()).sum();
    let receiver = Receiver::start(move |number, request| if number < count { rejection("no") } else { script(&request.body) });
    broker.create("q", partitions);
    broker.subscribe("q", "s", &receiver.url(), &[("ordering", "key"), ("connections", "16")]);
    let http = Http::new(&broker);
    for (key, values) in keys {
        let messages: Vec<_> = values.iter().map(|value| json!({"topic": "t", "value": value})).collect();
        http.post("queues/q/messages", json!({"key": key, "messages": messages}));
        broker.wait_for_no_lag("q", "s");
    }
    assert_eq!(letters(&broker, "q", "s").len(), count);
    (broker, receiver)
}

fn key(name: &str, count: usize) -> (String, Vec<String>) {
    (name.to_owned(), (0..count).map(|n| format!("{name}{n}")).collect())
}

#[test]
fn every_connection_gets_a_letter_at_once() {
    for partitions in [1, 4] {
        let keys: Vec<_> = (0..16).map(|n| key(&format!("key{n}-"), 1)).collect();
        let running = AtomicUsize::default();
        let (broker, _receiver) = with_letters(partitions, &keys, move |_| {
            running.fetch_add(1, SeqCst);
            wait("all are running", PATIENCE, || running.load(SeqCst) >= 16);
            status("200")
        });
        let done = broker.run(&["dlq", "redrive", "q", "s", "--yes", "--format", "json"]);
        assert_eq!(done.json(), json!({"accepted": 16, "failed": 0, "error": null}), "{partitions} partitions");
    }
}

/// The deferral outlasts the first call of the redrive.
#[test]
fn a_deferred_key_holds_up_no_other_and_failures_are_not_repeated() {
    let is_deferring = Arc::new(AtomicBool::new(true));
    let defers = Arc::clone(&is_deferring);
    let keys = [key("slow", 120), key("bad", 2), key("good", 3)];
    let (broker, receiver) = with_letters(1, &keys, move |value| match value {
        "slow0" if defers.load(SeqCst) => status("429\r\nwebhook-delivery: defer-message\r\nretry-after: 1"),
        "bad0" | "bad1" => rejection("no"),
        _ => status("200"),
    });
    let http = Http::new(&broker);
    let redrive = |query: &str| http.post(&format!("queues/q/subscribers/s/dead-letters/redrive{query}"), json!({"all": true}));
    let mut steps = vec![redrive("")];
    let next = |steps: &[serde_json::Value]| Some(redrive(&format!("?cursor={}", steps.last()?["cursor"].as_str()?)));
    while values(&letters(&broker, "q", "s")).iter().any(|value| value.starts_with("good")) {
        steps.push(next(&steps).unwrap());
    }
    assert_eq!(letters(&broker, "q", "s").len(), 122);
    is_deferring.store(false, SeqCst);
    while let Some(step) = next(&steps) {
        steps.push(step);
    }
    let total = |field: &str| steps.iter().map(|step| step[field].as_i64().unwrap()).sum::<i64>();
    assert_eq!((total("accepted"), total("failed")), (123, 2), "{steps:?}");
    assert!(steps.iter().any(|step| step["error"].is_string() && text(&step["error"]).contains("422")), "{steps:?}");
    assert_eq!(values(&letters(&broker, "q", "s")), keys[1].1);
    let mut sent = receiver.bodies().split_off(125);
    assert_eq!(sent.iter().filter(|value| value.starts_with("bad")).count(), 2);
    sent.retain(|value| value.starts_with("slow"));
    sent.dedup();
    assert_eq!(sent, keys[0].1);
}

#[test]
fn a_letter_that_is_accepted_between_two_calls_is_removed_at_once_and_still_counted() {
    let may_end = Arc::new(AtomicBool::new(false));
    let ends = Arc::clone(&may_end);
    let (broker, receiver) = with_letters(1, &[key("long", 1)], move |_| {
        wait("the first call has returned", PATIENCE, || ends.load(SeqCst));
        status("200")
    });
    let http = Http::new(&broker);
    let redrive = |query: &str| http.post(&format!("queues/q/subscribers/s/dead-letters/redrive{query}"), json!({"all": true}));
    let first = redrive("");
    may_end.store(true, SeqCst);
    wait("the broker has removed the letter", PATIENCE, || letters(&broker, "q", "s").is_empty());
    let second = redrive(&format!("?cursor={}", text(&first["cursor"])));
    assert_eq!((&first["accepted"], &second["accepted"], receiver.bodies().len()), (&json!(0), &json!(1), 2));
}

#[test]
fn a_key_keeps_to_its_rate() {
    let (broker, receiver) = with_letters(1, &[key("a", 5)], |_| status("200"));
    broker.run(&["set_subscriber", "q", "s", "--rate-per-key", "5/s"]).text();
    broker.run(&["dlq", "redrive", "q", "s", "--yes"]).text();
    let requests = receiver.requests();
    assert_eq!(requests.len(), 10);
    assert!(requests[9].at - requests[5].at >= Duration::from_millis(600));
}

#[test]
fn a_resend_waits_for_a_busy_consumer() {
    let broker = Broker::start();
    let consumer = Consumer::start();
    broker.create("q", 1);
    broker.subscribe("q", "s", &consumer.address(), &[("retry-min", "10ms"), ("retry-max", "50ms")]);
    let id = broker.put("q", 0, &["a"])[0].to_string();
    broker.wait_for_no_lag("q", "s");
    consumer.answer_with(|_| Answer::Value(-2));
    let waiting = Http::new(&broker).post("queues/q/subscribers/s/resend", json!({"partition": 0, "id": id}));
    assert_eq!(waiting, json!({"accepted": false, "running": true}));
    consumer.answer_all();
    broker.run(&["resend", "q", "s", "0", &id]).text();
    assert_eq!(consumer.values(), ["a", "a"]);
}
