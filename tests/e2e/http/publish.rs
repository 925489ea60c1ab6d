//! Puts, with their options and limits.

use hqueue_tests::http::{scan_by_id, text};
use serde_json::json;

use super::{MESSAGES, ONE_MESSAGE, start};

#[test]
fn text_and_binary_messages_are_stored_as_sent() {
    let (broker, http) = start(2);
    let mut messages = json!([
        {"topic": "t", "value": "Zoë \"\n", "headers": {"a": "1"}},
        {"topic_base64": "/w==", "value_base64": "AP4=", "headers_base64": {"b": "/w=="}},
        {"topic": "t", "value": "x".repeat(4 << 20)},
    ]);
    let stored = http.post(MESSAGES, json!({"messages": messages, "partition": 1}));
    for n in 0..3 {
        messages[n]["partition"] = json!(1);
        messages[n]["id"] = stored["ids"][n].clone();
        assert!(http.get(&format!("queues/q/partitions/1/messages/{}", text(&stored["ids"][n]))) == messages[n], "message {n}");
    }
    assert!(json!(scan_by_id(&broker, "q")) == messages);
}

#[test]
fn a_bad_request_stores_nothing() {
    let (broker, http) = start(1);
    let good = json!({"topic": "t", "value": "v"});
    for (body, status, detail) in [
        (json!([]), 400, "a JSON object"),
        (json!({}), 400, "missing field `messages`"),
        (json!({"messages": [good], "dely": "1h"}), 400, "unknown field `dely`"),
        (json!({"messages": [good], "partition": 1}), 400, "no partition 1"),
        (json!({"messages": [good], "partition": -1}), 400, "no partition -1"),
        (json!({"messages": [good, {"topic": "t"}]}), 400, "message 2: `value`"),
        (json!({"messages": [good, {"topic": "t", "value": null}]}), 400, "message 2: `value`"),
        (json!({"messages": [good, {"topic": "t", "value": "", "partition": 0}]}), 400, "one partition"),
        (json!({"messages": [good, {"topic": "t", "value": "x".repeat((4 << 20) + 1)}]}), 413, "message 2"),
    ] {
        http.send("POST", MESSAGES, body).problem(status, detail);
    }
    http.send("POST", MESSAGES, ONE_MESSAGE.repeat(2)).problem(400, "trailing characters");
    http.send("POST", "queues/q/messages?delay=1h", ONE_MESSAGE).problem(400, "delay");
    for http in [http.header("Transfer-Encoding: chunked"), http] {
        http.send("POST", MESSAGES, ONE_MESSAGE.to_owned() + &" ".repeat(16 << 20)).problem(413, "16777216");
    }
    assert!(broker.scan("q", 0).is_empty());
}

#[test]
fn a_key_selects_the_partition_and_an_idempotency_key_stores_once() {
    let (broker, http) = start(4);
    let body = |value| json!({"key": "customer-42", "messages": [{"topic": "t", "value": value}]});
    let first = http.header("Idempotency-Key: k").post(MESSAGES, body("a"));
    let repeat = http.header("Idempotency-Key: \"k\"").post(MESSAGES, body("a"));
    assert_eq!(repeat, json!({"partition": 2, "ids": first["ids"], "duplicate": true, "job_ids": first["job_ids"]}));
    http.header("Idempotency-Key: k").send("POST", MESSAGES, body("b")).problem(400, "idempotency key");
    assert_eq!((broker.scan("q", 2).len(), http.browse("q", "key=customer-42").len()), (1, 1));
}

#[test]
fn delayed_puts_are_listed_and_cancelled() {
    let (broker, http) = start(1);
    let messages = json!([{"topic": "t", "value": "v"}]);
    let [later, sooner] = ["2h", "1h"].map(|delay| http.post(MESSAGES, json!({"messages": messages, "delay": delay})));
    let first = http.get("queues/q/delayed?limit=1");
    let second = http.get(&format!("queues/q/delayed?limit=1&cursor={}", text(&first["cursor"])));
    assert_eq!((&first["delayed"][0]["handle"], &first["more"]), (&sooner["handle"], &json!(true)));
    assert_eq!((&second["delayed"][0]["handle"], &second["more"]), (&later["handle"], &json!(false)));
    let path = format!("queues/q/delayed/{}", text(&sooner["handle"]));
    assert_eq!([(); 2].map(|()| http.send("DELETE", &path, "").status), [204, 404]);
    let timed = http.post(MESSAGES, json!({"messages": messages, "deliver_at": later["deliver_at"]}));
    assert_eq!(timed["deliver_at"], later["deliver_at"]);
    assert_eq!(http.get("queues/q/status")["delayed_messages"], 2);
    assert!(broker.scan("q", 0).is_empty());
}

#[test]
fn a_batch_has_an_outcome_for_each_request() {
    const BATCH: &str = "queues/q/batch";
    let (broker, http) = start(4);
    let keyed = |value| json!({"key": "customer-42", "idempotency_key": "i", "messages": [{"topic": "t", "value": value}]});
    let plain = |partition| json!({"partition": partition, "messages": [{"topic": "t", "value": "v"}]});
    for (body, detail) in [
        (json!({}), "missing field `requests`"),
        (json!({"requests": [plain(0)], "key": "k"}), "unknown field `key`"),
        (json!({"requests": [plain(0), {"messages": [{"topic": "t"}]}]}), "request 2: message 1: `value`"),
        (json!({"requests": [plain(0), {"messages": [], "key": ""}]}), "request 2: the key is empty"),
    ] {
        http.send("POST", BATCH, body).problem(400, detail);
    }
    http.header("Idempotency-Key: k").send("POST", BATCH, json!({"requests": []})).problem(400, "in each request");
    let reply = http.post(BATCH, json!({"requests": [keyed("a"), keyed("b"), plain(2), plain(0)]}));
    let outcomes = &reply["outcomes"];
    assert_eq!((&reply["failed"], &outcomes[0]["result"]["partition"]), (&json!(2), &json!(2)));
    assert_eq!((&outcomes[1]["error"]["code"], &outcomes[1]["partition"]), (&json!("invalid"), &json!(2)));
    assert_eq!(outcomes[2]["error"]["reason"], "earlier_failed");
    assert_eq!(outcomes[3]["result"]["ids"], json!([broker.scan("q", 0)[0].id.to_string()]));
    assert_eq!([0, 2].map(|partition| broker.scan("q", partition).len()), [1, 1]);
}
