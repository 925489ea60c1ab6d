//! The history of webhooks and other subscribers, through restarts.

use std::collections::BTreeSet;

use hqueue_tests::attempts::attempts;
use hqueue_tests::http::{Http, text};
use hqueue_tests::letters::QUICK;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, Consumer, PATIENCE, wait};
use jiff::Timestamp;
use serde_json::{Value, json};

fn put(broker: &Broker, partition: i16) -> String {
    format!("{partition}-{}", broker.put("q", partition, &["event"])[0]).replace(':', "-")
}

fn state(broker: &Broker, job: &str, subscriber: &str) -> Value {
    let status = Http::new(broker).get(&format!("queues/q/jobs/{job}?subscriber={subscriber}"));
    json!([status["state"], status["reason"], status["attempts"]])
}

#[test]
fn a_retry_that_succeeded_is_listed_with_its_failure_after_a_restart() {
    let receiver = Receiver::start(|number, _| status(if number == 0 { "500" } else { "204" }));
    let mut broker = Broker::start();
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &QUICK);
    let job = put(&broker, 0);
    broker.wait_for_no_lag("q", "s");
    let before = attempts(&broker, &["--id", &job]);
    assert_eq!(Value::from_iter(before.iter().map(|attempt| attempt["status"].clone())), json!([204, 500]));

    broker.stop();
    broker.restart();
    broker.wait_for_no_lag("q", "s");
    assert_eq!(attempts(&broker, &["--id", &job]), before);
    assert_eq!(attempts(&broker, &[]), before);
    assert_eq!(state(&broker, &job, "s"), json!(["succeeded", null, 2]));
}

#[test]
fn pages_list_every_delivery_once_while_new_ones_arrive() {
    let receiver = Receiver::start(|_, _| status("204"));
    let mut broker = Broker::start();
    broker.create("q", 3);
    broker.subscribe("q", "s", &receiver.url(), &[]);
    for partition in 0..3 {
        broker.stop();
        broker.restart();
        broker.put("q", partition, &["event"; 15]);
        broker.wait_for_no_lag("q", "s");
    }
    let sent: BTreeSet<_> = receiver.requests().iter().map(|request| request.headers["webhook-id"].clone()).collect();
    let mut listed = Vec::new();
    let mut query = Some(String::new());
    while let Some(cursor) = query {
        let page = Http::new(&broker).get(&format!("queues/q/subscribers/s/attempts?limit=7{cursor}"));
        listed.extend(page["attempts"].as_array().unwrap().iter().map(|attempt| text(&attempt["webhook_id"]).to_owned()));
        query = page["next_cursor"].as_str().map(|cursor| format!("&cursor={cursor}"));
        put(&broker, 0);
    }
    listed.sort();
    assert_eq!((listed.len(), listed), (45, Vec::from_iter(sent)));
}

#[test]
fn the_option_overrides_the_default_for_each_kind_of_subscriber() {
    let receiver = Receiver::start(|_, _| status("204"));
    let consumer = Consumer::start();
    let mut broker = Broker::start();
    broker.create("q", 1);
    let subscribers = [
        ("webhook", receiver.url(), None, true),
        ("webhook-none", receiver.url(), Some(("history", "none")), false),
        ("server", consumer.address(), None, false),
        ("server-ttl", consumer.address(), Some(("history", "ttl")), true),
    ];
    for (name, address, option, _) in &subscribers {
        broker.subscribe("q", name, address, option.as_slice());
    }
    let job = put(&broker, 0);
    for (name, ..) in &subscribers {
        broker.wait_for_no_lag("q", name);
    }
    broker.stop();
    broker.restart();
    for (name, _, _, is_kept) in subscribers {
        broker.wait_for_no_lag("q", name);
        let expected = if is_kept { json!(["succeeded", null, 1]) } else { json!(["unknown", "no_history", 0]) };
        assert_eq!(state(&broker, &job, name), expected, "{name}");
    }
}

#[test]
fn each_request_of_a_burst_is_listed_with_its_own_id_and_status() {
    let answer = |number: usize| if number == 20 { "500" } else { ["200", "202", "204"][number % 3] };
    let receiver = Receiver::start(move |number, _| status(answer(number)));
    let mut broker = Broker::start();
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[QUICK.as_slice(), &[("ordering", "partition")]].concat());
    broker.put("q", 0, &["event"; 60]);
    broker.wait_for_no_lag("q", "s");
    let requests = receiver.requests();
    let sent =
        requests.iter().enumerate().map(|(number, request)| format!("{} {}", request.headers["webhook-id"], answer(number)));
    let listed = attempts(&broker, &[]);
    let rows = listed.iter().map(|attempt| format!("{} {}", text(&attempt["webhook_id"]), attempt["status"]));
    assert_eq!((listed.len(), BTreeSet::from_iter(rows)), (61, BTreeSet::from_iter(sent)));

    broker.stop();
    broker.restart();
    broker.wait_for_no_lag("q", "s");
    assert_eq!(attempts(&broker, &[]), listed);
}

#[test]
fn a_dead_event_has_its_last_error_and_the_times_of_its_last_attempt() {
    let receiver = Receiver::start(|_, _| status("500"));
    let broker = Broker::start();
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[]);
    let job = put(&broker, 0);
    // With the limit set from the start, a stalled broker would give the event up before its first attempt.
    wait("the first failure", PATIENCE, || !attempts(&broker, &[]).is_empty());
    broker.run(&["set_subscriber", "q", "s", "--give-up-after", "2s"]).text();
    let ask = || Http::new(&broker).get(&format!("queues/q/jobs/{job}"));
    broker.wait_for_no_lag("q", "s");
    let dead = ask();
    assert!(["--give-up-after", "answered 500"].iter().all(|part| text(&dead["error"]).contains(part)), "{dead}");

    broker.run(&["dlq", "redrive", "q", "s", "--yes"]);
    let again = ask();
    let times = [&dead["finished_at"], &again["started_at"], &again["finished_at"]];
    // The fractions have no trailing zeros, so as text ".03Z" would come after ".032Z".
    let times = times.map(|time| text(time).parse::<Timestamp>().unwrap());
    assert!(again["state"] == "dead" && times.is_sorted(), "{dead} {again}");
}
