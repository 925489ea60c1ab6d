//! Filters by topic prefix and header.

use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::{TFetch, THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_tests::gateway::{refusal, registration};
use hqueue_tests::http::{Http, text, values};
use hqueue_tests::message::to_put;
use hqueue_tests::{Broker, Consumer, PATIENCE, wait};
use serde_json::json;

const FILTER: &str = "--topic refund --topic-prefix order. --match region=eu";
const WANTED: [&str; 2] = ["order.paid/eu", "refund/eu"];
const SUBSCRIBER: &str = "queues/q/subscribers/s";

fn run(broker: &Broker, line: &str) -> String {
    broker.run(&line.split(' ').collect::<Vec<_>>()).text().to_string()
}

/// Starts a broker with the filtered subscriber `s`.
fn start() -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    run(&broker, &format!("add_subscriber q s {FILTER}"));
    broker
}

/// Puts `copies` of each sample, with one call per sample.
fn put_samples(broker: &Broker, copies: usize) {
    for value in ["order.paid/us", "order.paid/eu", "orders/eu", "order.paid/", "refund/eu", "refunds/eu"] {
        let (topic, region) = value.split_once('/').unwrap();
        let mut message = to_put(topic, value);
        message.headers = (!region.is_empty()).then(|| [("region".to_owned(), region.into())].into());
        broker.gateway().put_messages_with_pid("q".into(), 0, vec![message; copies]).unwrap();
    }
}

fn printed(broker: &Broker, line: &str) -> Vec<String> {
    let value = |line: &str| text(&serde_json::from_str::<serde_json::Value>(line).unwrap()["value"]).to_owned();
    let output = run(broker, &format!("{line} --format json"));
    output.lines().map(value).collect()
}

#[test]
fn every_way_to_read_selects_the_same_messages() {
    let (mut broker, pushed, registered) = (start(), Consumer::start(), Consumer::start());
    run(&broker, &format!("add_subscriber q pushed --address {} {FILTER}", pushed.address()));
    run(&broker, &format!("add_subscriber q registered {FILTER}"));
    broker.stop();
    broker.restart();
    broker.gateway().subscribe("q".into(), registration("registered", &registered.address())).unwrap();
    put_samples(&broker, 1);
    for (name, consumer) in [("pushed", pushed), ("registered", registered)] {
        broker.wait_for_no_lag("q", name);
        assert_eq!(consumer.values(), WANTED, "{name}");
    }
    let api = Http::new(&broker);
    assert_eq!(values(&api.get("queues/q/messages?topic=refund&topic_prefix=order.&match=region%3Deu")), WANTED);
    assert_eq!(values(&api.get(&format!("{SUBSCRIBER}/messages"))), WANTED);
    assert_eq!(printed(&broker, &format!("scan q {FILTER}")), WANTED);
    assert_eq!(printed(&broker, "poll q --name s"), WANTED);
}

#[test]
fn lag_previews_and_explanations_count_only_matching_messages() {
    let broker = start();
    let api = Http::new(&broker);
    put_samples(&broker, 1);
    assert_eq!(api.get(&format!("{SUBSCRIBER}/seek?position=latest")), json!({"replayed": 0, "skipped": 2, "exact": true}));
    let all = api.browse("q", "");
    let explain =
        |index: usize| api.get(&format!("queues/q/partitions/0/messages/{}/explain", text(&all[index]["id"]))).to_string();
    assert!(explain(0).contains("excluded") && explain(4).contains(r#""ahead":1"#), "{} {}", explain(0), explain(4));
    assert_eq!(broker.subscription("q", "s").lag(), 2);

    // This is more than one request may inspect.
    put_samples(&broker, 30_000);
    wait("the count is complete", PATIENCE, || broker.subscription("q", "s").0.lag_exact == Some(true));
    assert_eq!(broker.subscription("q", "s").lag(), 60_002);
    broker.admin().truncate_queue("q".into()).unwrap();
    put_samples(&broker, 1);
    assert_eq!(broker.subscription("q", "s").lag(), 2);
}

#[test]
fn a_client_that_knows_no_filters_cannot_bypass_one() {
    let broker = start();
    let topics = Some(vec![b"refund".to_vec()]);
    let fetch = TFetch { subscriber: Some("s".into()), max_messages: Some(1), topics: topics.clone(), ..TFetch::default() };
    assert!(refusal(broker.gateway().fetch("q".into(), 0, fetch.clone())).message.contains("differ"));
    let consumer = Consumer::start();
    let mut request = registration("s", &consumer.address());
    request.topics = topics;
    assert!(refusal(broker.gateway().subscribe("q".into(), request)).message.contains("differ"));
    assert_eq!(broker.subscription("q", "s").0.topics, Some(Vec::new()), "refund is not the only topic");

    let filtered = TFetch { filter: Filter::default().topic_prefix("a").to_wire(), ..fetch };
    assert!(refusal(broker.gateway().fetch("q".into(), 0, filtered)).message.contains("differ"));
}

#[test]
fn topics_and_headers_are_changed_separately() {
    let broker = start();
    let api = Http::new(&broker);
    let shown = || json!(["topics", "topic_prefixes", "match"].map(|field| api.get(SUBSCRIBER)[field].clone()));
    api.send("PATCH", SUBSCRIBER, json!({"topic_prefixes": [""]})).problem(400, "topic prefix");
    api.send("GET", "queues/q/messages?match=a%3D1&match=a%3D2", "").problem(400, "two values");
    api.send("PATCH", SUBSCRIBER, json!({"match": {"a": "b"}})).ok();
    for (flags, expected) in [
        ("--max-attempts 3", json!([["refund"], ["order."], {"a": "b"}])),
        ("--topic-prefix x", json!([[], ["x"], {"a": "b"}])),
        ("--all-topics", json!([[], null, {"a": "b"}])),
        ("--no-match", json!([[], null, null])),
    ] {
        run(&broker, &format!("set_subscriber q s {flags}"));
        assert_eq!(shown(), expected, "{flags}");
    }
    put_samples(&broker, 1);
    assert_eq!(printed(&broker, "poll q --name s").len(), 6);
}

#[test]
fn a_subscriber_that_is_not_woken_neither_holds_nor_loses_messages() {
    let (broker, consumer) = (start(), Consumer::start());
    run(&broker, "alter q --max-bytes 100000 --when-full drop_oldest --keep-unread --yes");
    run(&broker, &format!("set_subscriber q s --address {}", consumer.address()));
    for _ in 0..30 {
        let put = || broker.gateway().put_message("q".into(), to_put("other", vec![0; 10_000])).is_ok();
        wait("the queue has room", PATIENCE, put);
    }
    put_samples(&broker, 1);
    broker.wait_for_no_lag("q", "s");
    assert_eq!(consumer.values(), WANTED);
    assert_eq!(broker.subscription("q", "s").0.expired_messages, Some(0));
}

#[test]
fn the_status_of_one_subscriber_omits_the_others() {
    let broker = start();
    run(&broker, "add_subscriber q other");
    let count = |name: &str| broker.admin().subscriber_status("q".into(), name.into()).unwrap().subscriptions.unwrap().len();
    assert_eq!((count("s"), count("missing")), (1, 0));
}

#[test]
fn a_filter_applies_as_soon_as_its_subscriber_has_been_added() {
    let broker = start();
    put_samples(&broker, 1);
    std::thread::scope(|threads| {
        for thread in 0..4 {
            let api = Http::new(&broker);
            threads.spawn(move || {
                for number in 0..40 {
                    let name = format!("s-{thread}-{number}");
                    let subscriber = json!({"name": name, "topic_prefixes": ["refund"], "from": "earliest"});
                    api.post("queues/q/subscribers", &subscriber);
                    assert_eq!(values(&api.get(&format!("queues/q/subscribers/{name}/messages"))), ["refund/eu", "refunds/eu"]);
                }
            });
        }
    });
}

#[test]
fn a_match_that_is_not_the_key_gets_a_warning() {
    let broker = start();
    for (condition, warning) in [("HQ-Key=acme", "is not the key"), ("hq-key=", "an empty key")] {
        let done = broker.run(&["scan", "q", "--match", condition]);
        assert!(done.err.contains(warning), "{}", done.err);
    }
}
