//! Requests as people and their tools send them.

use hqueue_tests::http::{Http, text, values};
use hqueue_tests::webhook::secret;
use hqueue_tests::{PATIENCE, wait_for};
use serde_json::{Value, json};

use super::{MESSAGES, ONE_MESSAGE, start};

fn trace(span: u8) -> String {
    format!("00-0af7651916cd43dd8448eb211c80319c-{span:016x}-01")
}

#[test]
fn json_values_are_stored_as_written() {
    let (broker, http) = start(1);
    let written = [r#"{"z": 123456789012345678901234567890, "a": [1.10]}"#, "17", "true", "[]"];
    let lines = written.map(|value| format!(r#"{{"topic": "t", "value": {value}, "headers": {{"n": 3}}}}"#));
    http.post(MESSAGES, format!(r#"{{"messages": [{}]}}"#, lines.join(",")));
    broker.run_with(&["import", "q", "-"], lines.join("\n").as_bytes()).text();
    let page = http.get(MESSAGES);
    assert_eq!(values(&page), [written, written].concat());
    assert_eq!(page["messages"][0]["headers"], json!({"n": "3"}));
    broker.run_with(&["import", "q", "-"], br#"{"topic": 7, "value": "v"}"#).refused(1, &["line 1: topic: invalid type"]);
    http.post("queues/q/subscribers", json!({"name": "s", "options": {"max-attempts": 3}}));
    assert_eq!(http.get("queues/q/subscribers/s")["options"]["max-attempts"], "3");
    // A number has no unit.
    http.send("PATCH", "queues/q/subscribers/s", json!({"options": {"call-timeout": 30}})).problem(400, "call-timeout");
}

#[test]
fn a_value_may_contain_the_key_that_the_json_library_reserves() {
    let (broker, http) = start(1);
    let value = r#"{"order": {"$serde_json::private::RawValue": 1.10}}"#;
    let message = format!(r#"{{"topic": "t", "value": {value}, "headers": {{"h": {value}}}}}"#);
    let request = format!(r#"{{"messages": [{{"topic": "t", "value": 1}}, {message}]}}"#);
    http.post(MESSAGES, &request);
    http.post("queues/q/batch", format!(r#"{{"requests": [{request}]}}"#));
    broker.run_with(&["import", "q", "-"], message.as_bytes()).text();
    assert_eq!(values(&http.get(MESSAGES)), ["1", value, "1", value, value]);
    let keyed = format!(r#"{{"key": {value}, "messages": [{message}]}}"#);
    http.send("POST", MESSAGES, &keyed).problem(400, "`key`: expected a string or a number");
}

#[test]
fn a_match_on_the_key_that_the_json_library_reserves_is_exported() {
    let (broker, http) = start(1);
    broker.run(&["add_subscriber", "q", "s", "--match", "$serde_json::private::RawValue=x"]).text();
    let reply = http.send("GET", "queues/q/definition", "");
    assert!(reply.body.contains(r#""match":{"$serde_json::private::RawValue":"#), "{reply:?}");
}

#[test]
fn errors_name_the_field_and_repeat_no_secret() {
    let (_broker, http) = start(1);
    let good = json!([{"topic": "t", "value": "v"}]);
    for (path, body, field) in [
        (MESSAGES, json!({"key": [42], "messages": good}), "`key`"),
        (MESSAGES, json!({"delay": "soon", "messages": good}), "`delay`"),
        (MESSAGES, json!({"deliver_at": "2027-01-01 09:00", "messages": good}), "`deliver_at`"),
        (MESSAGES, json!({"messages": [good[0], {"topic": 1}]}), "`messages[1].topic`"),
        ("queues/q/batch", json!({"requests": [{"partition": "0"}]}), "`requests[0].partition`"),
        ("queues", json!({"name": "a", "partitions": 1, "ttl_seconds": "1d"}), "`ttl_seconds`"),
        ("queues/q/subscribers", json!({"name": "s", "secrets": secret(1)}), "`secrets`"),
        ("queues/q/subscribers", json!({"name": "s", "options": {"calls": []}}), "`options.calls`"),
        ("queues/q/subscribers/s/commit", json!({"partition": 0, "next_id": "next"}), "`next_id`"),
    ] {
        let reply = http.send("POST", path, body);
        reply.problem(400, field);
        assert!(!reply.body.contains("whsec_"), "{reply:?}");
    }
    http.send("GET", "queues/q/messages?to=teatime", "").problem(400, "`to`");
    http.send("POST", MESSAGES, "{\u{201c}messages\u{201d}: []}").problem(400, "curly quote");
    for path in [MESSAGES, "queues/q/raw?topic=t", "queues/q/batch", "queues"] {
        http.header("Content-Encoding: gzip").send("POST", path, ONE_MESSAGE).problem(415, "uncompressed");
    }
    assert!(values(&http.get(MESSAGES)).is_empty());
}

#[test]
fn a_body_of_the_wrong_shape_gets_an_example_of_the_right_one() {
    let (_broker, http) = start(1);
    let mut examples = 0;
    for (path, methods) in http.get("openapi.json")["paths"].as_object().unwrap() {
        let path = path.replace("{queue}", "q").replace("{partition}", "0").replace("{subscriber}", "s");
        for (method, operation) in methods.as_object().unwrap() {
            if operation["requestBody"]["content"]["application/json"].is_object() {
                let reply: Value = serde_json::from_str(&http.send(&method.to_uppercase(), &path, "hello").body).unwrap();
                let (_, rest) = text(&reply["detail"]).split_once("a valid body is ").unwrap();
                let reply = http.send(&method.to_uppercase(), &path, &rest[..=rest.rfind('}').unwrap()]);
                assert!(!reply.body.contains("invalid body"), "{method} {path}: {reply:?}");
                examples += 1;
            }
        }
    }
    assert!(examples >= 13, "{examples}");
}

#[test]
fn the_raw_route_takes_what_a_webhook_sends() {
    let (broker, http) = start(4);
    let (_other, copy) = start(4);
    let headers = json!({"a b": "1&2+3", "content-type": "text/csv", "traceparent": trace(1)});
    let message = json!({"topic": "a/b ü", "value_base64": "AP4=", "headers": headers});
    broker.subscribe("q", "s", &copy.url("queues/q/raw"), &[]);
    http.post(MESSAGES, json!({"key": "c 42", "messages": [message]}));
    let first = |http: &Http| {
        let mut message = http.get(MESSAGES)["messages"].get(0)?.clone();
        message["id"].take();
        Some(message)
    };
    assert_eq!(Some(wait_for("the copy", PATIENCE, || first(&copy))), first(&http));
}

#[test]
fn the_raw_route_takes_its_options_from_the_query() {
    let (_broker, http) = start(4);
    let json = http.header("Content-Type: application/json").header("Idempotency-Key: k");
    let [first, repeat] = [(); 2].map(|()| json.post("queues/q/raw?topic=t&key=customer-42", "{\n}\n"));
    assert_eq!(repeat, json!({"partition": 2, "ids": first["ids"], "duplicate": true, "job_ids": first["job_ids"]}));
    let stored = &http.get(MESSAGES)["messages"][0];
    assert_eq!(stored["value"], "{\n}\n");
    assert_eq!(stored["headers"], json!({"content-type": "application/json", "hq-key": "customer-42"}));
    assert!(http.post("queues/q/raw?topic=t&delay=1h", "later")["handle"].is_string());
    http.send("POST", "queues/q/raw", "v").problem(400, "?topic=");
    http.header("hq-delay: 1h").send("POST", "queues/q/raw?topic=t", "v").problem(400, "?delay=");
    http.header("hq-key: b").send("POST", "queues/q/raw?topic=t&key=a", "v").problem(400, "hq-key");
    http.header("hq-key: a").post("queues/q/raw?topic=t&key=a", "v");
    http.header("hq-headers: a").send("POST", "queues/q/raw?topic=t", "v").problem(400, "hq-headers");
    http.send("POST", "queues/q/raw?topic=t", "x".repeat((4 << 20) + 1)).problem(413, "4194304");
}

#[test]
fn messages_inherit_the_trace_context_and_a_retry_may_have_another() {
    let (_broker, http) = start(1);
    let traced = |span| http.header(&format!("traceparent: {}", trace(span))).header("tracestate: a=1");
    let messages = json!([{"topic": "t", "value": "v"}, {"topic": "t", "value": "v", "headers": {"traceparent": trace(9)}}]);
    for body in [
        json!({"idempotency_key": "now", "messages": messages}),
        json!({"idempotency_key": "later", "delay": "1h", "messages": messages}),
    ] {
        assert_eq!([1, 2].map(|span| traced(span).post(MESSAGES, &body)["duplicate"] == true), [false, true]);
    }
    traced(3).post("queues/q/batch", format!(r#"{{"requests": [{ONE_MESSAGE}]}}"#));
    http.header("traceparent: nonsense").post(MESSAGES, ONE_MESSAGE);
    let headers: Vec<_> = http.browse("q", "").iter().map(|message| message["headers"].clone()).collect();
    let inherited = |span| json!({"traceparent": trace(span), "tracestate": "a=1"});
    assert_eq!(headers, [inherited(1), json!({"traceparent": trace(9)}), inherited(3), Value::Null]);
}
