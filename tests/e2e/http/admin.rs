//! Administration of queues and subscribers.

use hqueue_tests::http::{text, values, without_job_ids};
use hqueue_tests::letters::{QUICK, letters};
use hqueue_tests::{Answer, Consumer};
use serde_json::json;

use super::{MESSAGES, ONE_MESSAGE, start};

const SUBSCRIBER: &str = "queues/q/subscribers/s";

#[test]
fn responses_equal_the_json_of_the_command_line() {
    let (broker, http) = start(2);
    let id = broker.put("q", 0, &["a"])[0];
    http.post("queues/q/subscribers", json!({"name": "s", "from": "latest"}));
    for (path, command) in [
        ("status", "status"),
        ("queues", "list"),
        ("queues/q", "describe q"),
        ("queues/q/status", "status q"),
        ("queues/q/locations", "locations q"),
        ("queues/q/subscribers", "list_subscribers q"),
        (&format!("queues/q/partitions/0/messages/{id}/explain"), &format!("explain q 0 {id}")),
    ] {
        let words: Vec<_> = command.split(' ').chain(["--format", "json"]).collect();
        assert_eq!(http.send("GET", path, "").body, broker.run(&words).text().trim_end());
    }
}

#[test]
fn a_queue_is_truncated_dropped_and_created() {
    let (broker, http) = start(1);
    let spec = json!({"name": "q", "partitions": 3, "ttl_seconds": 60});
    http.send("POST", "queues", &spec).problem(409, "exists");
    http.send("DELETE", "queues/q", "").problem(409, "disable");
    http.post("queues/q/disable", "");
    http.send("POST", MESSAGES, ONE_MESSAGE).problem(409, "disabled");
    http.post("queues/q/enable", "");
    http.post(MESSAGES, ONE_MESSAGE);
    http.send("POST", "queues/q/truncate?dry_run=true", "").problem(400, "dry_run");
    for (method, path) in
        [("POST", "queues/q/truncate"), ("DELETE", "queues/q"), ("DELETE", SUBSCRIBER), ("POST", "brokers/b/decommission")]
    {
        http.send(method, path, json!({"dry_run": true})).problem(400, "no body");
    }
    http.send("PATCH", "queues/q", json!({"max_bytes": null})).problem(400, "null");
    http.send("GET", "queues/q/truncate", "").problem(405, "method");
    assert_eq!(broker.scan("q", 0).len(), 1);
    http.post("queues/q/truncate", "");
    assert!(broker.scan("q", 0).is_empty());
    http.post("queues/q/disable", "");
    http.send("DELETE", "queues/q", "").ok();
    http.send("GET", "queue/q", "").problem(404, "no such route");
    assert_eq!(http.send("POST", "queues", &spec).status, 201);
    assert_eq!(http.get("queues/q")["partitions"], 3);
}

#[test]
fn a_new_queue_has_the_defaults_of_the_command_line() {
    let (broker, http) = start(1);
    broker.run(&["create", "a"]).text();
    http.post("queues", json!({"name": "b"}));
    let (a, b) = (http.get("queues/a"), http.get("queues/b"));
    for field in ["partitions", "ttl_seconds"] {
        assert!(a[field].is_number() && a[field] == b[field], "{a} {b}");
    }
}

#[test]
fn a_pull_consumer_commits_and_seeks_as_previewed() {
    let (broker, http) = start(1);
    http.post("queues/q/subscribers", json!({"name": "s", "topics": ["t"]}));
    broker.run(&["put", "q", "--topic", "other", "filtered"]).text();
    broker.put("q", 0, &["a", "b", "c", "d", "e"]);
    let fetch = || http.get(&format!("{SUBSCRIBER}/messages?partition=0&limit=2"));
    http.post(&format!("{SUBSCRIBER}/commit"), json!({"partition": 0, "next_id": fetch()["next_id"]}));
    let preview = |position| http.get(&format!("{SUBSCRIBER}/seek?position={position}"));
    assert_eq!(preview("earliest"), json!({"replayed": 2, "skipped": 0, "exact": true}));
    assert_eq!(preview("latest"), json!({"replayed": 0, "skipped": 3, "exact": true}));
    assert_eq!(preview("2020-01-01T00:00:00+02:00"), preview("earliest"));
    http.send("POST", &format!("{SUBSCRIBER}/seek"), json!({"position": "latest", "partitions": []})).problem(400, "empty");
    assert_eq!(values(&fetch()), ["c", "d"]);
    http.post(&format!("{SUBSCRIBER}/seek"), json!({"position": "earliest"}));
    assert_eq!(values(&fetch()), ["a", "b"]);
    assert_eq!(http.get(&format!("{SUBSCRIBER}/dead-letters"))["dead_letters"], json!([]));
    http.send("DELETE", SUBSCRIBER, "").ok();
    http.send("GET", &format!("{SUBSCRIBER}/dead-letters"), "").problem(404, "no subscriber");
}

#[test]
fn problems_appear_in_the_overview_until_they_are_fixed() {
    let (broker, http) = start(1);
    let consumer = Consumer::answering(|_| Answer::Value(-3));
    broker.subscribe("q", "s", &consumer.address(), &QUICK);
    broker.run(&["put", "q", "--topic", "t", "--key", "k", "a", "b", "c"]).text();
    broker.wait_for_no_lag("q", "s");
    http.post(&format!("{SUBSCRIBER}/pause"), "");
    broker.put("q", 0, &["d"]);
    let overview = || {
        let queue = &http.get("overview")["queues"][0];
        json!([queue["put_messages"], queue["lag_messages"], queue["dead_letters"], queue["unhealthy"][0]["state"]])
    };
    assert_eq!(overview(), json!([4, 1, {"s": 3}, "paused"]));
    let details = http.get(SUBSCRIBER);
    assert!(details["dead_letters"] == 3 && details["call_latency_ms"].as_f64() > Some(0.0), "{details}");
    let listed = &http.get(&format!("{SUBSCRIBER}/dead-letters"))["dead_letters"];
    assert_eq!(*listed, json!(without_job_ids(letters(&broker, "q", "s"))));

    consumer.answer_all();
    http.post(&format!("{SUBSCRIBER}/resume"), "");
    broker.wait_for_no_lag("q", "s");
    let drop = format!("{SUBSCRIBER}/dead-letters/drop");
    http.send("POST", &drop, json!({"ids": []})).problem(400, "non-empty");
    assert_eq!(http.post(&drop, json!({"ids": [{"partition": 0, "id": text(&listed[1]["id"])}]}))["dropped"], 1);
    assert_eq!(http.post(&format!("{SUBSCRIBER}/dead-letters/redrive"), json!({"all": true}))["accepted"], 2);
    assert_eq!(consumer.values(), ["d", "a", "c"]);
    assert_eq!(overview(), json!([4, 0, {}, null]));
}

#[test]
fn queues_and_subscribers_are_changed_in_place() {
    let (broker, http) = start(1);
    http.post("queues/q/subscribers", json!({"name": "s", "options": {"call-timeout": "1500ms", "destinations": "any"}}));
    let tail = http.get("queues/q/messages?from=latest");
    for (query, partitions) in [("?dry_run=true", 1), ("", 2)] {
        http.send("PATCH", &format!("queues/q{query}"), json!({"partitions": 2})).ok();
        assert_eq!(http.get("queues/q")["partitions"], partitions);
    }
    broker.put("q", 1, &["new"]);
    assert_eq!(values(&http.get(&format!("{MESSAGES}?from=latest&cursor={}", text(&tail["cursor"])))), ["new"]);
    let (consumer, options) = (Consumer::start(), http.get(SUBSCRIBER)["options"].clone());
    http.send("PATCH", SUBSCRIBER, json!({"addresses": [consumer.address()], "options": options})).ok();
    broker.wait_for_no_lag("q", "s");
    assert_eq!(consumer.values(), ["new"]);
    let details = http.get(SUBSCRIBER);
    assert_eq!((&details["options"], &details["addresses"]), (&options, &json!([consumer.address()])));
}

#[test]
fn the_status_shows_each_brokers_version() {
    let (broker, http) = start(1);
    assert_eq!(http.get("status")["brokers"][0]["version"], env!("CARGO_PKG_VERSION"));
    assert!(broker.run(&["status"]).text().contains(env!("CARGO_PKG_VERSION")));
}

#[test]
fn a_mistyped_subscriber_has_neither_lag_nor_history() {
    let (_broker, http) = start(1);
    for route in ["lag", "history"] {
        http.send("GET", &format!("queues/q/{route}?subscriber=bilng"), "").problem(404, "bilng");
    }
}

#[test]
fn every_put_uses_or_refuses_the_key_header() {
    let (_broker, http) = start(4);
    let keyed = http.header("hq-key: a%20b");
    keyed.post(MESSAGES, ONE_MESSAGE);
    assert_eq!(http.get(MESSAGES)["messages"][0]["headers"], json!({"hq-key": "a b"}));
    keyed.send("POST", MESSAGES, json!({"key": "c", "messages": [{"topic": "t", "value": ""}]})).problem(400, "differs");
    keyed.send("POST", "queues/q/batch", json!({"requests": []})).problem(400, "hq-key");
    let copies = json!({"key": "k".repeat(1000), "messages": vec![json!({"topic": "t", "value": ""}); 2000]});
    http.send("POST", MESSAGES, copies).problem(413, "copies of a key");
}
