//! What a broker with default settings keeps from other machines, web sites and customers.

use hqueue_tests::attempts::attempts;
use hqueue_tests::http::{Http, text};
use hqueue_tests::security::Security;
use hqueue_tests::webhook::{Receiver, Request, status};
use hqueue_tests::{Broker, PATIENCE, run, wait};
use serde_json::json;

const TOKENS: [&str; 2] = ["x7Kq2mVb9TzR4nLw8YcD3fGh", "Jd8sLq0PzW3nB6vTy1XcM5ke"];

/// `--check` applies the rule of a start, and opens no port.
#[test]
fn an_address_that_others_can_reach_needs_security_or_the_flag() {
    let security = Security::init();
    let secured = security.flags(&[]);
    for flag in ["--listen", "--http"] {
        let check = |address: &str, more: &[&str]| run([&["standalone", "--check", flag, address], more].concat(), b"");
        for address in ["0.0.0.0:9190", "[::]:9190", "192.0.2.1:9190"] {
            check(address, &[]).refused(1, &[address, "--security", "--insecure"]);
            check(address, &["--insecure"]).text();
            check(address, &Vec::from_iter(secured.iter().map(String::as_str))).text();
        }
        for address in ["127.0.0.2:9190", "[::1]:9190", "[::ffff:127.0.0.1]:9190"] {
            check(address, &[]).text();
        }
    }
}

#[test]
fn the_api_is_served_only_under_the_names_that_the_operator_gives() {
    let broker = Broker::with_flags(&["--http-host", "mq.example, mq2.example"]);
    let status_for = |host: &str| Http::new(&broker).header(&format!("Host: {host}")).send("GET", "queues", "").status;
    assert_eq!(["mq.example:9191", "mq2.example", "192.0.2.1", "other.example"].map(status_for), [200, 200, 200, 403]);
    run(["standalone", "--check", "--http-host", "http://mq.example"], b"").refused(2, &["without a scheme"]);
}

#[test]
fn a_subscriber_that_is_added_over_http_calls_only_public_addresses() {
    let (broker, internal) = (Broker::start(), Receiver::start(|_, _| status("200")));
    broker.create("q", 1);
    let http = Http::new(&broker);
    let add = |body| http.send("POST", "queues/q/subscribers", body);
    add(json!({"name": "ip", "addresses": [internal.url()]})).problem(400, "destinations");
    add(json!({"name": "later"})).ok();
    http.send("PATCH", "queues/q/subscribers/later", json!({"addresses": [internal.url()]})).problem(400, "destinations");
    broker.run(&["subscribe", "q", "--name", "later"]).refused(1, &["destinations"]);
    add(json!({"name": "name", "addresses": [internal.url().replace("127.0.0.1", "localhost")]})).ok();
    let result = http.post("queues/q/subscribers/name/test", json!({"topic": "ping", "value": "0"}));
    assert!(text(&result["error"]).contains("not public") && internal.requests().is_empty(), "{result}");
    add(json!({"name": "own", "addresses": [internal.url()], "options": {"Destinations": "any"}})).ok();
}

/// The broker calls nobody, even if it accepts the address.
#[test]
fn a_link_local_address_is_refused_without_security() {
    let broker = Broker::with_flags(&["--hold-delivery"]);
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s", "--address", "http://169.254.7.7/"]).refused(1, &["link-local"]);
}

#[test]
fn tokens_in_paths_are_hidden_and_exported_definitions_keep_them() {
    let echo =
        |_, request: &Request| Some(format!("HTTP/1.1 500 No\r\ncontent-length: {}\r\n\r\n{}", request.line.len(), request.line));
    let (broker, receiver) = (Broker::start(), Receiver::start(echo));
    broker.create("q", 2);
    let [first, second] = TOKENS.map(|token| format!("{}/T1/{token}", receiver.url()));
    broker.run(&["add_subscriber", "q", "s", "--address", &first, "--address", &second]).text();
    broker.put("q", 0, &["paid"]);
    wait("it has failed", PATIENCE, || !attempts(&broker, &[]).is_empty());
    for command in ["definitions q", "status q", "status", "list_subscribers q", "attempts q s", "status q --format json"] {
        let shown = broker.run(&Vec::from_iter(command.split(' '))).text().to_owned();
        assert!(!TOKENS.iter().any(|token| shown.contains(token) || broker.log().contains(token)), "{command}: {shown}");
    }

    let http = Http::new(&broker);
    let displayed: [String; 2] = serde_json::from_value(http.get("queues/q/subscribers/s")["addresses"].clone()).unwrap();
    let exported = broker.run(&["definitions", "q"]).text().to_owned();
    broker.run_with(&["apply", "-", "--yes"], exported.as_bytes()).text();
    let masked = format!("{}/T1/***", receiver.url());
    for address in [&displayed[1], &displayed[1], &masked] {
        broker.run(&["set_subscriber", "q", "s", "--address", address]).text();
    }
    assert_eq!(http.get("queues/q/subscribers/s")["addresses"], json!([masked]));
    broker.run(&["set_subscriber", "q", "s", "--address", &displayed[0]]).refused(1, &["give the full URL"]);
    http.post("queues/q/subscribers/s/test", json!({"topic": "ping", "value": "ping"}));
    let ping = receiver.requests().into_iter().find(|request| request.body == "ping").unwrap();
    assert!(ping.line.contains(TOKENS[1]), "{}", ping.line);

    let changed = format!("[queues.q.subscribers.s]\naddresses = [\"{first}\"]\n");
    let applied = broker.run_with(&["apply", "-", "--yes"], changed.as_bytes()).text().to_owned();
    assert!(applied.contains("addresses") && !applied.contains(TOKENS[0]), "{applied}");
}
