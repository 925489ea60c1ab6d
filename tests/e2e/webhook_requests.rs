//! What a webhook receives, and what stays secret.

use hqueue_tests::letters::{QUICK, letters};
use hqueue_tests::webhook::{Receiver, secret, status};
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::Value;

#[test]
fn metadata_is_encoded_and_cannot_add_headers() {
    let (broker, receiver) = (Broker::start(), Receiver::start(|_, _| status("204")));
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[]);
    let headers = ["--header=Content-Type=text/csv", "--header=authorization=a&b", "--header=traceparent=x\r\nadded: 1"];
    broker.run(&[&["put", "q", "--topic", "Zoë\r\nadded: 1", "--key", "k+1", ""], &headers[..]].concat()).text();
    let request = &receiver.wait_for(1)[0];
    assert_eq!(request.line, "POST /hook HTTP/1.1");
    for (name, value) in [
        ("content-length", "0"),
        ("content-type", "text/csv"),
        ("hq-id", &broker.scan("q", 0)[0].id.to_string()),
        ("hq-topic", "Zo%C3%AB%0D%0Aadded%3A%201"),
        ("hq-key", "k%2B1"),
        ("hq-headers", "Content-Type=text%2Fcsv&authorization=a%26b&traceparent=x%0D%0Aadded%3A%201"),
    ] {
        assert_eq!(request.headers[name], value);
    }
    assert!(
        ["added", "authorization", "traceparent", "webhook-signature"].iter().all(|name| !request.headers.contains_key(*name))
    );
}

#[test]
fn a_retried_batch_keeps_its_id_and_a_recreated_queue_has_new_ones() {
    let (broker, receiver) = (Broker::start(), Receiver::start(|n, _| status(if n == 0 { "503" } else { "200" })));
    for _ in 0..2 {
        broker.create("q", 1);
        broker.subscribe("q", "s", &receiver.url(), &[("webhook-format", "json"), ("retry-min", "10ms")]);
        broker.put("q", 0, &["a", "b"]);
        broker.wait_for_no_lag("q", "s");
        broker.run(&["shell", "-e", "disable q", "-e", "drop q"]).text();
    }
    let [first, retry, later] = receiver.requests().try_into().unwrap();
    assert_eq!((&first.headers["webhook-id"], &first.body), (&retry.headers["webhook-id"], &retry.body));
    assert_ne!(first.headers["webhook-id"], later.headers["webhook-id"]);
    let [first, later] =
        [first, later].map(|request| serde_json::from_str::<Value>(&request.body).unwrap()["messages"][1].take());
    assert_eq!(first["value"], "b");
    let queue_part = |message: &Value| message["webhook_id"].as_str().unwrap().split('_').nth(1).unwrap().to_owned();
    assert_ne!(queue_part(&first), queue_part(&later));
}

#[test]
fn secrets_are_used_and_never_shown() {
    let echo =
        |_, request: &_| Some(format!("HTTP/1.1 500 hunter2\r\ncontent-length: 200\r\n\r\n{:.200}", format!("{request:?}")));
    let (mut broker, receiver) = (Broker::start(), Receiver::start(echo));
    broker.create("q", 1);
    let url = |credentials: &str, query: &str| format!("{}?{query}", receiver.url().replace("//", &format!("//{credentials}@")));
    broker.subscribe("q", "s", &url("me:hunter2%21", "token=hunter2"), &QUICK);
    assert_eq!(broker.subscription("q", "s").endpoints(), [url("***", "***")]);
    // The redacted address stands for the stored one.
    let update = ["set_subscriber", "q", "s", "--address", &url("***", "***"), "--secret-file", "-"];
    broker.run_with(&update, format!("\u{feff}# current\r\n{}\r\n\r\n", secret(7)).as_bytes()).text();
    let mut shown = broker.log();
    broker.kill();
    broker.restart();
    let id = broker.put("q", 0, &["a"])[0].to_string();
    wait("a dead letter", PATIENCE, || letters(&broker, "q", "s").len() == 1);
    let request = &receiver.requests()[0];
    assert_eq!(request.line, "POST /hook?token=hunter2 HTTP/1.1");
    assert_eq!(request.headers["authorization"], "Basic bWU6aHVudGVyMiE=");
    assert!(request.headers["webhook-signature"].starts_with("v1,"));
    for command in [&["status", "q"][..], &["list_subscribers", "q"], &["explain", "q", "0", &id], &["scan", "q.dlq"]] {
        shown += broker.run(&[command, &["--format", "json"]].concat()).text();
    }
    for (address, file, cause) in [
        (url("me", "hunter2 x"), secret(7), "percent-encode"),
        (url("me", "hunter2").replace("http", "htp"), secret(7), "expected http://"),
        (url("me", "hunter2"), format!("{}\nwhsec_hunter2", secret(7)), "line 2"),
        (url("me", "hunter2"), String::new(), "no secret"),
        (format!("http://{}/?hunter2", broker.address()), secret(7), "cannot push to"),
    ] {
        let done = broker.run_with(&["add_subscriber", "q", "t", "--address", &address, "--secret-file", "-"], file.as_bytes());
        assert!(done.code != Some(0) && done.err.contains(cause), "{done}");
        shown += &done.err;
    }
    shown += &format!("{}{:?}", broker.log(), broker.metrics());
    assert!(shown.contains("answered 500") && !shown.contains("hunter2") && !shown.contains(&secret(7)[6..]), "{shown}");
}
