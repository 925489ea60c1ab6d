//! The ways to select compression.

use hqueue_tests::Broker;
use hqueue_tests::http::Http;
use serde_json::json;

#[test]
fn the_flag_or_the_attribute_selects_it() {
    let broker = Broker::start();
    for (queue, flags, expected) in [
        ("a", "", "none"),
        ("b", "--compression ZSTD", "zstd"),
        ("c", "--set hbase.hqueue.compression=GZ", "zstd"),
        ("d", "--set hbase.hqueue.compression=NONE", "none"),
        ("e", "--set hbase.hqueue.compression=GZ --compression none", "none"),
    ] {
        broker.run(&["create", queue].into_iter().chain(flags.split_whitespace()).collect::<Vec<_>>()).text();
        let described = broker.run(&["describe", queue, "--format", "json"]).json();
        assert_eq!(described["compression"], expected, "{flags}");
        assert_eq!(described["configuration"].get("compression"), None);
    }
    broker.run(&["create", "f", "--compression", "gzip"]).refused(2, &["none or zstd"]);
    Http::new(&broker).send("POST", "queues", json!({"name": "f", "compression": "gzip"})).problem(400, "none or zstd");
}

#[test]
fn a_change_applies_to_new_messages_and_survives_a_restart() {
    let is_stored_plain = |broker: &Broker, letter: &str| {
        broker.put("q", 0, &[letter.repeat(10_000)]);
        let mut files = std::fs::read_dir(broker.data().join("queues/q")).unwrap();
        files.any(|file| String::from_utf8_lossy(&std::fs::read(file.unwrap().path()).unwrap()).contains(&letter.repeat(100)))
    };
    let mut broker = Broker::start();
    broker.create("q", 1);
    assert!(is_stored_plain(&broker, "a"));
    broker.run(&["alter", "q", "--compression", "zstd"]).text();
    assert!(!is_stored_plain(&broker, "b"));
    broker.kill();
    broker.restart();
    assert!(!is_stored_plain(&broker, "c"));
    Http::new(&broker).send("PATCH", "queues/q", json!({"compression": "none"})).ok();
    assert!(is_stored_plain(&broker, "d"));
    assert_eq!(hqueue_tests::delayed::texts(&broker, 0), ["a", "b", "c", "d"].map(|letter| letter.repeat(10_000)));
}
