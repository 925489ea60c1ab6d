//! Reading pages of messages.

use hqueue_tests::http::{Http, scan_by_id, text, values};
use hqueue_tests::{PATIENCE, seed, wait};
use serde_json::{Value, json};

use super::{MESSAGES, start};

#[test]
fn pages_match_a_scan_in_both_orders_from_memory_and_from_disk() {
    let (mut broker, http) = start(4);
    let mut random = seed("http::browse");
    for _ in 0..24 {
        let (partition, count) = (random.u8(..3), random.u8(1..30));
        let message = |_| json!({"topic": random.char('a'..='c'), "value": "", "headers": {"hq-key": random.digit(10)}});
        http.post(MESSAGES, json!({"partition": partition, "messages": (0..count).map(message).collect::<Value>()}));
    }
    let all = scan_by_id(&broker, "q");
    let id = |message: &Value| text(&message["id"]).parse::<hqueue::MessageId>().unwrap();
    let (from, to) = (id(&all[all.len() / 3]), id(&all[all.len() / 2]));
    for from_disk in [false, true] {
        if from_disk {
            broker.stop();
            broker.restart();
        }
        let check = |query: &str, matches: &dyn Fn(&Value) -> bool| {
            let mut expected: Vec<_> = all.iter().filter(|message| matches(message)).cloned().collect();
            assert_eq!(Http::new(&broker).browse("q", query), expected, "{query}");
            expected.reverse();
            assert_eq!(Http::new(&broker).browse("q", &format!("{query}&order=newest")), expected, "{query}, newest first");
        };
        check("limit=70", &|_| true);
        check("topic=a&topic=b&partition=1&partition=2", &|m| m["topic"] != "c" && m["partition"] != 0);
        check("key=7&limit=5", &|m| m["headers"]["hq-key"] == "7");
        check(&format!("from={from}&to={to}&limit=11"), &|m| (from..to).contains(&id(m)));
        check("topic=unused", &|_| false);
    }
}

#[test]
fn a_tail_gets_each_new_message_once() {
    let (broker, http) = start(3);
    broker.put("q", 0, &["old"]);
    let mut cursor = http.get("queues/q/messages?from=latest")["cursor"].clone();
    assert_eq!(http.get("queues/q/messages?order=newest")["tail_cursor"], cursor);
    let mut seen: Vec<i16> = Vec::new();
    std::thread::scope(|scope| {
        for partition in 0..3 {
            let broker = &broker;
            scope.spawn(move || (0..50).for_each(|n| drop(broker.put("q", partition, &[(partition * 50 + n).to_string()]))));
        }
        wait("the tail has every message", PATIENCE, || {
            let page = http.get(&format!("{MESSAGES}?from=latest&limit=20&cursor={}", text(&cursor)));
            seen.extend(values(&page).iter().map(|value| value.parse::<i16>().unwrap()));
            cursor = page["cursor"].clone();
            seen.len() >= 150
        });
    });
    seen.sort_by_key(|n| n / 50);
    assert_eq!(seen, Vec::from_iter(0..150));
}

#[test]
fn pages_are_bounded() {
    let (broker, http) = start(1);
    broker.put("q", 0, &vec!["x".repeat(400_000); 5]);
    for order in ["order=oldest", "order=newest"] {
        assert_eq!((values(&http.get(&format!("{MESSAGES}?{order}"))).len(), http.browse("q", order).len()), (2, 5));
    }
    for (query, detail) in
        [("limit=1001", "1 to 1000"), ("limit=x", "limit"), ("cursor=AAAA", "cursor"), ("from=14:05", "time of day")]
    {
        http.send("GET", &format!("{MESSAGES}?{query}"), "").problem(400, detail);
    }
    http.send("GET", "queues/q/partitions/0/messages/5:6", "").problem(404, "no message 5:6");
}
