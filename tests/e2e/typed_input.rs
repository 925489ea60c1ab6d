//! A value means the same wherever it is typed, and input that would be misread is reported.

use std::process::Command;

use hqueue_tests::Broker;
use hqueue_tests::http::Http;
use serde_json::json;

#[test]
fn headers_and_delays_of_put_are_read_as_meant() {
    let broker = Broker::start();
    broker.create("q", 1);
    let put = |words: &[&str]| broker.run(&[&["put", "q", "--topic", "t"], words].concat());
    put(&["--header", "Type: text/plain; charset=utf-8", "--header", "urn:x=1", "--header", "a=b: c", "v"]).text();
    let headers = json!({"Type": "text/plain; charset=utf-8", "urn:x": "1", "a": "b: c"});
    assert_eq!(broker.run(&["scan", "q", "--format", "json"]).json()["headers"], headers);
    assert!(put(&["--header", "Type:text/plain;charset=utf-8", "v"]).err.contains("space after the colon"));

    put(&["--delay", "1h", "30m", "v"]).refused(2, &["--delay '1h 30m'"]);
    put(&["--delay", "1h", "30", "minutes", "v"]).refused(2, &["30 minutes"]);
    let warns = || broker.run(&["alter", "q", "--partitions", "2", "--dry-run"]).text().contains("delayed messages");
    assert!(!warns());
    put(&["--delay", "1h", "--", "30m", "v"]).text();
    assert!(warns());
}

#[test]
fn http_takes_what_the_flags_take() {
    let broker = Broker::start();
    let http = Http::new(&broker);
    http.post("queues", json!({"name": "q", "ttl": "2 days", "max_bytes": "1 GB", "dedup_window": "1m"}));
    let settings = || ["ttl_seconds", "max_bytes", "dedup_window_ms"].map(|name| http.get("queues/q")[name].as_i64());
    assert_eq!(settings(), [172_800, 1_000_000_000, 60_000].map(Some));
    http.send("PATCH", "queues/q", json!({"ttl": "86400", "max_bytes": "none"})).ok();
    assert_eq!(settings(), [Some(86_400), None, Some(60_000)]);
    http.send("PATCH", "queues/q", json!({"ttl": 1, "ttl_seconds": 2})).problem(400, "cannot be combined");

    let id = "123456789012345678901234";
    for key in [id.to_owned(), format!("{id:?}")] {
        http.post(
            "queues/q/messages",
            format!(r#"{{"key":{key},"idempotency_key":{key},"messages":[{{"topic":"t","value":"v"}}]}}"#),
        );
    }
    assert_eq!(broker.run(&["scan", "q", "--format", "json"]).json()["headers"]["hq-key"], id);
}

#[test]
fn only_a_response_that_leaves_its_body_unread_closes_the_connection() {
    let broker = Broker::start();
    broker.create("q", 1);
    for http in [Http::new(&broker), Http::new(&broker).header("Transfer-Encoding: chunked")] {
        let closes = |path| http.send("POST", path, "x".repeat(200_000)).head.contains("connection: close");
        assert_eq!(["queues/q/raw?topik=t", "queues/q/raw?topic=t", "queues/q/messages"].map(closes), [true, false, false]);
    }
}

#[test]
fn an_empty_variable_is_unset_and_output_is_escaped() {
    let broker = Broker::start();
    let created = broker.run(&["create", "q", "--set", "hbase.a\x1b[2J\nb=1"]);
    let mut describe = Command::new(hqueue_tests::hqueue());
    let output = describe.args(broker.words(&["describe", "q"])).env("HQUEUE_ZOOKEEPER_AUTH", "").output().unwrap();
    for shown in [created.err.into_bytes(), output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap()) {
        assert!(shown.contains(r"hbase.a\x1b[2J\nb"), "{shown:?}");
    }
}

#[test]
fn input_without_an_effect_is_reported() {
    let broker = Broker::start();
    broker.create("q", 1);
    for (line, said) in [
        ("scan q --start -1m --stop -10m", "the range is empty"),
        ("scan q --topic piad", "no message matches"),
        ("poll q --name biling", "is new"),
        ("add_subscriber q s --calls 2 --on-poison Dead_Letter", "--ordering none"),
        ("put q --topic t --deliver-at 2020-01-01T00:00:00Z v", "in the past"),
        ("put q --topic t --raw v", "no effect"),
        ("list --zookeeper-auth a:b", "no effect"),
    ] {
        let done = broker.run(&line.split(' ').collect::<Vec<_>>());
        assert!(done.code == Some(0) && done.err.contains(said), "{done}");
    }
    let output = Command::new(hqueue_tests::hqueue()).arg("--version").env_clear().env("HQUEUE_CONECT", "a").output().unwrap();
    assert!(String::from_utf8(output.stderr).unwrap().contains("did you mean HQUEUE_CONNECT"));

    let http = Http::new(&broker);
    for query in ["from=-1m&to=-10m&order=Newest", "topic=t,u", "topic="] {
        assert!(http.get(&format!("queues/q/messages?{query}"))["warnings"][0].is_string(), "{query}");
    }
    assert!(http.send("PATCH", "queues/q?dry_run=True", "{}").ok()["notices"][0].is_string());
}
