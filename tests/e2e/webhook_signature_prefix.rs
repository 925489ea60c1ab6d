//! The `signature-prefix` option.

use hqueue_tests::Broker;
use hqueue_tests::http::Http;
use hqueue_tests::webhook::{Receiver, Request, secret, status};
use serde_json::json;

const SUBSCRIBER: &str = "queues/q/subscribers/s";

fn under<'a>(prefix: &str, request: &'a Request) -> [Option<&'a String>; 3] {
    ["id", "timestamp", "signature"].map(|name| request.headers.get(&format!("{prefix}{name}")))
}

#[test]
fn no_other_header_replaces_the_repeated_ones() {
    let broker = Broker::start();
    let receiver = Receiver::start(|_, _| status("200 OK"));
    let http = Http::new(&broker);
    broker.create("q", 1);
    let forged = json!({"Svix-Id": "forged", "svix-timestamp": "forged", "svix-signature": "forged"});
    let options = json!({"signature-prefix": "Svix-", "destinations": "any"});
    http.post("queues/q/subscribers", json!({"name": "s", "addresses": [receiver.url()], "headers": forged, "options": options}));
    for (round, (format, secrets)) in
        [("raw", vec![]), ("raw", vec![secret(1)]), ("json", vec![secret(2)])].into_iter().enumerate()
    {
        http.send("PATCH", SUBSCRIBER, json!({"secrets": secrets, "options": {"webhook-format": format}})).ok();
        http.post("queues/q/messages", json!({"messages": [{"topic": "t", "value": round, "headers": forged}]}));
        broker.wait_for_no_lag("q", "s");
        let request = receiver.requests().pop().unwrap();
        assert_eq!(under("svix-", &request), under("webhook-", &request));
        assert_eq!(under("svix-", &request).map(|value| value.is_some()), [true, true, !secrets.is_empty()]);
    }
}

#[test]
fn a_definition_shows_and_removes_the_prefix() {
    let broker = Broker::start();
    let receiver = Receiver::start(|_, _| status("200 OK"));
    let http = Http::new(&broker);
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s", "--address", &receiver.url(), "--signature-prefix", "svix-"]).text();
    broker.run(&["set_subscriber", "q", "s", "--signature-prefix", "svix"]).refused(2, &["end with a hyphen"]);
    http.send("PATCH", SUBSCRIBER, json!({"options": {"signature-prefix": "hq-"}})).problem(400, "signature-prefix");
    assert_eq!(http.get(SUBSCRIBER)["options"]["signature-prefix"], "svix-");
    assert!(broker.run(&["definitions", "--brief"]).text().contains("signature-prefix = \"svix-\""));

    http.post("queues/q/definition", json!({"subscribers": {"s": {"signature-prefix": ""}}}));
    assert!(broker.run(&["definitions"]).text().contains("signature-prefix = \"\""));
    broker.put("q", 0, &["v"]);
    assert_eq!(under("svix-", &receiver.wait_for(1)[0]), [None; 3]);
}
