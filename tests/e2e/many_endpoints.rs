//! A subscriber for each customer: what each costs follows its own messages.

use hqueue_tests::http::Http;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, free_port, wait};
use serde_json::json;

const CUSTOMERS: usize = 40;

fn add(http: &Http, customer: usize, url: &str) {
    let name = format!("c{customer}");
    http.post(
        "queues/q/subscribers",
        json!({"name": name, "addresses": [url], "match": {"hq-key": name}, "options": {"destinations": "any"}}),
    );
}

fn put(http: &Http, key: &str, value: &str) {
    http.post("queues/q/messages", json!({"key": key, "messages": [{"topic": "t", "value": value}]}));
}

fn lag(broker: &Broker, name: &str) -> (Option<i64>, Option<bool>) {
    let status = broker.subscription("q", name).0;
    (status.lag_messages, status.lag_exact)
}

#[test]
fn after_a_crash_the_queue_is_read_once_for_all_and_nothing_is_lost() {
    const OTHERS_BYTES: u64 = 8_000_000;
    let mut broker = Broker::with_flags(&["--durability", "async"]);
    let hook = Receiver::start(|_, _| status("200"));
    let http = Http::new(&broker);
    let nobody = format!("http://127.0.0.1:{}/", free_port());
    broker.create("q", 2);
    (0..CUSTOMERS).for_each(|customer| add(&http, customer, &nobody));
    for round in 0..2 {
        // Half of the customers have no messages.
        (0..CUSTOMERS / 2).for_each(|customer| put(&http, &format!("c{customer}"), &format!("{customer}/{round}")));
        (0..40).for_each(|other| put(&http, &format!("other{other}"), &"x".repeat(100_000)));
    }
    broker.kill();
    broker.restart();
    let http = Http::new(&broker);
    let is_counted =
        |customer| lag(&broker, &format!("c{customer}")) == (Some(if customer < CUSTOMERS / 2 { 2 } else { 0 }), Some(true));
    wait("each lag is exact", PATIENCE, || (0..CUSTOMERS).all(is_counted));
    for customer in 0..CUSTOMERS {
        http.send("PATCH", &format!("queues/q/subscribers/c{customer}"), json!({"addresses": [hook.url()]})).ok();
    }
    hook.wait_for(CUSTOMERS);
    let mut expected: Vec<_> =
        (0..CUSTOMERS / 2).flat_map(|customer| [format!("{customer}/0"), format!("{customer}/1")]).collect();
    let mut bodies = hook.bodies();
    expected.sort();
    bodies.sort();
    assert_eq!(bodies, expected);
    let read = broker.figures().read_bytes;
    assert!(read < 8 * OTHERS_BYTES, "{read} bytes were read, and reading alone takes {CUSTOMERS} times {OTHERS_BYTES}");
}

#[test]
fn a_partition_without_messages_for_a_subscriber_costs_it_little_memory() {
    let broker = Broker::with_flags(&["--memory-limit", "64MiB", "--durability", "async"]);
    let hook = Receiver::start(|_, _| status("200"));
    let http = Http::new(&broker);
    let used = || broker.metrics().sum("hqueue_memory_used_bytes", &["pool=\"footprint\""]);
    broker.create("q", 32);
    let of_queue = used();
    add(&http, 0, &hook.url());
    (0..100).for_each(|key| put(&http, &format!("c{key}"), "v"));
    hook.wait_for(1);
    broker.run(&["pause", "q", "c0"]).text();
    (1..100).for_each(|key| put(&http, &format!("c{key}"), "v"));
    assert_eq!(lag(&broker, "c0"), (Some(0), Some(true)));
    wait("its workers rest", PATIENCE, || used() - of_queue < f64::from(120 << 10));
    put(&http, "c0", "while paused");
    broker.run(&["resume", "q", "c0"]).text();
    hook.wait_for(2);
    assert_eq!(hook.bodies(), ["v", "while paused"]);
}

#[test]
fn only_its_own_messages_count_as_expired_and_each_counts_once() {
    let broker = Broker::start();
    let hook = Receiver::start(|_, _| status("200"));
    let http = Http::new(&broker);
    let expired = |name| broker.subscription("q", name).0.expired_messages;
    broker.create_with_ttl("q", 1, 2);
    for customer in 0..2 {
        add(&http, customer, &hook.url());
        broker.run(&["pause", "q", &format!("c{customer}")]).text();
    }
    http.post("queues/q/subscribers", json!({"name": "pulls", "match": {"hq-key": "nobody"}}));
    for key in ["other", "c0", "other", "other", "c0", "other"] {
        put(&http, key, "expires");
    }
    wait("they expire", PATIENCE, || broker.scan("q", 0).is_empty() && expired("c0") == Some(2));
    for name in ["c0", "c1"] {
        broker.run(&["resume", "q", name]).text();
        put(&http, name, "arrives");
    }
    hook.wait_for(2);
    http.get("queues/q/subscribers/pulls/messages");
    assert_eq!(["c0", "c1", "pulls"].map(expired), [Some(2), Some(0), Some(0)]);
}

#[test]
fn a_backward_seek_repeats_messages_and_skips_none() {
    let broker = Broker::start();
    let hook = Receiver::start(|_, _| status("200"));
    let http = Http::new(&broker);
    let seek = |position| http.post("queues/q/subscribers/c0/seek", json!({"position": position, "backward_only": true}));
    broker.create("q", 2);
    add(&http, 0, &hook.url());
    put(&http, "c0", "delivered");
    broker.wait_for_no_lag("q", "c0");
    broker.run(&["pause", "q", "c0"]).text();
    put(&http, "c0", "waiting");
    seek("latest");
    assert_eq!(lag(&broker, "c0").0, Some(1));
    seek("-1h");
    broker.run(&["resume", "q", "c0"]).text();
    hook.wait_for(3);
    assert_eq!(hook.bodies(), ["delivered", "delivered", "waiting"]);
}

#[test]
fn a_few_dead_endpoints_among_many_never_show_the_lag_of_others_after_a_restart() {
    const DEAD: usize = 3;
    let mut broker = Broker::with_flags(&["--durability", "async"]);
    let hook = Receiver::start(|_, _| status("200"));
    let http = Http::new(&broker);
    broker.create("q", 1);
    for customer in 0..DEAD {
        add(&http, customer, &hook.url());
        broker.run(&["pause", "q", &format!("c{customer}")]).text();
        put(&http, &format!("c{customer}"), "waits");
    }
    // More than a report on this many subscribers inspects for one of them.
    for _ in 0..40 {
        broker.put("q", 0, &["other"; 1000]);
    }
    for customer in DEAD..CUSTOMERS {
        add(&http, customer, &hook.url());
    }
    broker.stop();
    broker.restart();
    for customer in 0..DEAD {
        wait("its lag is exact", PATIENCE, || {
            let lag = lag(&broker, &format!("c{customer}"));
            assert!(lag.0 <= Some(1), "{lag:?}");
            lag == (Some(1), Some(true))
        });
    }
}

#[test]
fn the_expired_messages_of_others_do_not_count_after_a_restart() {
    let mut broker = Broker::start();
    let hook = Receiver::start(|_, _| status("200"));
    let expired = |broker: &Broker| ["c0", "c1"].map(|name| broker.subscription("q", name).0.total_expired.unwrap_or(0));
    broker.create_with_ttl("q", 1, 2);
    for customer in 0..2 {
        add(&Http::new(&broker), customer, &hook.url());
        broker.run(&["pause", "q", &format!("c{customer}")]).text();
    }
    for round in 1..=2 {
        for key in ["other", "c0", "other", "other"] {
            put(&Http::new(&broker), key, "expires");
        }
        wait("they expire", PATIENCE, || broker.scan("q", 0).is_empty());
        assert_eq!(expired(&broker), [round, 0]);
        broker.stop();
        broker.restart();
        assert_eq!(expired(&broker), [round, 0]);
    }
    for name in ["c0", "c1"] {
        broker.run(&["resume", "q", name]).text();
        put(&Http::new(&broker), name, "arrives");
    }
    hook.wait_for(2);
    assert_eq!(expired(&broker), [2, 0]);
}
