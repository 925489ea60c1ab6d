//! What the console reads besides the status.

use hqueue_tests::http::{text, values};
use hqueue_tests::{PATIENCE, wait};
use serde_json::json;

use super::{MESSAGES, start};

#[test]
fn lag_is_reported_by_partition_and_kept_as_history() {
    let (broker, http) = start(3);
    http.post("queues/q/subscribers", json!({"name": "all"}));
    http.post("queues/q/subscribers", json!({"name": "one", "partitions": [2]}));
    broker.put("q", 0, &["a"]);
    broker.put("q", 2, &["b", "c"]);
    let lag = |query: &str| {
        let lag = http.get(&format!("queues/q/lag{query}"));
        lag["partitions"].as_array().unwrap().iter().map(|row| json!([row["partition"], row["lag_messages"]])).collect::<Vec<_>>()
    };
    assert_eq!(json!([lag(""), lag("?subscriber=one")]), json!([[[0, 1], [1, 0], [2, 4]], [[2, 2]]]));
    let samples = |path: &str| http.get(path)["samples"].as_array().unwrap().clone();
    for (path, expected) in [("history", 5), ("queues/q/history", 5), ("queues/q/history?subscriber=one", 2)] {
        wait(path, PATIENCE, || samples(path).last().is_some_and(|sample| sample["lag_messages"] == expected));
    }
    wait("a rate", PATIENCE, || samples("history").iter().any(|sample| sample["published"].as_f64() > Some(0.0)));
    let usage = &http.get("usage")["brokers"][0];
    assert!(usage["disk_bytes"].as_u64() >= usage["disk_free_bytes"].as_u64() && usage["disk_free_bytes"].is_u64(), "{usage}");
    assert!(usage["memory_bytes"].as_u64() > Some(1 << 20), "{usage}");
}

#[test]
fn a_search_finds_text_in_values_and_headers() {
    let (_broker, http) = start(1);
    let messages = json!([
        {"topic": "Zoë", "value": "no"},
        {"topic": "t", "value": "for Zoë!"},
        {"topic": "t", "value": "header", "headers": {"to": "Zoë"}},
        {"topic": "t", "value_base64": "/0lELTf+"},
    ]);
    http.post(MESSAGES, json!({"messages": messages}));
    assert_eq!(values(&http.get("queues/q/messages?contains=Zo%C3%AB&order=newest")), ["header", "for Zoë!"]);
    assert_eq!(http.browse("q", "contains=ID-7&limit=1")[0]["value_base64"], "/0lELTf+");
}

#[test]
fn a_delayed_put_can_be_read_until_it_is_cancelled() {
    let (_broker, http) = start(2);
    let messages = ["a", "b"].map(|value| json!({"topic": "t", "value": value}));
    let [path, _] = [(); 2].map(|()| {
        let put = http.post(MESSAGES, json!({"key": "k", "delay": "1h", "messages": messages}));
        format!("queues/q/delayed/{}", text(&put["handle"]))
    });
    let (all, first) = (http.get(&path), http.get(&format!("{path}?limit=1")));
    assert_eq!(
        (values(&all), &all["more"], &all["messages"][0]["headers"]["hq-key"]),
        (vec!["a", "b"], &json!(false), &json!("k"))
    );
    assert_eq!((values(&first), &first["more"]), (vec!["a"], &json!(true)));
    http.send("DELETE", &path, "").ok();
    http.send("GET", &path, "").problem(404, "no pending");
}
