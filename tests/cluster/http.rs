//! The HTTP API of any broker covers the whole cluster.

use hqueue_tests::http::{Http, scan_by_id, text, values};
use hqueue_tests::letters::{QUICK, failing_at};
use hqueue_tests::{Answer, Cluster, Consumer, Message, PATIENCE, wait_for};
use serde_json::json;

#[test]
fn every_broker_gives_the_same_answers() {
    let cluster = Cluster::start(2);
    let first = &cluster.brokers[0];
    first.create("q", 4);
    let consumer = Consumer::answering(failing_at(|m: &Message| m.text() == "bad", Answer::Value(-3)));
    first.subscribe("q", "s", &consumer.address(), &QUICK);
    Http::new(first).post("queues/q/subscribers", json!({"name": "pull"}));
    let messages = ["a", "bad", "b"].map(|value| json!({"topic": "t", "value": value}));
    for partition in 0..4 {
        Http::new(first).post("queues/q/messages", json!({"partition": partition, "messages": messages}));
    }
    first.wait_for_no_lag("q", "s");
    let all = scan_by_id(first, "q");
    for http in cluster.brokers.iter().map(Http::new) {
        assert_eq!(http.browse("q", "limit=5"), all);
        assert!(http.browse("q", "limit=5&order=newest").iter().rev().eq(&all));
        let queue = &http.get("overview")["queues"][0];
        let figures = ["put_messages", "delivered_messages", "dead_letters"].map(|name| &queue[name]);
        assert_eq!(json!([figures, queue["unhealthy"][0]["lag_messages"]]), json!([[12, 8, {"s": 4}], 12]));
        assert_eq!(http.get("queues/q/subscribers/s")["dead_letters"], 4);
        assert_eq!(http.get("queues/q/subscribers/s/dead-letters")["dead_letters"][3]["value"], "bad");
        assert_eq!(http.get("queues/q/subscribers/s/seek?position=earliest")["replayed"], 12);
        assert_eq!(values(&http.get("queues/q/subscribers/pull/messages?partition=0")), ["a", "bad", "b"]);
    }
}

#[test]
fn a_cursor_keeps_its_place_in_an_offline_partition() {
    let mut cluster = Cluster::start(2);
    cluster.brokers[0].create("q", 2);
    let (http, remote) = (Http::new(&cluster.brokers[0]), cluster.partition_of("q", 1));
    cluster.brokers[0].put("q", remote, &["remote"]);
    cluster.brokers[0].put("q", 1 - remote, &["local"]);
    cluster.brokers[1].stop();
    let page = http.get("queues/q/messages");
    assert!(values(&page) == ["local"] && page["warnings"].is_array(), "{page}");
    assert_eq!(http.send("GET", &format!("queues/q/messages?partition={remote}"), "").status, 503);
    let offline = wait_for("the broker has left", PATIENCE, || http.get("queues/q/locations").get("offline").cloned());
    let plan = http.post(&format!("brokers/{}/decommission?dry_run=true", text(&offline[0]["broker"])), "");
    assert_eq!(plan["partitions"], json!({"q": [remote]}));
    cluster.brokers[1].restart();
    let next = || http.get(&format!("queues/q/messages?cursor={}", text(&page["cursor"])));
    let page = wait_for("the partition is online", PATIENCE, || Some(next()).filter(|page| page["warnings"].is_null()));
    assert_eq!(values(&page), ["remote"]);
}

#[test]
fn polls_and_figures_cover_the_partitions_of_other_brokers() {
    let mut cluster = Cluster::start(2);
    cluster.brokers[0].create("q", 2);
    let (http, remote) = (Http::new(&cluster.brokers[0]), cluster.partition_of("q", 1));
    http.post("queues/q/subscribers", json!({"name": "s"}));
    let poll = |wait: &str| http.get(&format!("queues/q/subscribers/s/messages?wait={wait}"));
    assert!(values(&poll("100ms")).is_empty());
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| poll("30s"));
        http.post(&format!("queues/q/raw?topic=t&partition={remote}"), "remote");
        let page = waiting.join().unwrap();
        assert_eq!((values(&page), &page["partition"]), (vec!["remote"], &json!(remote)));
    });
    assert_eq!(values(&http.get("queues/q/messages?contains=emo")), ["remote"]);
    let delayed = http.post(&format!("queues/q/raw?topic=t&partition={remote}&delay=1h"), "later");
    assert_eq!(values(&http.get(&format!("queues/q/delayed/{}", text(&delayed["handle"])))), ["later"]);
    assert_eq!(http.get("queues/q/lag")["partitions"][usize::try_from(remote).unwrap()]["lag_messages"], 1);
    assert_eq!(http.get("usage")["brokers"].as_array().unwrap().len(), 2);
    wait_for("a sample", PATIENCE, || (http.get("history")["samples"].as_array()?.last()?["lag_messages"] == 1).then_some(()));

    cluster.brokers[1].stop();
    http.post(&format!("queues/q/raw?topic=t&partition={}", 1 - remote), "local");
    let page = poll("0s");
    assert_eq!(values(&page), ["local"]);
    http.post("queues/q/subscribers/s/commit", json!({"partition": page["partition"], "next_id": page["next_id"]}));
    assert!(poll("0s")["warnings"].is_array());
}
