//! Fixed headers on webhook requests.

use hqueue_tests::http::Http;
use hqueue_tests::letters::{QUICK, letters};
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::json;

const SUBSCRIBER: &str = "queues/q/subscribers/s";

#[test]
fn headers_are_kept_for_their_origin_and_never_shown() {
    let (mut broker, [first, second]) = (Broker::start(), [(); 2].map(|()| Receiver::start(|_, _| status("200 OK"))));
    broker.create("q", 1);
    let file = "\u{feff}# billing\r\nX-Api-Key: hunter2#1 \r\nContent-Type: text/csv\n";
    broker.run_with(&["add_subscriber", "q", "s", "--address", &first.url(), "--header-file", "-"], file.as_bytes()).text();
    broker.run(&["set_subscriber", "q", "s", "--address", &format!("{}/v2", first.url())]).text();
    let mut shown = broker.log();
    broker.kill();
    broker.restart();
    let deliver = |receiver: &Receiver| {
        broker.put("q", 0, &["v"]);
        broker.wait_for_no_lag("q", "s");
        let mut headers = receiver.requests().pop().unwrap().headers;
        ["x-api-key", "authorization", "content-type"].map(|name| headers.remove(name).unwrap_or_default())
    };
    assert_eq!(deliver(&first), ["hunter2#1", "", "text/csv"]);

    let http = Http::new(&broker);
    http.send("PATCH", SUBSCRIBER, json!({"addresses": [second.url()]})).problem(400, "give them again");
    http.send("PATCH", SUBSCRIBER, json!({"addresses": [second.url()], "headers": {"Authorization": "Bearer hunter2\n"}})).ok();
    assert_eq!(deliver(&second), ["", "Bearer hunter2", "application/octet-stream"]);
    for (body, cause) in [
        (json!({"headers": {"Host": "hunter2"}}), "reserved"),
        (json!({"headers": {"webhook-id": "hunter2"}}), "reserved"),
        (json!({"headers": {"a": "hunter2\nb: c"}}), "line break"),
        (json!({"headers": {"a": "\u{201c}hunter2\u{201d}"}}), "curly"),
        (json!({"headers": {"a": "hunter2", "A": "hunter2"}}), "twice"),
        (json!({"headers": "a: hunter2"}), "`headers`"),
        (json!({"options": {"webhook-headers": "hunter2"}}), "Name: value"),
        (json!({"addresses": [second.url().replace("//", "//me:hunter2@")]}), "Authorization"),
        (json!({"addresses": [], "headers": {"a": "hunter2"}}), "require an http"),
    ] {
        let reply = http.send("PATCH", SUBSCRIBER, body);
        reply.problem(400, cause);
        shown += &reply.body;
    }
    shown += &broker.run(&["set_subscriber", "q", "s", "--header-file", "X-Api-Key: hunter2"]).err;
    shown += &(http.get(SUBSCRIBER).to_string() + &broker.log());
    assert!(!shown.contains("hunter2"), "{shown}");

    broker.run(&["set_subscriber", "q", "s", "--no-header"]).text();
    assert_eq!(deliver(&second), ["", "", "application/octet-stream"]);
}

#[test]
fn a_response_that_repeats_a_header_does_not_reveal_it() {
    let echo = |_, _: &_| Some("HTTP/1.1 500 No\r\ncontent-length: 29\r\n\r\nwrong key hunter2-key, c4a7e1".to_owned());
    let (broker, receiver) = (Broker::start(), Receiver::start(echo));
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &QUICK);
    broker
        .run_with(
            &["set_subscriber", "q", "s", "--header-file", "-"],
            b"Authorization: Bearer hunter2-key\nCookie: id=\"c4a7e1\"; lang=en",
        )
        .text();
    broker.put("q", 0, &["v"]);
    wait("a dead letter", PATIENCE, || letters(&broker, "q", "s").len() == 1);
    let http = Http::new(&broker);
    let shown = format!("{}{}{}", http.get(SUBSCRIBER), http.get(&format!("{SUBSCRIBER}/dead-letters")), broker.log());
    assert!(shown.contains("wrong key ***, ***") && !shown.contains("hunter2"), "{shown}");
}
