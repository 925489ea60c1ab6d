//! Test events for one webhook, and the advice about a URL that cannot be used.

use std::sync::{Mutex, mpsc};
use std::thread;

use hqueue_tests::http::{Http, text};
use hqueue_tests::security::Security;
use hqueue_tests::webhook::{Receiver, secret, status};
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::{Value, json};

const SUBSCRIBERS: &str = "queues/q/subscribers";
const SUBSCRIBER: &str = "queues/q/subscribers/s";
const TEST: &str = "queues/q/subscribers/s/test";

fn ping() -> Value {
    json!({"topic": "ping", "value": "hello"})
}

fn start(flags: &[&str]) -> (Broker, Http) {
    let broker = Broker::with_flags(flags);
    broker.create("q", 1);
    let http = Http::new(&broker);
    (broker, http)
}

fn answer(head: &str, body: &str) -> String {
    format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

#[test]
fn a_test_event_looks_like_a_real_one_with_an_id_of_its_own() {
    let (broker, http) = start(&[]);
    let receiver = Receiver::start(|_, _| Some(answer("202 Accepted", &format!("key\nhunter2-key {}", "x".repeat(500)))));
    let url = format!("{}?token=hunter2", receiver.url());
    let headers = json!({"X-Key": "hunter2-key"});
    let options = json!({"signature-prefix": "svix-", "destinations": "any"});
    http.post(
        SUBSCRIBERS,
        json!({"name": "s", "addresses": [url], "secrets": [secret(1)], "headers": headers, "options": options}),
    );
    let event = json!({"topic": "paid", "value": {"sum": 3}, "headers": {"content-type": "application/json", "hq-key": "acme"}});
    http.post("queues/q/messages", json!({"messages": [event]}));
    broker.wait_for_no_lag("q", "s");

    let result = http.post(TEST, &event);
    assert_eq!(result["status"], 202);
    assert_eq!(result["body"], format!("key *** {}", "x".repeat(192)));
    assert_eq!(result["address"], format!("{}?***", receiver.url()));
    assert!(result["duration_ms"].is_u64() && result["error"].is_null());
    http.post(TEST, &event);
    let requests = receiver.requests();
    let [real, first, second] = &requests[..] else { panic!("{requests:?}") };
    assert_eq!((&first.line, &first.body), (&real.line, &real.body));
    assert!(first.headers.keys().eq(real.headers.keys()));
    for name in ["content-type", "hq-key", "hq-topic", "hq-headers", "hq-attempt", "x-key"] {
        assert_eq!(first.headers[name], real.headers[name]);
    }
    assert_ne!(first.headers["webhook-id"], real.headers["webhook-id"]);
    assert_ne!(first.headers["webhook-id"], second.headers["webhook-id"]);

    http.send("PATCH", SUBSCRIBER, json!({"options": {"webhook-format": "json"}})).ok();
    http.post(TEST, ping());
    let batch: Value = serde_json::from_str(&receiver.bodies()[3]).unwrap();
    assert_eq!(batch["messages"][0]["value"], "hello");
}

#[test]
fn a_test_event_ignores_the_filter_and_a_pause_and_leaves_no_trace() {
    let (broker, http) = start(&[]);
    let receiver = Receiver::start(|_, _| Some(answer("410 Gone", "no such route")));
    http.post(
        SUBSCRIBERS,
        json!({"name": "s", "addresses": [receiver.url()], "topics": ["paid"], "options": {"destinations": "any"}}),
    );
    let result = http.post(TEST, ping());
    assert_eq!((&result["status"], &result["body"]), (&json!(410), &json!("no such route")));
    let subscription = broker.subscription("q", "s");
    assert_ne!(subscription.state(), "paused");
    assert_eq!(subscription.last_error(), "");
    assert_eq!(http.get(&format!("{SUBSCRIBER}/attempts"))["attempts"], json!([]));
    assert_eq!(http.get("queues/q/messages")["messages"], json!([]));

    broker.run(&["pause", "q", "s"]).text();
    assert_eq!(http.post(TEST, ping())["status"], 410);
}

#[test]
fn a_test_event_goes_only_where_a_delivery_may_go() {
    let receiver = Receiver::start(|_, _| status("200 OK"));
    let by_name = receiver.url().replace("127.0.0.1", "localhost");
    for (flags, destinations) in [(&[][..], "public"), (&["--push-allow", "@public"], "any")] {
        let (_broker, http) = start(flags);
        http.post(SUBSCRIBERS, json!({"name": "s", "addresses": [by_name], "options": {"destinations": destinations}}));
        let result = http.post(TEST, ping());
        assert!(text(&result["error"]).starts_with("cannot connect") && result["status"].is_null(), "{result}");
    }
    let (_broker, http) = start(&["--hold-delivery"]);
    http.post(SUBSCRIBERS, json!({"name": "s", "addresses": [receiver.url()], "options": {"destinations": "any"}}));
    http.send("POST", TEST, ping()).problem(409, "--hold-delivery");
    assert!(receiver.requests().is_empty());
}

#[test]
fn a_hanging_endpoint_delays_no_other_test_and_gives_way_to_its_next_one() {
    let (broker, http) = start(&[]);
    let (_release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    let hanging = Receiver::start(move |_, _| released.lock().ok()?.recv().ok().and(None));
    let healthy = Receiver::start(|_, _| status("204 No Content"));
    broker.subscribe("q", "s", &hanging.url(), &[("call-timeout", "1h")]);
    broker.subscribe("q", "other", &healthy.url(), &[]);
    thread::scope(|scope| {
        let first = scope.spawn(|| http.post(TEST, ping()));
        hanging.wait_for(1);
        assert_eq!(http.post("queues/q/subscribers/other/test", ping())["status"], 204);
        http.send("PATCH", SUBSCRIBER, json!({"addresses": [healthy.url()]})).ok();
        wait("the slot is taken over", PATIENCE, || http.send("POST", TEST, ping()).status == 200);
        assert!(text(&first.join().unwrap()["error"]).contains("another test"));
    });
    http.send("PATCH", SUBSCRIBER, json!({"addresses": [hanging.url()], "options": {"call-timeout": "100ms"}})).ok();
    assert!(text(&http.post(TEST, ping())["error"]).contains("timeout"));
}

#[test]
fn a_test_needs_a_webhook_and_a_valid_message() {
    let (_broker, http) = start(&[]);
    http.send("POST", TEST, ping()).problem(404, "no subscriber");
    http.post(SUBSCRIBERS, json!({"name": "s", "options": {"destinations": "any"}}));
    http.send("POST", TEST, ping()).problem(409, "not a webhook");

    let [first, second] = ["200 OK", "201 Created"].map(|head| Receiver::start(move |_, _| status(head)));
    http.send("PATCH", SUBSCRIBER, json!({"addresses": [first.url(), second.url()]})).ok();
    assert_eq!(http.post(TEST, ping())["status"], 200);
    assert_eq!(http.post(&format!("{TEST}?address={}", second.url()), ping())["status"], 201);
    http.send("POST", &format!("{TEST}?address={}/other", second.url()), ping()).problem(404, "no such URL");
    http.send("POST", TEST, json!({"topic": "ping"})).problem(400, "`value`");
    http.send("POST", TEST, json!({"topic": "ping", "value": "", "partition": 1})).problem(400, "partition");
    http.send("POST", TEST, json!({"messages": [ping()]})).problem(400, "a valid body is");
    assert_eq!([first, second].map(|receiver| receiver.requests().len()), [1, 1]);
}

#[test]
fn a_test_needs_the_admin_grant_and_is_audited() {
    let security = Security::init();
    security.add("app", &["produce:q", "consume:q"]);
    let broker = security.broker(&[]);
    let receiver = Receiver::start(|_, _| status("200 OK"));
    let [admin, app] = ["admin", "app"].map(|name| {
        Http::with_tls(&broker, &security.path("ca.pem")).header(&format!("Authorization: Bearer {}", security.token(name)))
    });
    admin.post("queues", json!({"name": "q", "partitions": 1, "ttl_seconds": 60}));
    admin.post(SUBSCRIBERS, json!({"name": "s", "addresses": [receiver.url()], "options": {"destinations": "any"}}));
    app.send("POST", TEST, ping()).problem(403, "admin:q");
    admin.post(TEST, json!({"topic": "ping", "value": "confidential"}));
    assert_eq!(receiver.bodies(), ["confidential"]);
    let is_audited = |line: &str| line.contains("audit: allowed") && line.contains(r#"method="sendTestEvent" resource="q/s""#);
    wait("the audit line", PATIENCE, || broker.log().lines().any(is_audited));
    assert!(!broker.log().contains("confidential"));
}

#[test]
fn a_url_that_cannot_be_used_gets_advice() {
    let (broker, http) = start(&[]);
    for (address, advice) in [
        ("acme.test", "https://"),
        ("acme.test/hunter2", "https://"),
        ("acme.test:8443/hunter2", "https://"),
        ("htps://acme.test/hunter2", "https://"),
        ("me:hunter2@acme.test", "https://"),
        ("https://bücher.test/hunter2", "xn--"),
    ] {
        let reply = http.send("POST", SUBSCRIBERS, json!({"name": "s", "addresses": [address]}));
        reply.problem(400, advice);
        assert!(!reply.body.contains("hunter2"), "{reply:?}");
    }
    assert!(!broker.log().contains("hunter2"));
}
