//! What a webhook's responses mean for delivery.

use std::thread::sleep;
use std::time::Duration;

use hqueue_protocol::generated::TMessage;
use hqueue_tests::gateway::put_for_ids;
use hqueue_tests::letters::{QUICK, letters, values};
use hqueue_tests::message::to_put;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};

/// One failed attempt makes a dead letter.
const STRICT: [(&str, &str); 2] = [("retry-min", "10ms"), ("max-attempts", "1")];

fn pushing_to(receiver: &Receiver, options: &[(&str, &str)]) -> Broker {
    let broker = Broker::start();
    broker.create("q", 4);
    broker.subscribe("q", "s", &receiver.url(), options);
    broker
}

fn numbers(count: usize) -> Vec<String> {
    (0..count).map(|n| n.to_string()).collect()
}

#[test]
fn only_the_failing_message_is_retried_dead_lettered_and_redriven() {
    let receiver = Receiver::start(|n, request| status(if request.body == "bad" && n < 5 { "500" } else { "200" }));
    let broker = pushing_to(&receiver, &QUICK);
    let ids = broker.put("q", 0, &["a", "b", "bad", "c"]);
    broker.wait_for_no_lag("q", "s");
    assert_eq!(values(&letters(&broker, "q", "s")), ["bad"]);
    let explain = |n: usize| broker.run(&["explain", "q", "0", &ids[n].to_string()]).text().contains("answered 500");
    assert_eq!((explain(1), explain(2)), (false, true));
    broker.run(&["dlq", "redrive", "q", "s", "--yes"]).text();
    assert!(letters(&broker, "q", "s").is_empty());
    assert_eq!(receiver.bodies(), ["a", "b", "bad", "bad", "c", "bad"]);
    let requests = receiver.requests();
    assert!(requests.iter().all(|request| request.line.starts_with("POST /hook") && request.connection == 0));
    assert!(requests.iter().all(|r| (r.headers["webhook-id"] == requests[2].headers["webhook-id"]) == (r.body == "bad")));
}

#[test]
fn retry_after_delays_every_partition_and_costs_no_attempt() {
    let script = ["429\r\nretry-after: 1", "503\r\nretry-after: 3000"];
    let receiver = Receiver::start(move |n, _| status(script.get(n).unwrap_or(&"200")));
    let broker = pushing_to(&receiver, &[STRICT[0], STRICT[1], ("connections", "1")]);
    broker.put("q", 0, &["a"]);
    broker.put("q", 1, &["b"]);
    let requests = receiver.wait_for(2);
    assert!(requests[1].at - requests[0].at >= Duration::from_secs(1));
    wait("the status shows the wait", PATIENCE, || broker.subscription("q", "s").last_error().contains("waiting 3000s"));
    broker.run(&["resume", "q", "s"]).text();
    broker.wait_for_no_lag("q", "s");
    assert_eq!((receiver.requests().len(), letters(&broker, "q", "s").len()), (4, 0));
}

#[test]
fn gone_pauses_until_resumed_even_across_a_restart() {
    let receiver = Receiver::start(|n, _| status(if n == 1 { "410" } else { "200" }));
    let mut broker = pushing_to(&receiver, &STRICT);
    broker.put("q", 0, &["a", "b", "c"]);
    wait("it is paused", PATIENCE, || broker.subscription("q", "s").state() == "paused");
    broker.stop();
    broker.restart();
    assert!(broker.run(&["status", "q"]).text().contains("410 Gone"));
    assert_eq!(broker.subscription("q", "s").lag(), 2);
    broker.run(&["resume", "q", "s"]).text();
    broker.wait_for_no_lag("q", "s");
    assert_eq!(receiver.bodies(), ["a", "b", "b", "c"]);
    assert!(!broker.run(&["status", "q"]).text().contains("410 Gone"));
}

#[test]
fn stale_connections_and_endless_responses_are_not_failures() {
    let endless = |sent| Some(format!("HTTP/1.1 200 OK\r\ncontent-length: 9999999999\r\n\r\n{}", "x".repeat(sent)));
    let receiver = Receiver::start(move |n, _| match n {
        1 => None,
        2 => endless(1 << 20),
        3 => endless(0),
        _ => status("200"),
    });
    let broker = pushing_to(&receiver, &STRICT);
    broker.put("q", 0, &["a", "b", "c", "d"]);
    broker.wait_for_no_lag("q", "s");
    assert_eq!(receiver.bodies(), ["a", "b", "b", "c", "d"]);
    assert_eq!(broker.subscription("q", "s").last_error(), "");
}

#[test]
fn the_timeout_applies_to_each_request() {
    let receiver = Receiver::start(|_, request| {
        sleep(Duration::from_millis(if request.body == "hangs" { 10_000 } else { 150 }));
        status("200")
    });
    let broker = pushing_to(&receiver, &[STRICT[1], ("call-timeout", "1s")]);
    let sent = [numbers(9), vec!["hangs".to_owned()]].concat();
    broker.put("q", 0, &sent);
    wait("only the last request times out", PATIENCE, || broker.subscription("q", "s").last_error().contains("timeout"));
    assert_eq!((&receiver.bodies()[..10], broker.subscription("q", "s").lag()), (&sent[..], 1));
}

#[test]
fn connections_are_added_without_probes_and_keep_the_order() {
    let slow = |_, _: &_| {
        sleep(Duration::from_millis(3));
        status("200")
    };
    for receiver in [Receiver::start(slow), Receiver::single_threaded(slow)] {
        let broker = pushing_to(&receiver, &[("call-timeout", "10s")]);
        (0..4).for_each(|partition| _ = broker.put("q", partition, &numbers(150)));
        broker.wait_for_no_lag("q", "s");
        let requests = receiver.requests();
        for partition in numbers(4) {
            let bodies =
                requests.iter().filter(|request| request.headers["hq-partition"] == partition).map(|request| &request.body);
            assert!(bodies.eq(&numbers(150)));
        }
        assert!(requests.iter().any(|request| request.connection > 0));
        assert_eq!(broker.subscription("q", "s").last_error(), "");
    }
}

#[test]
fn every_ordering_acknowledges_each_message_once_despite_failures() {
    let fails = |n: usize| n % 17 == 3;
    for ordering in ["partition", "key", "none"] {
        let receiver = Receiver::start(move |n, _| status(if fails(n) { ["500", "503"][n % 2] } else { "200" }));
        let broker = pushing_to(&receiver, &[("ordering", ordering), ("retry-min", "10ms")]);
        let mut sent = numbers(300);
        let keyed = |value: &String| TMessage {
            headers: Some([("hq-key".into(), value[value.len() - 1..].into())].into()),
            ..to_put("t", &**value)
        };
        put_for_ids(&mut broker.gateway(), "q", 0, sent.iter().map(keyed).collect()).unwrap();
        broker.wait_for_no_lag("q", "s");
        let mut accepted: Vec<_> =
            receiver.bodies().into_iter().enumerate().filter(|(n, _)| !fails(*n)).map(|(_, body)| body).collect();
        for list in [&mut sent, &mut accepted] {
            match ordering {
                "key" => list.sort_by_key(|value| value.chars().last()),
                "none" => list.sort(),
                _ => {}
            }
        }
        assert_eq!(accepted, sent, "{ordering}");
    }
}

#[test]
fn a_failed_request_counts_only_against_its_own_message() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.put("q", 0, &["a", "bad", "b", "c"]);
    let receiver = Receiver::start(|_, request| status(if request.body == "bad" { "500" } else { "200" }));
    broker.subscribe("q", "s", &receiver.url(), &[("max-attempts", "1")]);
    broker.wait_for_no_lag("q", "s");
    assert_eq!(receiver.bodies(), ["a", "bad", "b", "c"]);
}
